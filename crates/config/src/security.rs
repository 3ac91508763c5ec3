//! Resolves the security settings of each listener, and rejects incomplete ones.

use std::net::IpAddr;

use error_report::{ErrorReport, hinted};

use crate::rows::broker::conflict;
use crate::rows::security::{MECHANISMS, split_listener_key};
use crate::value::list;
use crate::{ConfigError, Listener, ListenerConfig, SecurityConfig, Settings};

/// A listener's security protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protocol {
    /// Whether connections use TLS.
    pub tls: bool,
    /// Whether clients log in with SASL.
    pub sasl: bool,
}

impl Protocol {
    pub(crate) const NAMES: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];

    pub(crate) fn parse(name: &str) -> Option<Self> {
        let name = Self::NAMES.iter().find(|it| it.eq_ignore_ascii_case(name))?;
        Some(Self { tls: name.ends_with("SSL"), sasl: name.starts_with("SASL") })
    }

    /// Returns the protocol's name in Kafka.
    pub fn name(self) -> &'static str {
        Self::NAMES[usize::from(self.tls) + 2 * usize::from(self.sasl)]
    }
}

/// The effective security settings of one listener.
pub struct ListenerSecurity {
    pub name: String,
    pub protocol: Protocol,
    /// Whether only this machine can connect.
    pub is_loopback: bool,
    /// Whether the listener is in `klamm.super.listeners`.
    pub is_super: bool,
    /// Whether other nodes connect to the listener.
    pub is_inter_node: bool,
    /// The listener's TLS and SASL settings.
    pub config: ListenerConfig,
}

impl ListenerSecurity {
    /// Whether every client must prove its identity.
    pub fn authenticates(&self) -> bool {
        self.protocol.sasl || (self.protocol.tls && self.config.client_auth == "required")
    }

    fn check(&self) -> Result<(), ConfigError> {
        let Self { name, protocol, config, .. } = self;
        let has_oauth = protocol.sasl && list(&config.mechanisms).any(|it| it == "OAUTHBEARER");
        let has_trust =
            config.truststore_location.is_some() || config.truststore_certificates.is_some();
        let required = [
            (
                protocol.tls,
                config.keystore_location.is_some() || config.certificate_chain.is_some(),
                "ssl.keystore.location",
            ),
            (protocol.tls && config.client_auth != "none", has_trust, "ssl.truststore.location"),
            (protocol.sasl, list(&config.mechanisms).next().is_some(), "sasl.enabled.mechanisms"),
            (has_oauth, config.jwks_url.is_some(), "sasl.oauthbearer.jwks.endpoint.url"),
            (has_oauth, config.expected_issuer.is_some(), "sasl.oauthbearer.expected.issuer"),
            (
                has_oauth && config.requires_audience,
                config.expected_audience.is_some(),
                "sasl.oauthbearer.expected.audience",
            ),
        ];
        let missing: Vec<&str> = required
            .iter()
            .filter(|(needed, is_set, _)| *needed && !is_set)
            .map(|it| it.2)
            .collect();
        if !missing.is_empty() {
            return security_error(format!(
                "listener {name} uses {} and needs {}",
                protocol.name(),
                missing.join(", ")
            ));
        }
        for (file, text, names) in [
            (
                &config.keystore_location,
                &config.certificate_chain,
                "ssl.keystore.location and ssl.keystore.certificate.chain",
            ),
            (&config.key_location, &config.key, "klamm.ssl.key.location and ssl.keystore.key"),
            (
                &config.truststore_location,
                &config.truststore_certificates,
                "ssl.truststore.location and ssl.truststore.certificates",
            ),
        ] {
            if file.is_some() && text.is_some() {
                return security_error(hinted(
                    format!("listener {name} has both {names}"),
                    "remove one",
                ));
            }
        }
        if self.is_super && !self.authenticates() && !self.is_loopback {
            return security_error(format!(
                "listener {name} is in klamm.super.listeners and needs SASL or ssl.client.auth=required"
            ));
        }
        Ok(())
    }
}

impl SecurityConfig {
    /// Whether ACLs are enforced.
    pub fn has_authorizer(&self) -> bool {
        !self.authorizer.is_empty()
    }

    /// Returns the principals in `super.users`.
    pub fn super_principals(&self) -> impl Iterator<Item = &str> {
        self.super_users.split(';').map(str::trim).filter(|it| !it.is_empty())
    }
}

impl Settings {
    /// Resolves the broker-wide security settings.
    pub fn security(&self) -> Result<SecurityConfig, ConfigError> {
        SecurityConfig::read(|row| {
            self.static_layer.get(row.key).map(|it| it.trim()).or(row.default).map(str::to_owned)
        })
    }

    /// Resolves the security settings of each listener.
    pub fn listener_security(&self) -> Result<Vec<ListenerSecurity>, ConfigError> {
        let (broker, security) = (&self.broker, self.security()?);
        let resolve = |Listener { name, host, .. }: &Listener| {
            let protocol = self.protocol(name);
            let config = ListenerConfig::read(|row| {
                let value = match row.key {
                    "ssl.client.auth" if protocol.sasl => self.prefixed(name, row.key),
                    key if key.contains("oauthbearer") => {
                        self.mechanism_setting(name, "OAUTHBEARER", key)
                    }
                    key => self.listener_setting(name, key),
                };
                value.or(row.default).map(str::to_owned)
            })?;
            Ok(ListenerSecurity {
                name: name.clone(),
                protocol,
                is_loopback: host == "localhost"
                    || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()),
                is_super: list(&security.super_listeners).any(|it| it.eq_ignore_ascii_case(name)),
                is_inter_node: broker.is_controller_listener(name)
                    || broker.inter_broker_listener().name == *name,
                config,
            })
        };
        broker.listeners.iter().map(resolve).collect()
    }

    /// Returns the most specific value of a setting for one mechanism of a listener.
    pub fn mechanism_setting(&self, listener: &str, mechanism: &str, key: &str) -> Option<&str> {
        self.prefixed(&format!("{listener}.{mechanism}"), key)
            .or_else(|| self.listener_setting(listener, key))
    }

    /// Whether `controller.quorum.voters` names another node.
    pub fn has_other_voters(&self) -> bool {
        self.broker.controller_quorum_voters.iter().any(|voter| voter.id != self.broker.node_id)
    }

    fn listener_setting(&self, listener: &str, key: &str) -> Option<&str> {
        self.prefixed(listener, key).or_else(|| self.static_layer.get(key).map(|it| it.trim()))
    }

    fn prefixed(&self, scope: &str, key: &str) -> Option<&str> {
        let prefixed_key = format!("listener.name.{scope}.{key}");
        self.static_layer
            .iter()
            .find(|(key, _)| same_name(key, &prefixed_key))
            .map(|(_, value)| value.trim())
    }

    fn protocol(&self, listener: &str) -> Protocol {
        self.broker.security_protocol(listener).and_then(Protocol::parse).unwrap_or_default()
    }

    pub(crate) fn check_security(&self) -> Result<(), ConfigError> {
        let (broker, security, listeners) =
            (&self.broker, self.security()?, self.listener_security()?);
        self.static_layer
            .iter()
            .try_for_each(|(key, value)| self.check_applies(key, value, &listeners))?;
        let inter_broker_protocol = self.protocol(&broker.inter_broker_listener().name);
        let is_secured = listeners.iter().any(|it| it.protocol != Protocol::default());
        for listener in &listeners {
            listener.check()?;
            let name = &listener.name;
            if is_secured && broker.security_protocol(name).is_none() {
                return security_error(format!(
                    "listener {name} needs an entry in listener.security.protocol.map"
                ));
            }
            if listener.is_inter_node
                && listener.protocol != inter_broker_protocol
                && self.has_other_voters()
            {
                return security_error(format!(
                    "controller listener {name} must use {}, like the inter-broker listener",
                    inter_broker_protocol.name()
                ));
            }
        }
        let configured = &broker.security_inter_broker_protocol;
        if configured != "PLAINTEXT" && configured != inter_broker_protocol.name() {
            let other =
                format!("the inter-broker listener, which uses {}", inter_broker_protocol.name());
            return Err(conflict(
                "security.inter.broker.protocol",
                configured,
                other,
                "set only inter.broker.listener.name",
            ));
        }
        if let (Some(inter_broker), Some(other)) =
            (&security.inter_broker_mechanism, &security.controller_mechanism)
            && inter_broker != other
        {
            return Err(conflict(
                "sasl.mechanism.controller.protocol",
                other,
                "sasl.mechanism.inter.broker.protocol",
                "use one mechanism",
            ));
        }
        if security.migration_file.is_some() && inter_broker_protocol.name() != "SSL" {
            return security_error(
                "klamm.ssl.migration.file needs an inter-broker listener that uses SSL".to_owned(),
            );
        }
        if let Some(principal) =
            security.super_principals().find(|it| !it.starts_with("User:") || it.contains(",User:"))
        {
            let expected = "User:NAME, separated by semicolons".to_owned();
            return Err(ConfigError::Invalid {
                key: "super.users".to_owned(),
                value: principal.to_owned(),
                expected,
            });
        }
        match ["super.users", "allow.everyone.if.no.acl.found"]
            .iter()
            .find(|key| self.static_layer.contains_key(**key))
        {
            Some(key) if !security.has_authorizer() => security_error(format!(
                "{key} needs authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
            )),
            _ => Ok(()),
        }
    }

    /// Rejects a TLS or SASL setting that no listener would use, since it would give a false
    /// impression of security.
    fn check_applies(
        &self,
        key: &str,
        value: &str,
        listeners: &[ListenerSecurity],
    ) -> Result<(), ConfigError> {
        // Dedicated controllers often share a file with brokers.
        if self.broker.is_controller_only() || (key, value.trim()) == ("ssl.client.auth", "none") {
            return Ok(());
        }
        let (scope, setting) =
            split_listener_key(key).map_or((None, key), |(scope, row)| (Some(scope), row.key));
        let family = setting.trim_start_matches("klamm.").split('.').next().unwrap_or_default();
        let per_mechanism = family != "ssl" && setting != "sasl.enabled.mechanisms";
        let is_named = |name: &str| {
            scope.is_none_or(|scope| {
                same_name(scope, name)
                    || (per_mechanism
                        && MECHANISMS.iter().any(|it| same_name(scope, &format!("{name}.{it}"))))
            })
        };
        let mut named: Vec<Protocol> =
            listeners.iter().filter(|it| is_named(&it.name)).map(|it| it.protocol).collect();
        let controllers =
            list(&self.broker.controller_listener_names).filter(|name| is_named(name));
        named.extend(controllers.map(|name| self.protocol(name)));
        let protocols = match family {
            _ if named.is_empty() => {
                return security_error(format!("{key} does not name a listener"));
            }
            "ssl" if key == "ssl.client.auth" && named.iter().all(|it| it.name() != "SSL") => {
                "SSL (for SASL_SSL, add the prefix listener.name.NAME.)"
            }
            "ssl" if !named.iter().any(|it| it.tls) => "SSL or SASL_SSL",
            "sasl" if !named.iter().any(|it| it.sasl) => "SASL_SSL or SASL_PLAINTEXT",
            _ => return Ok(()),
        };
        security_error(hinted(
            format!("{key} needs a listener that uses {protocols}"),
            "see listener.security.protocol.map",
        ))
    }
}

/// Compares names that may have come from environment variables, where case and punctuation are lost.
fn same_name(left: &str, right: &str) -> bool {
    let fold = |byte: u8| if b"_-".contains(&byte) { b'.' } else { byte.to_ascii_lowercase() };
    left.bytes().map(fold).eq(right.bytes().map(fold))
}

fn security_error(problem: impl Into<ErrorReport>) -> Result<(), ConfigError> {
    Err(ConfigError::Security(problem.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(pairs: &str) -> Result<Settings, ConfigError> {
        Settings::resolve(crate::properties::parse(&pairs.replace(' ', "\n")).unwrap())
    }

    #[test]
    fn incomplete_security_config_reports_what_is_missing() {
        for (settings, expected) in [
            ("listeners=SSL://:1", "needs ssl.keystore.location"),
            (
                "listeners=SSL://:1 ssl.keystore.location=k ssl.client.auth=required",
                "needs ssl.truststore.location",
            ),
            ("listeners=SASL_SSL://:1", "ssl.keystore.location, sasl.enabled.mechanisms"),
            ("listeners=SASL_SSL://:1 ssl.client.auth=required", "add the prefix"),
            (
                "listeners=SASL_PLAINTEXT://:1 sasl.enabled.mechanisms=OAUTHBEARER",
                "jwks.endpoint.url",
            ),
            (
                "listeners=SSL://:1 listener.name.sls.ssl.client.auth=required",
                "does not name a listener",
            ),
            (
                "listeners=SSL://:1,C://:2 controller.listener.names=C ssl.keystore.location=k",
                "listener C needs an entry",
            ),
            ("ssl.keystore.location=k", "needs a listener that uses SSL"),
            ("sasl.enabled.mechanisms=PLAIN", "needs a listener that uses SASL"),
            ("super.users=User:admin", "needs authorizer.class.name"),
            ("super.users=User:a,User:b", "semicolons"),
            ("klamm.super.listeners=PLAINTEXT", "needs SASL"),
        ] {
            let error = resolve(settings).unwrap_err().to_string();
            assert!(error.contains(expected), "{settings}: {error}");
        }
    }

    #[test]
    fn listeners_override_settings_and_secrets_are_not_described() {
        let settings = resolve(
            "listeners=SSL://:1,SASL_SSL://:2 ssl.keystore.location=all sasl.enabled.mechanisms=PLAIN \
             listener.name.sasl.ssl.ssl.keystore.location=own ssl.keystore.key=canary sasl.jaas.config=canary",
        ).unwrap();
        let locations = settings
            .listener_security()
            .unwrap()
            .into_iter()
            .flat_map(|it| it.config.keystore_location);
        assert!(locations.eq(["all", "own"]));
        assert!(!format!("{:?}", settings.describe_broker()).contains("canary"));
    }
}
