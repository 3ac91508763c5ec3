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
    // The hint is on a line of its own.
    let Some(error) = log.lines().rev().find_map(|line| line.strip_prefix(ERROR_PREFIX)) else {
        let last = log.lines().last().unwrap_or_default();
        return (3, BrokerFailure::Down(format!("{pod} is crash-looping: {last}").into()));
    };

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
            (4, BrokerFailure::VolumeUnavailable(format!("{pod}: {error}; hint: {hint}")))
        }
        _ if log.lines().any(|line| line == BrokerExit::Failed.log_line()) => {
            (3, BrokerFailure::Down(format!("{pod} is crash-looping: {error}").into()))
        }
        _ => (4, BrokerFailure::InvalidConfig(format!("{pod}: {error}"))),
    }
}

/// Returns the error with its hint, if the broker has stopped because its disk is a copy.
pub(in crate::kubernetes) fn copied_disk(log: &str) -> Option<ErrorReport> {
    let last = |prefix| log.lines().rev().find_map(|line| line.strip_prefix(prefix));
    let hint = last("hint: ").filter(|hint| copied_volumes::is_about_a_copy(hint))?;
    Some(hinted(last(ERROR_PREFIX)?, hint))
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
