//! Copies a source's credentials into the Secret that the Cluster's brokers mount.
//!
//! Only known keys are read, and none of them names a file. Otherwise a Mirror's author could use the
//! brokers' own keys.

use crds::resource::key;
use crds::{Cluster, Kind, Mirror};

use super::plan;
use crate::platform::PlatformError;
use crate::security::secret::{Data, read_referenced};
use crate::security::settings::java_properties;
use crate::security::{Owner, Secret, SecurityPlatform};

const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
/// The keys of the source's Secret, each with the client property that it sets.
const KEYS: [(&str, &str); 17] = [
    ("bootstrap.servers", "bootstrap.servers"),
    ("security.protocol", "security.protocol"),
    ("sasl.mechanism", "sasl.mechanism"),
    ("username", "sasl.username"),
    ("password", "sasl.password"),
    ("ca.crt", "ssl.truststore.certificates"),
    ("tls.crt", "ssl.keystore.certificate.chain"),
    ("tls.key", "ssl.keystore.key"),
    ("ssl.endpoint.identification.algorithm", "ssl.endpoint.identification.algorithm"),
    (TOKEN_URL, TOKEN_URL),
    ("sasl.oauthbearer.client.id", "sasl.oauthbearer.client.id"),
    ("sasl.oauthbearer.client.secret", "sasl.oauthbearer.client.secret"),
    ("sasl.oauthbearer.scope", "sasl.oauthbearer.scope"),
    ("sasl.oauthbearer.extensions", "sasl.oauthbearer.extensions"),
    ("schema.registry.url", "schema.registry.url"),
    ("basic.auth.user.info", "basic.auth.user.info"),
    ("schema.registry.ca.crt", "schema.registry.ssl.truststore.certificates"),
];
/// Limits one Mirror's share of the brokers' Secret, which may have 1 MiB.
const FILE_BYTES_MAX: usize = 30 << 10;

/// Returns the name of the Secret with the credentials of a Cluster's mirrors.
pub fn secret_name(cluster: &str) -> String {
    format!("{cluster}-mirror-credentials")
}

/// Returns the brokers' properties file for the source's Secret.
pub(super) fn properties(mirror: &Mirror, secret: &Secret) -> Result<String, PlatformError> {
    // This shows that the Secret is meant for this source. The Mirror's author may be unable to read it.
    let servers = secret.require("bootstrap.servers")?;
    let is_listed = |address: &str| servers.split(',').any(|it| it.trim() == address.trim());
    if !mirror.spec.source.bootstrap.split(',').all(is_listed) {
        return Err(
            secret.invalid("bootstrap.servers does not list the servers of spec.source.bootstrap")
        );
    }
    secret.require("security.protocol")?;
    let value =
        |key: &str| secret.data.get(key).map(|it| it.trim_end_matches(['\r', '\n']).to_owned());
    if value(TOKEN_URL).is_some_and(|it| !it.starts_with("https://") && !it.starts_with("http://"))
    {
        return Err(secret.invalid(format_args!("{TOKEN_URL} must be an http: or https: URL")));
    }
    let mut properties: Data =
        KEYS.iter().filter_map(|(key, name)| Some(((*name).to_owned(), value(key)?))).collect();
    // A User's Secret is for the brokers and the registry alike.
    if secret.data.contains_key("schema.registry.url") {
        let user_info = value("username")
            .zip(value("password"))
            .map(|(user, password)| format!("{user}:{password}"));
        let shared = [
            ("basic.auth.user.info", user_info),
            ("schema.registry.ssl.truststore.certificates", value("ca.crt")),
        ];
        for (name, value) in shared.into_iter().filter_map(|(name, value)| Some((name, value?))) {
            properties.entry(name.to_owned()).or_insert(value);
        }
    }
    let text = java_properties(&properties);
    if text.len() > FILE_BYTES_MAX {
        return Err(secret.invalid("its settings and certificates are larger than 30 KiB"));
    }
    Ok(text)
}

/// Adds or updates the Mirror's file. It is removed if the Mirror has no Secret, or is being deleted.
pub(crate) async fn publish(
    platform: &dyn SecurityPlatform,
    mirror: &Mirror,
    cluster: &Cluster,
) -> Result<(), PlatformError> {
    let text = match &mirror.spec.source.secret_name {
        Some(name) if mirror.metadata.deletion_timestamp.is_none() => {
            let namespace = key(Kind::Mirror, &mirror.metadata).namespace;
            Some(properties(mirror, &*read_referenced(platform, &namespace, name).await?)?)
        }
        Some(_) | None => None,
    };
    let (cluster_key, file) =
        (key(Kind::Cluster, &cluster.metadata), format!("{}.properties", plan::name(mirror)));
    let name = secret_name(&cluster_key.name);
    let previous = platform.read_secret(&cluster_key.namespace, &name).await?;
    if previous.as_ref().and_then(|it| it.data.get(&file)) == text.as_ref() {
        return Ok(());
    }
    let mut secret = previous.as_deref().cloned().unwrap_or_default();
    if previous.is_some() && secret.owner.as_ref().is_none_or(|it| it.name != cluster_key.name) {
        return Err(secret.invalid("the operator did not create it; hint: rename or delete it"));
    }
    let (kind, uid) = (Kind::Cluster.as_str().to_owned(), cluster.metadata.uid.clone());
    secret.owner = Some(Owner { kind, name: cluster_key.name, uid });
    (secret.namespace, secret.name) = (cluster_key.namespace, name);
    match text {
        Some(text) => secret.data.insert(file, text),
        None => secret.data.remove(&file),
    };
    let revision = format!("mirrors-{}", secret.version);
    platform.write_secret(secret, previous.as_deref()).await?;
    platform.refresh_mounts(cluster, &revision).await
}
