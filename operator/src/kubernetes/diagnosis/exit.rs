//! The cause of a broker's crash loop, from the last lines of its log. Performs no I/O.

use error_report::{ErrorReport, hinted};

use crate::cluster::copied_volumes;
use crate::platform::{BrokerExit, BrokerFailure};

/// The prefix of the log line in which a broker reports its fatal error.
const ERROR_PREFIX: &str = "error: ";
/// The broker's data directory, which appears in errors about the volume.
const DATA_DIR: &str = "/data/klamm";

/// The failure, and its priority among those of other pods.
pub(in crate::kubernetes) fn classify(pod: &str, log: &str) -> (u8, BrokerFailure) {
    let Some(report) = last_error(log) else {
        let last = log.lines().last().unwrap_or_default();
        return (3, BrokerFailure::Down(format!("{pod} is crash-looping: {last}").into()));
    };

    let error = &report.message;
    // These are the C library's texts for error numbers.
    let hint = if error.contains("Permission denied") {
        Some(
            "brokers do not run as root, so use a StorageClass that applies fsGroup or makes \
             volumes writable on every node",
        )
    } else if error.contains("Read-only file system") {
        Some("check the volume and its node's disk")
    } else if error.contains("No space left") {
        Some("raise spec.storage.size")
    } else {
        None
    };
    match hint {
        Some(hint) if error.contains(DATA_DIR) => {
            (4, BrokerFailure::VolumeUnavailable(hinted(error, hint).context(pod).to_string()))
        }
        _ if log.lines().any(|line| line == BrokerExit::Failed.log_line()) => {
            (3, BrokerFailure::Down(report.context(format_args!("{pod} is crash-looping"))))
        }
        _ => (4, BrokerFailure::InvalidConfig(report.context(pod).to_string())),
    }
}

/// Returns the error with its hint, if the broker has stopped because its disk is a copy.
pub(in crate::kubernetes) fn copied_disk(log: &str) -> Option<ErrorReport> {
    let report = last_error(log)?;
    report.hint.as_deref().is_some_and(copied_volumes::is_about_a_copy).then_some(report)
}

/// Returns the last fatal error. Its hint follows on a line of its own.
fn last_error(log: &str) -> Option<ErrorReport> {
    let mut hint = None;
    for line in log.lines().rev() {
        if let Some(error) = line.strip_prefix(ERROR_PREFIX) {
            return Some(hint.map_or_else(|| error.into(), |hint| hinted(error, hint)));
        }
        hint = line.strip_prefix("hint: ").or(hint);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copied_disk_keeps_its_hint() {
        let log = "exit reason: Failed\nerror: older\nhint: run `a --from-snapshot`\n";
        assert_eq!(copied_disk(log).unwrap(), hinted("older", "run `a --from-snapshot`"));
        assert_eq!(copied_disk("error: corrupt\nhint: repair it\n"), None);
    }

    #[test]
    fn a_refusal_to_start_keeps_its_steps() {
        let log = "error: a rolling upgrade is impossible\nhint: stop all nodes\n";
        let failure = format!("{:?}", classify("demo-0", log).1);
        assert!(failure.contains("stop all nodes"), "{failure}");
    }

    #[test]
    fn only_a_rejected_setting_is_classified_as_invalid_config() {
        let failure = |log: &str| format!("{:?}", classify("demo-0", log).1);
        let denied = failure(
            "error: cannot use /data/klamm: Permission denied (os error 13)\n\
             hint: the user that runs klamm must own it",
        );
        assert!(denied.starts_with("VolumeUnavailable") && denied.contains("fsGroup"), "{denied}");
        for (log, expected) in [
            ("error: cannot use /data/klamm: Read-only file system", "VolumeUnavailable"),
            ("exit reason: Failed\nerror: cannot open the logs: a segment is corrupt", "Down"),
            ("exit reason: InvalidConfig\nerror: invalid value /data/klamm", "InvalidConfig"),
            ("thread 'main' panicked", "Down"),
            ("error: /etc/klamm/demo-0.properties: unknown setting a.b", "InvalidConfig"),
        ] {
            assert!(failure(log).starts_with(expected), "{log}: {}", failure(log));
        }
    }
}
