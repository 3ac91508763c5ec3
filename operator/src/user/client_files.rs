//! The files of a User's Secret: single values, and complete settings for Java and librdkafka. Performs no I/O.

use super::credential::Credential;
use crate::security::secret::Data;
use crate::security::settings::java_properties;

const MECHANISM: &str = "SCRAM-SHA-512";

/// Where and how a client connects.
pub(super) struct Endpoint {
    pub(super) bootstrap: String,
    pub(super) protocol: &'static str,
    /// The CA bundle to trust; `None` without TLS, or if the system's trust store applies.
    pub(super) ca: Option<String>,
    /// The fingerprint of the newest cluster CA in `ca`.
    pub(super) newest_ca: Option<String>,
    /// `None` if the Cluster has no schema registry that accepts the credential.
    pub(super) registry_url: Option<String>,
}

/// Returns the files of the Secret. `directory` is the path at which the application finds them.
pub(super) fn files(
    username: &str,
    credential: &Credential,
    endpoint: &Endpoint,
    directory: &str,
) -> Data {
    let put =
        |data: &mut Data, key: &str, value: &str| data.insert(key.to_owned(), value.to_owned());
    let mut files = Data::new();
    put(&mut files, "bootstrap.servers", &endpoint.bootstrap);
    put(&mut files, "security.protocol", endpoint.protocol);
    if matches!(credential, Credential::Password(_)) {
        put(&mut files, "sasl.mechanism", MECHANISM);
    }
    let (mut java, mut librdkafka) = (files.clone(), files.clone());
    put(&mut files, "username", username);
    if let Some(url) = &endpoint.registry_url {
        put(&mut files, "schema.registry.url", url);
    }
    if let Some(ca) = &endpoint.ca {
        put(&mut files, "ca.crt", ca);
        put(&mut java, "ssl.truststore.type", "PEM");
        put(&mut java, "ssl.truststore.certificates", ca);
        put(&mut librdkafka, "ssl.ca.location", &format!("{directory}/ca.crt"));
    }
    match credential {
        Credential::Password(password) => {
            let quoted = password.text.replace('\\', "\\\\").replace('"', "\\\"");
            let jaas = format!(
                "org.apache.kafka.common.security.scram.ScramLoginModule required \
                 username=\"{username}\" password=\"{quoted}\";"
            );
            put(&mut files, "password", &password.text);
            put(&mut files, "sasl.jaas.config", &jaas);
            put(&mut java, "sasl.jaas.config", &jaas);
            put(&mut librdkafka, "sasl.username", username);
            put(&mut librdkafka, "sasl.password", &password.text);
        }
        Credential::Certificate(pair) => {
            put(&mut files, "tls.crt", &pair.full_chain());
            put(&mut files, "tls.key", &pair.key);
            put(&mut java, "ssl.keystore.type", "PEM");
            put(&mut java, "ssl.keystore.certificate.chain", &pair.full_chain());
            put(&mut java, "ssl.keystore.key", &pair.key);
            put(&mut librdkafka, "ssl.certificate.location", &format!("{directory}/tls.crt"));
            put(&mut librdkafka, "ssl.key.location", &format!("{directory}/tls.key"));
        }
    }
    // librdkafka's tools read values literally.
    let literal: String =
        librdkafka.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    put(&mut files, "client.properties", &java_properties(&java));
    put(&mut files, "librdkafka.properties", &literal);
    files
}
