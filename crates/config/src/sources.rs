//! Merges the static layers: file, environment and command line.
//!
//! A variable name becomes a key by removing the prefix, lowercasing and replacing `_` with `.`, so
//! `KLAMM_LOG_DIRS` sets `log.dirs`. Klamm's own keys need the prefix only once: `KLAMM_SHARDS`
//! sets `klamm.shards`.
//!
//! `${env:NAME}` in a value expands to that environment variable, as with Kafka's
//! `EnvVarConfigProvider` (KIP-887). This supplies machine-specific values, such as the address of
//! a pod's node. References to other providers are rejected, because the unexpanded text could
//! otherwise become a password.

use std::collections::BTreeMap;

use error_report::hinted;

use crate::error::ConfigError;
use crate::rows::broker;
use crate::{Properties, properties};

const PREFIX: &str = "KLAMM_";
/// The start of a reference to an environment variable in a value.
const ENV_REFERENCE_PREFIX: &str = "${env:";

/// Variables with the `KLAMM_` prefix that are used by the CLI and the tests, and are not settings.
const NON_SETTING_VARIABLES: &[&str] = &[
    "KLAMM_BIN",
    "KLAMM_CACHE",
    "KLAMM_KUBE",
    "KLAMM_LOG",
    "KLAMM_UPDATE",
    "KLAMM_BOOTSTRAP",
    "KLAMM_PROFILE",
    "KLAMM_COMMAND_CONFIG",
    "KLAMM_SASL_PASSWORD",
];

/// Merges the text of a properties file, the environment and `--set key=value` arguments, in
/// increasing precedence. Variables without the `KLAMM_` prefix are skipped. Keys are validated
/// later, by [`crate::Settings::resolve`].
pub fn merge(
    file: &str,
    environment: impl IntoIterator<Item = (String, String)>,
    set: &[String],
) -> Result<Properties, ConfigError> {
    merge_with_kafka(file, Properties::new(), environment, set)
}

/// Like [`merge`], with the settings of [`crate::kafka_env`] between the file and the `KLAMM_`
/// variables.
pub fn merge_with_kafka(
    file: &str,
    kafka: Properties,
    environment: impl IntoIterator<Item = (String, String)>,
    set: &[String],
) -> Result<Properties, ConfigError> {
    let mut merged = properties::parse(file)?;
    let environment: BTreeMap<String, String> = environment.into_iter().collect();
    merged.extend(kafka);
    merged.extend(
        environment.iter().filter_map(|(name, value)| Some((variable_key(name)?, value.clone()))),
    );
    for argument in set {
        let (key, value) = argument.split_once('=').ok_or_else(|| ConfigError::Syntax {
            location: "--set".to_owned(),
            problem: format!("expected key=value, found {argument:?}").into(),
        })?;
        merged.insert(key.trim().to_owned(), value.to_owned());
    }
    for (key, value) in &mut merged {
        let invalid = |problem| ConfigError::Syntax { location: key.clone(), problem };
        if let Some(provider) = unsupported_provider(value) {
            return Err(invalid(hinted(
                format!("the config provider {provider:?} is not supported"),
                "put the value in an environment variable, and write ${env:NAME}",
            )));
        }
        *value =
            expand_variables(value, &environment).map_err(|problem| invalid(problem.into()))?;
    }
    Ok(merged)
}

/// Returns the provider of the first `${PROVIDER:...}` reference that is not `env`.
fn unsupported_provider(value: &str) -> Option<&str> {
    value.split("${").skip(1).find_map(|rest| {
        let (provider, _) = rest.split_once('}')?.0.split_once(':')?;
        let is_name = provider.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it));
        (is_name && !matches!(provider, "" | "env")).then_some(provider)
    })
}

/// Expands the `${env:NAME}` references in a value.
fn expand_variables(value: &str, environment: &BTreeMap<String, String>) -> Result<String, String> {
    let (mut expanded, mut rest) = (String::with_capacity(value.len()), value);
    while let Some((before, after)) = rest.split_once(ENV_REFERENCE_PREFIX) {
        let (name, after) = after
            .split_once('}')
            .ok_or_else(|| format!("expected a closing brace after {ENV_REFERENCE_PREFIX}"))?;
        let replacement = environment
            .get(name)
            .ok_or_else(|| format!("the environment variable {name} is not set"))?;
        expanded.push_str(before);
        expanded.push_str(replacement);
        rest = after;
    }
    expanded.push_str(rest);
    Ok(expanded)
}

/// Returns the key that an environment variable sets, if any.
fn variable_key(name: &str) -> Option<String> {
    let rest = name.strip_prefix(PREFIX)?;
    if NON_SETTING_VARIABLES.contains(&name) || is_service_link(rest) {
        return None;
    }
    let key = rest.to_ascii_lowercase().replace('_', ".");
    let klamm_key = format!("klamm.{key}");
    let is_klamm_key = broker::find(&key).is_err() && broker::find(&klamm_key).is_ok();
    Some(if is_klamm_key { klamm_key } else { key })
}

/// Whether a variable is a Kubernetes service link and not a setting. A Service named `klamm` or
/// `klamm-…` adds variables such as `KLAMM_PORT_9092_TCP_ADDR` to every pod in its namespace.
pub(crate) fn is_service_link(rest: &str) -> bool {
    let words: Vec<&str> = rest.split('_').collect();
    let is_number = |word: &&str| word.bytes().all(|byte| byte.is_ascii_digit());
    let port = |index: usize, word: &str| {
        word == "PORT"
            && match &words[index + 1..] {
                [] => true,
                [number, "TCP" | "UDP" | "SCTP", ..] => is_number(number),
                _ => false,
            }
    };
    let service = |pair: &[&str]| matches!(pair, ["SERVICE", "HOST" | "PORT"]);
    words.windows(2).any(service) || words.iter().enumerate().any(|(index, word)| port(index, word))
}

#[cfg(test)]
mod tests {
    use super::{merge, variable_key};

    #[test]
    fn later_layers_win() {
        let environment = [
            ("KLAMM_LOG_DIRS".to_owned(), "/environment".to_owned()),
            ("KLAMM_NODE_ID".to_owned(), "2".to_owned()),
            ("HOME".to_owned(), "/root".to_owned()),
        ];
        let merged =
            merge("log.dirs=/file\nnum.partitions=3", environment, &["node.id=7".to_owned()]);
        let merged = merged.unwrap();
        assert_eq!(merged["log.dirs"], "/environment");
        assert_eq!(merged["node.id"], "7");
        assert_eq!(merged["num.partitions"], "3");
        assert_eq!(merged.len(), 3);
        assert_eq!(
            merge("", [], &["node.id".to_owned()]).unwrap_err().to_string(),
            "--set: expected key=value, found \"node.id\""
        );
    }

    #[test]
    fn file_values_expand_environment_variables() {
        let environment = [("HOST_IP".to_owned(), "10.0.0.7".to_owned())];
        let merged = |file| merge(file, environment.clone(), &[]);
        let result =
            merged("advertised.listeners=A://a:1,B://${env:HOST_IP}:2,C://${env:HOST_IP}:3");
        assert_eq!(
            result.unwrap()["advertised.listeners"],
            "A://a:1,B://10.0.0.7:2,C://10.0.0.7:3"
        );
        for (file, expected) in [
            ("broker.rack=${env:ZONE}", "broker.rack: the environment variable ZONE is not set"),
            ("broker.rack=a${env:HOST_IP", "broker.rack: expected a closing brace after ${env:"),
        ] {
            assert_eq!(merged(file).unwrap_err().to_string(), expected);
        }
    }

    #[test]
    fn other_config_providers_are_rejected_in_every_layer() {
        let value = r#"user_admin="${file:/etc/secrets:admin}";"#;
        let setting = format!("sasl.jaas.config={value}");
        let variable = |name: &str| [(name.to_owned(), value.to_owned())];
        for result in [
            merge(&setting, [], &[]),
            merge("", variable("KLAMM_SASL_JAAS_CONFIG"), &[]),
            merge("", [], std::slice::from_ref(&setting)),
        ] {
            let error = result.unwrap_err().to_string();
            assert!(
                error.starts_with(r#"sasl.jaas.config: the config provider "file""#),
                "{error}"
            );
        }
        // The value of a variable is not expanded again.
        assert_eq!(merge("", variable("X"), &["a=${env:X}".to_owned()]).unwrap()["a"], value);
        assert_eq!(merge("a=${b} c:d}", [], &[]).unwrap()["a"], "${b} c:d}");
    }

    #[test]
    fn variables_become_keys() {
        for (name, key) in [
            ("KLAMM_LOG_DIRS", Some("log.dirs")),
            ("KLAMM_SHARDS", Some("klamm.shards")),
            ("KLAMM_KLAMM_SHARDS", Some("klamm.shards")),
            ("KLAMM_HTTP_LISTENER", Some("klamm.http.listener")),
            ("KLAMM_NOT_A_KEY", Some("not.a.key")),
            ("KLAMM_CACHE", None),
            ("KLAMM_BIN", None),
            ("PATH", None),
            ("KLAMM_SERVICE_HOST", None),
            ("KLAMM_PORT", None),
            ("KLAMM_OPERATOR_SERVICE_PORT_METRICS", None),
            ("KLAMM_DEMO_PORT_9092_TCP_ADDR", None),
        ] {
            assert_eq!(variable_key(name).as_deref(), key, "{name}");
        }
    }
}
