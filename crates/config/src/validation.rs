//! Reports all errors in a set of settings at once, for validation before they are applied.

use std::collections::BTreeMap;

use error_report::{ErrorReport, ToReport};

use crate::Properties;
use crate::error::ConfigError;
use crate::settings::Settings;

/// Returns the errors in a broker's configuration file, by key. An error that involves several
/// settings has the empty key.
pub fn broker_config_errors(file: &Properties) -> BTreeMap<String, ErrorReport> {
    collect_errors(file, |subset| Settings::resolve(subset.clone()).map(|_| ()))
}

impl Settings {
    /// Returns the errors in a topic's overrides, in the same form as [`broker_config_errors`].
    pub fn topic_config_errors(&self, overrides: &Properties) -> BTreeMap<String, ErrorReport> {
        collect_errors(overrides, |subset| self.validate_topic(subset))
    }
}

fn collect_errors(
    config: &Properties,
    check: impl Fn(&Properties) -> Result<(), ConfigError>,
) -> BTreeMap<String, ErrorReport> {
    let per_key = config.iter().filter_map(|(key, value)| {
        match check(&Properties::from([(key.clone(), value.clone())])) {
            // Another setting may resolve these errors, so they are checked on the whole set.
            Ok(())
            | Err(
                ConfigError::Conflict { .. }
                | ConfigError::UnknownVoters { .. }
                | ConfigError::Security(_),
            ) => None,
            Err(error) => Some((key.clone(), error.to_report())),
        }
    });
    let mut errors: BTreeMap<String, ErrorReport> = per_key.collect();
    if errors.is_empty()
        && let Err(error) = check(config)
    {
        errors.insert(String::new(), error.to_report());
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::broker_config_errors;
    use crate::{Properties, Settings};

    fn properties(pairs: &[(&str, &str)]) -> Properties {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn every_invalid_key_is_reported_with_a_hint() {
        let settings = Settings::resolve(Properties::new()).unwrap();
        let overrides = properties(&[
            ("retension.ms", "5"),
            ("segment.bytes", "few"),
            ("min.insync.replicas", "2"),
        ]);
        let errors = settings.topic_config_errors(&overrides);
        assert_eq!(errors.keys().collect::<Vec<_>>(), ["retension.ms", "segment.bytes"]);
        assert_eq!(errors["retension.ms"].hint.as_deref(), Some("did you mean retention.ms?"));
        assert!(settings.topic_config_errors(&properties(&[("retention.ms", "5")])).is_empty());
    }

    #[test]
    fn conflicts_are_reported_under_the_empty_key() {
        let pair = ("broker.heartbeat.interval.ms", "5000");
        let errors =
            broker_config_errors(&properties(&[pair, ("broker.session.timeout.ms", "6000")]));
        assert_eq!(errors.keys().collect::<Vec<_>>(), [""]);
        let both = properties(&[pair, ("broker.session.timeout.ms", "20000")]);
        assert!(broker_config_errors(&both).is_empty());
        let errors = broker_config_errors(&properties(&[pair, ("listeners", "nonsense")]));
        assert_eq!(errors.keys().collect::<Vec<_>>(), ["listeners"]);
    }
}
