//! The settings of TLS, SASL and authorization. They are read at startup; the files that they name are reloaded.

use super::broker::{row, unset};
use crate::setting::{Kind, Setting, Validator};
use crate::table::settings;

pub(crate) const MECHANISMS: &[&str] = &["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"];
const PASSWORD_MECHANISMS: Validator =
    Validator::OneOf(&["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]);
const STORE_TYPES: Validator = Validator::OneOf(&["PEM", "JKS", "PKCS12", "pem", "jks", "pkcs12"]);

settings! {
    /// Security settings of the whole broker.
    pub struct SecurityConfig {
        /// `org.apache.kafka.metadata.authorizer.StandardAuthorizer` enables ACLs.
        authorizer: String = row("authorizer.class.name", Kind::String, "")
            .valid(Validator::OneOf(&["org.apache.kafka.metadata.authorizer.StandardAuthorizer", ""]));
        /// Principals that ACLs do not apply to, separated by semicolons: `User:admin;User:CN=broker`.
        super_users: String = row("super.users", Kind::String, "");
        /// Listeners whose clients are all super users, and exempt from quotas. Each must
        /// authenticate its clients or be bound to a loopback address.
        super_listeners: String = row("klamm.super.listeners", Kind::List, "");
        /// Whether a resource without any ACL is open to all principals.
        allow_by_default: bool = row("allow.everyone.if.no.acl.found", Kind::Boolean, "false");
        /// The SASL mechanism with which this broker logs in to others. The credentials are
        /// `username` and `password` in that mechanism's `sasl.jaas.config`.
        inter_broker_mechanism: Option<String> =
            unset("sasl.mechanism.inter.broker.protocol", Kind::String).valid(PASSWORD_MECHANISMS);
        /// Another name of `sasl.mechanism.inter.broker.protocol`. If both are set they must be equal.
        controller_mechanism: Option<String> =
            unset("sasl.mechanism.controller.protocol", Kind::String).valid(PASSWORD_MECHANISMS);
        /// The delay before a failed SASL login is reported and its connection is closed.
        failed_login_delay_ms: i32 = row("connection.failed.authentication.delay.ms", Kind::Int, "100")
            .valid(Validator::AtLeast(0));
        /// The time in which a new connection must complete TLS and SASL.
        login_timeout_ms: i32 =
            row("klamm.login.timeout.ms", Kind::Int, "10000").valid(Validator::AtLeast(100));
        /// A file with the stage of an online migration of the internal listeners from plaintext
        /// to TLS: `accept`, `connect` or `require`. It is reloaded every second.
        migration_file: Option<String> = unset("klamm.ssl.migration.file", Kind::String);
    }
}

settings! {
    /// Settings that `listener.name.NAME.` overrides for one listener.
    pub struct ListenerConfig {
        /// A PKCS #12 file, or a PEM file with the certificate chain and the unencrypted private key.
        keystore_location: Option<String> = unset("ssl.keystore.location", Kind::String);
        /// The password of `ssl.keystore.location`, if that is a PKCS #12 file.
        keystore_password: Option<String> = unset("ssl.keystore.password", Kind::Password);
        /// A PEM file with the private key, if it is not in `ssl.keystore.location`.
        key_location: Option<String> = unset("klamm.ssl.key.location", Kind::String);
        /// The certificate chain as PEM text, instead of `ssl.keystore.location`.
        certificate_chain: Option<String> = unset("ssl.keystore.certificate.chain", Kind::Password);
        /// The private key as PEM text.
        key: Option<String> = unset("ssl.keystore.key", Kind::Password);
        /// A PEM or PKCS #12 file with the CAs that sign the certificates of clients and other brokers.
        truststore_location: Option<String> = unset("ssl.truststore.location", Kind::String);
        /// The password of `ssl.truststore.location`, if that is a PKCS #12 file.
        truststore_password: Option<String> = unset("ssl.truststore.password", Kind::Password);
        /// The CAs as PEM text, instead of `ssl.truststore.location`.
        truststore_certificates: Option<String> = unset("ssl.truststore.certificates", Kind::Password);
        /// A file with the SHA-256 fingerprints of revoked client certificates, one per line.
        revoked_location: Option<String> = unset("klamm.ssl.revoked.location", Kind::String);
        /// Whether clients present a certificate. As in Kafka, a `SASL_SSL` listener uses only
        /// the value with its `listener.name.NAME.` prefix.
        client_auth: String = row("ssl.client.auth", Kind::String, "none")
            .valid(Validator::OneOf(&["none", "requested", "required"]));
        /// Maps a certificate's subject to a user name: a list of `RULE:pattern/replacement/[LU]`
        /// and `DEFAULT`, which keeps the subject. Patterns are in Java's dialect.
        principal_mapping_rules: String = row("ssl.principal.mapping.rules", Kind::String, "DEFAULT");
        /// The enabled TLS versions.
        enabled_protocols: String = row("ssl.enabled.protocols", Kind::List, "TLSv1.2,TLSv1.3")
            .valid(Validator::ListOf(&["TLSv1.2", "TLSv1.3"]));
        /// The enabled cipher suites. Empty enables those with AES-GCM or ChaCha20 and forward secrecy.
        cipher_suites: String = row("ssl.cipher.suites", Kind::List, "");
        /// Empty disables the host name check when this broker connects to others.
        endpoint_identification: String =
            row("ssl.endpoint.identification.algorithm", Kind::String, "https")
                .valid(Validator::OneOf(&["https", "HTTPS", ""]));
        /// The mechanisms that a SASL listener offers.
        mechanisms: String =
            row("sasl.enabled.mechanisms", Kind::List, "").valid(Validator::ListOf(MECHANISMS));
        /// The time after which a SASL client must re-authenticate (KIP-368); 0 means never.
        /// An OAUTHBEARER session also ends when its token expires.
        max_reauth_ms: i64 = row("connections.max.reauth.ms", Kind::Long, "0").valid(Validator::AtLeast(0));
        /// The `https:`, `http:` or `file:` URL of the keys that sign tokens. Required for OAUTHBEARER.
        jwks_url: Option<String> = unset("sasl.oauthbearer.jwks.endpoint.url", Kind::String);
        /// A PEM file with the CAs to trust for the JWKS endpoint, instead of the system's.
        jwks_ca_location: Option<String> = unset("klamm.sasl.oauthbearer.jwks.ca.location", Kind::String);
        /// How often the signing keys are fetched. An unknown key id also causes a fetch, at most
        /// once per second.
        jwks_refresh_ms: i64 = row("sasl.oauthbearer.jwks.endpoint.refresh.ms", Kind::Long, "3600000")
            .valid(Validator::AtLeast(1000));
        /// The `iss` claim that tokens must have. Required for OAUTHBEARER.
        expected_issuer: Option<String> =
            unset("sasl.oauthbearer.expected.issuer", Kind::String).valid(Validator::NonEmpty);
        /// A token's `aud` claim must contain one of these. Required for OAUTHBEARER.
        expected_audience: Option<String> =
            unset("sasl.oauthbearer.expected.audience", Kind::List).valid(Validator::NonEmpty);
        /// Whether tokens need an `aud` claim. If `false`, `sasl.oauthbearer.expected.audience` is optional, and every
        /// token of the issuer without that claim is accepted.
        requires_audience: bool = row("klamm.sasl.oauthbearer.audience.required", Kind::Boolean, "true");
        /// Whether a token logs in only if a `User` resource declares its user. Deleting that resource closes its connections.
        requires_declared_user: bool = row("klamm.sasl.oauthbearer.declared.user.required", Kind::Boolean, "false");
        /// The claim that holds the user name.
        subject_claim: String =
            row("sasl.oauthbearer.sub.claim.name", Kind::String, "sub").valid(Validator::NonEmpty);
        /// The tolerated difference between the clocks of broker and identity provider.
        clock_skew_seconds: i32 =
            row("sasl.oauthbearer.clock.skew.seconds", Kind::Int, "30").valid(Validator::AtLeast(0));
    }
}

/// Listener settings without a field.
#[rustfmt::skip]
const OTHERS: &[Setting] = &[
    unset("sasl.jaas.config", Kind::Password).doc("Static users, as `user_NAME=\"password\"`, and this broker's own `username` and `password`. Set it for one mechanism as `listener.name.NAME.MECHANISM.sasl.jaas.config`."),
    unset("sasl.server.callback.handler.class", Kind::Class).doc("Only Kafka's JWT validator can be named. Tokens are always validated.").valid(Validator::OneOf(&["org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler"])),
    row("ssl.keystore.type", Kind::String, "PEM").valid(STORE_TYPES).doc("The format is detected from the content. JKS is refused with the command that converts it."),
    row("ssl.truststore.type", Kind::String, "PEM").valid(STORE_TYPES).doc("As `ssl.keystore.type`."),
    unset("ssl.key.password", Kind::Password).doc("The password of the private key.").ignored("a PEM key must be unencrypted, and a PKCS #12 key has the password of its keystore"),
    row("ssl.protocol", Kind::String, "TLSv1.3").doc("The protocol of Java's TLS context.").ignored("ssl.enabled.protocols selects the TLS versions"),
];

pub(crate) fn listener_rows() -> impl Iterator<Item = &'static Setting> {
    ListenerConfig::ROWS.iter().chain(OTHERS)
}

/// Splits `listener.name.SCOPE.KEY`, where the scope is a listener's name and optionally a mechanism.
pub(crate) fn split_listener_key(key: &str) -> Option<(&str, &'static Setting)> {
    let rest = key.strip_prefix("listener.name.")?;
    listener_rows().find_map(|row| Some((rest.strip_suffix(row.key)?.strip_suffix('.')?, row)))
}
