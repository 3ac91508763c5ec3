//! Tells a disk from an older copy of it (ADR 0053).
//!
//! A disk has a stamp that advances while it is in use. Other nodes and the bucket remember the
//! last one that they saw. A disk that never reached that stamp is a copy.

use wire::private::stamps::DiskStamp;

use crate::metadata::ClusterIncarnation;

/// The number of processes whose last stamps a disk keeps.
pub const PROCESSES_MAX: usize = 8;

/// The stamps that a disk has had.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskHistory {
    /// Nothing is known about the processes with lower broker epochs.
    pub known_from: i64,
    /// The last stamp of each process, oldest first.
    pub stamps: Vec<DiskStamp>,
}

impl DiskHistory {
    /// The history of a disk that is accepted as it is, whatever others have seen.
    pub const UNKNOWN: Self = Self { known_from: i64::MAX, stamps: Vec::new() };

    /// Whether `stamp` shows that the disk with this history and ID is an older copy.
    pub fn is_behind(&self, directory: wire::Uuid, stamp: &DiskStamp) -> bool {
        let has_reached =
            |own: &DiskStamp| own.process == stamp.process && own.count >= stamp.count;
        stamp.directory == directory
            && stamp.broker_epoch >= self.known_from
            && !self.stamps.iter().any(has_reached)
    }

    /// Whether `stamp` shows that the node has had another disk since it last used this one.
    pub fn is_replaced(&self, directory: wire::Uuid, stamp: &DiskStamp) -> bool {
        let is_earlier = |last: &DiskStamp| {
            last.directory == directory && last.broker_epoch < stamp.broker_epoch
        };
        stamp.directory != directory && self.stamps.last().is_some_and(is_earlier)
    }

    /// Records a new stamp of the running process.
    pub fn advance(&mut self, stamp: DiskStamp) {
        if let Some(last) = self.stamps.pop_if(|last| last.process == stamp.process) {
            assert!(last.count < stamp.count, "a stamp never goes back");
        }
        self.known_from = self.known_from.min(stamp.broker_epoch);
        self.stamps.push(stamp);
        if self.stamps.len() > PROCESSES_MAX {
            self.known_from = self.known_from.max(self.stamps.remove(0).broker_epoch + 1);
        }
    }
}

/// The stamp that a disk has left in the bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredStamp {
    /// The cluster incarnation that wrote it.
    pub incarnation: ClusterIncarnation,
    pub stamp: DiskStamp,
    /// The processes that had used the writer's disk before.
    pub earlier_processes: Vec<i64>,
}

/// What the stamp in the bucket means for a running process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketVerdict {
    /// It is missing, from this process or another incarnation, or from a copy of this disk that was started by mistake.
    Replace,
    /// An earlier process of this disk wrote it. If this disk is a recent copy, that process may still run.
    Succeed,
    /// This disk is an older copy.
    DiskIsBehind,
    /// This disk has just been recovered, but so was another copy of it before. It takes this many
    /// more recoveries to skip the incarnations and epochs of that copy.
    RecoveredBefore(u64),
}

/// Compares a disk with the stamp under its directory ID. `process` is the one that runs on it.
pub fn judge_stored_stamp(
    stored: Option<&StoredStamp>,
    history: &DiskHistory,
    process: i64,
    incarnation: ClusterIncarnation,
) -> BucketVerdict {
    match stored {
        // A recovery accepts the disks as they are. The owner object fences the other incarnation.
        Some(stored) if stored.incarnation != incarnation => {
            let is_unused_branch =
                history.stamps.is_empty() && incarnation.has_history_of(stored.incarnation);
            match stored.incarnation.number.checked_sub(incarnation.number) {
                Some(lead) if is_unused_branch => {
                    BucketVerdict::RecoveredBefore(lead.saturating_add(1))
                }
                Some(_) | None => BucketVerdict::Replace,
            }
        }
        Some(stored) if stored.stamp.process == process => BucketVerdict::Replace,
        // This process still runs, so its successors must have started from a copy.
        Some(stored) if stored.earlier_processes.contains(&process) => BucketVerdict::Replace,
        Some(StoredStamp { stamp, .. }) if history.is_behind(stamp.directory, stamp) => {
            BucketVerdict::DiskIsBehind
        }
        Some(_) => BucketVerdict::Succeed,
        None => BucketVerdict::Replace,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use wire::Uuid;

    use super::*;

    const DISK: Uuid = Uuid([1; 16]);

    fn stamp(broker_epoch: i64, process: i64, count: i64) -> DiskStamp {
        DiskStamp { directory: DISK, broker_epoch, process, count }
    }

    fn history(stamps: &[DiskStamp]) -> DiskHistory {
        let mut history = DiskHistory::default();
        stamps.iter().for_each(|stamp| history.advance(*stamp));
        history
    }

    #[test]
    fn disk_is_behind_the_stamps_that_it_never_reached() {
        let disk = history(&[stamp(1, 10, 5), stamp(4, 40, 2)]);
        for (seen, is_behind) in [
            (stamp(1, 10, 5), false),
            (stamp(4, 40, 1), false),
            (stamp(1, 10, 6), true),
            (stamp(4, 40, 3), true),
            (stamp(4, 41, 1), true),
            (stamp(5, 50, 1), true),
            (DiskStamp { directory: Uuid([2; 16]), ..stamp(5, 50, 1) }, false),
        ] {
            assert_eq!(disk.is_behind(DISK, &seen), is_behind, "{seen:?}");
            assert!(!DiskHistory::UNKNOWN.is_behind(DISK, &seen));
        }
        let from_before_stamps = DiskHistory::default();
        assert!(from_before_stamps.is_behind(DISK, &stamp(1, 10, 1)));
    }

    #[test]
    fn disk_is_replaced_by_one_that_registered_later() {
        const OTHER: Uuid = Uuid([2; 16]);
        let of_other = |broker_epoch| DiskStamp { directory: OTHER, ..stamp(broker_epoch, 9, 1) };
        let disk = history(&[stamp(4, 40, 2)]);
        assert!(disk.is_replaced(DISK, &of_other(5)));
        assert!(!disk.is_replaced(DISK, &of_other(3)));
        assert!(!disk.is_replaced(DISK, &stamp(5, 50, 1)));
        assert!(!disk.is_replaced(Uuid([3; 16]), &of_other(5)), "it is rejoining with a new ID");
        assert!(!DiskHistory::default().is_replaced(DISK, &of_other(5)), "it is new");
    }

    #[test]
    fn accepted_disk_is_checked_again_from_its_next_process_on() {
        let mut disk = DiskHistory::UNKNOWN;
        disk.advance(stamp(7, 70, 1));
        assert!(!disk.is_behind(DISK, &stamp(6, 60, 9)));
        assert!(disk.is_behind(DISK, &stamp(7, 70, 2)));
    }

    #[test]
    fn stored_stamp_stops_only_a_copy() {
        let disk = history(&[stamp(1, 10, 5), stamp(4, 40, 2)]);
        let incarnation = ClusterIncarnation { number: 2, id: Uuid([3; 16]) };
        let stored = |stamp, earlier: &[i64]| StoredStamp {
            incarnation,
            stamp,
            earlier_processes: earlier.to_vec(),
        };
        let mut other_id = incarnation.id;
        other_id.0[15] = 4;
        let of_incarnation = |number| StoredStamp {
            incarnation: ClusterIncarnation { number, id: other_id },
            ..stored(stamp(1, 10, 6), &[])
        };
        for (stored, expected) in [
            (None, BucketVerdict::Replace),
            (Some(stored(stamp(4, 40, 1), &[10])), BucketVerdict::Replace),
            (Some(stored(stamp(1, 10, 4), &[])), BucketVerdict::Succeed),
            (Some(stored(stamp(1, 10, 6), &[])), BucketVerdict::DiskIsBehind),
            (Some(stored(stamp(4, 41, 1), &[10])), BucketVerdict::DiskIsBehind),
            (Some(stored(stamp(5, 50, 1), &[10, 40])), BucketVerdict::Replace),
            (Some(stored(stamp(6, 60, 1), &[10, 40, 50])), BucketVerdict::Replace),
            (Some(of_incarnation(1)), BucketVerdict::Replace),
            (Some(of_incarnation(3)), BucketVerdict::Replace),
        ] {
            let verdict = judge_stored_stamp(stored.as_ref(), &disk, 40, incarnation);
            assert_eq!(verdict, expected, "{stored:?}");
        }
        for (number, expected) in [
            (1, BucketVerdict::Replace),
            (2, BucketVerdict::RecoveredBefore(1)),
            (4, BucketVerdict::RecoveredBefore(3)),
        ] {
            let stored = of_incarnation(number);
            let verdict = judge_stored_stamp(Some(&stored), &DiskHistory::UNKNOWN, 40, incarnation);
            assert_eq!(verdict, expected, "a recovered disk and {stored:?}");
        }
    }

    proptest! {
        /// Each step advances the stamp, after a restart if it is `true`.
        #[test]
        fn only_a_copy_is_ever_behind(steps in prop::collection::vec(any::<bool>(), 1..60)) {
            let mut disk = DiskHistory::default();
            let mut current = stamp(1, 1, 0);
            let (mut seen, mut copies) = (Vec::new(), Vec::new());
            for restarts in steps {
                copies.push(disk.clone());
                let epoch = current.broker_epoch + i64::from(restarts);
                current = stamp(epoch, epoch, if restarts { 1 } else { current.count + 1 });
                disk.advance(current);
                seen.push(current);
                prop_assert!(seen.iter().all(|stamp| !disk.is_behind(DISK, stamp)));
                prop_assert!(copies.iter().all(|copy| copy.is_behind(DISK, &current)));
            }
        }
    }
}
