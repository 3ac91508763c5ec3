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
use crate::now::{Now, millis, rfc3339};

/// The upgrade that is not final yet, as the status is to note it.
pub(super) fn pending(cluster: &Cluster, seen: &Observed, now: Now) -> Option<UpgradeStatus> {
    if cluster.spec.hibernated {
        // Who sleeps shows nothing.
        return None;
    }
    let noted = cluster.status.as_ref().and_then(|status| status.upgrade.clone());
    let Ok(inside) = &seen.inside else { return noted };
    let level = i32::from(inside.newer_level?);
    let noted = noted.filter(|it| it.level == level);
    Some(noted.unwrap_or_else(|| UpgradeStatus { level, since: now.rfc3339() }))
}

/// The level that is to be final now, if one is.
pub(super) fn due(cluster: &Cluster, seen: &Observed, now: Now) -> Option<i16> {
    let level = seen.inside.as_ref().ok()?.newer_level?;
    let until_ms = until(cluster, &pending(cluster, seen, now)?)?;
    (until_ms <= now.wall_ms && is_whole(seen)).then_some(level)
}

/// What people read of it.
pub(super) fn told(cluster: &Cluster, upgrade: &UpgradeStatus) -> String {
    let UpgradeStatus { level, since } = upgrade;
    let (end, hint) = match until(cluster, upgrade) {
        Some(until_ms) => (
            format!("it will be finalized after {}, once all brokers are up", rfc3339(until_ms)),
            "",
        ),
        None => ("it must be finalized manually".to_owned(), "; hint: `klamm cluster finalize`"),
    };
    format!(
        "all brokers have supported feature level {level} since {since}; {end}; until then you \
         can roll back to the previous image{hint}"
    )
}

/// When it may be final, in milliseconds since the Unix epoch; `None` if a person says when.
fn until(cluster: &Cluster, upgrade: &UpgradeStatus) -> Option<i64> {
    let patience_ms = cluster.spec.finalize_after()?.as_millis();
    let patience_ms = i64::try_from(patience_ms).unwrap_or(i64::MAX);
    Some(millis(&upgrade.since)?.saturating_add(patience_ms))
}

/// Whether every broker that was asked for serves, with what is declared.
fn is_whole(seen: &Observed) -> bool {
    let (Some(running), Ok(facts)) = (&seen.running, &seen.facts) else { return false };
    let serving = i32::try_from(facts.brokers.len()).unwrap_or(i32::MAX);
    serving >= running.count && running.nodes.iter().all(|node| node.is_ready && !node.is_outdated)
}

#[cfg(test)]
#[path = "upgrade_test.rs"]
mod tests;
