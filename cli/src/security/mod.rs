//! TLS and SASL settings. Flags, profiles and properties files are all reduced to Kafka client properties.
//!
//! No flag takes a secret, because command lines appear in process lists and shell histories.

pub(crate) mod files;
pub(crate) mod password;

use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use auth::ClientSecurity;
use auth::sasl::Mechanism;
use config::Properties;
use world::World;

use crate::failure::Failure;

/// The section of the help that lists [`SecurityArgs`].
pub(crate) const HEADING: &str = "Connection security";
pub(crate) const BOOTSTRAP: &str = "bootstrap.servers";
pub(crate) const CLIENT_ID: &str = "client.id";
pub(crate) const PROTOCOL: &str = "security.protocol";
pub(crate) const MECHANISM: &str = "sasl.mechanism";
const USER: &str = "sasl.username";
const PASSWORD: &str = "sasl.password";
const PASSWORD_FILE: &str = "klamm.sasl.password.location";
const JAAS: &str = "sasl.jaas.config";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";

#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct SecurityArgs {
    /// Use the settings saved by `klamm profile save` [default: see `klamm profile use`]
    #[arg(long, global = true, help_heading = HEADING, value_name = "NAME", env = "KLAMM_PROFILE", hide_env_values = true)]
    pub(crate) profile: Option<String>,
    /// Use a client.properties file for Java or librdkafka
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", env = "KLAMM_COMMAND_CONFIG", hide_env_values = true)]
    pub(crate) command_config: Option<PathBuf>,
    /// Connect with TLS; implied by the other --tls flags
    #[arg(long, global = true, help_heading = HEADING)]
    tls: bool,
    /// PEM file of trusted CA certificates [default: the system's]
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// PEM file of the client certificate, which may include the key
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// PEM file of the client certificate's key
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Name to expect in the brokers' certificates, in place of their host
    #[arg(long, global = true, help_heading = HEADING, value_name = "NAME")]
    tls_server_name: Option<String>,
    /// PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or OAUTHBEARER [default: SCRAM-SHA-512]
    #[arg(long, global = true, help_heading = HEADING, value_name = "NAME", value_parser = Mechanism::parse)]
    sasl_mechanism: Option<Mechanism>,
    /// Log in as this user
    #[arg(long, global = true, help_heading = HEADING, value_name = "NAME")]
    sasl_user: Option<String>,
    /// File with the user's password [default: KLAMM_SASL_PASSWORD, or a prompt]
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE")]
    sasl_password_file: Option<PathBuf>,
    /// Log in with the OAuth token in this file
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", conflicts_with_all = ["sasl_user", "sasl_password_file"])]
    sasl_token_file: Option<PathBuf>,
}

impl SecurityArgs {
    /// Whether a profile or a properties file is given. An empty profile name selects no profile.
    pub(crate) fn has_profile_or_file(&self) -> bool {
        self.profile.is_some() || self.command_config.is_some()
    }

    /// The properties of the profile or file, overridden by the flags. All paths in them are absolute.
    pub(crate) fn properties(&self) -> Result<Properties, Failure> {
        let profile = self.profile.as_deref().filter(|name| !name.is_empty());
        let mut properties = match (profile, &self.command_config) {
            (Some(_), Some(_)) => {
                return Err(Failure::usage("--profile and --command-config cannot be combined")
                    .hint("also check KLAMM_PROFILE and KLAMM_COMMAND_CONFIG"));
            }
            (Some(name), None) => files::read_profile(name)?,
            (None, Some(path)) => files::read(path)?,
            (None, None) => Properties::new(),
        };
        let (tls, sasl) = (self.apply_tls(&mut properties)?, self.apply_sasl(&mut properties)?);
        let protocol = properties.get(PROTOCOL).map_or("PLAINTEXT", |it| it.trim());
        // Flags add to the file's protocol. An unknown protocol is kept, so that it is reported
        // later.
        let protocol = match (protocol.to_ascii_uppercase().as_str(), tls, sasl) {
            ("PLAINTEXT", true, false) => "SSL",
            ("PLAINTEXT", false, true) => "SASL_PLAINTEXT",
            ("PLAINTEXT", true, true) | ("SSL", _, true) | ("SASL_PLAINTEXT", true, _) => {
                "SASL_SSL"
            }
            _ => protocol,
        };
        properties.insert(PROTOCOL.to_owned(), protocol.to_owned());
        Ok(properties)
    }

    /// Returns whether any TLS flag is set.
    fn apply_tls(&self, properties: &mut Properties) -> Result<bool, Failure> {
        let path = |path: &Option<PathBuf>| path.as_deref().map(absolute).transpose();
        let identity = ["ssl.keystore.", "ssl.certificate.", "ssl.key."];
        let set = [
            replace(
                properties,
                &["ssl.truststore.", "ssl.ca."],
                "ssl.ca.location",
                path(&self.tls_ca)?,
            ),
            replace(properties, &identity, "ssl.certificate.location", path(&self.tls_cert)?),
            replace(
                properties,
                &["ssl.keystore.key", "ssl.key."],
                "ssl.key.location",
                path(&self.tls_key)?,
            ),
            replace(properties, &[], "klamm.ssl.server.name", self.tls_server_name.clone()),
        ];
        Ok(self.tls || set.contains(&true))
    }

    /// Returns whether any SASL flag is set.
    fn apply_sasl(&self, properties: &mut Properties) -> Result<bool, Failure> {
        let path = |path: &Option<PathBuf>| path.as_deref().map(absolute).transpose();
        let token = path(&self.sasl_token_file)?.map(|path| format!("file:{path}"));
        let current = properties.get(MECHANISM).map(|name| Mechanism::parse(name.trim()));
        let implied = match current {
            _ if token.is_some() => Some("OAUTHBEARER"),
            None | Some(Ok(Mechanism::OAuthBearer)) if self.sasl_user.is_some() => {
                Some("SCRAM-SHA-512")
            }
            _ => None,
        };
        let mechanism = self.sasl_mechanism.map(Mechanism::name).or(implied);
        let set = [
            replace(properties, &["sasl.", PASSWORD_FILE], TOKEN_URL, token),
            // Another user must not inherit the file's password.
            replace(properties, &[JAAS, PASSWORD, PASSWORD_FILE], USER, self.sasl_user.clone()),
            replace(properties, &[PASSWORD], PASSWORD_FILE, path(&self.sasl_password_file)?),
            replace(properties, &[], MECHANISM, mechanism.map(str::to_owned)),
        ];
        Ok(set.contains(&true))
    }
}

/// If there is a value, sets `key` in place of the properties that have one of the prefixes.
fn replace(
    properties: &mut Properties,
    prefixes: &[&str],
    key: &str,
    value: Option<String>,
) -> bool {
    let Some(value) = value else { return false };
    properties.retain(|key, _| !prefixes.iter().any(|prefix| key.starts_with(prefix)));
    properties.insert(key.to_owned(), value);
    true
}

fn absolute(path: &Path) -> Result<String, Failure> {
    if path == crate::user_file::STDIN {
        return Ok("/dev/stdin".to_owned());
    }
    let absolute = std::path::absolute(path)
        .map_err(|error| Failure::new(crate::user_file::unreadable(path, error)))?;
    absolute
        .into_os_string()
        .into_string()
        .map_err(|_| Failure::usage(format!("the path {} is not UTF-8", path.display())))
}

/// Reads the files that `properties` name, and gets the password if they have none.
pub(crate) fn load(properties: Properties, world: &World) -> Result<ClientSecurity, Failure> {
    load_with(properties, world, password::for_login)
}

/// Checks that `properties` can be saved and loaded later. Asks for no password.
pub(crate) fn check(properties: Properties, world: &World) -> Result<(), Failure> {
    if let Some((_, path)) = properties.iter().find(|(key, path)| {
        key.ends_with(".location") && (is_pipe(path) || path.starts_with("/dev/std"))
    }) {
        return Err(Failure::usage(format!(
            "a profile cannot refer to {path}, which can be read only once"
        )));
    }
    load_with(properties, world, |_| Ok("unused".to_owned())).map(drop)
}

fn load_with(
    mut properties: Properties,
    world: &World,
    get_password: fn(&str) -> Result<String, Failure>,
) -> Result<ClientSecurity, Failure> {
    // `auth` reads regular files only.
    for prefix in ["ssl.ca", "ssl.certificate", "ssl.key"] {
        let location = format!("{prefix}.location");
        if let Some(path) = properties.get(&location).filter(|path| is_pipe(path)) {
            let text = crate::user_file::text(Path::new(path)).map_err(Failure::new)?;
            replace(&mut properties, &[&location], &format!("{prefix}.pem"), Some(text));
        }
    }
    if properties.get(TOKEN_URL).and_then(|url| url.strip_prefix("file:")).is_some_and(is_pipe) {
        return Err(Failure::usage("the token file is read at each login, so it cannot be a pipe"));
    }
    let has_password = properties.contains_key(PASSWORD) || properties.contains_key(JAAS);
    let password = match (properties.get(PASSWORD_FILE), properties.get(USER)) {
        (Some(path), _) => Some(password::read(Path::new(path))?),
        (None, Some(user)) if !has_password => Some(get_password(user)?),
        _ => None,
    };
    replace(&mut properties, &[], PASSWORD, password);
    ClientSecurity::from_properties(&properties, world).map_err(Failure::new)
}

fn is_pipe(path: &str) -> bool {
    Path::new(path).metadata().is_ok_and(|it| it.file_type().is_fifo())
}
