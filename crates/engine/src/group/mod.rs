//! The group coordinator's state machine: group membership and committed offsets.
//!
//! ```text
//!   request + token ─► Groups::step ─┐
//!   time ────────────► Groups::tick ─┼─► Effects { records, replies }
//!   deleted topics ──► …             ┘        │         │
//!                                     one batch in      sent once these records and all
//!                                  __consumer_offsets   earlier ones are committed
//! ```
//!
//! One [`Groups`] holds all groups of one `__consumer_offsets` partition. To load it, the caller
//! replays every record with [`Groups::apply`] and then calls [`Groups::finish_loading`]. Stored
//! members stay in their generation, so a coordinator failover causes no rebalance.
//!
//! The classic protocol is in `classic`, the consumer and streams protocols are in `incremental`,
//! and share groups are in `share`. The classic protocol treats `consumer`, `connect` and other
//! protocol types alike. It parses subscriptions only where it needs the topics, as for offset
//! expiry and [`Request::DeleteOffsets`]. Classic heartbeats and reads write no records, so they
//! are separate methods that return their result directly.
//!
//! The broker finds the coordinator, authorizes access to the group and supplies log end offsets
//! for lag. It also converts classic and offset requests to version-independent types, whereas
//! consumer, streams and share heartbeats arrive as wire types. Topic ACLs for subscription
//! patterns are evaluated here, using the client's [`Principal`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

mod budget;
mod classic;
mod cluster;
mod error;
mod expire;
mod fetch;
mod header;
mod import;
mod incremental;
mod lag;
mod offset_store;
mod offsets;
mod pending;
mod protocol;
mod records;
mod renames;
mod reply;
mod request;
mod reset;
mod share;
mod transactional;
mod truncation;
mod typed;

pub use budget::RetainedMemory;
pub use cluster::ClusterView;
pub use error::GroupError;
pub use import::{ImportReply, ImportRequest};
pub use incremental::{Caller, HeartbeatError, Principal, StreamsReply};
pub use lag::{GroupProgress, Lag, Position, ReadableRange};
pub use records::{EncodedRecord, RecordError};
pub use reply::{
    CommitReply, DeleteOffsetsReply, FetchedOffset, GroupDescription, GroupListing, GroupState,
    GroupType, JoinReply, JoinedMember, LastReset, LeaveReply, MemberDescription, OffsetMove,
    Reply, ResetReply, SyncReply,
};
pub use request::{
    CommitRequest, DeleteOffsetsRequest, HeartbeatRequest, JoinRequest, LeaveRequest,
    LeavingMember, MemberRef, OffsetSelection, OffsetToCommit, Request, ResetMode, ResetRequest,
    ResetTarget, SyncRequest,
};

pub use share::{ImportedStart, InitialStart, ShareGroup, ShareStep};
pub use typed::{ConsumerHeartbeat, DeleteGroup, StreamsHeartbeat, TypedRequest};

use self::classic::ClassicGroup;
use self::expire::Tombstones;
use self::offset_store::OffsetStore;
use self::protocol::{Group, StepContext};
use self::records::{GroupRecord, GroupSnapshot};
use self::renames::Moves;
use crate::{Now, Token, TopicId};

/// Limits and timeouts for groups and offsets. Each field names its Kafka setting, if it has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`.
    pub min_session_timeout: Duration,
    /// `group.max.session.timeout.ms`.
    pub max_session_timeout: Duration,
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members before
    /// its first rebalance completes.
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`: the maximum number of members in a group.
    pub max_size: usize,
    /// The maximum number of pending members in a group: clients that were assigned a member ID and
    /// have not yet rejoined with it.
    pub max_pending_members: usize,
    /// `offset.metadata.max.bytes`: the maximum length of a committed offset's metadata.
    pub offset_metadata_max_bytes: usize,
    /// `offsets.retention.minutes`: how long offsets are retained after the group's last member
    /// leaves.
    pub offsets_retention: Duration,
    /// The maximum bytes of keys and values that one step may write: `max.message.bytes` of
    /// `__consumer_offsets` minus the batch overhead.
    pub max_batch_bytes: usize,
    /// How many of its latest offset resets a group keeps in its journal.
    pub max_journal_entries: usize,
}

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            min_session_timeout: Duration::from_secs(6),
            max_session_timeout: Duration::from_secs(1800),
            initial_rebalance_delay: Duration::from_secs(3),
            max_size: i32::MAX as usize,
            max_pending_members: 10_000,
            offset_metadata_max_bytes: 4096,
            offsets_retention: Duration::from_secs(7 * 24 * 3600),
            max_batch_bytes: 1_000_000,
            max_journal_entries: 8,
        }
    }
}

/// The result of a step, which is the handling of one request or timer tick. The broker appends all
/// `records` as **one batch**, waits until that batch and all earlier ones are committed, calls
/// [`Groups::mark_committed`], and then sends the `replies`.
///
/// Steps do not wait for each other, and replies are sent in the order of the steps. The broker
/// runs no step while the log rejects writes. If an append fails anyway, memory is ahead of the
/// log: the broker fails all unanswered requests with `NOT_COORDINATOR`, and reloads the partition.
#[derive(Debug, Default, PartialEq)]
#[must_use = "records must be appended and replies sent"]
pub struct Effects {
    /// The records to append, timestamped with the step's wall clock. Their total size is within
    /// [`GroupConfig::max_batch_bytes`], except when a large group is deleted, converted or
    /// emptied.
    pub records: Vec<EncodedRecord>,
    /// The replies to send once the records are committed.
    pub replies: Vec<(Token, Reply)>,
}

/// All groups of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Groups {
    config: GroupConfig,
    cluster: Arc<dyn ClusterView>,
    /// Changes whenever `cluster` does.
    cluster_version: u64,
    groups: BTreeMap<Arc<str>, Group>,
    /// The wakeup time of each group that has one, ordered by time.
    timers: BTreeSet<(Duration, Arc<str>)>,
    /// Estimated memory of the members of all groups.
    member_bytes: usize,
    /// Estimated memory of the groups themselves.
    group_bytes: usize,
    retained: RetainedMemory,
    offsets: OffsetStore,
    moves: Moves,
    /// By share group, the number of records that were waiting for the dead-letter topic when their
    /// share state was deleted.
    discarded_dead_letters: Vec<(Arc<str>, u64)>,
}

impl Groups {
    /// Creates an empty state. Call [`Groups::apply`] for each record in the log, then
    /// [`Groups::finish_loading`].
    pub fn new(config: GroupConfig) -> Self {
        Self {
            config,
            cluster: cluster::empty(),
            cluster_version: 0,
            groups: BTreeMap::new(),
            timers: BTreeSet::new(),
            member_bytes: 0,
            group_bytes: 0,
            retained: RetainedMemory { used: 0, limit: usize::MAX },
            offsets: OffsetStore::default(),
            moves: Moves::None,
            discarded_dead_letters: Vec::new(),
        }
    }

    /// Sets the metadata that the following calls read.
    pub fn set_cluster(&mut self, cluster: Arc<dyn ClusterView>) {
        if !Arc::ptr_eq(&self.cluster, &cluster) {
            if cluster.image().may_have_renamed(self.cluster.image()) {
                self.moves = Moves::Due;
            }
            self.cluster = cluster;
            self.cluster_version += 1;
        }
    }

    /// Replays one record of the log. Records with unknown key versions are skipped.
    ///
    /// # Errors
    /// If the key or value cannot be decoded. The state is unchanged, and loading can continue.
    pub fn apply(&mut self, record: &EncodedRecord) -> Result<(), RecordError> {
        if self.replay_share_record(record)? {
            return Ok(());
        }
        match GroupRecord::decode(record)? {
            Some(GroupRecord::Group { group, value: Some(snapshot) }) => {
                self.restore(&group, snapshot);
            }
            Some(GroupRecord::Encoded(record)) => self.replay_incremental(&record)?,
            Some(record) => self.apply_record(record),
            None => {}
        }
        Ok(())
    }

    /// Starts the timers of the restored members. Call it once the whole log has been replayed.
    pub fn finish_loading(&mut self, now: Now) -> Effects {
        self.check_loaded_keys();
        let ids: Vec<_> = self.groups.keys().cloned().collect();
        let mut records = Vec::new();
        let mut replies = Vec::new();
        for id in ids {
            let (_, output) = self.with_group(&id, now, |group, output| {
                group.header_mut().is_silent = true;
                group.start_timers(output);
            });
            records.extend(output.0);
            replies.extend(output.1);
        }
        self.finish(records, replies)
    }

    /// Handles a request. The reply to `token` is in the returned effects or, for a JoinGroup or
    /// SyncGroup that has to wait, in the effects of a later call.
    pub fn step(&mut self, token: Token, request: Request, now: Now) -> Effects {
        if let Some(reply) =
            self.reject_if_over_budget(&request).or_else(|| self.reject_if_occupied(&request))
        {
            return self.finish(Vec::new(), vec![(token, reply)]);
        }
        if let Some(group) = request.sender_group().and_then(|id| self.groups.get_mut(id)) {
            group.header_mut().is_silent = false;
        }
        let (mut records, mut replies) = self.apply_truncations(&request, now);
        let (reply, output) = match request {
            Request::ConsumerHeartbeat(request, caller) => {
                let (result, output) = self.consumer_heartbeat(&request, &caller, now);
                (Some(Reply::ConsumerHeartbeat(result)), output)
            }
            Request::StreamsHeartbeat(request, caller) => {
                let (result, output) = self.streams_heartbeat(&request, &caller, now);
                (Some(Reply::StreamsHeartbeat(result.map(Box::new))), output)
            }
            Request::Join(request) => (None, self.join(token, &request, now)),
            Request::Sync(request) => self.sync(token, request, now),
            Request::Leave(request) => self.leave(&request, now),
            Request::Commit(request) => self.commit(&request, now),
            Request::DeleteOffsets(request) => {
                let (result, output) =
                    self.with_existing_group(&request.group.clone(), now, |group, step| {
                        group.delete_offsets(&request, step)
                    });
                (Some(Reply::DeleteOffsets(result)), output)
            }
            Request::DeleteGroup(id) if self.is_share_group(&id) => {
                let (result, output) = self.delete_share_group(&id, now);
                (Some(Reply::DeleteGroup(result)), output)
            }
            Request::DeleteGroup(id) => {
                let (result, output) = self.with_existing_group(&id, now, |group, step| {
                    step.records = group.delete(&step.offsets.including_pending(&id))?;
                    Ok(())
                });
                (Some(Reply::DeleteGroup(result)), output)
            }
            Request::Reset(request) => {
                let (result, output) = self.reset(&request, now);
                (Some(Reply::Reset(result)), output)
            }
            Request::Import(request) => {
                let (result, output) = self.import(&request, now);
                (Some(Reply::Import(result)), output)
            }
        };
        records.extend(output.0);
        replies.extend(output.1.into_iter().chain(reply.map(|reply| (token, reply))));
        self.finish(records, replies)
    }

    /// Handles a classic Heartbeat by renewing the member's session. Expired timers are left to
    /// [`Groups::tick`].
    ///
    /// # Errors
    /// If the sender is not a member of the current generation, or must rejoin.
    pub fn heartbeat(&mut self, request: &HeartbeatRequest, now: Now) -> Result<(), GroupError> {
        self.check_group(&request.group).map_err(to_member_error)?;
        let (result, _) = self.mutate_group(&request.group, now, |group, step| {
            group.header_mut().is_silent = false;
            group.classic_heartbeat(request, step)
        });
        if result.is_ok() && self.has_outdated_members(&request.group, now) {
            return Err(GroupError::RebalanceInProgress);
        }
        result
    }

    /// Returns when to call [`Groups::tick`] next, in monotonic time. An early call is harmless,
    /// and a late one only delays timeouts.
    pub fn next_deadline(&self) -> Option<Duration> {
        if self.moves == Moves::Due {
            return Some(Duration::ZERO);
        }
        self.timers.first().map(|(at, _)| *at)
    }

    /// Runs the expired timers: session, rebalance and sync timeouts, and the initial rebalance
    /// delay.
    pub fn tick(&mut self, now: Now) -> Effects {
        if self.moves == Moves::Due {
            return self.move_offsets();
        }
        let mut records = Vec::new();
        let mut replies = Vec::new();
        let due: Vec<_> = self.timers.iter().take_while(|(at, _)| *at <= now.tick).collect();
        let due: Vec<_> = due.into_iter().map(|(_, id)| Arc::clone(id)).collect();
        for id in due {
            // A share group can fill a batch on its own.
            let limit = if self.is_share_group(&id) { 0 } else { self.config.max_batch_bytes / 2 };
            if GroupRecord::total_size(&records) > limit {
                break; // The remaining groups stay due for the next tick.
            }
            // `with_group` runs the group's expired timers.
            let (_, output) = self.with_group(&id, now, |_, _| ());
            records.extend(output.0);
            replies.extend(output.1);
        }
        self.finish(records, replies)
    }

    /// Extends all deadlines by `pause`, the time for which the log rejected writes. Members'
    /// requests may have failed meanwhile, and they must not expire because of that. Call it before
    /// any other step once the log accepts writes again.
    pub fn extend_deadlines(&mut self, pause: Duration, now: Now) {
        let ids: Vec<_> = self.timers.iter().map(|(_, id)| Arc::clone(id)).collect();
        for id in ids {
            self.mutate_group(&id, now, |group, step| group.extend_timers(pause, step));
        }
    }

    /// Removes expired offsets, and empty groups without offsets. Call it every
    /// `offsets.retention.check.interval.ms` (10 minutes). Returns `true` if the batch is full, in
    /// which case it must be called again.
    pub fn expire(&mut self, now: Now) -> (Effects, bool) {
        let mut tombstones = Tombstones::new(&self.config);
        for group in self.groups.values() {
            if tombstones.full {
                break;
            }
            if group.as_share().is_none()
                && self.offsets.pending.group_offsets(group.id()).next().is_none()
            {
                group.expire(
                    self.offsets.group_offsets(group.id()),
                    self.cluster.image(),
                    now,
                    &self.config,
                    &mut tombstones,
                );
            }
        }
        (self.finish_tombstones(tombstones.records), tombstones.full)
    }

    /// Removes the offsets of deleted topics. Returns `true` if it must be called again with the
    /// same topics.
    pub fn remove_deleted_topics(&mut self, topics: &[(Arc<str>, TopicId)]) -> (Effects, bool) {
        if let Some(effects) = self.remove_share_topics(topics) {
            return (effects, true);
        }
        let mut tombstones = Tombstones::new(&self.config);
        for group in self.groups.values() {
            let offsets = self.offsets.including_pending(group.id());
            for (topic, id) in topics {
                group.delete_topic_offsets(&offsets, topic, *id, &mut tombstones);
            }
        }
        (self.finish_tombstones(tombstones.records), tombstones.full)
    }

    /// Describes a classic group. Returns `None` if there is no such group, which DescribeGroups
    /// reports as state `Dead`, or as `GROUP_ID_NOT_FOUND` from version 6.
    pub fn describe(&self, group: &str) -> Option<GroupDescription> {
        self.groups.get(group).and_then(Group::as_classic).map(ClassicGroup::describe)
    }

    /// Lists all groups. The caller filters them by state and type.
    pub fn list(&self) -> Vec<GroupListing> {
        self.groups.values().map(Group::listing).collect()
    }

    /// Returns the estimated memory of all members, including their metadata and assignments.
    pub fn member_bytes(&self) -> usize {
        self.member_bytes
    }
}

/// The records, not yet encoded, and the replies of a step.
type StepOutput = (Vec<GroupRecord>, Vec<(Token, Reply)>);

/// Request handlers that create the group or deal with a missing one.
impl Groups {
    fn join(&mut self, token: Token, request: &JoinRequest, now: Now) -> StepOutput {
        let group = self.groups.get(&request.group);
        let is_new = group.is_none();
        let rejection = match request.check(&self.config) {
            Err(error) => Some(error),
            Ok(()) if self.is_share_group(&request.group) => {
                Some(GroupError::InconsistentGroupProtocol)
            }
            Ok(()) if is_new && !request.member_id.is_empty() => Some(GroupError::UnknownMemberId),
            Ok(())
                if group.is_some_and(|it| it.as_classic().is_none() && it.member_count() > 0) =>
            {
                None
            }
            Ok(()) => request.check_capacity(group, &self.config),
        };
        if let Some(error) = rejection {
            let reply = JoinReply::error(error, Arc::clone(&request.member_id));
            return (Vec::new(), vec![(token, Reply::Join(reply))]);
        }
        self.group_mut(&request.group);
        let ((), output) = self.with_group(&request.group, now, |group, step| {
            if request.member_id.is_empty() {
                group.convert_empty_to_classic(step);
            }
            let result = match group {
                Group::Classic(group) => return group.join(token, request, is_new, step),
                Group::Consumer(group) => group.join_incremental(request, step),
                Group::Streams(_) | Group::Share(_) => Err(GroupError::InconsistentGroupProtocol),
            };
            let rejected = |error| JoinReply::error(error, Arc::clone(&request.member_id));
            step.reply(token, Reply::Join(result.unwrap_or_else(rejected)));
        });
        output
    }

    fn sync(
        &mut self,
        token: Token,
        request: SyncRequest,
        now: Now,
    ) -> (Option<Reply>, StepOutput) {
        let id = Arc::clone(&request.group);
        let (result, output) = self.with_member_group(&id, now, |group, step| {
            match group {
                Group::Classic(group) => group.sync(token, request, step),
                Group::Consumer(group) => {
                    step.reply(token, Reply::Sync(group.membership.classic_sync(&request, step)));
                }
                Group::Streams(_) | Group::Share(_) => return Err(GroupError::UnknownMemberId),
            }
            Ok(())
        });
        (result.err().map(|error| Reply::Sync(Err(error))), output)
    }

    fn leave(&mut self, request: &LeaveRequest, now: Now) -> (Option<Reply>, StepOutput) {
        let (result, output) =
            self.with_member_group(&request.group, now, |group, step| match group {
                Group::Classic(group) => Ok(group.leave(request, step)),
                Group::Consumer(group) => Ok(group.leave(request, step.now)),
                Group::Streams(group) => Ok(group.leave(request, step.now)),
                Group::Share(_) => Err(GroupError::UnknownMemberId),
            });
        let reply = result.unwrap_or_else(|error| {
            if error == GroupError::InvalidGroupId {
                return LeaveReply { error: Some(error), members: Vec::new() };
            }
            // If the group does not exist, every member is unknown.
            let members = request.members.iter().map(|member| (member.clone(), Some(error)));
            LeaveReply { error: None, members: members.collect() }
        });
        (Some(Reply::Leave(reply)), output)
    }

    fn commit(&mut self, request: &CommitRequest, now: Now) -> (Option<Reply>, StepOutput) {
        let (reply, output) = if self.groups.contains_key(&request.group) {
            self.with_group(&request.group, now, |group, step| {
                match group.check_commit(request, step.now) {
                    Ok(()) => group.commit(request, step),
                    Err(error) => CommitReply::error(request, error),
                }
            })
        } else if request.member.generation >= 0 {
            let error = GroupError::GroupIdNotFound;
            (CommitReply::error(request, error), StepOutput::default())
        } else {
            // An offsets-only group is created when its first offset record is applied.
            let mut step = self.new_step(now);
            let reply = Group::for_offsets(&request.group).commit(request, &mut step);
            (reply, (step.records, step.replies))
        };
        (Some(Reply::Commit(reply)), output)
    }

    fn reset(
        &mut self,
        request: &ResetRequest,
        now: Now,
    ) -> (Result<ResetReply, GroupError>, StepOutput) {
        if self.is_share_group(&request.group) {
            return self.reset_share_group(request, now);
        }
        if let Err(error) = request.check(&self.config) {
            return (Err(error), StepOutput::default());
        }
        let group = self.groups.get(&request.group);
        if let Some(reply) = group.and_then(|group| group.header().completed_reset(&request.token))
        {
            return (Ok(reply), StepOutput::default());
        }
        if group.is_none() {
            if request.must_exist {
                return (Err(GroupError::GroupIdNotFound), StepOutput::default());
            }
            let mut step = self.new_step(now);
            let reply = Group::for_offsets(&request.group).reset(request, &mut step);
            return (reply, (step.records, step.replies));
        }
        self.with_group(&request.group, now, |group, step| group.reset(request, step))
    }

    /// Runs `operation` for a member's request. A missing group results in `UNKNOWN_MEMBER_ID`.
    fn with_member_group<T>(
        &mut self,
        id: &Arc<str>,
        now: Now,
        operation: impl FnOnce(&mut Group, &mut StepContext<'_>) -> Result<T, GroupError>,
    ) -> (Result<T, GroupError>, StepOutput) {
        let (result, output) = self.with_existing_group(id, now, operation);
        (result.map_err(to_member_error), output)
    }

    fn with_existing_group<T>(
        &mut self,
        id: &Arc<str>,
        now: Now,
        operation: impl FnOnce(&mut Group, &mut StepContext<'_>) -> Result<T, GroupError>,
    ) -> (Result<T, GroupError>, StepOutput) {
        match self.check_group(id) {
            Ok(()) => self.with_group(id, now, operation),
            Err(error) => (Err(error), StepOutput::default()),
        }
    }

    fn check_group(&self, id: &str) -> Result<(), GroupError> {
        if self.groups.get(id).is_some_and(|group| group.as_share().is_none()) {
            Ok(())
        } else if id.is_empty() {
            Err(GroupError::InvalidGroupId)
        } else {
            Err(GroupError::GroupIdNotFound)
        }
    }
}

/// Maps a missing group to `UNKNOWN_MEMBER_ID`, the error that its members get.
fn to_member_error(error: GroupError) -> GroupError {
    match error {
        GroupError::GroupIdNotFound => GroupError::UnknownMemberId,
        other => other,
    }
}

/// Access to a group, and the bookkeeping after each change.
impl Groups {
    fn new_step(&self, now: Now) -> StepContext<'_> {
        StepContext {
            now,
            config: &self.config,
            cluster: &*self.cluster,
            cluster_version: self.cluster_version,
            offsets: &self.offsets,
            records: Vec::new(),
            replies: Vec::new(),
        }
    }

    fn group_mut(&mut self, id: &Arc<str>) -> &mut Group {
        self.groups.entry(Arc::clone(id)).or_insert_with(|| {
            self.group_bytes += budget::group_bytes(id);
            Group::for_offsets(id)
        })
    }

    /// Replaces a group's state with a stored snapshot.
    fn restore(&mut self, id: &Arc<str>, snapshot: GroupSnapshot) {
        let group = self.group_mut(id);
        let bytes_before = group.member_bytes();
        if group.as_share().is_none() {
            let restored =
                ClassicGroup::restore(group.header_mut().take_persistent_state(), snapshot);
            *group = Group::Classic(Box::new(restored));
        }
        let bytes_after = group.member_bytes();
        self.member_bytes = self.member_bytes - bytes_before + bytes_after;
    }

    /// Runs `operation` on a group, followed by the group's expired timers.
    fn with_group<T>(
        &mut self,
        id: &Arc<str>,
        now: Now,
        operation: impl FnOnce(&mut Group, &mut StepContext<'_>) -> T,
    ) -> (T, StepOutput) {
        self.mutate_group(id, now, |group, step| {
            let result = operation(group, step);
            if group.header().wake.is_some_and(|wakeup_at| wakeup_at <= now.tick) {
                group.run_timers(step);
            }
            group.flush(step);
            group.maybe_downgrade(step);
            result
        })
    }

    /// Runs `operation` on a group, and updates the timer index and the memory estimate.
    fn mutate_group<T>(
        &mut self,
        id: &Arc<str>,
        now: Now,
        operation: impl FnOnce(&mut Group, &mut StepContext<'_>) -> T,
    ) -> (T, StepOutput) {
        let mut step = StepContext {
            now,
            config: &self.config,
            cluster: &*self.cluster,
            cluster_version: self.cluster_version,
            offsets: &self.offsets,
            records: Vec::new(),
            replies: Vec::new(),
        };
        let group = self.groups.get_mut(id).expect("the caller checked that the group exists");
        let (previous_wakeup, bytes_before) = (group.header().wake, group.member_bytes());
        let result = operation(group, &mut step);
        group.flush(&mut step);
        self.member_bytes = self.member_bytes - bytes_before + group.member_bytes();
        if group.header().wake != previous_wakeup {
            if let Some(previous_wakeup) = previous_wakeup {
                self.timers.remove(&(previous_wakeup, Arc::clone(id)));
            }
            if let Some(wakeup_at) = group.header().wake {
                self.timers.insert((wakeup_at, Arc::clone(id)));
            }
        }
        (result, (step.records, step.replies))
    }

    /// Encodes a step's records and applies them to memory. Membership changes of an existing group
    /// are already in memory, so their records are only logged.
    fn finish(&mut self, records: Vec<GroupRecord>, replies: Vec<(Token, Reply)>) -> Effects {
        let encoded = records.iter().map(GroupRecord::encode).collect();
        if !records.is_empty() {
            self.offsets.begin_batch(&records);
        }
        for record in records {
            self.apply_record(record);
        }
        Effects { records: encoded, replies }
    }

    fn finish_tombstones(&mut self, records: Vec<GroupRecord>) -> Effects {
        self.finish(records, Vec::new())
    }

    /// Applies a record that is not part of an open transaction.
    fn apply_record(&mut self, record: GroupRecord) {
        if let GroupRecord::Offset { group, partition, .. } = &record {
            self.offsets.pending.discard(group, partition);
        }
        match record {
            GroupRecord::Offset { group, partition, committed: Some(committed) } => {
                // A group exists for as long as it has offsets.
                self.group_mut(&group);
                self.offsets.insert(group, partition, committed);
            }
            GroupRecord::Offset { group, partition, committed: None } => {
                self.offsets.remove(&group, &partition);
            }
            GroupRecord::Group { group, value: Some(snapshot) } => {
                if !self.groups.contains_key(&group) {
                    self.restore(&group, snapshot);
                }
            }
            GroupRecord::Encoded(_) => {}
            GroupRecord::Group { group, value: None } if self.is_share_group(&group) => {}
            GroupRecord::Group { group, value: None } => self.remove_group(&group),
            GroupRecord::Reset { group, value: Some(reset), .. } => {
                self.change_journal(&group, |group| group.add_journal_entry(reset));
            }
            GroupRecord::Reset { group, token, value: None } => {
                if self.groups.contains_key(&group) {
                    self.change_journal(&group, |it| it.resets.retain(|it| it.token != token));
                }
            }
        }
    }

    /// Applies a group tombstone. If offsets or journal entries remain, an offsets-only group takes
    /// the group's place.
    fn remove_group(&mut self, id: &Arc<str>) {
        let Some(group) = self.groups.get_mut(id) else { return };
        assert!(
            group.as_classic().is_none_or(|it| it.members.is_empty())
                || group.header().wake.is_none(),
            "only empty groups are deleted"
        );
        if let Some(wakeup_at) = group.header().wake {
            self.timers.remove(&(wakeup_at, Arc::clone(id)));
        }
        self.member_bytes -= group.member_bytes();
        let mut offsets_only = Group::for_offsets(id);
        offsets_only.header_mut().resets = std::mem::take(&mut group.header_mut().resets);
        if self.offsets.group_offsets(id).is_empty() && offsets_only.header().resets.is_empty() {
            self.group_bytes -= budget::group_bytes(id);
            self.groups.remove(id);
        } else {
            *group = offsets_only;
        }
    }
}
