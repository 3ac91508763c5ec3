//! Parses client metrics subscriptions (KIP-714), and combines those that match a client. A
//! selector is one `NAME=PATTERN` element of a subscription's `match` setting.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use config::value::list;
use config::{ConfigError, Properties, Settings};
use patterns::{Java, Matcher};
use sha2::{Digest, Sha256};
use wire::Uuid;

/// The maximum number of subscriptions in a cluster.
pub const SUBSCRIPTIONS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 255;
const VALUE_BYTES_MAX: usize = 8 << 10;
/// A longer client attribute matches no selector.
const ATTRIBUTE_BYTES_MAX: usize = 255;
/// A selector that takes more steps does not match.
const MATCH_STEPS_MAX: usize = 10_000;
const COMPILED_BYTES_MAX: usize = 32 << 10;
/// How often a client without a subscription asks again.
const DEFAULT_INTERVAL_MS: i32 = 300_000;

/// What selectors can test, in the order of [`ClientInfo::attributes`].
const ATTRIBUTES: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Why a subscription is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubscriptionError {
    /// A key or value is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// An element of `match` is invalid.
    #[error("invalid selector {0:?} in match: {1}")]
    Selector(String, String),
    /// The name or a value is too long.
    #[error(
        "a subscription's name is limited to {NAME_BYTES_MAX} bytes, and each value to {VALUE_BYTES_MAX}"
    )]
    TooLong,
    /// The cluster has too many subscriptions.
    #[error("the limit of {SUBSCRIPTIONS_MAX} client metrics subscriptions is reached")]
    TooMany,
}

/// The attributes of a client that selectors test.
pub struct ClientInfo<'a> {
    /// The client instance ID, which a broker assigned.
    pub instance: Uuid,
    /// Its `client.id`.
    pub client_id: &'a str,
    /// The name and version of its software.
    pub software: (&'a str, &'a str),
    pub address: SocketAddr,
}

impl ClientInfo<'_> {
    fn attributes(&self) -> [String; 6] {
        [
            self.instance.to_string(),
            self.client_id.to_owned(),
            self.software.0.to_owned(),
            self.software.1.to_owned(),
            self.address.ip().to_canonical().to_string(),
            self.address.port().to_string(),
        ]
    }
}

#[derive(Debug)]
pub struct Subscription {
    prefixes: Vec<String>,
    interval_ms: i32,
    /// The pattern for each attribute, in the order of [`ATTRIBUTES`].
    selectors: [Option<Matcher>; 6],
}

impl Subscription {
    /// Validates the settings of a subscription.
    pub fn parse(name: &str, settings: &Properties) -> Result<Self, SubscriptionError> {
        if name.len() > NAME_BYTES_MAX || settings.values().any(|it| it.len() > VALUE_BYTES_MAX) {
            return Err(SubscriptionError::TooLong);
        }
        let settings = Settings::subscription(settings)?;
        let mut selectors: [Option<Matcher>; 6] = Default::default();
        for selector in list(&settings.selectors) {
            let invalid = |reason: String| SubscriptionError::Selector(selector.to_owned(), reason);
            let (index, pattern) = selector
                .split_once('=')
                .and_then(|(name, pattern)| {
                    Some((ATTRIBUTES.iter().position(|it| *it == name.trim())?, pattern.trim()))
                })
                .ok_or_else(|| {
                    invalid(format!("expected NAME=PATTERN with one of {}", ATTRIBUTES.join(", ")))
                })?;
            let matcher = Java::parse(pattern).map_err(|it| invalid(it.to_string()))?.matcher();
            if matcher.memory_bytes() > COMPILED_BYTES_MAX {
                return Err(invalid(format!(
                    "it exceeds the size limit of {COMPILED_BYTES_MAX} bytes"
                )));
            }
            if selectors[index].replace(matcher).is_some() {
                return Err(invalid(
                    "the name is repeated; combine the patterns with |".to_owned(),
                ));
            }
        }
        let prefixes = list(&settings.metrics).map(str::to_owned).collect();
        Ok(Self { prefixes, interval_ms: settings.interval_ms, selectors })
    }

    fn matches(&self, attributes: &[String; 6]) -> bool {
        self.selectors.iter().zip(attributes).all(|(selector, value)| {
            let mut steps = MATCH_STEPS_MAX;
            selector.as_ref().is_none_or(|it| {
                value.len() <= ATTRIBUTE_BYTES_MAX
                    && matches!(it.matches(value, &mut steps), Ok(Some(_)))
            })
        })
    }
}

/// The metrics that one client must push, and how often.
#[derive(Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The subscription ID. It is a hash of the other fields and the client instance ID, so all
    /// brokers compute the same one.
    pub id: i32,
    /// The shortest interval of the matching subscriptions.
    pub interval_ms: i32,
    /// Prefixes of metric names, or only `*`.
    pub prefixes: BTreeSet<String>,
}

impl Assignment {
    /// Whether a metric was requested.
    pub fn includes(&self, name: &str) -> bool {
        self.prefixes.contains("*")
            || (1..=name.len())
                .any(|end| name.get(..end).is_some_and(|it| self.prefixes.contains(it)))
    }
}

/// The compiled subscriptions of a cluster.
#[derive(Debug, Default)]
pub struct Subscriptions {
    settings: Vec<Arc<Properties>>,
    compiled: Vec<Subscription>,
}

impl Subscriptions {
    /// Compiles the subscriptions in the metadata. Skips any that this version cannot parse.
    pub fn from_image<'a>(
        stored: impl Iterator<Item = (&'a Arc<str>, &'a Arc<Properties>)>,
    ) -> Self {
        let mut subscriptions = Self::default();
        for (name, settings) in stored {
            subscriptions.settings.push(Arc::clone(settings));
            subscriptions.compiled.extend(Subscription::parse(name, settings));
        }
        subscriptions
    }

    /// Whether `stored` still equals the settings that were compiled.
    pub fn is_current<'a>(
        &self,
        stored: impl Iterator<Item = (&'a Arc<str>, &'a Arc<Properties>)>,
    ) -> bool {
        stored.map(|(_, settings)| settings).eq(&self.settings)
    }

    /// Combines the subscriptions that match a client.
    pub fn assign(&self, client: &ClientInfo<'_>) -> Assignment {
        let attributes = client.attributes();
        let matching: Vec<_> = self.compiled.iter().filter(|it| it.matches(&attributes)).collect();
        let interval_ms =
            matching.iter().map(|it| it.interval_ms).min().unwrap_or(DEFAULT_INTERVAL_MS);
        let mut prefixes: BTreeSet<_> =
            matching.iter().flat_map(|it| it.prefixes.clone()).collect();
        if prefixes.contains("*") {
            prefixes.retain(|it| it == "*");
        }
        let mut hash =
            Sha256::new().chain_update(client.instance.0).chain_update(interval_ms.to_be_bytes());
        for prefix in &prefixes {
            hash = hash.chain_update(prefix).chain_update(",");
        }
        let hash = hash.finalize();
        Assignment {
            id: i32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]]),
            interval_ms,
            prefixes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Subscription, SubscriptionError> {
        Subscription::parse("s", &config::properties::parse(text).unwrap())
    }

    #[test]
    fn matching_subscriptions_are_combined() {
        let compiled = [
            "metrics=a.,b.\ninterval.ms=600000\nmatch=client_id=(?!all)app-.*",
            "metrics=c.\ninterval.ms=1000\nmatch=client_id=app-1,client_source_address=127.*",
            "metrics=*\nmatch=client_software_name=java,client_id=all|app",
        ];
        let subscriptions = Subscriptions {
            settings: Vec::new(),
            compiled: compiled.map(|it| parse(it).unwrap()).into(),
        };
        let assign = |client_id| {
            let address = "[::ffff:127.0.0.1]:1".parse().unwrap();
            subscriptions.assign(&ClientInfo {
                instance: Uuid([7; 16]),
                client_id,
                software: ("java", "4"),
                address,
            })
        };
        for (client_id, prefixes, interval_ms) in [
            ("app-1", "a.b.c.", 1000),
            ("app-10", "a.b.", 600_000),
            ("all", "*", 300_000),
            ("other", "", 300_000),
        ] {
            let assignment = assign(client_id);
            assert_eq!(
                (&*String::from_iter(assignment.prefixes), assignment.interval_ms),
                (prefixes, interval_ms)
            );
        }
        assert_ne!(assign("app-1").id, assign("app-10").id);
        assert!(assign("app-1").includes("b.x") && !assign("app-1").includes("b"));
    }

    #[test]
    fn invalid_settings_name_the_cause() {
        for (text, cause) in [
            ("interval.ms=99", "from 100 to 3600000"),
            ("metric=a", "did you mean metrics?"),
            ("match=client_id", "expected NAME=PATTERN"),
            ("match=user=a", "client_source_port"),
            ("match=client_id=a)|(b", "invalid selector"),
            (&format!("match=client_id={}", "(a|b)".repeat(1500)), "size limit"),
            ("match=client_id=a,client_id=b", "repeated"),
            (&format!("metrics={}", "a".repeat(9000)), "8192"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }
}
