//! The planning for a Connect (ADR 0037): its Topics and User, its workers' settings, and the values
//! that it copies from Secrets.

use crds::Connect;
use crds::connect::ConnectReason;

use crate::platform::{PlatformError, WorkerRevision};

pub mod api;
pub(crate) mod client;
pub(crate) mod dependents;
pub mod login;
pub(crate) mod references;
pub mod rest;
pub(crate) mod revisions;
pub(crate) mod settings;
pub(crate) mod start;
mod stored;
pub(crate) mod survey;
#[cfg(test)]
mod tests;

pub use references::{TEMPLATE_FUNCTIONS, failure_cause, providers};
pub use settings::check_setting;

/// The key of the workers' settings in their Secret.
pub const PROPERTIES_FILE: &str = "worker.properties";
const LOGGING_FILE: &str = "log4j2.properties";
/// Kafka 3.9 has Log4j 1.
const OLD_LOGGING_FILE: &str = "log4j.properties";
/// The file that gives the workers' user a name. Hadoop's client fails without one.
pub(crate) const USERS_FILE: &str = "passwd";
/// The user and group of Apache's image.
pub(crate) const USER_ID: i64 = 1000;
/// The REST port of the workers' pods.
pub const REST_PORT: u16 = 8083;

/// The reason and message of a `Ready` condition.
pub(crate) type Problem = (ConnectReason, String);

pub(crate) fn platform_problem(error: PlatformError) -> Problem {
    match error {
        PlatformError::Forbidden(report) => (ConnectReason::Forbidden, report.to_string()),
        PlatformError::Invalid(report) => (ConnectReason::InvalidSpec, report.to_string()),
        PlatformError::Failed(report) => (ConnectReason::StepFailed, report.to_string()),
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
pub fn java_arguments(
    kafka_home: &str,
    settings_dir: &str,
    revision: &WorkerRevision,
) -> Vec<String> {
    let mut arguments = vec![
        "-XX:+ExitOnOutOfMemoryError".to_owned(),
        "-Djava.awt.headless=true".to_owned(),
        format!("-Dlog4j2.configurationFile={settings_dir}/{LOGGING_FILE}"),
    ];
    if revision.has_file(OLD_LOGGING_FILE) {
        arguments
            .push(format!("-Dlog4j.configuration={}", file_url(settings_dir, OLD_LOGGING_FILE)));
    }
    let logins = [
        (login::SECURITY_PROPERTY, login::SECURITY_FILE),
        (login::JAAS_PROPERTY, login::JAAS_FILE),
    ];
    if let Some((property, file)) = logins.iter().find(|(_, file)| revision.has_file(file)) {
        arguments.push(format!("-D{property}={settings_dir}/{file}"));
    }
    arguments.extend([
        "-cp".to_owned(),
        format!("{kafka_home}/libs/*"),
        "org.apache.kafka.connect.cli.ConnectDistributed".to_owned(),
        format!("{settings_dir}/{PROPERTIES_FILE}"),
    ]);
    arguments
}

fn file_url(directory: &str, name: &str) -> String {
    let segments: Vec<String> = directory.split('/').map(rest::path_segment).collect();
    format!("file:{}/{name}", segments.join("/"))
}
