//! The login for the workers' REST port: Kafka's extension for HTTP Basic authentication, with a generated password.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crds::Connect;
use error_report::hinted;

use super::file_url;
use super::references::random_text;
use crate::platform::PlatformError;
use crate::security::SecurityPlatform;
use crate::security::secret::{Data, OwnedSecret};

/// The key of the password in the Secret.
pub const PASSWORD_KEY: &str = "password";
const USERNAME: &str = "klamm";
const PACKAGE: &str = "org.apache.kafka.connect.rest.basic.auth.extension";
/// Either system property can add the login to the JVM's JAAS configuration. The other is left to the user.
pub(super) const SECURITY_PROPERTY: &str = "java.security.properties";
pub(super) const JAAS_PROPERTY: &str = "java.security.auth.login.config";
pub(super) const SECURITY_FILE: &str = "rest.security";
pub(super) const JAAS_FILE: &str = "rest-jaas.conf";
const PASSWORDS_FILE: &str = "rest-passwords.properties";
/// The `Authorization` header of the probes.
pub(crate) const HEADER_FILE: &str = "rest-authorization";

/// Returns the name of the Secret with the username and password.
pub fn secret_name(connect: &Connect) -> String {
    format!("{}-rest", connect.object_name())
}

pub(super) fn header(password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{USERNAME}:{password}")))
}

pub(super) fn extension_class() -> String {
    format!("{PACKAGE}.BasicAuthSecurityRestExtension")
}

/// Workers send each other tasks without the password. Only the default protocol signs those requests.
pub(super) fn check_protocol(config: &Data) -> Result<(), PlatformError> {
    match config.get("connect.protocol") {
        Some(protocol) if !protocol.trim().eq_ignore_ascii_case("sessioned") => {
            Err(PlatformError::Invalid(hinted(
                "spec.config[\"connect.protocol\"]: with this protocol, the REST port accepts tasks \
             from anyone",
                "remove the setting, or set spec.restAuthentication to None",
            )))
        }
        _ => Ok(()),
    }
}

pub(super) fn files(
    connect: &Connect,
    password: &str,
    settings_dir: &str,
) -> Result<Data, PlatformError> {
    assert!(!password.is_empty(), "the login module accepts anyone if it has no password");
    let quoted_dir = settings_dir.replace('\\', "\\\\").replace('"', "\\\"");
    let module = format!(
        "{PACKAGE}.PropertyFileLoginModule required file=\"{quoted_dir}/{PASSWORDS_FILE}\""
    );
    let passwords = Data::from([(USERNAME.to_owned(), password.to_owned())]);
    let mut files = Data::from([
        (
            SECURITY_FILE.to_owned(),
            format!("login.config.url.1={}\n", file_url(settings_dir, JAAS_FILE)),
        ),
        (JAAS_FILE.to_owned(), format!("KafkaConnect {{ {module}; }};\n")),
        (PASSWORDS_FILE.to_owned(), crate::security::settings::java_properties(&passwords)),
        (HEADER_FILE.to_owned(), header(password)),
    ]);
    let sets = |property: &str| {
        let mut variables = connect.spec.template.iter().flat_map(|template| &template.env);
        variables.any(|variable| {
            variable["value"]
                .as_str()
                .is_some_and(|value| value.contains(&format!("-D{property}=")))
        })
    };
    if sets(SECURITY_PROPERTY) {
        if sets(JAAS_PROPERTY) {
            return Err(PlatformError::Invalid(hinted(
                format!(
                    "spec.template.env: the REST login needs either {SECURITY_PROPERTY} or \
                     {JAAS_PROPERTY}"
                ),
                "name your JAAS file with login.config.url.1 in your security properties",
            )));
        }
        files.remove(SECURITY_FILE);
    }
    Ok(files)
}

/// Returns the password, and then any earlier one that a worker may still have.
pub(crate) async fn read(
    security: &dyn SecurityPlatform,
    connect: &Connect,
) -> Result<Vec<String>, PlatformError> {
    let secret = OwnedSecret::for_connect(security, connect, secret_name(connect)).await?;
    let mut passwords = Vec::from_iter(stored_password(&secret));
    let settings =
        OwnedSecret::for_connect(security, connect, super::settings_secret_name(connect)).await?;
    for (key, file) in settings.stored.iter().flat_map(|secret| &secret.data) {
        if key.ends_with(PASSWORDS_FILE)
            && let Some((_, password)) = file.trim_end().split_once('=')
            && !passwords.iter().any(|known| known == password)
        {
            passwords.push(password.to_owned());
        }
    }
    Ok(passwords)
}

fn stored_password(secret: &OwnedSecret<'_>) -> Option<String> {
    let password = secret.stored.as_ref()?.data.get(PASSWORD_KEY)?.trim();
    (!password.is_empty()).then(|| password.to_owned())
}

/// Returns the password, and generates it if there is none.
pub(super) async fn ensure(
    security: &dyn SecurityPlatform,
    connect: &Connect,
) -> Result<String, PlatformError> {
    let mut secret = OwnedSecret::for_connect(security, connect, secret_name(connect)).await?;
    let password = match stored_password(&secret) {
        Some(password) => password,
        None => random_text()?,
    };
    let data =
        [("username".to_owned(), USERNAME.to_owned()), (PASSWORD_KEY.to_owned(), password.clone())];
    secret.save(&(), data.into()).await?;
    Ok(password)
}
