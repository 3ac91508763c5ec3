//! Incremental fetch sessions (KIP-227): the partitions that a client reads, and the offsets last
//! reported to it.
//!
//! The broker passes a Fetch to [`FetchSessions::begin`], reads the partitions of the returned
//! [`FetchPlan`], and passes the results to [`FetchSessions::finish`]. That returns the session ID
//! and the partitions to include in the response.
//!
//! A client lists its partitions once. Later requests carry only changes, and later responses carry
//! only partitions with records, an error, or a changed offset such as the high watermark or log
//! start. This module is pure state: the broker generates the IDs, reads the logs and waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::{BrokerId, Now, Offset, TopicId};

/// The limits of the session cache.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionConfig {
    /// The maximum number of sessions (`max.incremental.fetch.session.cache.slots`).
    pub max_sessions: usize,
    /// The maximum number of partitions across all sessions.
    pub max_partitions: usize,
    /// How long a session must have been idle before a new one may evict it.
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

/// A topic as a request identifies it: by ID from version 13, and by name before that.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicKey {
    Id(TopicId),
    Name(Arc<str>),
}

/// A partition as a request identifies it.
pub type PartitionKey = (TopicKey, i32);

/// The fetch parameters of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetch {
    /// The offset to read from.
    pub fetch_offset: Offset,
    /// The maximum number of bytes to return.
    pub max_bytes: i32,
    /// The leader epoch that the client knows; `-1` for unknown.
    pub current_leader_epoch: i32,
    /// The epoch of the last record read; `-1` for unknown.
    pub last_fetched_epoch: i32,
    /// The log start offset of a follower; `-1` from consumers.
    pub log_start_offset: Offset,
    /// The offset from which a follower's records are not synced yet, if it has such records.
    pub unsynced_from: Option<Offset>,
}

/// The session part of a Fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionRequest {
    /// The session ID, or 0 for none.
    pub session_id: i32,
    /// 0 to create a session, -1 to close it or fetch without one, and otherwise the session's next
    /// epoch.
    pub epoch: i32,
    /// Whether topics are identified by ID, as they are from version 13.
    pub uses_topic_ids: bool,
    /// The follower's ID, or `None` for a consumer. Consumer sessions have a lower priority for
    /// eviction.
    pub replica: Option<BrokerId>,
    /// The added or changed partitions, or all of them in a full fetch.
    pub partitions: Vec<(PartitionKey, PartitionFetch)>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<PartitionKey>,
}

/// The reason why a session cannot be used. It is the response's top-level error, with session
/// ID 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[repr(i16)]
pub enum SessionError {
    /// The session was evicted or never existed on this shard.
    #[error("FETCH_SESSION_ID_NOT_FOUND")]
    IdNotFound = 70,
    /// The request does not have the expected epoch.
    #[error("INVALID_FETCH_SESSION_EPOCH")]
    InvalidEpoch = 71,
    /// The session identifies topics by ID and the request by name, or the reverse.
    #[error("FETCH_SESSION_TOPIC_ID_ERROR")]
    TopicIdError = 106,
}

impl SessionError {
    /// Returns the Kafka error code.
    pub fn code(self) -> i16 {
        self as i16
    }
}

/// A Fetch in progress.
#[derive(Debug)]
#[must_use = "a plan ends in FetchSessions::finish"]
pub struct FetchPlan {
    /// The partitions to read, in order. Those that have waited longest come first.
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
    /// An incremental fetch, with the epoch that the session expects next.
    Incremental {
        session_id: i32,
        next_epoch: i32,
    },
}

impl FetchPlan {
    /// Whether the response includes only the partitions that changed.
    pub fn is_incremental(&self) -> bool {
        matches!(self.kind, PlanKind::Incremental { .. })
    }

    /// Returns the session ID of an incremental fetch, or 0. Even an empty response to a throttled
    /// client must carry it.
    pub fn session_id(&self) -> i32 {
        match self.kind {
            PlanKind::Incremental { session_id, .. } => session_id,
            PlanKind::Sessionless | PlanKind::Create { .. } => 0,
        }
    }
}

/// The parts of a partition's read result that sessions need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadSummary {
    /// Whether the response has records.
    pub has_records: bool,
    /// Whether the partition returned records, or could have because the byte budget was not yet
    /// used up.
    pub was_read: bool,
    /// Kafka's error code, 0 for none.
    pub error: i16,
    /// The high watermark in the response.
    pub high_watermark: Offset,
    /// The last stable offset in the response.
    pub last_stable_offset: Offset,
    /// The log start offset in the response.
    pub log_start_offset: Offset,
    /// The preferred read replica in the response, or `-1` for none.
    pub preferred_read_replica: i32,
    /// Whether the response has a diverging epoch (KIP-595).
    pub diverging: bool,
}

/// The session's part of a Fetch response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionResponse {
    /// The session ID, or 0 if there is no session.
    pub session_id: i32,
    /// Whether to include each result that was passed to [`FetchSessions::finish`], in order.
    pub include: Vec<bool>,
}

/// The offsets of a partition that were last sent to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReportedOffsets {
    high_watermark: Offset,
    last_stable_offset: Offset,
    log_start_offset: Offset,
}

impl ReportedOffsets {
    /// Returns `None` after an error, so that the next response includes the partition in any case.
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
    /// The partition's position in the read order.
    position: u64,
    params: PartitionFetch,
    reported: Option<ReportedOffsets>,
}

#[derive(Debug)]
struct Session {
    /// The follower's ID, or `None` for a consumer.
    replica: Option<BrokerId>,
    uses_topic_ids: bool,
    /// The epoch of the next request.
    epoch: i32,
    created: Duration,
    last_used: Duration,
    partitions: BTreeMap<PartitionKey, Entry>,
    /// The partitions to read, in order. Excludes those passed to [`FetchSessions::mark_quiet`].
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

    /// Records the offsets that are sent, and returns whether the response must include the
    /// partition. A partition that has had its turn moves to the back of the read order.
    fn record_response(&mut self, key: &PartitionKey, outcome: &ReadSummary) -> bool {
        let Some(entry) = self.partitions.get_mut(key) else { return false };
        let reported = ReportedOffsets::from_outcome(outcome);
        let changed = entry.reported != reported;
        entry.reported = reported;
        if outcome.was_read {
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

    /// Returns the eviction priority. Consumers are evicted before followers, and small sessions
    /// before large ones.
    fn priority(&self) -> (bool, usize) {
        (self.replica.is_some(), self.partitions.len())
    }
}

/// The fetch sessions of one shard.
#[derive(Debug)]
pub struct FetchSessions {
    config: SessionConfig,
    sessions: BTreeMap<i32, Session>,
    /// The number of partitions across all sessions.
    partitions: usize,
}

impl FetchSessions {
    /// Creates an empty cache.
    pub fn new(config: SessionConfig) -> Self {
        Self { config, sessions: BTreeMap::new(), partitions: 0 }
    }

    /// Applies the session part of a request, and returns the partitions to read.
    ///
    /// # Errors
    ///
    /// See [`SessionError`].
    pub fn begin(&mut self, request: SessionRequest, now: Now) -> Result<FetchPlan, SessionError> {
        // A consumer must not use or close a follower's session.
        let is_foreign = self
            .sessions
            .get(&request.session_id)
            .is_some_and(|it| it.replica.is_some() && request.replica.is_none());
        if request.epoch == 0 || request.epoch == -1 {
            // A full fetch closes the existing session, if any.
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
        if is_foreign {
            return Err(SessionError::IdNotFound);
        }
        let session = self.sessions.get_mut(&session_id).ok_or(SessionError::IdNotFound)?;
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

    /// Completes a fetch: creates the session if one was requested and fits, records the offsets
    /// that are sent, and returns which partitions to include. `outcomes` holds the results by
    /// their index in the plan. `candidate_id` is a random ID for a new session; if it is in use or
    /// below 1, the next free one is taken.
    ///
    /// # Errors
    ///
    /// Fails if the session was closed or advanced to another epoch in the meantime.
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

    /// Excludes a partition from the session's plans until [`FetchSessions::mark_dirty`], so that
    /// idle partitions cost nothing. The caller must mark it dirty as soon as it changes. Call this
    /// after [`FetchSessions::finish`].
    pub fn mark_quiet(&mut self, session_id: i32, key: &PartitionKey) {
        if let Some(session) = self.sessions.get_mut(&session_id)
            && let Some(entry) = session.partitions.get(key)
        {
            session.read_order.remove(&entry.position);
        }
    }

    /// Reverses [`FetchSessions::mark_quiet`]. The partition keeps its position in the read order.
    pub fn mark_dirty(&mut self, session_id: i32, key: &PartitionKey) {
        if let Some(session) = self.sessions.get_mut(&session_id)
            && let Some(entry) = session.partitions.get(key)
        {
            session.read_order.insert(entry.position, key.clone());
        }
    }

    /// Calls [`FetchSessions::mark_dirty`] for every partition of a session.
    pub fn mark_all_dirty(&mut self, session_id: i32) {
        if let Some(session) = self.sessions.get_mut(&session_id) {
            let entries = session.partitions.iter();
            session.read_order = entries.map(|(key, it)| (it.position, key.clone())).collect();
        }
    }

    /// Whether a session exists and identifies its topics by ID.
    pub fn uses_topic_ids(&self, session_id: i32) -> bool {
        self.sessions.get(&session_id).is_some_and(|it| it.uses_topic_ids)
    }

    /// Whether a session exists and belongs to a follower or to a consumer, as `replica` does.
    pub fn is_owned_by(&self, session_id: i32, replica: Option<BrokerId>) -> bool {
        self.sessions.get(&session_id).is_some_and(|it| it.replica.is_some() == replica.is_some())
    }

    /// Updates the plan of a waiting fetch with the partitions that were marked dirty since. Result
    /// indexes refer to the updated plan.
    pub fn refresh(&self, plan: &mut FetchPlan) {
        if let Some(session) = self.sessions.get(&plan.session_id()) {
            plan.partitions = session.read_plan();
        }
    }

    /// Whether a partition of an incremental fetch has different offsets from those last sent to
    /// the client.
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

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Whether a session with this ID exists.
    pub fn contains(&self, session_id: i32) -> bool {
        self.sessions.contains_key(&session_id)
    }

    /// Whether there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the number of partitions across all sessions.
    pub fn partitions(&self) -> usize {
        self.partitions
    }

    fn close(&mut self, session_id: i32) {
        if let Some(session) = self.sessions.remove(&session_id) {
            self.partitions -= session.partitions.len();
        }
    }

    /// Adds a session and returns its ID. Returns 0 if it does not fit, and the client then
    /// continues with full fetches.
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

    /// Closes this follower's sessions that share a partition with its new one. A follower fetches
    /// each partition over one connection at a time, so it has abandoned them.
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

    /// Chooses the session to evict for a new one. A long-idle session goes first. Otherwise it is
    /// the evictable session with the lowest priority, unless the new one has an even lower
    /// priority. A young session is evictable only if it is a consumer's and the new one is a
    /// follower's.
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
        // As in Kafka, a session of equal priority is evicted.
        (new.priority() >= lowest.priority()).then_some(*id)
    }
}

/// Returns the epoch after `epoch`, wrapping around from the maximum to 1.
fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
#[path = "fetch_session_test.rs"]
mod tests;
