//! The broker settings that follow from a Cluster's security fields. Performs no I/O.

use std::collections::{BTreeMap, BTreeSet};

use crds::ClusterSpec;
use crds::cluster::Listener;
use crds::security::AuthenticationType;

use super::broker_tls::Authorizer;
use super::service_accounts::KEYS_FILE;
use super::{BrokerTls, TokenIssuer};

pub(super) const INTERNAL_KEYSTORE: &str = "internal.pem";
pub(super) const LISTENER_KEYSTORE: &str = "listener.pem";
pub(crate) const CLUSTER_CAS: &str = "cluster-ca.crt";
pub(super) const CLIENT_CAS: &str = "client-ca.crt";
pub(super) const REVOKED: &str = "revoked";
pub(super) const MIGRATION: &str = "migration";
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The paths and listeners that differ between platforms.
pub struct Layout<'a> {
    /// The directory with the files of the brokers' Secret.
    pub broker_secret: &'a str,
    /// The directory that holds one directory for each Secret that the spec refers to.
    pub referenced_secrets: &'a str,
    /// Plaintext listeners on the loopback interface, whose clients are super users.
    pub loopback_listeners: &'a [&'a str],
}

/// The Secrets that listeners refer to, with the keys that each needs.
pub(crate) fn referenced_secrets(spec: &ClusterSpec) -> BTreeMap<&str, BTreeSet<&'static str>> {
    let mut secrets: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for listener in &spec.listeners {
        if let Some(name) = &listener.certificate_secret_name {
            secrets.entry(name).or_default().extend(["tls.crt", "tls.key"]);
        }
        let oauth = listener.authentication.as_ref().and_then(|it| it.oauth.as_ref());
        if let Some(name) = oauth.and_then(|it| it.ca_secret_name.as_ref()) {
            secrets.entry(name).or_default().insert("ca.crt");
        }
    }
    secrets
}

/// The protocol map, and the TLS, SASL and authorizer settings. The inter-broker listener is `INTERNAL`.
pub fn broker_settings(
    spec: &ClusterSpec,
    tls: Option<&BrokerTls>,
    layout: &Layout<'_>,
) -> BTreeMap<String, String> {
    let mut settings = BTreeMap::new();
    let mut set = |key: &str, value: &str| settings.insert(key.to_owned(), value.to_owned());
    let file = |name: &str| format!("{}/{name}", layout.broker_secret);
    let has_internal_tls = tls.is_some_and(BrokerTls::has_internal_tls);
    let mut protocols =
        vec![format!("INTERNAL:{}", if has_internal_tls { "SSL" } else { "PLAINTEXT" })];
    protocols.extend(layout.loopback_listeners.iter().map(|name| format!("{name}:PLAINTEXT")));
    if has_internal_tls {
        set("listener.name.internal.ssl.keystore.type", "PEM");
        set("listener.name.internal.ssl.keystore.location", &file(INTERNAL_KEYSTORE));
        set("listener.name.internal.ssl.truststore.type", "PEM");
        set("listener.name.internal.ssl.truststore.location", &file(CLUSTER_CAS));
        set("listener.name.internal.ssl.client.auth", "required");
        set("klamm.ssl.migration.file", &file(MIGRATION));
        set(
            "klamm.super.listeners",
            &[&["INTERNAL"], layout.loopback_listeners].concat().join(","),
        );
    }
    if let Some(authorization) = &spec.authorization
        && tls.is_some_and(|it| it.authorizer != Authorizer::Disabled)
    {
        set("authorizer.class.name", AUTHORIZER);
        if !authorization.super_users.is_empty() {
            set("super.users", &authorization.super_users.join(";"));
        }
    }
    let issuer = tls.and_then(|it| it.token_issuer.as_ref());
    for listener in spec.client_listeners() {
        protocols.push(format!(
            "{}:{}",
            listener.name.to_uppercase(),
            listener.security_protocol()
        ));
        for (key, value) in listener_settings(&listener, issuer, layout) {
            set(&format!("listener.name.{}.{key}", listener.name), &value);
        }
    }
    if let Some(listener) = spec.registry_listener() {
        set("klamm.schema.registry.security.listener", &listener.name.to_uppercase());
    }
    set("listener.security.protocol.map", &protocols.join(","));
    settings
}

fn listener_settings(
    listener: &Listener,
    issuer: Option<&TokenIssuer>,
    layout: &Layout<'_>,
) -> Vec<(&'static str, String)> {
    let mut settings = Vec::new();
    let mut set = |key, value: &str| settings.push((key, value.to_owned()));
    let file = |name: &str| format!("{}/{name}", layout.broker_secret);
    let referenced =
        |secret: &str, key: &str| format!("{}/{secret}/{key}", layout.referenced_secrets);
    if listener.tls {
        set("ssl.keystore.type", "PEM");
        match &listener.certificate_secret_name {
            Some(secret) => {
                set("ssl.keystore.location", &referenced(secret, "tls.crt"));
                set("klamm.ssl.key.location", &referenced(secret, "tls.key"));
            }
            None => set("ssl.keystore.location", &file(LISTENER_KEYSTORE)),
        }
    }
    match listener.authentication_type() {
        Some(AuthenticationType::Tls) => {
            set("ssl.truststore.type", "PEM");
            set("ssl.truststore.location", &file(CLIENT_CAS));
            set("ssl.client.auth", "required");
            set("klamm.ssl.revoked.location", &file(REVOKED));
        }
        Some(AuthenticationType::Scram) => {
            let plain = if listener.tls { ",PLAIN" } else { "" };
            set("sasl.enabled.mechanisms", &format!("SCRAM-SHA-512,SCRAM-SHA-256{plain}"));
        }
        Some(AuthenticationType::OAuth) => set("sasl.enabled.mechanisms", "OAUTHBEARER"),
        Some(AuthenticationType::ServiceAccount) => {
            let audience = listener.authentication.as_ref().and_then(|it| it.audience.as_deref());
            set("sasl.enabled.mechanisms", "OAUTHBEARER");
            set("sasl.oauthbearer.jwks.endpoint.url", &format!("file://{}", file(KEYS_FILE)));
            set("sasl.oauthbearer.expected.issuer", issuer.map_or("", |it| &it.name));
            set("sasl.oauthbearer.expected.audience", audience.unwrap_or_default());
            set("klamm.sasl.oauthbearer.declared.user.required", "true");
        }
        None => {}
    }
    if let Some(oauth) = listener.authentication.as_ref().and_then(|it| it.oauth.as_ref()) {
        set("sasl.oauthbearer.jwks.endpoint.url", &oauth.jwks_url);
        set("sasl.oauthbearer.expected.issuer", &oauth.issuer);
        set("sasl.oauthbearer.expected.audience", &oauth.audience);
        if let Some(claim) = &oauth.username_claim {
            set("sasl.oauthbearer.sub.claim.name", claim);
        }
        if let Some(secret) = &oauth.ca_secret_name {
            set("klamm.sasl.oauthbearer.jwks.ca.location", &referenced(secret, "ca.crt"));
        }
    }
    settings
}

/// Formats a Java properties file in ASCII. The keys must need no escaping.
pub(crate) fn java_properties(properties: &BTreeMap<String, String>) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => "\\\\".to_owned(),
        Ok(b'\n') => "\\n".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    let line = |(key, value): (&String, &String)| {
        format!("{key}={}\n", value.encode_utf16().map(escape).collect::<String>())
    };
    properties.iter().map(line).collect()
}
