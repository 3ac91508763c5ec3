//! The properties of the workload for consumer and streams groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::checks::{Check, CheckResult};
use crate::history::{Event, History};

/// The group IDs: a consumer group with both classic and KIP-848 members, and a streams group.
pub const GROUPS: [&str; 2] = ["mixed", "streams"];
/// The number of workers. A worker is a client that has at most one member in each group at a time.
pub const WORKERS: usize = 3;
/// The final partition count of the input topic.
pub const PARTITIONS: i32 = 8;

/// A worker's report of the partitions that it currently owns. Each report replaces the worker's
/// previous one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ownership {
    /// The group.
    pub group: &'static str,
    /// The worker.
    pub worker: usize,
    /// The owned partitions, or active tasks in the streams group.
    pub partitions: BTreeSet<i32>,
    /// The virtual time of the report.
    pub at: Duration,
    /// The earliest time at which the member's session can expire. The report is valid until then.
    pub until: Duration,
}

/// All properties of this workload.
pub const ALL: [Check; 2] = [
    Check { name: "one_owner_per_partition", run: one_owner_per_partition },
    Check { name: "groups_converge", run: groups_converge },
];

fn ownership_reports(history: &History) -> impl Iterator<Item = &Ownership> {
    history.events().filter_map(|(_, event)| match event {
        Event::GroupOwnership(ownership) => Some(ownership),
        _ => None,
    })
}

/// Two members with live sessions never own the same partition.
fn one_owner_per_partition(history: &History) -> CheckResult {
    let (mut result, mut latest) = (CheckResult::default(), BTreeMap::new());
    for new in ownership_reports(history) {
        latest.insert((new.group, new.worker), new);
        let others = latest.values().filter(|it| it.group == new.group && it.worker != new.worker);
        for other in others.filter(|it| new.at < it.until.min(new.until)) {
            result.expect(other.partitions.is_disjoint(&new.partitions), || {
                format!("{new:?} overlaps {other:?}")
            });
        }
    }
    result
}

/// Checks that at `now` all workers are members, and share all partitions evenly.
pub fn convergence(history: &History, now: Duration) -> CheckResult {
    let mut result = CheckResult::default();
    for group in GROUPS {
        let latest: BTreeMap<_, _> = ownership_reports(history)
            .filter(|it| it.group == group)
            .map(|it| (it.worker, it))
            .collect();
        let assignments: Vec<_> =
            latest.values().filter(|it| now < it.until).map(|it| &it.partitions).collect();
        let is_complete =
            (0..PARTITIONS).all(|index| assignments.iter().any(|it| it.contains(&index)));
        let is_even =
            assignments.iter().all(|it| it.len() <= (PARTITIONS as usize).div_ceil(WORKERS));
        result.expect(is_complete && is_even, || format!("{group} ended with {assignments:?}"));
    }
    result
}

fn groups_converge(history: &History) -> CheckResult {
    let end = history.events().find_map(|(_, event)| match event {
        Event::GroupsEnd(at) => Some(*at),
        _ => None,
    });
    end.map(|at| convergence(history, at)).unwrap_or_default()
}
