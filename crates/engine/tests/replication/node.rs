//! A broker in the model: its process, and the state that survives a process, machine or disk
//! failure.

use std::time::Duration;

use engine::commit_rule::{CommitRule, Stored};
use engine::log::{Epochs, LogState};
use engine::metadata::{Image, LogReport, LogSummary, Partition};
use engine::replication::follower::{FollowerAction, FollowerState, PartitionResponse};
use engine::replication::leader::{FollowerFetch, IsrProposal, LeaderStart, LeaderState};
use engine::{BrokerId, LeaderEpoch, Now, Offset};
use wire::ErrorCode;

pub(crate) const MIN_ISR: usize = 2;
pub(crate) const MAX_LAG: Duration = Duration::from_secs(10);

/// A record: its leader epoch and a unique value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) value: u64,
}

/// A broker's stored state. A process crash keeps all of it, a machine crash only what was flushed,
/// and a lost disk nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) directory: u8,
    pub(crate) log: Vec<Entry>,
    pub(crate) epochs: Epochs,
    pub(crate) flushed: usize,
    /// The broker epoch for which the log is complete, or -1 after a machine crash.
    pub(crate) previous_broker_epoch: i64,
    pub(crate) high_watermark: Offset,
}

impl Disk {
    pub(crate) fn end(&self) -> Offset {
        self.log.len() as Offset
    }

    pub(crate) fn flush(&mut self) {
        self.flushed = self.log.len();
    }

    pub(crate) fn crash(&mut self) {
        self.truncate(self.flushed);
        self.previous_broker_epoch = -1;
    }

    fn append(&mut self, entries: &[Entry]) {
        for entry in entries {
            self.epochs.assign(entry.epoch, self.end());
            self.log.push(*entry);
        }
    }

    fn truncate(&mut self, to: usize) {
        self.log.truncate(to);
        self.epochs.truncate_end(to as Offset);
        self.flushed = self.flushed.min(to);
        self.high_watermark = self.high_watermark.min(to as Offset);
    }

    /// Returns the epoch of the last record.
    fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.epoch_of(self.end() - 1)
    }
}

/// A Fetch request in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetch {
    pub(crate) from: BrokerId,
    pub(crate) to: BrokerId,
    pub(crate) process_id: u64,
    pub(crate) broker_epoch: i64,
    leader_epoch: LeaderEpoch,
    offset: Offset,
    pub(crate) last_epoch: Option<LeaderEpoch>,
}

/// A Fetch response in flight.
#[derive(Clone, Debug)]
pub(crate) struct FetchResponse {
    pub(crate) fetch: Fetch,
    response: PartitionResponse,
    entries: Vec<Entry>,
    high_watermark: Offset,
}

pub(crate) enum Role {
    None,
    Leader(LeaderState),
    Follower(FollowerState),
}

/// A running broker.
pub(crate) struct Process {
    pub(crate) process_id: u64,
    /// The broker epoch, once the process has registered.
    pub(crate) broker_epoch: Option<i64>,
    /// The metadata that the process has applied so far.
    pub(crate) image: Image,
    pub(crate) applied: usize,
    pub(crate) role: Role,
    pub(crate) partition: Option<Partition>,
    /// Records that await acknowledgement.
    pub(crate) pending_acks: Vec<(Offset, u64)>,
}

pub(crate) struct Node {
    pub(crate) id: BrokerId,
    pub(crate) disk: Disk,
    pub(crate) process: Option<Process>,
    /// Whether the log may have lost records without the controller knowing yet.
    pub(crate) may_have_lost_records: bool,
}

impl Node {
    /// Takes the role that the metadata assign. Metadata from before this process registered assign
    /// none: they refer to its predecessor, which may have had a longer log.
    pub(crate) fn apply_role(&mut self, trusts_stale_metadata: bool) {
        let Some(process) = &mut self.process else { return };
        let registered_epoch = process.image.broker(self.id).map(|broker| broker.epoch);
        let is_current = registered_epoch.is_some() && registered_epoch == process.broker_epoch;
        let partition =
            process.image.partition("t", 0).filter(|_| is_current || trusts_stale_metadata);
        let same_leadership = |old: &Partition, new: &Partition| {
            (old.leader, old.leader_epoch) == (new.leader, new.leader_epoch)
        };
        if let (Some(old), Some(new)) = (&process.partition, partition)
            && same_leadership(old, new)
        {
            if let Role::Leader(leader_state) = &mut process.role {
                leader_state.on_partition_change(new);
            }
            process.partition = partition.cloned();
            return;
        }
        process.pending_acks.clear();
        process.role = match partition {
            Some(partition) if partition.leader == Some(self.id) => {
                let (start, high_watermark) = (self.disk.end(), self.disk.high_watermark);
                self.disk.epochs.assign(partition.leader_epoch, start);
                let previous = match &process.role {
                    Role::Leader(previous) => Some(previous),
                    Role::Follower(_) | Role::None => None,
                };
                let leader_start = LeaderStart {
                    leader_id: self.id,
                    partition,
                    epoch_start: start,
                    high_watermark,
                    previous,
                };
                Role::Leader(LeaderState::new(leader_start))
            }
            Some(partition) if partition.leader.is_some() => {
                Role::Follower(FollowerState::new(partition.leader_epoch))
            }
            _ => Role::None,
        };
        process.partition = partition.cloned();
    }

    /// Describes the log to the controller, if the broker runs and knows the partition.
    pub(crate) fn log_report(&self) -> Option<LogReport> {
        let process = self.process.as_ref()?;
        let log = LogSummary { start: 0, end: self.disk.end(), epochs: self.disk.epochs.clone() };
        Some(LogReport {
            broker: self.id,
            broker_epoch: process.broker_epoch?,
            leader_epoch: process.partition.as_ref()?.leader_epoch,
            log: Some(log),
        })
    }

    /// Appends a record with `acks=all`.
    pub(crate) fn produce(&mut self, value: u64) {
        let Some(Process {
            role: Role::Leader(_), partition: Some(partition), pending_acks, ..
        }) = &mut self.process
        else {
            return;
        };
        if partition.isr.len() >= MIN_ISR {
            pending_acks.push((self.disk.end(), value));
            self.disk.append(&[Entry { epoch: partition.leader_epoch, value }]);
        }
    }

    /// Advances the high watermark and returns the newly acknowledged records.
    pub(crate) fn acknowledge(&mut self) -> Vec<(Offset, u64)> {
        let end = self.disk.end();
        let Some(Process {
            role: Role::Leader(leader_state),
            partition: Some(partition),
            pending_acks,
            ..
        }) = &mut self.process
        else {
            return Vec::new();
        };
        let high_watermark = leader_state.high_watermark(
            Stored { written: end, synced: end },
            CommitRule::Written,
            partition.effective_min_isr(MIN_ISR),
        );
        assert!(
            high_watermark >= self.disk.high_watermark.min(end),
            "the high watermark never decreases"
        );
        self.disk.high_watermark = high_watermark;
        let (acked, pending) =
            pending_acks.iter().partition(|(offset, _)| *offset < high_watermark);
        *pending_acks = pending;
        acked
    }

    pub(crate) fn fetch(&self, now: Now) -> Option<Fetch> {
        let process = self.process.as_ref()?;
        let Role::Follower(follower) = &process.role else { return None };
        follower.may_fetch(now).then_some(Fetch {
            from: self.id,
            to: process.partition.as_ref()?.leader?,
            process_id: process.process_id,
            broker_epoch: process.broker_epoch?,
            leader_epoch: follower.leader_epoch(),
            offset: self.disk.end(),
            last_epoch: self.disk.last_epoch(),
        })
    }

    /// Responds to a Fetch with at most `max` records.
    pub(crate) fn handle_fetch(
        &mut self,
        fetch: Fetch,
        max: usize,
        now: Now,
    ) -> Option<FetchResponse> {
        let end = self.disk.end();
        let process = self.process.as_mut()?;
        let mut response =
            PartitionResponse { error: ErrorCode::None, diverging: None, log_start: 0 };
        let mut entries = Vec::new();
        match (&mut process.role, &process.partition) {
            (Role::Leader(leader_state), Some(partition))
                if partition.leader_epoch == fetch.leader_epoch =>
            {
                let last = fetch.last_epoch;
                let epoch_end = last.and_then(|last| self.disk.epochs.end_offset_for(last, end));
                response.diverging =
                    epoch_end.filter(|(epoch, end)| Some(*epoch) < last || *end < fetch.offset);
                if response.diverging.is_none() && fetch.offset > end {
                    response.error = ErrorCode::OffsetOutOfRange;
                } else if response.diverging.is_none() {
                    leader_state.on_fetch(FollowerFetch {
                        follower: fetch.from,
                        broker_epoch: fetch.broker_epoch,
                        offset: fetch.offset,
                        synced: fetch.offset,
                        log_start: 0,
                        leader_end: end,
                        may_join: process.image.is_active(fetch.from),
                        now,
                    });
                    let rest = &self.disk.log[usize::try_from(fetch.offset).unwrap()..];
                    entries = rest[..rest.len().min(max)].to_vec();
                }
            }
            _ => response.error = ErrorCode::FencedLeaderEpoch,
        }
        Some(FetchResponse { fetch, response, entries, high_watermark: self.disk.high_watermark })
    }

    /// Applies a Fetch response, unless the process, leader epoch or log end has changed since the
    /// request.
    pub(crate) fn handle_fetch_response(&mut self, fetched: FetchResponse, now: Now) {
        let FetchResponse { fetch, response, entries, high_watermark } = fetched;
        let (end, local_high_watermark) = (self.disk.end(), self.disk.high_watermark);
        let Some(process) = &mut self.process else { return };
        let Role::Follower(follower) = &mut process.role else { return };
        let requested = (fetch.process_id, fetch.leader_epoch, fetch.offset);
        if requested != (process.process_id, follower.leader_epoch(), end) {
            return;
        }
        match follower.on_response(
            &response,
            &LogState::new(0, end, local_high_watermark),
            &self.disk.epochs,
            now,
        ) {
            FollowerAction::Retry => {}
            FollowerAction::Append => {
                self.disk.append(&entries);
                self.disk.high_watermark =
                    local_high_watermark.max(high_watermark.min(self.disk.end()));
            }
            FollowerAction::Truncate { to, loses_committed: is_committed } => {
                assert!(!is_committed, "a committed record is truncated");
                self.disk.truncate(usize::try_from(to).unwrap());
            }
            FollowerAction::ResetLog { .. } => panic!("all logs begin at 0"),
            FollowerAction::ResetToRemoteEnd => panic!("there is no bucket"),
        }
    }

    pub(crate) fn propose(&mut self, now: Now) -> Option<IsrProposal> {
        let end = self.disk.end();
        let process = self.process.as_mut()?;
        let Role::Leader(leader_state) = &mut process.role else { return None };
        let may_join = |id| process.image.is_active(id);
        leader_state.propose_isr(
            Stored { written: end, synced: end },
            CommitRule::Written,
            now,
            MAX_LAG,
            &may_join,
        )
    }
}
