//! The end of an upgrade: a new version shows itself for a while, and is final then. Pure.
//!
//! What brokers may write follows from a feature level that is finalized apart from the builds that run
//! (`docs/internals/features.md`). Until it is, the way back is the image of before.
//!
//! ```text
//! all brokers have a newer level ─▶ the status notes since when ─▶ finalizeAfter is over, and all are up: Finalize
//!          ▲                              │
//!          └──────────────────────────────┘ one goes back, or all go further
//! ```

use crds::Cluster;
use crds::cluster::UpgradeStatus;

use super::Observed;
use crate::now::{Now, parse_rfc3339, rfc3339};

/// The upgrade that is not final yet, as the status is to note it.
pub(super) fn pending(cluster: &Cluster, observed: &Observed, now: Now) -> Option<UpgradeStatus> {
    if cluster.spec.hibernated {
        // Who sleeps shows nothing.
        return None;
    }
    let recorded = cluster.status.as_ref().and_then(|status| status.upgrade.clone());
    let Ok(kafka) = &observed.kafka else { return recorded };
    let level = i32::from(kafka.pending_level?);
    let recorded = recorded.filter(|it| it.level == level);
    Some(recorded.unwrap_or_else(|| UpgradeStatus { level, since: now.rfc3339() }))
}

/// The level that is to be final now, if one is.
pub(super) fn level_to_finalize(cluster: &Cluster, observed: &Observed, now: Now) -> Option<i16> {
    let level = observed.kafka.as_ref().ok()?.pending_level?;
    let deadline_ms = finalize_at(cluster, &pending(cluster, observed, now)?)?;
    (deadline_ms <= now.wall_ms && is_healthy(observed)).then_some(level)
}

/// What people read of it.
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

/// When it may be final, in milliseconds since the Unix epoch; `None` if a person says when.
fn finalize_at(cluster: &Cluster, upgrade: &UpgradeStatus) -> Option<i64> {
    let timeout_ms = cluster.spec.finalize_after()?.as_millis();
    let timeout_ms = i64::try_from(timeout_ms).unwrap_or(i64::MAX);
    Some(parse_rfc3339(&upgrade.since)?.saturating_add(timeout_ms))
}

/// Whether every broker that was asked for serves, with what is declared.
fn is_healthy(observed: &Observed) -> bool {
    let (Some(running), Ok(description)) = (&observed.running, &observed.description) else {
        return false;
    };
    let ready_count = i32::try_from(description.brokers.len()).unwrap_or(i32::MAX);
    ready_count >= running.count
        && running.nodes.iter().all(|node| node.is_ready && !node.is_outdated)
}

#[cfg(test)]
#[path = "upgrade_test.rs"]
mod tests;
