//! Answers ApiKey 1, Fetch: reads what a session names, waits for more if there is too little, reads
//! again. What may be read is decided by the partition; which partitions an answer names, by
//! [`engine::session`].
//!
//! ```text
//! session.begin ─► read round ─► enough, an error, or out of time? ─► session.finish ─► answer
//!                      ▲                     │ no
//!                      └── woken by ◄── watch every partition named
//! ```
//!
//! Old records are in the bucket alone. A Fetch does not wait for those: where they are not in memory they are on their
//! way from then on, and wake it as others' news do; or the next one finds them.
//!
//! The session of a follower may name thousands of partitions, asked for again and again. Those that had
//! nothing to tell are quiet from then on, until they themselves have news ([`DirtyPartitions`]).

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use config::ReplicaSelector;
use engine::TopicId;
use engine::security::QuotaKind;
use engine::session::{FetchPlan, FetchSessions, Outcome, PartitionKey, TopicKey};
use storage::FileRange;
use wire::acl::{Operation, ResourceType};
use wire::fetch::response::{FetchableTopicResponse, NodeEndpoint, PartitionData};
use wire::{ErrorCode, FetchResponse, Str, Uuid};

use super::super::context::RequestContext;
use super::super::{Body, reject};
use super::fetch_request::{Terms, read_request};
use super::leader_hint::Leaders;
use crate::ids::PartitionId;
use crate::log_reader::{LogReadResult, LogReader, PartitionRead, without_empty_batches};
use crate::memory::Held;

use crate::net::Reply;
use crate::partition::{DirtyPartitions, FetchWait, View};
use crate::shard::Shard;

/// Answers name leaders, with their addresses, from here on (KIP-951).
const HINTS_SINCE: i16 = 16;

pub(crate) async fn handle(call: RequestContext, body: Body) -> Reply {
    let (terms, session) = match read_request(&call, &body) {
        Ok(read) => read,
        Err(reason) => return reject(&call, reason).await,
    };
    // Only a request of epoch 0 opens a session.
    let fresh_id = if session.epoch == 0 { draw_session_id(&call) } else { 0 };
    let begun = {
        let mut sessions = call.shard().sessions.borrow_mut();
        if let Some(news) = terms.reader.news() {
            look_at(&mut sessions, session.session_id, news);
        }
        sessions.begin(session, call.now())
    };
    let (mut waited, mut ranges) = (Duration::ZERO, Vec::new());
    let (mut response, held) = match begun {
        Ok(plan) => fetch(&call, plan, fresh_id, &terms, &mut waited, &mut ranges).await,
        Err(error) => (FetchResponse { error_code: error.code(), ..Default::default() }, None),
    };
    response.throttle_time_ms = call.throttle_time_ms();
    let mut reply = call.answer(&response, waited);
    if let (Reply::Send(pieces), Some(held)) = (&mut reply, held)
        && let Some(last) = pieces.iter_mut().rfind(|piece| !piece.is_empty())
    {
        *last = Bytes::from_owner(Last { bytes: std::mem::take(last), _held: held });
    }
    match reply {
        Reply::Send(pieces) if !ranges.is_empty() => {
            Reply::SendFiles(pieces, ranges, call.node().world.tasks.clone())
        }
        reply => reply,
    }
}

/// The last piece of an answer: with it goes what the answer had of the memory.
struct Last {
    bytes: Bytes,
    _held: Held,
}

impl AsRef<[u8]> for Last {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn draw_session_id(call: &RequestContext) -> i32 {
    let dice = call.node().world.dice.next_u64("fetch-session");
    i32::try_from(dice >> 33).expect("31 bits")
}

/// The partitions that have news are read.
fn look_at(sessions: &mut FetchSessions, session_id: i32, news: &DirtyPartitions) {
    for PartitionId { topic, index } in news.take() {
        sessions.mark(session_id, &(TopicKey::Id(topic), index));
    }
}

/// Adds to `waited` the time in which there was nothing to do.
async fn fetch(
    call: &RequestContext,
    mut plan: FetchPlan,
    fresh_id: i32,
    terms: &Terms,
    waited: &mut Duration,
    ranges: &mut Vec<FileRange>,
) -> (FetchResponse, Option<Held>) {
    let clock = Arc::clone(&call.node().world.clock);
    // Followers read uncommitted records, which a truncation can change while the socket refers to them.
    let zero_copy_min = usize::try_from(call.state().settings.broker.zero_copy_min_bytes)
        .ok()
        .filter(|_| call.context.sends_files.get() && !terms.reader.is_replica());
    let mut deadline = clock.tick() + terms.max_wait;
    let log_reader =
        LogReader { replicas: call.replicas(), tiers: call.tiers(), reader: &terms.reader };
    let mut unchanged = Vec::new();
    loop {
        let (asks, mut found) = resolve(call, terms, &plan);
        let to_read = reuse(&asks, std::mem::take(&mut unchanged), &mut found);
        let most = to_read.iter().map(PartitionRead::max_bytes).fold(0, usize::saturating_add);
        let most = most.min(terms.max_bytes);
        let mut held =
            (!terms.reader.is_replica()).then(|| call.context.apis.fetch_memory.hold(most));
        let max_bytes = held.as_ref().map_or(terms.max_bytes, Held::bytes);
        log_reader.read(&to_read, &mut found, max_bytes, zero_copy_min).await;
        let bytes: usize = found.iter().map(|one| one.bytes).sum();
        let is_final = found.iter().any(LogReadResult::is_final)
            || has_later_marks(call, &plan, &found, terms);
        // Where there is more and no room for it, nobody gets more by waiting.
        let is_enough =
            bytes >= terms.min_bytes || (bytes > 0 && found.iter().any(LogReadResult::is_cut));
        // So sessions are ended, and Java's consumers wait for the answer before they close.
        let is_about_nothing = plan.partitions.is_empty() && !plan.is_incremental();
        if is_enough || is_final || is_about_nothing || clock.tick() >= deadline {
            if let Some(held) = &mut held {
                held.keep(found.iter().map(|one| one.records.len()).sum());
            }
            if !terms.reader.is_replica() {
                call.record_usage(QuotaKind::Fetch, bytes as f64);
            }
            let held = held.filter(|held| held.bytes() > 0);
            return (finish(call, plan, fresh_id, found, terms, ranges).await, held);
        }
        // What was read is read again then.
        drop(held);
        let wait = FetchWait::new(terms.min_bytes - bytes);
        found.iter().filter_map(|one| one.load.as_ref()).for_each(|load| load.watch(&wait));
        let held_until = found.iter().filter_map(|one| one.slowly?.err()).min();
        let look_again_at = held_until.map_or(deadline, |until| until.min(deadline));
        let news = terms.reader.news().filter(|_| plan.is_incremental());
        match news {
            Some(news) => news.wake(&wait),
            None => log_reader.watch(&asks, &found, &wait),
        }
        let waits_since = clock.tick();
        {
            let _waiting = call.replicas().counts().fetching.enter();
            tokio::select! {
                biased;
                () = wait.ready() => if !terms.reader.is_replica() {
                    found.retain(|one| one.is_caught_up() && !wait.has_changed(one.slot));
                    unchanged = found;
                },
                // A follower sends another request when its set of partitions has changed.
                () = call.context.next_request.arrived(), if terms.reader.is_replica() => {
                    deadline = waits_since;
                }
                () = clock.sleep_until(look_again_at) => {}
            }
        }
        *waited += clock.tick().saturating_sub(waits_since);
        if let Some(news) = news {
            let mut sessions = call.shard().sessions.borrow_mut();
            look_at(&mut sessions, plan.session_id(), news);
            sessions.refresh(&mut plan);
        }
    }
}

/// Adds the results of the previous round that still hold to `found`, and returns the partitions that are left to read.
/// A woken consumer thus visits only the shards that have records for it.
fn reuse<'a>(
    asks: &'a [PartitionRead],
    unchanged: Vec<LogReadResult>,
    found: &mut Vec<LogReadResult>,
) -> Cow<'a, [PartitionRead]> {
    // After an error, such as a revoked ACL or a deleted topic, everything is read again.
    if unchanged.is_empty() || !found.is_empty() {
        return Cow::Borrowed(asks);
    }
    // Without errors, every slot of the plan is in `asks`.
    let mut is_known = vec![false; asks.len()];
    for one in &unchanged {
        is_known[one.slot] = true;
    }
    *found = unchanged;
    asks.iter().filter(|ask| !is_known[ask.slot]).cloned().collect()
}

/// Whether a follower does not know yet what consumers wait for that read from it.
fn has_later_marks(
    call: &RequestContext,
    plan: &FetchPlan,
    found: &[LogReadResult],
    terms: &Terms,
) -> bool {
    let has_far_readers =
        || call.state().settings.broker.replica_selector == ReplicaSelector::RackAware;
    if !terms.reader.is_replica() || !has_far_readers() {
        return false;
    }
    let sessions = call.shard().sessions.borrow();
    let is_news = |one: &LogReadResult| sessions.is_news(plan, one.slot, &one.outcome());
    found.iter().any(|one| one.error == 0 && is_news(one))
}

/// Names to ids. What does not exist is answered without asking anybody.
/// Runs before every read, so ACL changes apply to partitions that a session has cached.
fn resolve(
    call: &RequestContext,
    terms: &Terms,
    plan: &FetchPlan,
) -> (Vec<PartitionRead>, Vec<LogReadResult>) {
    let state = call.state();
    let may_read = |name: &str| {
        terms.reader.is_replica() || call.allows(Operation::Read, ResourceType::Topic, name)
    };
    let mut asks = Vec::with_capacity(plan.partitions.len());
    let mut found = Vec::new();
    for (slot, ((topic, index), wanted)) in plan.partitions.iter().enumerate() {
        let requested = if let TopicKey::Name(name) = topic { Some(&**name) } else { None };
        let (topic, unknown) = match topic {
            TopicKey::Id(id) => (state.image.topic_by_id(*id), ErrorCode::UnknownTopicId),
            TopicKey::Name(name) => (state.image.topic(name), ErrorCode::UnknownTopicOrPartition),
        };
        match topic {
            _ if terms.is_denied
                || !topic.map(|it| &*it.name).or(requested).is_none_or(may_read) =>
            {
                found.push(LogReadResult::refused(slot, ErrorCode::TopicAuthorizationFailed));
            }
            None => found.push(LogReadResult::refused(slot, unknown)),
            Some(topic) if topic.partition(*index).is_none() => {
                found.push(LogReadResult::refused(slot, ErrorCode::UnknownTopicOrPartition));
            }
            Some(topic) => {
                let id = PartitionId { topic: topic.id, index: *index };
                asks.push(PartitionRead { slot, id, wanted: *wanted });
            }
        }
    }
    (asks, found)
}

async fn finish(
    call: &RequestContext,
    plan: FetchPlan,
    fresh_id: i32,
    mut found: Vec<LogReadResult>,
    terms: &Terms,
    ranges: &mut Vec<FileRange>,
) -> FetchResponse {
    found.sort_unstable_by_key(|one| one.slot);
    let outcomes: Vec<(usize, Outcome)> =
        found.iter().map(|one| (one.slot, one.outcome())).collect();
    let keys: Vec<PartitionKey> = plan.partitions.iter().map(|(key, _)| key.clone()).collect();
    let answer = call.shard().sessions.borrow_mut().finish(plan, &outcomes, fresh_id, call.now());
    let answer = match answer {
        Ok(answer) => answer,
        Err(error) => return FetchResponse { error_code: error.code(), ..Default::default() },
    };
    if let Some(news) = terms.reader.news() {
        let quiet = found.iter().filter(|one| one.is_quiet).map(|one| &keys[one.slot]);
        rest(call.shard(), answer.session_id, news, quiet);
    }
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mut leaders = Leaders::default();
    for (mut one, include) in found.into_iter().zip(answer.include) {
        if !include {
            continue;
        }
        one.count(call.replicas().counts(), terms.reader.is_replica());
        if !terms.reader.is_replica() {
            one.records = without_empty_batches(one.records);
        }
        let (topic, index) = &keys[one.slot];
        let (name, id) = match topic {
            TopicKey::Id(id) => (Str::default(), *id),
            TopicKey::Name(name) => (Str::from(&**name), Uuid::ZERO),
        };
        let committed = terms.reader.view() == View::Stable;
        let range = one.range.take();
        let mut partition = one.describe(call.replicas(), *index, committed).await;
        if let Some(range) = range.filter(|_| partition.error_code == 0) {
            partition.records = Some(wire::Records::external(range.remaining()));
            ranges.push(range);
        }
        if call.version >= HINTS_SINCE
            && let Some(hint) = leaders.hint(call, (&name, id, *index), partition.error_code)
        {
            partition.current_leader.leader_id = hint.leader;
            partition.current_leader.leader_epoch = hint.epoch;
        }
        push(&mut responses, name, id, partition);
    }
    let node_endpoints = leaders.endpoints().map(|(node_id, host, port)| NodeEndpoint {
        node_id,
        host,
        port,
        ..Default::default()
    });
    let node_endpoints = node_endpoints.collect();
    FetchResponse { session_id: answer.session_id, responses, node_endpoints, ..Default::default() }
}

/// Those of a follower's partitions that have nothing more to tell are not looked at until they have.
fn rest<'a>(
    shard: &Shard,
    session_id: i32,
    news: &Arc<DirtyPartitions>,
    quiet: impl Iterator<Item = &'a PartitionKey>,
) {
    if session_id == 0 {
        return;
    }
    let mut sessions = shard.sessions.borrow_mut();
    let mut all = shard.news.borrow_mut();
    if !all.contains_key(&session_id) {
        // A new one is when those that have ended are dropped.
        all.retain(|id, _| sessions.contains(*id));
        all.insert(session_id, Arc::clone(news));
    }
    quiet.for_each(|key| sessions.quiet(session_id, key));
}

fn push(
    responses: &mut Vec<FetchableTopicResponse>,
    topic: Str,
    topic_id: TopicId,
    partition: PartitionData,
) {
    match responses.last_mut() {
        Some(last) if last.topic == topic && last.topic_id == topic_id => {
            last.partitions.push(partition);
        }
        _ => responses.push(FetchableTopicResponse {
            topic,
            topic_id,
            partitions: vec![partition],
            ..Default::default()
        }),
    }
}
