//! The rule that commits a record: which replicas must have written it, and which must have synced it (ADR 0059).

use crate::Offset;

/// What a record needs before it is committed. Under every rule, all in-sync replicas have written it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitRule {
    /// No sync. This is `replicated` durability.
    Written,
    /// Every in-sync replica has synced it. This is `fsync` durability until the upgrade from 0.4.0 is finalized.
    SyncedByAll,
    /// The same, except that one replica may be late if the partition allows it
    /// ([`Partition::may_skip_slowest_sync`](crate::metadata::Partition::may_skip_slowest_sync)).
    SyncedByAllButOne,
    /// The same, while a leader with `replicated` durability waits for the metadata to record that
    /// ([`ReplicaDisks::skips_syncs`](crate::metadata::ReplicaDisks::skips_syncs)).
    SyncedUntilRecorded,
}

/// How much of a log one replica has stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// The log end offset.
    pub written: Offset,
    /// The offset below which the records survive a power loss.
    pub synced: Offset,
}

impl CommitRule {
    /// Whether acknowledgements wait for syncs.
    pub fn is_fsync(self) -> bool {
        self != Self::Written
    }

    /// Returns the offset below which a replica has done all that the rule can ask of it.
    pub fn confirmed(self, replica: Stored) -> Offset {
        if self.is_fsync() { replica.synced } else { replica.written }
    }

    /// Returns the offset below which the leader and its in-sync followers satisfy the rule.
    pub(crate) fn committed(
        self,
        leader: Stored,
        followers: impl Iterator<Item = Stored>,
        may_skip_slowest: bool,
    ) -> Offset {
        let mut written = leader.written;
        let mut slowest = leader.synced;
        let mut second_slowest = Offset::MAX;
        for follower in followers {
            written = written.min(follower.written);
            second_slowest = second_slowest.min(slowest.max(follower.synced));
            slowest = slowest.min(follower.synced);
        }
        match self {
            Self::Written => written,
            Self::SyncedByAllButOne | Self::SyncedUntilRecorded if may_skip_slowest => {
                written.min(second_slowest)
            }
            Self::SyncedByAll | Self::SyncedByAllButOne | Self::SyncedUntilRecorded => {
                written.min(slowest)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_committed_offset_is_the_highest_that_the_rule_allows(
            logs in prop::collection::vec((0..6_i64, 0..6_i64), 3..6),
            may_skip in any::<bool>(),
        ) {
            let logs: Vec<_> =
                logs.iter().map(|&(a, b)| Stored { written: a.max(b), synced: a.min(b) }).collect();
            for (rule, late_max) in [
                (CommitRule::Written, logs.len()),
                (CommitRule::SyncedByAll, 0),
                (CommitRule::SyncedByAllButOne, usize::from(may_skip)),
            ] {
                let is_allowed = |offset: &Offset| {
                    logs.iter().all(|it| it.written >= *offset)
                        && logs.iter().filter(|it| it.synced < *offset).count() <= late_max
                };
                let committed = rule.committed(logs[0], logs[1..].iter().copied(), may_skip);
                prop_assert_eq!(Some(committed), (0..6).rfind(is_allowed), "{:?}", rule);
            }
        }
    }
}
