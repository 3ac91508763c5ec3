//! Rewrites what brokers say about copied disks, to name Cluster fields and plugin commands. It relies
//! on the flag and the setting in their hints, and not on the wording. Performs no I/O.

use crds::cluster::ClusterReason;
use error_report::ErrorReport;

const RECOVERY_FLAG: &str = "--from-snapshot";
const CLONE_SETTING: &str = "klamm.clone.of";

/// Whether a broker's message says that its disk, or that of another node, is a copy.
pub(crate) fn is_about_a_copy(message: &str) -> bool {
    message.contains(RECOVERY_FLAG) || message.contains(CLONE_SETTING)
}

/// Returns the reason and message of `Ready` for such a message, and any other one unchanged.
pub(super) fn translate(reason: ClusterReason, message: &str) -> (ClusterReason, String) {
    let ErrorReport { message: cause, hint, .. } = ErrorReport::from_wire(message);
    let hint = hint.unwrap_or_default();
    let clone = "for a clone, create this Cluster again with the original's id in \
                 bootstrap.fromVolumes.clusterId";
    if hint.contains(RECOVERY_FLAG) {
        let message = format!(
            "{cause}; hint: if the original is gone, run `kubectl klamm recover --from-snapshot`; {clone}"
        );
        (ClusterReason::RestoredFromSnapshot, message)
    } else if hint.contains(CLONE_SETTING) {
        let restore = "to restore the original itself, see docs/operations/backup.md";
        (ClusterReason::VolumeUnavailable, format!("{cause}; hint: {clone}; {restore}"))
    } else {
        (reason, message.replace(CLONE_SETTING, "bootstrap.fromVolumes"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_name_the_plugin_and_the_field() {
        for (message, expected_reason, expected_text) in [
            (
                "older; hint: run `klamm cluster recover --from-snapshot`; set klamm.clone.of",
                ClusterReason::RestoredFromSnapshot,
                "older; hint: if the original is gone, run `kubectl klamm recover --from-snapshot`",
            ),
            (
                "in use; hint: set klamm.clone.of=a",
                ClusterReason::VolumeUnavailable,
                "in use; hint: for a clone, create this Cluster again",
            ),
            (
                "klamm.clone.of is set; hint: a",
                ClusterReason::QuorumLost,
                "bootstrap.fromVolumes is",
            ),
            ("lost; hint: reattach", ClusterReason::QuorumLost, "lost; hint: reattach"),
        ] {
            let (reason, text) = translate(ClusterReason::QuorumLost, message);
            assert_eq!(reason, expected_reason, "{message}");
            assert!(text.starts_with(expected_text), "{text}");
        }
    }
}
