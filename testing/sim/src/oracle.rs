//! Derives from a history which committed offsets a client may observe.

use std::collections::BTreeMap;

use crate::history::{CommitId, Event, History, Moment, Partition};

/// One attempt to commit an offset.
#[derive(Clone, Debug)]
struct CommitAttempt {
    offset: i64,
    requested_at: Moment,
    /// The moment of the acknowledgement. An attempt that is neither acknowledged nor rejected may
    /// still take effect.
    acked_at: Option<Moment>,
    is_rejected: bool,
}

/// The commit attempts of all groups.
#[derive(Debug, Default)]
pub struct OffsetOracle<'a> {
    attempts: BTreeMap<(&'a str, &'a Partition), Vec<CommitAttempt>>,
}

impl<'a> OffsetOracle<'a> {
    /// Collects the commit attempts of a history.
    pub fn from_history(history: &'a History) -> Self {
        let mut attempts: BTreeMap<_, Vec<CommitAttempt>> = BTreeMap::new();
        let mut locations: BTreeMap<CommitId, ((&str, &Partition), usize)> = BTreeMap::new();
        for (moment, event) in history.events() {
            match event {
                Event::CommitRequested { commit, group, partition, offset } => {
                    let key = (group.as_str(), partition);
                    let key_attempts = attempts.entry(key).or_default();
                    locations.insert(*commit, (key, key_attempts.len()));
                    let (offset, acked_at, is_rejected) = (*offset, None, false);
                    key_attempts.push(CommitAttempt {
                        offset,
                        requested_at: moment,
                        acked_at,
                        is_rejected,
                    });
                }
                Event::CommitAcked { commit } | Event::CommitRejected { commit } => {
                    let (key, index) =
                        locations.get(commit).expect("a commit is requested before it completes");
                    let attempt =
                        &mut attempts.get_mut(key).expect("the attempt was recorded")[*index];
                    match event {
                        Event::CommitAcked { .. } => attempt.acked_at = Some(moment),
                        _ => attempt.is_rejected = true,
                    }
                }
                Event::ProduceTarget { .. }
                | Event::Sent { .. }
                | Event::Acked { .. }
                | Event::Read { .. }
                | Event::Watermark { .. }
                | Event::OffsetFetched { .. }
                | Event::Assigned { .. }
                | Event::CorruptRead { .. }
                | Event::Lossy { .. }
                | Event::BucketState { .. }
                | Event::PowerLost { .. }
                | Event::Recovery(_)
                | Event::Copy(_)
                | Event::FirstMirrored { .. }
                | Event::Mirrored(_)
                | Event::Drill(_)
                | Event::Transaction(_)
                | Event::GroupOwnership(_)
                | Event::GroupsEnd(_)
                | Event::Job(..)
                | Event::QueueEnd(_)
                | Event::Paused { .. }
                | Event::Healed
                | Event::ReplicaState { .. }
                | Event::MaintenanceLeftovers { .. }
                | Event::ReplicaLog { .. }
                | Event::Final { .. } => {}
            }
        }
        Self { attempts }
    }

    /// Returns the offsets that a fetch sent at `requested_at` and answered at `responded_at` may
    /// return. `None` stands for no committed offset.
    ///
    /// Some order of the attempts must explain the result. That allows the last attempt
    /// acknowledged before the fetch, any attempt that had not completed when that one was sent,
    /// and any whose outcome is unknown.
    pub fn possible(
        &self,
        group: &str,
        partition: &Partition,
        requested_at: Moment,
        responded_at: Moment,
    ) -> Vec<Option<i64>> {
        let attempts = self.attempts.get(&(group, partition)).map_or(&[][..], Vec::as_slice);
        let is_acked_before = |attempt: &&CommitAttempt| {
            attempt.acked_at.is_some_and(|acked_at| acked_at < requested_at)
        };
        let newest =
            attempts.iter().filter(is_acked_before).map(|attempt| attempt.requested_at).max();
        let is_visible = |attempt: &&CommitAttempt| {
            let superseded =
                attempt.acked_at.is_some_and(|acked_at| newest.is_some_and(|n| acked_at < n));
            attempt.requested_at < responded_at && !attempt.is_rejected && !superseded
        };
        let visible = attempts.iter().filter(is_visible).map(|attempt| Some(attempt.offset));
        visible.chain(newest.is_none().then_some(None)).collect()
    }
}
