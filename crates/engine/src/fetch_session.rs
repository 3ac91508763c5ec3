//! Incremental fetch sessions (KIP-227): what a client reads, and what it was last told.
//!
//! ```text
//!   Fetch ─► FetchSessions::begin ─► FetchPlan { partitions to read, in turn } ─► (host reads)
//!                                          │
//!   answer ◄── session id, partitions ◄────┴── FetchSessions::finish(plan, what was read)
//! ```
//!
//! A client names its partitions once; later requests carry changes only, and later answers carry
//! only partitions that have records, an error or a mark (high watermark, log start, …) that the
//! client was not told. Pure data: the host draws the ids, reads the logs and waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::{BrokerId, Now, Offset, TopicId};

/// What bounds the cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionConfig {
    /// `max.incremental.fetch.session.cache.slots`.
    pub max_sessions: usize,
    /// Partitions of all sessions together.
    pub max_partitions: usize,
    /// How long a session must have been idle before a new one may take its place.
    pub min_eviction_age: Duration,
}

impl Default for SessionConfig {
    fn default() -> Self {
        Self {
            max_sessions: 1000,
            max_partitions: 500_000,
            min_eviction_age: Duration::from_secs(120),
        }
    }
}

/// A topic as the client names it: by id from version 13 on, by name before.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicKey {
    /// By id.
    Id(TopicId),
    /// By name.
    Name(Arc<str>),
}

/// A partition as the client names it.
pub type PartitionKey = (TopicKey, i32);

/// What a client wants of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetch {
    /// Read from here.
    pub fetch_offset: Offset,
    /// At most this many bytes.
    pub max_bytes: i32,
    /// The leader epoch that the client knows; `-1` for unknown.
    pub current_leader_epoch: i32,
    /// The epoch of the last record read; `-1` for unknown.
    pub last_fetched_epoch: i32,
    /// The log start offset of a follower; `-1` from consumers.
    pub log_start_offset: Offset,
}

/// The session part of a Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRequest {
    /// 0 for none.
    pub session_id: i32,
    /// 0 to create, -1 to close or to do without, else the next of the session.
    pub epoch: i32,
    /// Version 13 on.
    pub uses_topic_ids: bool,
    /// The follower, if it is one's; the client's own sessions never displace these.
    pub replica: Option<BrokerId>,
    /// Partitions added or changed; all of them when there is no session.
    pub partitions: Vec<(PartitionKey, PartitionFetch)>,
    /// Partitions no longer wanted.
    pub forgotten: Vec<PartitionKey>,
}

/// Why a session cannot be used: the whole answer is this error, with session id 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[repr(i16)]
pub enum SessionError {
    /// No such session: it was evicted, or never was here.
    #[error("FETCH_SESSION_ID_NOT_FOUND")]
    IdNotFound = 70,
    /// Not the epoch that follows.
    #[error("INVALID_FETCH_SESSION_EPOCH")]
    InvalidEpoch = 71,
    /// The session names topics by id and the request by name, or the other way.
    #[error("FETCH_SESSION_TOPIC_ID_ERROR")]
    TopicIdError = 106,
}

impl SessionError {
    /// The error's number on the wire.
    pub fn code(self) -> i16 {
        self as i16
    }
}

/// One Fetch under way.
#[derive(Debug)]
#[must_use = "a plan ends in FetchSessions::finish"]
pub struct FetchPlan {
    /// What to read, in this order: those that had to wait longest come first.
    pub partitions: Vec<(PartitionKey, PartitionFetch)>,
    kind: PlanKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PlanKind {
    Sessionless,
    Create {
        uses_topic_ids: bool,
        replica: Option<BrokerId>,
    },
    /// With the epoch that the session expects next.
    Incremental {
        session_id: i32,
        next_epoch: i32,
    },
}

impl FetchPlan {
    /// Whether the answer names only what changed.
    pub fn is_incremental(&self) -> bool {
        matches!(self.kind, PlanKind::Incremental { .. })
    }

    /// The session of an incremental fetch, else 0: what an answer without partitions (to a client
    /// that is throttled) must carry.
    pub fn session_id(&self) -> i32 {
        match self.kind {
            PlanKind::Incremental { session_id, .. } => session_id,
            PlanKind::Sessionless | PlanKind::Create { .. } => 0,
        }
    }
}

/// What was read of one partition, as far as sessions care.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadSummary {
    /// The answer has records.
    pub has_records: bool,
    /// It has records, or would have if there were any: nobody before it had taken the room.
    pub had_turn: bool,
    /// Kafka's error code, 0 for none.
    pub error: i16,
    /// As answered.
    pub high_watermark: Offset,
    /// As answered.
    pub last_stable_offset: Offset,
    /// As answered.
    pub log_start_offset: Offset,
    /// As answered; `-1` for none.
    pub preferred_read_replica: i32,
    /// The answer tells a diverging epoch (KIP-595).
    pub diverging: bool,
}

/// What to answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionResponse {
    /// 0 if there is no session.
    pub session_id: i32,
    /// For each outcome given to [`FetchSessions::finish`], in order: whether it is answered.
    pub include: Vec<bool>,
}

/// What a client was told of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReportedOffsets {
    high_watermark: Offset,
    last_stable_offset: Offset,
    log_start_offset: Offset,
}

impl ReportedOffsets {
    /// After an error the next answer names the partition too, whatever it is.
    fn from_outcome(outcome: &ReadSummary) -> Option<Self> {
        (outcome.error == 0).then_some(Self {
            high_watermark: outcome.high_watermark,
            last_stable_offset: outcome.last_stable_offset,
            log_start_offset: outcome.log_start_offset,
        })
    }
}

#[derive(Debug)]
struct Entry {
    /// Its place in the order of reading.
    position: u64,
    params: PartitionFetch,
    reported: Option<ReportedOffsets>,
}

#[derive(Debug)]
struct Session {
    /// The follower, if it is one's.
    replica: Option<BrokerId>,
    uses_topic_ids: bool,
    /// The epoch of the next request.
    epoch: i32,
    created: Duration,
    last_used: Duration,
    partitions: BTreeMap<PartitionKey, Entry>,
    /// The partitions that are not quiet, in the order of reading.
    read_order: BTreeMap<u64, PartitionKey>,
    next_position: u64,
}

impl Session {
    fn put(&mut self, key: PartitionKey, params: PartitionFetch) {
        if let Some(entry) = self.partitions.get_mut(&key) {
            entry.params = params;
            self.read_order.insert(entry.position, key);
            return;
        }
        let position = self.next_position;
        self.next_position += 1;
        self.read_order.insert(position, key.clone());
        self.partitions.insert(key, Entry { position, params, reported: None });
    }

    fn remove(&mut self, key: &PartitionKey) {
        if let Some(entry) = self.partitions.remove(key) {
            self.read_order.remove(&entry.position);
        }
    }

    /// Notes what the client is told and returns whether the answer must name the partition. One that
    /// has had its turn goes to the back.
    fn record_response(&mut self, key: &PartitionKey, outcome: &ReadSummary) -> bool {
        let Some(entry) = self.partitions.get_mut(key) else { return false };
        let reported = ReportedOffsets::from_outcome(outcome);
        let changed = entry.reported != reported;
        entry.reported = reported;
        if outcome.had_turn {
            self.read_order.remove(&entry.position);
            entry.position = self.next_position;
            self.next_position += 1;
            self.read_order.insert(entry.position, key.clone());
        }
        changed
            || outcome.has_records
            || outcome.error != 0
            || outcome.preferred_read_replica >= 0
            || outcome.diverging
    }

    fn read_plan(&self) -> Vec<(PartitionKey, PartitionFetch)> {
        let keys = self.read_order.values();
        keys.map(|key| (key.clone(), self.partitions[key].params)).collect()
    }

    /// What is worth less goes first: clients before followers, small before large.
    fn priority(&self) -> (bool, usize) {
        (self.replica.is_some(), self.partitions.len())
    }
}

/// The sessions of one shard.
#[derive(Debug)]
pub struct FetchSessions {
    config: SessionConfig,
    sessions: BTreeMap<i32, Session>,
    /// Of all sessions.
    partitions: usize,
}

impl FetchSessions {
    /// No sessions yet.
    pub fn new(config: SessionConfig) -> Self {
        Self { config, sessions: BTreeMap::new(), partitions: 0 }
    }

    /// Takes the session part of a request and tells what to read.
    ///
    /// # Errors
    /// See [`SessionError`].
    pub fn begin(&mut self, request: SessionRequest, now: Now) -> Result<FetchPlan, SessionError> {
        // A consumer must not use or close a follower's session.
        let is_foreign = self
            .sessions
            .get(&request.session_id)
            .is_some_and(|it| it.replica.is_some() && request.replica.is_none());
        if request.epoch == 0 || request.epoch == -1 {
            // All is said anew: whatever session there was ends.
            if !is_foreign {
                self.close(request.session_id);
            }
            let kind = if request.epoch == 0 {
                let SessionRequest { uses_topic_ids, replica, .. } = request;
                PlanKind::Create { uses_topic_ids, replica }
            } else {
                PlanKind::Sessionless
            };
            return Ok(FetchPlan { partitions: request.partitions, kind });
        }
        let session_id = request.session_id;
        let session = self
            .sessions
            .get_mut(&session_id)
            .filter(|_| !is_foreign)
            .ok_or(SessionError::IdNotFound)?;
        if session.epoch != request.epoch {
            return Err(SessionError::InvalidEpoch);
        }
        if session.uses_topic_ids != request.uses_topic_ids {
            return Err(SessionError::TopicIdError);
        }
        let previous_count = session.partitions.len();
        for (key, params) in request.partitions {
            session.put(key, params);
        }
        for key in &request.forgotten {
            session.remove(key);
        }
        self.partitions = self.partitions - previous_count + session.partitions.len();
        session.epoch = next_epoch(session.epoch);
        session.last_used = now.tick;
        let next_epoch = session.epoch;
        let partitions = session.read_plan();
        if session.partitions.is_empty() {
            self.close(session_id);
            return Ok(FetchPlan { partitions, kind: PlanKind::Sessionless });
        }
        if self.partitions > self.config.max_partitions {
            self.close(session_id);
            return Err(SessionError::IdNotFound);
        }
        Ok(FetchPlan { partitions, kind: PlanKind::Incremental { session_id, next_epoch } })
    }

    /// Before the answer: opens the session if one was asked for and there is room, notes what the
    /// client is told, and tells which partitions the answer names. `outcomes` are those of the
    /// plan's partitions that were read, by index. `fresh_id` is the host's chance for a new session
    /// id; one that is in use or below 1 is moved on.
    ///
    /// # Errors
    /// When the session was closed or moved on meanwhile.
    pub fn finish(
        &mut self,
        plan: FetchPlan,
        outcomes: &[(usize, ReadSummary)],
        candidate_id: i32,
        now: Now,
    ) -> Result<SessionResponse, SessionError> {
        match plan.kind {
            PlanKind::Sessionless => {
                Ok(SessionResponse { session_id: 0, include: vec![true; outcomes.len()] })
            }
            PlanKind::Create { uses_topic_ids, replica } => {
                let session = Session {
                    replica,
                    uses_topic_ids,
                    epoch: 1,
                    created: now.tick,
                    last_used: now.tick,
                    partitions: BTreeMap::new(),
                    read_order: BTreeMap::new(),
                    next_position: 0,
                };
                let session_id = self.create(session, plan.partitions, outcomes, candidate_id);
                Ok(SessionResponse { session_id, include: vec![true; outcomes.len()] })
            }
            PlanKind::Incremental { session_id, next_epoch } => {
                let session = self.sessions.get_mut(&session_id).ok_or(SessionError::IdNotFound)?;
                if session.epoch != next_epoch {
                    return Err(SessionError::InvalidEpoch);
                }
                let record = |(slot, outcome): &(usize, ReadSummary)| {
                    session.record_response(&plan.partitions[*slot].0, outcome)
                };
                Ok(SessionResponse { session_id, include: outcomes.iter().map(record).collect() })
            }
        }
    }

    /// Leaves a partition out of the plans of a session until [`FetchSessions::mark`], so that a
    /// fetch of many idle partitions costs nothing for them. The host promises to mark it as soon as
    /// there is anything to tell. Call it after [`FetchSessions::finish`].
    pub fn mark_quiet(&mut self, session_id: i32, key: &PartitionKey) {
        if let Some(session) = self.sessions.get_mut(&session_id)
            && let Some(entry) = session.partitions.get(key)
        {
            session.read_order.remove(&entry.position);
        }
    }

    /// Ends [`FetchSessions::quiet`] for a partition: it keeps the turn that it had.
    pub fn mark_dirty(&mut self, session_id: i32, key: &PartitionKey) {
        if let Some(session) = self.sessions.get_mut(&session_id)
            && let Some(entry) = session.partitions.get(key)
        {
            session.read_order.insert(entry.position, key.clone());
        }
    }

    /// What the session of a waiting fetch would read now: its plan, and what was marked since.
    /// Positions in the plan are those of the answer.
    pub fn refresh(&self, plan: &mut FetchPlan) {
        if let Some(session) = self.sessions.get(&plan.session_id()) {
            plan.partitions = session.read_plan();
        }
    }

    /// Whether a partition of an incremental fetch has another mark than the client was told.
    pub fn has_changed_offsets(
        &self,
        plan: &FetchPlan,
        slot: usize,
        outcome: &ReadSummary,
    ) -> bool {
        let session = self.sessions.get(&plan.session_id());
        let entry = session.and_then(|session| session.partitions.get(&plan.partitions[slot].0));
        entry.is_some_and(|entry| entry.reported != ReportedOffsets::from_outcome(outcome))
    }

    /// Sessions open now.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether there is a session of this id.
    pub fn contains(&self, session_id: i32) -> bool {
        self.sessions.contains_key(&session_id)
    }

    /// Whether there is no session.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Partitions of all sessions.
    pub fn partitions(&self) -> usize {
        self.partitions
    }

    fn close(&mut self, session_id: i32) {
        if let Some(session) = self.sessions.remove(&session_id) {
            self.partitions -= session.partitions.len();
        }
    }

    /// Opens a session if there is room; 0 if not, and the client names all its partitions again.
    fn create(
        &mut self,
        mut session: Session,
        partitions: Vec<(PartitionKey, PartitionFetch)>,
        outcomes: &[(usize, ReadSummary)],
        candidate_id: i32,
    ) -> i32 {
        let keys: Vec<_> = outcomes.iter().map(|(slot, _)| partitions[*slot].0.clone()).collect();
        for (key, params) in partitions {
            session.put(key, params);
        }
        for (key, (_, outcome)) in keys.iter().zip(outcomes) {
            session.record_response(key, outcome);
        }
        let count = session.partitions.len();
        if count == 0 || count > self.config.max_partitions || self.config.max_sessions == 0 {
            return 0;
        }
        self.close_superseded(&session);
        while self.sessions.len() >= self.config.max_sessions
            || self.partitions + count > self.config.max_partitions
        {
            match self.eviction_candidate(&session) {
                Some(evicted) => self.close(evicted),
                None => return 0,
            }
        }
        let mut id = candidate_id.max(1);
        while self.sessions.contains_key(&id) {
            id = id.checked_add(1).unwrap_or(1);
        }
        self.partitions += count;
        self.sessions.insert(id, session);
        id
    }

    /// Closes the sessions of this follower that name a partition of its new one: it copies each over one
    /// connection at a time, and has left the others.
    fn close_superseded(&mut self, new: &Session) {
        if new.replica.is_none() {
            return;
        }
        let is_superseded = |old: &Session| {
            let mut keys = old.partitions.keys();
            old.replica == new.replica && keys.any(|key| new.partitions.contains_key(key))
        };
        let superseded: Vec<i32> =
            self.sessions.iter().filter(|(_, old)| is_superseded(old)).map(|(id, _)| *id).collect();
        superseded.into_iter().for_each(|id| self.close(id));
    }

    /// Who makes room for a new session: one that was idle for long, else the least worth of those
    /// that may be displaced, unless the new one is worth less still. A young session is safe from
    /// all, except a client's from a follower.
    fn eviction_candidate(&self, new: &Session) -> Option<i32> {
        let is_old =
            |since: Duration| new.created.saturating_sub(since) > self.config.min_eviction_age;
        let idle = self.sessions.iter().min_by_key(|(_, session)| session.last_used);
        if let Some((id, _)) = idle.filter(|(_, session)| is_old(session.last_used)) {
            return Some(*id);
        }
        let evictable = self.sessions.iter().filter(|(_, session)| {
            is_old(session.created) || (new.replica.is_some() && session.replica.is_none())
        });
        let (id, lowest) = evictable.min_by_key(|(id, session)| (session.priority(), **id))?;
        // An equal one makes room, as in Kafka.
        (new.priority() >= lowest.priority()).then_some(*id)
    }
}

/// Epochs run from 1 to the largest, and around.
fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
#[path = "fetch_session_test.rs"]
mod tests;
