//! The planning for a Connect (ADR 0037): its Topics and User, its workers' settings, and the values
//! that it copies from Secrets.

use crds::Connect;
use crds::connect::ConnectReason;

use crate::platform::PlatformError;

pub(crate) mod client;
pub(crate) mod dependents;
pub(crate) mod references;
pub(crate) mod rest;
pub(crate) mod settings;
#[cfg(test)]
mod tests;

pub use references::{failure_cause, providers};
pub use settings::check_setting;

/// The key of the workers' settings in their Secret.
pub const PROPERTIES_FILE: &str = "worker.properties";
const LOGGING_FILE: &str = "log4j2.properties";

/// The reason and message of a `Ready` condition.
pub(crate) type Problem = (ConnectReason, String);

pub(crate) fn platform_problem(error: PlatformError) -> Problem {
    match error {
        PlatformError::Forbidden(message) => (ConnectReason::Forbidden, message),
        PlatformError::Invalid(message) => (ConnectReason::InvalidSpec, message),
        PlatformError::Failed(message) => (ConnectReason::StepFailed, message),
    }
}

/// Returns the name of the Secret with the workers' settings.
pub fn settings_secret_name(connect: &Connect) -> String {
    format!("{}-worker", connect.object_name())
}

/// Returns the name of the Secret with the values that connectors refer to.
pub fn values_secret_name(connect: &Connect) -> String {
    format!("{}-values", connect.object_name())
}

/// Returns the arguments of `java` that start a worker.
pub fn java_arguments(kafka_home: &str, settings_dir: &str) -> Vec<String> {
    vec![
        "-XX:+ExitOnOutOfMemoryError".to_owned(),
        "-Djava.awt.headless=true".to_owned(),
        format!("-Dlog4j2.configurationFile={settings_dir}/{LOGGING_FILE}"),
        "-cp".to_owned(),
        format!("{kafka_home}/libs/*"),
        "org.apache.kafka.connect.cli.ConnectDistributed".to_owned(),
        format!("{settings_dir}/{PROPERTIES_FILE}"),
    ]
}
