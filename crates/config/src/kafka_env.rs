//! Settings in `KAFKA_*` variables, as the Apache, Confluent and Bitnami container images read them.

use crate::rows::broker;
use crate::sources::is_service_link;
use crate::{ConfigError, Properties};

const CLUSTER_ID: &str = "klamm.cluster.id";

/// The `KAFKA_*` variables of an environment, without Kubernetes service links.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KafkaEnvironment {
    /// The broker settings. Unsupported ones are included, so that they are refused instead of ignored.
    pub settings: Properties,
    /// The `KAFKA_*` variables that the settings came from.
    pub recognized: Vec<String>,
    /// Variables that name no broker setting, such as `KAFKA_HEAP_OPTS`.
    pub unrecognized: Vec<String>,
}

impl KafkaEnvironment {
    /// Classifies the variables of `environment`.
    pub fn read(environment: impl IntoIterator<Item = (String, String)>) -> Self {
        let mut parsed = Self::default();
        // Sorted, so that the result does not depend on the order of the environment.
        for (name, value) in Properties::from_iter(environment) {
            if name == "CLUSTER_ID" {
                parsed.settings.insert(CLUSTER_ID.to_owned(), value);
            } else if let Some(key) = key_of(&name) {
                let is_security = key.starts_with("ssl.") || key.starts_with("sasl.");
                if !is_security && matches!(broker::find(&key), Err(ConfigError::Unknown { .. })) {
                    parsed.unrecognized.push(name);
                } else {
                    parsed.settings.insert(key, value);
                    parsed.recognized.push(name);
                }
            }
        }
        parsed
    }
}

fn key_of(name: &str) -> Option<String> {
    let rest = name.strip_prefix("KAFKA_").filter(|rest| !is_service_link(rest))?;
    Some(match rest.strip_prefix("CFG_").unwrap_or(rest) {
        "CLUSTER_ID" | "KRAFT_CLUSTER_ID" => CLUSTER_ID.to_owned(),
        rest => rest.to_ascii_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::properties::parse;
    use crate::sources::merge_with_kafka;

    #[test]
    fn compose_variables_are_settings_and_service_links_are_not() {
        let environment = "KAFKA_LOG_DIRS=/data\nKAFKA_CFG_NODE_ID=2\nCLUSTER_ID=abc\nKAFKA_SSL_KEY_PASSWORD=x\n\
                           KAFKA_HEAP_OPTS=-Xmx1G\nKAFKA_PORT=tcp://10.0.0.1:9092\nKAFKA_UI_SERVICE_HOST=h\nHOME=/";
        let parsed = KafkaEnvironment::read(parse(environment).unwrap());
        let settings = "log.dirs=/data\nnode.id=2\nklamm.cluster.id=abc\nssl.key.password=x";
        assert_eq!(parsed.settings, parse(settings).unwrap());
        assert_eq!(
            parsed.recognized,
            ["KAFKA_CFG_NODE_ID", "KAFKA_LOG_DIRS", "KAFKA_SSL_KEY_PASSWORD"]
        );
        assert_eq!(parsed.unrecognized, ["KAFKA_HEAP_OPTS"]);
    }

    #[test]
    fn kafka_variables_override_the_file_but_not_klamm_variables() {
        let kafka = parse("log.dirs=/kafka\nnode.id=2").unwrap();
        let merged =
            merge_with_kafka("log.dirs=/file", kafka, parse("KLAMM_NODE_ID=3").unwrap(), &[]);
        assert_eq!(merged, parse("log.dirs=/kafka\nnode.id=3"));
    }
}
