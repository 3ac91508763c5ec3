//! Client properties files, and the directory in which they are kept as named profiles.

use std::path::{Path, PathBuf};

use auth::ClientSecurity;
use config::{ConfigError, Properties};

use super::{BOOTSTRAP, CLIENT_ID, MECHANISM, PASSWORD_FILE, absolute};
use crate::failure::Failure;
use crate::{output, user_file};

pub(crate) const PROFILE_SUFFIX: &str = ".properties";

/// Reads the connection settings in a file, and warns about all others.
pub(super) fn read(path: &Path) -> Result<Properties, Failure> {
    let text = user_file::properties(path).map_err(Failure::new)?;
    // The parser's message may quote the line, and with it a secret.
    let parsed = config::properties::parse(&text).map_err(|error| {
        let location = if let ConfigError::Syntax { location, .. } = error {
            location
        } else {
            "syntax".into()
        };
        Failure::new(format!("{}: {location}: invalid property", path.display()))
            .hint("write key=value, and double each backslash")
    })?;
    if parsed.is_empty() {
        output::warning(format_args!("{} has no settings", path.display()));
    }
    let (mut properties, mut ignored) = (Properties::new(), Vec::new());
    for (key, mut value) in parsed {
        let key = match key.as_str() {
            "metadata.broker.list" => BOOTSTRAP,
            "sasl.mechanisms" => MECHANISM,
            key => key,
        };
        // `klamm mirror` reads these itself.
        if key == "basic.auth.user.info" || key.starts_with("schema.registry.") {
            continue;
        }
        // Java needs this handler to read a token as `klamm` does.
        if key == "sasl.login.callback.handler.class"
            && value.trim().ends_with(".oauthbearer.OAuthBearerLoginCallbackHandler")
        {
            continue;
        }
        if !ClientSecurity::is_known_property(key)
            && ![BOOTSTRAP, CLIENT_ID, PASSWORD_FILE].contains(&key)
        {
            // A stray line may be part of a secret.
            let is_name = !value.is_empty()
                && key.bytes().all(|it| it == b'.' || it.is_ascii_lowercase())
                && (key.contains('.') || ["acks", "retries", "debug"].contains(&key));
            ignored.push(if is_name { key } else { "an unrecognized line" }.to_owned());
            continue;
        }
        if key.ends_with(".location") && !value.is_empty() {
            let given = Path::new(value.trim());
            let sibling = path.with_file_name("").join(given);
            value = absolute(if sibling.exists() { &sibling } else { given })?;
        }
        properties.insert(key.to_owned(), value);
    }
    if !ignored.is_empty() {
        ignored.sort();
        ignored.dedup();
        let (path, ignored) = (path.display(), ignored.join(", "));
        if properties.is_empty() {
            return Err(Failure::new(format!("{path} has no connection settings, only {ignored}"))
                .hint("expected properties such as bootstrap.servers and security.protocol"));
        }
        output::warning(format_args!("{path}: ignoring {ignored}"));
    }
    Ok(properties)
}

/// Formats properties so that [`read`] returns them unchanged.
pub(crate) fn format(properties: &Properties) -> String {
    let mut text = String::new();
    for (key, value) in properties {
        let lead = if value.starts_with(|c: char| c.is_whitespace() && !"\n\r".contains(c)) {
            "\\"
        } else {
            ""
        };
        let value = value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r");
        text += &format!("{key}={lead}{value}\n");
    }
    text
}

pub(crate) fn profile_directory() -> Result<PathBuf, Failure> {
    let configured =
        std::env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    let base = configured.or_else(|| Some(std::env::home_dir()?.join(".config")));
    Ok(base
        .ok_or_else(|| Failure::new("profiles need HOME or XDG_CONFIG_HOME"))?
        .join("klamm/profiles"))
}

pub(crate) fn profile_path(name: &str) -> Result<PathBuf, Failure> {
    let is_valid = name.len() <= 100
        && name.starts_with(char::is_alphanumeric)
        && name.chars().all(|it| it.is_alphanumeric() || "._-".contains(it));
    if !is_valid {
        return Err(Failure::usage(format!("invalid profile name {name:?}")).hint(
            "use up to 100 letters, digits and . _ -; to name a file, use --command-config",
        ));
    }
    Ok(profile_directory()?.join(format!("{name}{PROFILE_SUFFIX}")))
}

pub(crate) fn existing_profile(name: &str) -> Result<PathBuf, Failure> {
    let path = profile_path(name)?;
    match path.try_exists() {
        Ok(false) => {
            Err(Failure::new(format!("there is no profile {name}"))
                .hint("see `klamm profile list`"))
        }
        _ => Ok(path),
    }
}

/// The file that holds the name of the default profile.
pub(crate) fn default_profile_path() -> Result<PathBuf, Failure> {
    Ok(profile_directory()?.with_file_name("default-profile"))
}

/// The name that `klamm profile use` has stored.
pub(crate) fn default_profile() -> Result<Option<String>, Failure> {
    let Some(path) = default_profile_path().ok().filter(|it| it.exists()) else { return Ok(None) };
    let name = user_file::text(&path).map_err(Failure::new)?;
    Ok(Some(name.trim().to_owned()).filter(|it| !it.is_empty()))
}

pub(crate) fn read_profile(name: &str) -> Result<Properties, Failure> {
    read(&existing_profile(name)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_values_are_read_back_unchanged() {
        for value in ["", " a ", "\tb", "\nc=d\r", r"e\u\", "=#ä"] {
            let properties = Properties::from([("sasl.password".to_owned(), value.to_owned())]);
            assert_eq!(config::properties::parse(&format(&properties)).unwrap(), properties);
        }
    }
}
