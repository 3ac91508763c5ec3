//! Decides when the local copy of an uploaded segment, or an object in the bucket, may be deleted.
//!
//! The broker collects the evidence. Every deletion of either kind is decided here, except that of
//! the objects that a committed manifest has dropped ([`super::PendingDeletion`]).

use std::ops::Range;
use std::time::Duration;

use crate::ids::Offset;

/// What a broker knows about the bucket as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketState {
    /// Nothing speaks against it. It may be unreachable, or reject the broker's login.
    Trusted,
    /// Another cluster owns it, and may delete any object.
    Foreign,
    /// The store refuses all reads, as when the bucket or its encryption key was deleted.
    Refused,
}

/// What a broker knows about the objects behind one partition's local copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CopyEvidence {
    pub bucket: BucketState,
    /// The offset up to which the store has just confirmed the objects.
    pub confirmed_to: Offset,
    /// The first offset that the store did not confirm, when it last responded.
    pub denied_from: Option<Offset>,
    /// The first offset whose segment or manifest is known to be missing or corrupt.
    pub damaged_from: Option<Offset>,
    /// Whether the broker has read the list of damage that was found before it started.
    pub knows_earlier_damage: bool,
}

/// Why local copies are to be deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeletionCause {
    /// Local retention, which can wait for the store.
    Retention,
    /// Writes need the space. In an outage, the verification after each upload has to suffice.
    DiskSpace,
    /// The log is reset, or a drain has moved the replica. What must stay is set aside.
    Discard,
}

/// Returns the offset up to which the local copies of `offsets` may be deleted. Later ones may be
/// the last copies.
pub fn deletable_until(
    offsets: &Range<Offset>,
    evidence: &CopyEvidence,
    cause: DeletionCause,
) -> Offset {
    assert!(offsets.start <= offsets.end, "the offsets are a range");
    if evidence.bucket != BucketState::Trusted {
        return offsets.start;
    }
    let trusted_to = match cause {
        DeletionCause::DiskSpace if evidence.knows_earlier_damage => {
            evidence.denied_from.unwrap_or(offsets.end)
        }
        DeletionCause::DiskSpace | DeletionCause::Retention => evidence.confirmed_to,
        DeletionCause::Discard => offsets.end,
    };
    trusted_to.min(evidence.damaged_from.unwrap_or(offsets.end)).clamp(offsets.start, offsets.end)
}

/// What a collector knows about the use of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectUse {
    /// The cluster's metadata refers to it.
    Referenced,
    /// A later leader wrote it, which this broker has yet to learn of.
    OfLaterLeader,
    /// It belongs to a manifest with records that the log lacks. The log is from a backup.
    OfNewerLog,
    /// The metadata has no record of its topic, which a recovery or a backup may have lost.
    OfUnknownTopic,
    /// The metadata records that its topic was purged.
    OfPurgedTopic,
    /// An operation was interrupted before a manifest referred to it.
    Orphaned,
}

/// What a collector does with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectVerdict {
    /// It stays.
    Keep,
    /// It may be deleted after this time. Until then, it may still be read or committed.
    Wait(Duration),
    /// It may be deleted by the bucket's owner.
    Delete,
}

/// Decides about an object that has had this use for `age_ms`.
pub fn judge_object(usage: ObjectUse, age_ms: i64, grace: Duration) -> ObjectVerdict {
    match usage {
        ObjectUse::Referenced
        | ObjectUse::OfLaterLeader
        | ObjectUse::OfNewerLog
        | ObjectUse::OfUnknownTopic => ObjectVerdict::Keep,
        ObjectUse::OfPurgedTopic | ObjectUse::Orphaned => {
            let grace_ms = i64::try_from(grace.as_millis()).unwrap_or(i64::MAX);
            match u64::try_from(grace_ms.saturating_sub(age_ms)) {
                Ok(remaining_ms) => ObjectVerdict::Wait(Duration::from_millis(remaining_ms)),
                Err(_) => ObjectVerdict::Delete,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DeletionCause::{Discard, DiskSpace, Retention};
    use super::*;

    const OFFSETS: Range<Offset> = 10..40;
    const CONFIRMED: CopyEvidence = CopyEvidence {
        bucket: BucketState::Trusted,
        confirmed_to: 40,
        denied_from: None,
        damaged_from: None,
        knows_earlier_damage: true,
    };
    const OUTAGE: CopyEvidence = CopyEvidence { confirmed_to: 10, ..CONFIRMED };

    #[test]
    fn each_cause_deletes_what_its_evidence_allows() {
        // The results are for retention, disk space and a discarded log.
        for (evidence, expected) in [
            (CONFIRMED, [40, 40, 40]),
            (CopyEvidence { knows_earlier_damage: false, ..CONFIRMED }, [40, 40, 40]),
            (OUTAGE, [10, 40, 40]),
            (CopyEvidence { knows_earlier_damage: false, ..OUTAGE }, [10, 10, 40]),
            (CopyEvidence { denied_from: Some(20), ..OUTAGE }, [10, 20, 40]),
            (CopyEvidence { damaged_from: Some(30), ..OUTAGE }, [10, 30, 30]),
            (CopyEvidence { confirmed_to: 20, denied_from: Some(20), ..CONFIRMED }, [20, 20, 40]),
            (CopyEvidence { damaged_from: Some(20), ..CONFIRMED }, [20, 20, 20]),
            (CopyEvidence { damaged_from: Some(5), ..CONFIRMED }, [10, 10, 10]),
            (CopyEvidence { damaged_from: Some(50), ..CONFIRMED }, [40, 40, 40]),
            (CopyEvidence { bucket: BucketState::Foreign, ..CONFIRMED }, [10, 10, 10]),
            (CopyEvidence { bucket: BucketState::Refused, ..OUTAGE }, [10, 10, 10]),
        ] {
            let actual =
                [Retention, DiskSpace, Discard].map(|it| deletable_until(&OFFSETS, &evidence, it));
            assert_eq!(actual, expected, "{evidence:?}");
        }
    }

    fn all_evidence() -> Vec<CopyEvidence> {
        let offsets = [None, Some(5), Some(10), Some(20), Some(30), Some(40), Some(50)];
        let mut all = Vec::new();
        for bucket in [BucketState::Trusted, BucketState::Foreign, BucketState::Refused] {
            for (denied_from, damaged_from) in offsets.iter().flat_map(|a| offsets.map(|b| (*a, b)))
            {
                // A probe that confirms an offset also ends its denial.
                let is_possible = |to: &Offset| *to == 10 || denied_from.is_none_or(|it| it >= *to);
                for confirmed_to in [10, 20, 30, 40].into_iter().filter(is_possible) {
                    all.extend([false, true].map(|knows_earlier_damage| CopyEvidence {
                        bucket,
                        confirmed_to,
                        denied_from,
                        damaged_from,
                        knows_earlier_damage,
                    }));
                }
            }
        }
        all
    }

    #[test]
    fn no_combination_deletes_a_copy_that_may_be_the_last() {
        for evidence in all_evidence() {
            let [retention, disk_space, discard] =
                [Retention, DiskSpace, Discard].map(|it| deletable_until(&OFFSETS, &evidence, it));
            let limit = |offset: Option<Offset>| offset.unwrap_or(40).clamp(10, 40);
            assert!(10 <= retention && retention <= disk_space, "{evidence:?}");
            assert!(
                disk_space <= discard && discard <= limit(evidence.damaged_from),
                "{evidence:?}"
            );
            assert!(retention <= evidence.confirmed_to, "{evidence:?}");
            assert!(disk_space <= limit(evidence.denied_from), "{evidence:?}");
            assert!(evidence.knows_earlier_damage || disk_space == retention, "{evidence:?}");
            if evidence.bucket == BucketState::Trusted {
                let intact = evidence.confirmed_to.min(limit(evidence.damaged_from));
                assert_eq!(retention, intact, "{evidence:?}");
            } else {
                assert_eq!(discard, 10, "{evidence:?}");
            }
        }
    }

    #[test]
    fn only_known_garbage_is_deleted_and_only_after_the_grace_period() {
        let grace = Duration::from_secs(60);
        let wait = |seconds| ObjectVerdict::Wait(Duration::from_secs(seconds));
        let garbage = [wait(70), wait(60), wait(0), ObjectVerdict::Delete];
        for (usage, expected) in [
            (ObjectUse::Referenced, [ObjectVerdict::Keep; 4]),
            (ObjectUse::OfLaterLeader, [ObjectVerdict::Keep; 4]),
            (ObjectUse::OfNewerLog, [ObjectVerdict::Keep; 4]),
            (ObjectUse::OfUnknownTopic, [ObjectVerdict::Keep; 4]),
            (ObjectUse::OfPurgedTopic, garbage),
            (ObjectUse::Orphaned, garbage),
        ] {
            let actual = [-10_000, 0, 60_000, 60_001].map(|age| judge_object(usage, age, grace));
            assert_eq!(actual, expected, "{usage:?}");
        }
    }
}
