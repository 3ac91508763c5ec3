//! Finalizes an upgrade after the new version has run for a soak period. Performs no I/O.
//!
//! The finalized feature level, not the running build, determines which formats brokers may write
//! (`docs/internals/features.md`). Until it is raised, the user can roll back to the previous
//! image.
//!
//! ```text
//! all support a newer level ─▶ status records the time ─▶ finalizeAfter elapsed, all up: Finalize
//!          ▲                             │
//!          └─────────────────────────────┘ one broker rolls back, or all upgrade again
//! ```

use crds::Cluster;
use crds::cluster::UpgradeStatus;

use super::Observed;
use crate::now::{Now, parse_rfc3339, rfc3339};

/// Returns the upgrade that is not finalized yet, to be recorded in the status.
pub(super) fn pending(cluster: &Cluster, observed: &Observed, now: Now) -> Option<UpgradeStatus> {
    if cluster.spec.hibernated {
        // Time in hibernation does not count towards the soak period.
        return None;
    }
    let recorded = cluster.status.as_ref().and_then(|status| status.upgrade.clone());
    let Ok(kafka) = &observed.kafka else { return recorded };
    let level = i32::from(kafka.pending_feature_level?);
    let recorded = recorded.filter(|it| it.level == level);
    Some(recorded.unwrap_or_else(|| UpgradeStatus { level, since: now.rfc3339() }))
}

/// Returns the feature level to finalize now, if any.
pub(super) fn level_to_finalize(cluster: &Cluster, observed: &Observed, now: Now) -> Option<i16> {
    let level = observed.kafka.as_ref().ok()?.pending_feature_level?;
    let deadline_ms = finalize_at(cluster, &pending(cluster, observed, now)?)?;
    (deadline_ms <= now.wall_ms && is_healthy(observed)).then_some(level)
}

/// Returns the message of the `FinalizePending` condition.
pub(super) fn pending_message(cluster: &Cluster, upgrade: &UpgradeStatus) -> String {
    let UpgradeStatus { level, since } = upgrade;
    let (finalization, hint) = match finalize_at(cluster, upgrade) {
        Some(deadline_ms) => (
            format!("it will be finalized after {}, once all brokers are up", rfc3339(deadline_ms)),
            "",
        ),
        None => ("it must be finalized manually".to_owned(), "; hint: `klamm cluster finalize`"),
    };
    format!(
        "all brokers have supported feature level {level} since {since}; {finalization}; until then you \
         can roll back to the previous image{hint}"
    )
}

/// Returns the earliest time to finalize, in milliseconds since the Unix epoch; `None` if
/// finalization is manual.
fn finalize_at(cluster: &Cluster, upgrade: &UpgradeStatus) -> Option<i64> {
    let timeout_ms = cluster.spec.finalize_after()?.as_millis();
    let timeout_ms = i64::try_from(timeout_ms).unwrap_or(i64::MAX);
    Some(parse_rfc3339(&upgrade.since)?.saturating_add(timeout_ms))
}

/// Whether all desired brokers are ready and up to date.
fn is_healthy(observed: &Observed) -> bool {
    let (Some(running), Ok(description)) = (&observed.running, &observed.description) else {
        return false;
    };
    let ready_count = i32::try_from(description.brokers.len()).unwrap_or(i32::MAX);
    ready_count >= running.count
        && running.nodes.iter().all(|node| node.is_ready() && !node.is_outdated)
}

#[cfg(test)]
#[path = "upgrade_test.rs"]
mod tests;
