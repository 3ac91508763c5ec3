//! A broker in the model: its process, and the state that survives a process, machine or disk
//! failure.
//!
//! It executes the decisions of [`Replica`], as `broker/replicas/src/partition/` does.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use engine::commit_rule::{CommitRule, Stored};
use engine::log::{Epochs, LogState};
use engine::metadata::{LogReport, LogSummary, Partition};
use engine::replication::follower::{FollowerAction, FollowerState, PartitionResponse};
use engine::replication::leader::{FollowerFetch, IsrProposal, LeaderState};
use engine::replication::replica::{Event, Facts, Replica, State, Truncation, TruncationKind};
use engine::{BrokerId, LeaderEpoch, Now, Offset};
use wire::ErrorCode;

use crate::mutant::Mutant;

/// `min.insync.replicas`.
pub(crate) const MIN_ISR: usize = 2;
/// `replica.lag.time.max.ms`. The model's clock advances by hours, so one tick exceeds it.
const MAX_LAG: Duration = Duration::from_secs(30);
/// The leader's backoff after a rejected proposal, which the model skips.
const PROPOSAL_BACKOFF: Duration = Duration::from_millis(250);

/// A record: its leader epoch and a unique value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Entry {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) value: u8,
}

/// A broker's stored state. A process crash keeps everything but the high watermark, a power loss
/// only what was flushed, and a lost disk nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Disk {
    /// The directory id, which changes when the disk is replaced.
    pub(crate) directory: u8,
    pub(crate) log: Vec<Entry>,
    epochs: Epochs,
    /// The number of records known to be flushed. Later ones may or may not be.
    pub(crate) flushed: usize,
    /// The broker epoch for which the log is complete, or -1 after a machine crash
    /// (`previous_broker_epoch.rs`).
    pub(crate) previous_broker_epoch: i64,
    /// Whether the last process closed the log cleanly, so that a power loss loses nothing.
    pub(crate) is_closed: bool,
    pub(crate) high_watermark: Offset,
    /// Whether the log ends below its checkpointed high watermark, which the next start reports as damage.
    pub(crate) is_shortened: bool,
    /// For a mutant: the flushed records before a truncation that is not synced yet.
    before_truncation: Option<Vec<Entry>>,
}

impl Disk {
    fn stored(&self) -> Stored {
        let synced = Offset::try_from(self.flushed).expect("logs are short");
        Stored { written: self.end(), synced }
    }

    pub(crate) fn end(&self) -> Offset {
        Offset::try_from(self.log.len()).expect("logs are short")
    }

    pub(crate) fn get(&self, offset: Offset) -> Option<&Entry> {
        self.log.get(index(offset))
    }

    fn append(&mut self, entry: Entry) {
        self.epochs.assign(entry.epoch, self.end());
        self.log.push(entry);
    }

    /// Returns the possible log lengths after a power loss.
    pub(crate) fn surviving_lengths(&self) -> RangeInclusive<usize> {
        let min = if self.is_closed { self.log.len() } else { self.flushed };
        min..=self.log.len()
    }

    pub(crate) fn flush(&mut self) {
        self.flushed = self.log.len();
        self.before_truncation = None;
    }

    pub(crate) fn truncate(&mut self, to: usize) {
        self.log.truncate(to);
        let end = self.end();
        self.epochs.truncate_end(end);
        self.flushed = self.flushed.min(to);
        self.high_watermark = self.high_watermark.min(end);
    }

    /// Returns the last fetched epoch for a Fetch request: that of the last record.
    fn last_epoch(&self, mutant: Option<Mutant>) -> Option<LeaderEpoch> {
        if mutant == Some(Mutant::FetchesWithEmptyEpoch) {
            return self.epochs.latest().map(|latest| latest.epoch);
        }
        self.epochs.epoch_of(self.end() - 1)
    }
}

/// The relevant part of the metadata that a broker has applied.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct MetadataView {
    pub(crate) partition: Arc<Partition>,
    /// This broker's epoch according to the metadata.
    pub(crate) epoch: i64,
    pub(crate) is_fenced: bool,
}

/// A job that changes the end of the log, and that may be running when the leader changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum LogJob {
    /// Appends a fetched record.
    Write(Entry),
    /// Removes the records from this offset on.
    Truncate(Offset),
}

/// A running broker.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Process {
    /// The broker epoch of this process.
    pub(crate) epoch: i64,
    /// The partition state that determines the role. `None` until the metadata include this
    /// process's registration.
    pub(crate) partition: Option<Arc<Partition>>,
    /// The replica state machine. `None` while the partition is not assigned to this broker.
    replica: Option<Replica>,
    /// The write or truncation that is running on the log.
    pub(crate) job: Option<LogJob>,
    /// The offsets of `acks=all` records that await acknowledgement.
    pending_acks: Vec<Offset>,
    /// The high watermark in the leader's last response.
    leader_high_watermark: Offset,
    pub(crate) is_stopping: bool,
}

/// A broker, running or stopped.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Node {
    pub(crate) id: BrokerId,
    pub(crate) disk: Disk,
    /// The applied metadata. A process does not inherit those of its predecessor.
    pub(crate) metadata: Option<MetadataView>,
    pub(crate) process: Option<Process>,
    /// Whether the log may have lost records without the controller knowing yet.
    pub(crate) may_have_lost_records: bool,
    /// Whether the machine has failed for good.
    pub(crate) is_gone: bool,
}

/// A follower's Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Fetch {
    from: BrokerId,
    pub(crate) to: BrokerId,
    broker_epoch: i64,
    pub(crate) leader_epoch: LeaderEpoch,
    offset: Offset,
    synced: Offset,
    last_epoch: Option<LeaderEpoch>,
}

/// A Fetch response, with at most one record.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchResponse {
    response: PartitionResponse,
    entry: Option<Entry>,
    pub(crate) high_watermark: Offset,
}

impl Node {
    /// Creates a running broker with an empty log.
    pub(crate) fn new(id: BrokerId, metadata: MetadataView) -> Self {
        let mut node = Self {
            id,
            disk: Disk::default(),
            metadata: None,
            process: None,
            may_have_lost_records: false,
            is_gone: false,
        };
        node.start(metadata.epoch);
        node.apply_metadata(metadata, None);
        node
    }

    /// Describes the log to the controller, if the broker runs and knows the partition.
    pub(crate) fn log_report(&self) -> Option<LogReport> {
        let process = self.process.as_ref()?;
        let log = LogSummary { start: 0, end: self.disk.end(), epochs: self.disk.epochs.clone() };
        Some(LogReport {
            broker: self.id,
            broker_epoch: process.epoch,
            leader_epoch: process.partition.as_ref()?.leader_epoch,
            log: Some(log),
        })
    }

    /// Starts a process that has flushed its existing log (`broker/replicas/src/replica_manager/logs.rs`)
    /// and has registered.
    pub(crate) fn start(&mut self, epoch: i64) {
        self.disk.flush();
        self.disk.previous_broker_epoch = epoch;
        self.disk.is_closed = false;
        self.process = Some(Process {
            epoch,
            partition: None,
            replica: None,
            job: None,
            pending_acks: Vec::new(),
            leader_high_watermark: 0,
            is_stopping: false,
        });
    }

    /// Returns the leader state, if this broker believes that it is the leader.
    pub(crate) fn leader_state(&self) -> Option<&LeaderState> {
        self.replica()?.progress()
    }

    fn replica(&self) -> Option<&Replica> {
        self.process.as_ref()?.replica.as_ref()
    }

    /// Runs the replica state machine, and executes its effects.
    fn step(&mut self, event: Event, mutant: Option<Mutant>) {
        let Some(Process {
            replica: Some(replica),
            partition: Some(assignment),
            job,
            pending_acks,
            ..
        }) = &mut self.process
        else {
            return;
        };
        let facts = Facts {
            rewind: None,
            is_log_counted_on: true,
            assignment,
            end: self.disk.end(),
            high_watermark: self.disk.high_watermark,
            is_writing: matches!(job, Some(LogJob::Write(_)))
                && mutant != Some(Mutant::IgnoresRunningWrite),
            has_failed: false,
            may_lack_remote: false,
        };
        let effects = replica.step(event, &facts);
        if effects.discard_appends {
            pending_acks.clear();
        }
        if effects.begin_epoch {
            self.disk.epochs.assign(assignment.leader_epoch, facts.end);
        }
        if effects.role_changed
            && !effects.begin_epoch
            && mutant == Some(Mutant::TruncatesToHighWatermark)
        {
            self.disk.truncate(index(self.disk.high_watermark));
        }
    }

    /// Whether a log write or truncation is planned or running.
    pub(crate) fn has_job(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.job.is_some())
            || self.planned_truncation().is_some()
    }

    fn planned_truncation(&self) -> Option<Truncation> {
        if let State::TruncationPlanned(plan) = self.replica()?.state() {
            Some(*plan)
        } else {
            None
        }
    }

    /// Completes the running job, or else starts the planned truncation.
    pub(crate) fn advance_job(&mut self, mutant: Option<Mutant>) {
        let plan = self.planned_truncation();
        let Some(process) = &mut self.process else { return };
        match (process.job.take(), plan) {
            (Some(LogJob::Write(entry)), _) => {
                self.disk.append(entry);
                // The new leader's high watermark does not apply to a record fetched from the
                // previous leader.
                if process.replica.as_mut().is_some_and(|replica| replica.fetching().is_some()) {
                    self.disk.high_watermark = self
                        .disk
                        .high_watermark
                        .max(process.leader_high_watermark.min(self.disk.end()));
                }
                self.step(Event::WriteFinished, mutant);
            }
            (Some(LogJob::Truncate(to)), _) => {
                if mutant == Some(Mutant::LeavesTruncationUnsynced) {
                    self.disk.before_truncation = Some(self.disk.log[..self.disk.flushed].to_vec());
                }
                self.disk.truncate(index(to));
                self.step(Event::Truncated, mutant);
            }
            (None, Some(plan)) => {
                process.job = Some(LogJob::Truncate(plan.to));
                self.step(Event::StartTruncation(plan), mutant);
            }
            (None, None) => {}
        }
    }

    /// Kills the process and discards its volatile state. The high watermark is reset, because its
    /// checkpoint may be arbitrarily old.
    pub(crate) fn kill(&mut self, mutant: Option<Mutant>) {
        self.process = None;
        self.disk.high_watermark = 0;
        if mutant != Some(Mutant::TrustsStaleMetadata) {
            self.metadata = None;
        }
    }

    /// Returns the epoch in which this broker believes that it is the leader.
    pub(crate) fn leader_epoch(&self) -> Option<LeaderEpoch> {
        self.leader_state()?;
        Some(self.process.as_ref()?.partition.as_ref()?.leader_epoch)
    }

    /// Stops the process gracefully.
    pub(crate) fn close(&mut self, mutant: Option<Mutant>) {
        let high_watermark = self.disk.high_watermark;
        self.disk.flush();
        self.disk.is_closed = true;
        self.kill(mutant);
        self.disk.high_watermark = high_watermark;
    }

    /// Cuts the machine's power, leaving `surviving` records on its disk.
    pub(crate) fn lose_power(&mut self, surviving: usize, mutant: Option<Mutant>) {
        if !self.disk.is_closed {
            self.may_have_lost_records = true;
            // The checkpoint file has no high watermark above the synced offset.
            self.disk.is_shortened |= mutant == Some(Mutant::CheckpointsUnsyncedWatermark)
                && index(self.disk.high_watermark) > surviving;
            self.disk.truncate(surviving);
            if let Some(earlier) = self.disk.before_truncation.take() {
                self.disk.truncate(0);
                earlier.into_iter().for_each(|entry| self.disk.append(entry));
            }
            if mutant != Some(Mutant::IgnoresBootId) {
                self.disk.previous_broker_epoch = -1;
            }
        }
        self.kill(mutant);
    }

    /// Replaces the disk with an empty one.
    pub(crate) fn lose_disk(&mut self, mutant: Option<Mutant>) {
        self.may_have_lost_records = true;
        self.disk = Disk {
            directory: self.disk.directory + 1,
            previous_broker_epoch: -1,
            ..Disk::default()
        };
        self.kill(mutant);
    }

    /// Destroys the machine with its disk.
    pub(crate) fn lose_machine(&mut self) {
        self.lose_disk(None);
        self.is_gone = true;
    }

    /// Whether this broker leads and serves its high watermark to consumers.
    pub(crate) fn knows_high_watermark(&self) -> bool {
        self.leader_state().is_some_and(LeaderState::is_high_watermark_known)
    }

    /// Whether a producer is waiting for an acknowledgement.
    pub(crate) fn has_pending_acks(&self) -> bool {
        self.process.as_ref().is_some_and(|process| !process.pending_acks.is_empty())
    }

    /// Applies new metadata and becomes the leader or a follower accordingly. Metadata from before
    /// this process registered assigns no role: it refers to the previous process, which may have
    /// had a longer log.
    pub(crate) fn apply_metadata(&mut self, metadata: MetadataView, mutant: Option<Mutant>) {
        let Some(process) = &mut self.process else { return };
        let is_current =
            metadata.epoch == process.epoch || mutant == Some(Mutant::TrustsStaleMetadata);
        let mut partition = is_current.then(|| Arc::clone(&metadata.partition));
        if !metadata.partition.replicas.contains(&self.id) {
            // The partition's directory is deleted.
            self.disk.truncate(0);
        }
        self.metadata = Some(metadata);
        if let Some(partition) = &mut partition
            && matches!(mutant, Some(Mutant::CommitsBelowMinIsr | Mutant::KeepsStaleElr))
        {
            Arc::make_mut(partition).elr.clear();
        }
        if partition.as_ref().is_some_and(|partition| partition.replicas.contains(&self.id)) {
            process.replica.get_or_insert_with(|| Replica::new(self.id));
        } else {
            (process.replica, process.job) = (None, None);
            process.pending_acks.clear();
        }
        process.partition = partition;
        self.step(Event::Assigned, mutant);
    }

    /// Appends an `acks=all` record if this broker leads and the ISR is large enough. Returns
    /// whether it did.
    pub(crate) fn produce(&mut self, value: u8, mutant: Option<Mutant>) -> bool {
        let is_leader = self.leader_state().is_some();
        let Some(Process { partition: Some(partition), pending_acks, .. }) =
            self.process.as_mut().filter(|_| is_leader)
        else {
            return false;
        };
        if partition.isr.len() < MIN_ISR && mutant != Some(Mutant::CommitsBelowMinIsr) {
            return false;
        }
        pending_acks.push(self.disk.end());
        self.disk.append(Entry { epoch: partition.leader_epoch, value });
        true
    }

    /// Advances a leader's high watermark and returns the newly acknowledged offsets.
    pub(crate) fn advance_high_watermark(
        &mut self,
        rule: CommitRule,
        mutant: Option<Mutant>,
    ) -> Vec<Offset> {
        let log = self.disk.stored();
        let Some(Process {
            replica: Some(replica), partition: Some(partition), pending_acks, ..
        }) = &mut self.process
        else {
            return Vec::new();
        };
        let Some(state) = replica.progress_mut() else { return Vec::new() };
        let min_isr = if mutant == Some(Mutant::CommitsBelowMinIsr) { 1 } else { MIN_ISR };
        let mut high_watermark =
            state.high_watermark(log, rule, partition.effective_min_isr(min_isr));
        if mutant == Some(Mutant::IgnoresProposedIsr) {
            let ends = state.in_sync_followers().map(|follower| follower.end).chain([log.written]);
            let all_have_fetched = state.in_sync_followers().count() + 1 == partition.isr.len();
            if all_have_fetched && partition.isr.len() >= MIN_ISR && partition.elr.is_empty() {
                high_watermark = ends.min().unwrap_or(high_watermark).max(high_watermark);
            }
        }
        self.disk.high_watermark = self.disk.high_watermark.max(high_watermark);
        let is_acknowledged = |offset: &Offset| {
            *offset < high_watermark || mutant == Some(Mutant::AcksBeforeReplication)
        };
        let (acked, pending) = pending_acks.iter().copied().partition(is_acknowledged);
        *pending_acks = pending;
        acked
    }

    /// Whether this broker is in the ISR according to its own metadata.
    pub(crate) fn is_in_sync(&self) -> bool {
        let partition = self.process.as_ref().and_then(|process| process.partition.as_ref());
        partition.is_some_and(|partition| partition.isr.contains(&self.id))
    }

    /// Returns the follower's next Fetch request, if it may fetch now.
    pub(crate) fn fetch(&self, mutant: Option<Mutant>) -> Option<Fetch> {
        let process = self.process.as_ref()?;
        let State::Follower(follower) = self.replica()?.state() else { return None };
        let leader_epoch = process.job.is_none().then_some(follower.leader_epoch())?;
        let is_joining = !self.is_in_sync() && self.disk.end() >= process.leader_high_watermark;
        let confirms_unsynced = match mutant {
            Some(Mutant::JoinsUnflushed) => !self.is_in_sync(),
            Some(Mutant::ConfirmsUnsynced) => self.is_in_sync(),
            _ => false,
        };
        let may_fetch =
            !is_joining || confirms_unsynced || self.disk.flushed == self.disk.log.len();
        may_fetch.then_some(Fetch {
            from: self.id,
            to: process.partition.as_ref()?.leader?,
            broker_epoch: process.epoch,
            leader_epoch,
            offset: self.disk.end(),
            synced: if confirms_unsynced { self.disk.end() } else { self.disk.stored().synced },
            last_epoch: self.disk.last_epoch(mutant),
        })
    }

    /// Responds to a Fetch if this broker leads in the request's epoch, as
    /// `broker/server/src/api/data/fetch.rs` does.
    pub(crate) fn handle_fetch(
        &mut self,
        fetch: Fetch,
        now: Now,
        mutant: Option<Mutant>,
    ) -> Option<FetchResponse> {
        let end = self.disk.end();
        let Process { replica: Some(replica), partition: Some(partition), .. } =
            self.process.as_mut()?
        else {
            return None;
        };
        let state = replica.progress_mut()?;
        (partition.leader_epoch == fetch.leader_epoch).then_some(())?;
        let mut response =
            PartitionResponse { error: ErrorCode::None, diverging: None, log_start: 0 };
        let epoch_end =
            fetch.last_epoch.and_then(|last| self.disk.epochs.end_offset_for(last, end));
        if mutant != Some(Mutant::IgnoresDivergence) {
            let diverges =
                |(epoch, end): &(_, _)| Some(*epoch) < fetch.last_epoch || *end < fetch.offset;
            response.diverging = epoch_end.filter(diverges);
        }
        let mut entry = None;
        if response.diverging.is_none() && fetch.offset > end {
            response.error = ErrorCode::OffsetOutOfRange;
        } else if response.diverging.is_none() {
            let joins_early = mutant == Some(Mutant::JoinsEarly) && !state.is_in_sync(fetch.from);
            state.on_fetch(FollowerFetch {
                follower: fetch.from,
                broker_epoch: fetch.broker_epoch,
                offset: if joins_early { end } else { fetch.offset },
                synced: if joins_early { end } else { fetch.synced },
                log_start: 0,
                leader_end: end,
                may_join: true,
                now,
            });
            entry = self.disk.get(fetch.offset).copied();
        }
        Some(FetchResponse { response, entry, high_watermark: self.disk.high_watermark })
    }

    /// Applies a fetch response, which may start or plan a job. Returns the truncation that it plans, if any.
    pub(crate) fn handle_fetch_response(
        &mut self,
        fetched: FetchResponse,
        now: Now,
        mutant: Option<Mutant>,
    ) -> Option<Truncation> {
        let FetchResponse { response, entry, high_watermark } = fetched;
        let (end, metadata) = (self.disk.end(), self.disk.high_watermark);
        let process = self.process.as_mut()?;
        // Work on a copy, so that the model has no states that differ only in their backoff.
        let mut follower: FollowerState = process.replica.as_mut()?.fetching()?.clone();
        match follower.on_response(
            &response,
            &LogState::new(0, end, metadata),
            &self.disk.epochs,
            now,
        ) {
            FollowerAction::Retry => {}
            FollowerAction::Append => {
                (process.leader_high_watermark, process.job) =
                    (high_watermark, entry.map(LogJob::Write));
                self.disk.high_watermark = metadata.max(high_watermark.min(end));
            }
            FollowerAction::Truncate { to, loses_committed: is_committed } => {
                let (leader_epoch, kind) = (follower.leader_epoch(), TruncationKind::Suffix);
                self.step(
                    Event::PlanTruncation(Truncation { leader_epoch, to, kind, is_committed }),
                    mutant,
                );
            }
            FollowerAction::ResetLog { .. } => unreachable!("all logs begin at 0"),
            FollowerAction::ResetToRemoteEnd => unreachable!("there is no bucket"),
        }
        self.planned_truncation()
    }

    /// Returns an ISR proposal, if this broker leads and the ISR should change.
    pub(crate) fn propose(&mut self, rule: CommitRule, now: Now) -> Option<IsrProposal> {
        let log = self.disk.stored();
        self.process.as_mut()?.replica.as_mut()?.progress_mut()?.propose_isr(
            log,
            rule,
            now,
            MAX_LAG,
            &|_| true,
        )
    }

    /// Handles the controller's response to a proposal. `None` means that the outcome is unknown.
    pub(crate) fn on_proposal_result(
        &mut self,
        is_accepted: Option<bool>,
        rule: CommitRule,
        now: Now,
        mutant: Option<Mutant>,
    ) {
        let log = self.disk.stored();
        let Some(state) = self.process.as_mut().and_then(|it| it.replica.as_mut()?.progress_mut())
        else {
            return;
        };
        let previous = state.clone();
        match is_accepted {
            Some(is_accepted) => state.on_proposal_response(is_accepted),
            None if mutant == Some(Mutant::TreatsTimeoutAsRejection) => {
                state.on_proposal_response(false);
            }
            None => state.on_proposal_outcome_unknown(),
        }
        if *state != previous {
            // The backoff starts at the next proposal check. Backdate that check so that the
            // backoff has already expired.
            let backoff_start = Now { tick: now.tick.saturating_sub(PROPOSAL_BACKOFF), ..now };
            state.propose_isr(log, rule, backoff_start, MAX_LAG, &|_| true);
        }
    }
}

/// Converts an offset to the index of its record.
pub(crate) fn index(offset: Offset) -> usize {
    usize::try_from(offset).expect("offsets count from 0")
}
