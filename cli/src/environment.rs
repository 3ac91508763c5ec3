//! The environment variables from which brokers take settings.

use config::kafka_env::KafkaEnvironment;

/// All variables. Unlike [`std::env::vars`], it does not panic on one that is not UTF-8.
pub(crate) fn variables() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into(), value.to_string_lossy().into()))
}

/// Logs the names of `KAFKA_*` variables that have no effect. `kafka_env_enabled` is the value of
/// `--kafka-env`.
pub(crate) fn warn_about_kafka_variables(kafka_env_enabled: bool) {
    let environment = KafkaEnvironment::read(variables());
    let (names, reason) = match kafka_env_enabled {
        true => (environment.unrecognized, "no such broker setting"),
        false => {
            (environment.recognized, "only `klamm broker --kafka-env` reads KAFKA_* variables")
        }
    };
    if !names.is_empty() {
        tracing::warn!("ignoring {}: {reason}", names.join(", "));
    }
}
