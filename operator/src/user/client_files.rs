//! The files of a User's Secret or ConfigMap: single values, and complete settings for Java and librdkafka. Performs no I/O.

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

/// The single values, and the settings of each kind of client.
struct Files {
    values: Data,
    java: Data,
    librdkafka: Data,
}

fn put(data: &mut Data, key: &str, value: &str) {
    data.insert(key.to_owned(), value.to_owned());
}

impl Files {
    /// Returns what does not depend on the credential.
    fn new(endpoint: &Endpoint, mechanism: Option<&str>, directory: &str) -> Self {
        let mut values = Data::new();
        put(&mut values, "bootstrap.servers", &endpoint.bootstrap);
        put(&mut values, "security.protocol", endpoint.protocol);
        if let Some(mechanism) = mechanism {
            put(&mut values, "sasl.mechanism", mechanism);
        }
        let (mut java, mut librdkafka) = (values.clone(), values.clone());
        if let Some(url) = &endpoint.registry_url {
            put(&mut values, "schema.registry.url", url);
        }
        if let Some(ca) = &endpoint.ca {
            put(&mut values, "ca.crt", ca);
            put(&mut java, "ssl.truststore.type", "PEM");
            put(&mut java, "ssl.truststore.certificates", ca);
            put(&mut librdkafka, "ssl.ca.location", &format!("{directory}/ca.crt"));
        }
        Self { values, java, librdkafka }
    }

    fn into_data(mut self) -> Data {
        // librdkafka's tools read values literally.
        let literal: String =
            self.librdkafka.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
        put(&mut self.values, "client.properties", &java_properties(&self.java));
        put(&mut self.values, "librdkafka.properties", &literal);
        self.values
    }
}

/// Returns the files of a ServiceAccount's ConfigMap. The pod projects them into `directory`, and its token as `token`.
pub(super) fn token_files(endpoint: &Endpoint, directory: &str) -> Data {
    const PACKAGE: &str = "org.apache.kafka.common.security.oauthbearer";
    let mut files = Files::new(endpoint, Some("OAUTHBEARER"), directory);
    for (key, value) in [
        ("sasl.jaas.config", format!("{PACKAGE}.OAuthBearerLoginModule required;")),
        ("sasl.login.callback.handler.class", format!("{PACKAGE}.OAuthBearerLoginCallbackHandler")),
        ("sasl.oauthbearer.token.endpoint.url", format!("file://{directory}/token")),
    ] {
        put(&mut files.java, key, &value);
    }
    files.into_data()
}

/// Returns the files of the Secret. `directory` is the path at which the application finds them.
pub(super) fn files(
    username: &str,
    credential: &Credential,
    endpoint: &Endpoint,
    directory: &str,
) -> Data {
    let mechanism = matches!(credential, Credential::Password(_)).then_some(MECHANISM);
    let Files { values: mut files, mut java, mut librdkafka } =
        Files::new(endpoint, mechanism, directory);
    put(&mut files, "username", username);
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
    Files { values: files, java, librdkafka }.into_data()
}
