//! Handles Fetch (API key 1): reads the partitions of a session, and waits and reads again if there
//! is too little data. The partition decides what is readable, and [`engine::fetch_session`]
//! decides which partitions the response includes.
//!
//! The handler updates the fetch session and then reads in a loop. It responds once a read yields
//! enough bytes or an error, or the wait time has elapsed. Otherwise it waits for a change in any
//! requested partition, and reads again.
//!
//! A Fetch does not block on records that exist only in remote storage. A cache miss starts a
//! background download, which wakes the Fetch as an append would, or serves the next Fetch.
//!
//! A session may hold thousands of partitions and is polled continuously. Partitions in which it has
//! caught up are marked quiet, which means that they are skipped until a change marks them dirty
//! ([`DirtyPartitions`]).

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::memory::Reservation;
use broker_base::net::Reply;
use broker_replicas::partition::{DirtyPartitions, FetchIsolation, FetchWait};
use broker_transfer::log_reader::{
    LogReadResult, LogReader, PartitionRead, Reader, without_empty_batches,
};
use bytes::Bytes;
use config::ReplicaSelector;
use engine::TopicId;
use engine::fetch_session::{FetchPlan, FetchSessions, PartitionKey, ReadSummary, TopicKey};
use engine::replication::via_bucket::Route;
use engine::security::QuotaKind;
use futures_util::future::OptionFuture;
use storage::FileRange;
use wire::acl::{Operation, ResourceType};
use wire::fetch::response::{FetchableTopicResponse, NodeEndpoint, PartitionData};
use wire::{ErrorCode, FetchResponse, Str, Uuid};

use super::super::context::RequestContext;
use super::super::{Body, reject};
use super::fetch_request::{FetchParams, read_request};
use super::leader_hint::LeaderHints;
use crate::shard::Shard;

/// The first version whose responses include the current leader and its address (KIP-951).
const HINTS_SINCE: i16 = 16;
/// How often a follower that waits for an upload checks its other partitions, for transaction markers.
const UPLOAD_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) async fn handle(ctx: RequestContext, body: Body) -> Reply {
    let (params, session) = match read_request(&ctx, &body) {
        Ok(parsed) => parsed,
        Err(reason) => return reject(&ctx, reason).await,
    };
    // Only a request with epoch 0 creates a session.
    let new_session_id = if session.epoch == 0 { new_random_session_id(&ctx) } else { 0 };
    let plan_result = {
        let mut sessions = ctx.shard().sessions.borrow_mut();
        if session.epoch > 0 && sessions.is_owned_by(session.session_id, session.replica) {
            mark_dirty_partitions(&ctx, &mut sessions, session.session_id, &params.reader);
        }
        sessions.begin(session, ctx.now())
    };
    let (mut waited, mut ranges) = (Duration::ZERO, Vec::new());
    let (mut response, reservation) = match plan_result {
        Ok(plan) => fetch(&ctx, plan, new_session_id, &params, &mut waited, &mut ranges).await,
        Err(error) => (FetchResponse { error_code: error.code(), ..Default::default() }, None),
    };
    response.throttle_time_ms = ctx.throttle_time_ms();
    let mut reply = ctx.encode_response(&response, waited);
    if let (Reply::Send(chunks), Some(reservation)) = (&mut reply, reservation)
        && let Some(last) = chunks.iter_mut().rfind(|chunk| !chunk.is_empty())
    {
        *last =
            Bytes::from_owner(LastChunk { bytes: std::mem::take(last), _reservation: reservation });
    }
    match reply {
        Reply::Send(chunks) if !ranges.is_empty() => {
            Reply::SendFiles(chunks, ranges, ctx.node().world.tasks.clone())
        }
        reply => reply,
    }
}

/// The last chunk of a response. It holds the response's memory reservation until it has been sent.
struct LastChunk {
    bytes: Bytes,
    _reservation: Reservation,
}

impl AsRef<[u8]> for LastChunk {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

fn new_random_session_id(ctx: &RequestContext) -> i32 {
    let random = ctx.node().world.rng.next_u64("fetch-session");
    i32::try_from(random >> 33).expect("31 bits")
}

/// Marks the dirty partitions in the session, so that they are read again.
fn mark_dirty_partitions(
    ctx: &RequestContext,
    sessions: &mut FetchSessions,
    session_id: i32,
    reader: &Reader,
) {
    let Some(dirty) = reader.dirty_partitions() else { return };
    let (changed, state) = (dirty.take(), ctx.state());
    if !reader.is_replica() {
        let now = ctx.now();
        // Without its lease, this broker answers with an error for every partition.
        if dirty.take_full_read(state.version, now.tick)
            || !ctx.replicas().membership.lease.is_valid(now)
        {
            return sessions.mark_all_dirty(session_id);
        }
    }
    let uses_topic_ids = sessions.uses_topic_ids(session_id);
    for PartitionId { topic, index } in changed {
        let name = || state.image.topic_by_id(topic).map(|it| TopicKey::Name(Arc::clone(&it.name)));
        if let Some(topic) = if uses_topic_ids { Some(TopicKey::Id(topic)) } else { name() } {
            sessions.mark_dirty(session_id, &(topic, index));
        }
    }
}

/// Reads until the request is satisfied or times out. Adds the time spent waiting to `waited`.
async fn fetch(
    ctx: &RequestContext,
    mut plan: FetchPlan,
    new_session_id: i32,
    params: &FetchParams,
    waited: &mut Duration,
    ranges: &mut Vec<FileRange>,
) -> (FetchResponse, Option<Reservation>) {
    let clock = Arc::clone(&ctx.node().world.clock);
    // Never use zero-copy for followers. They read uncommitted records, which a truncation could
    // change before the socket has sent them.
    let zero_copy_min = if ctx.context.sends_files.get() && !params.reader.is_replica() {
        usize::try_from(ctx.state().settings.broker.zero_copy_min_bytes).ok()
    } else {
        None
    };
    let mut deadline = clock.tick() + params.max_wait;
    let log_reader =
        LogReader { replicas: ctx.replicas(), tiers: ctx.tiers(), reader: &params.reader };
    let mut unchanged = Vec::new();
    loop {
        let uploaded = params.is_cross_rack.then(|| ctx.tiers().replication.next_upload());
        let (reads, mut results) = resolve(ctx, params, &plan);
        let to_read = reuse_results(&reads, std::mem::take(&mut unchanged), &mut results);
        let bytes_needed =
            to_read.iter().map(PartitionRead::max_bytes).fold(0, usize::saturating_add);
        let bytes_needed = bytes_needed.min(params.max_bytes);
        let mut reservation = (!params.reader.is_replica())
            .then(|| ctx.context.apis.fetch_memory.reserve(bytes_needed));
        let max_bytes = reservation.as_ref().map_or(params.max_bytes, Reservation::bytes);
        log_reader.read(&to_read, &mut results, max_bytes, zero_copy_min).await;
        if reservation.is_some() && wait_for_memory(ctx, &mut results, max_bytes, deadline).await {
            continue;
        }
        let bytes: usize = results.iter().map(|it| it.bytes).sum();
        let is_final = results.iter().any(LogReadResult::is_final)
            || has_watermark_update(ctx, &plan, &results, params);
        // If a size limit truncated the result, waiting would not return more.
        let is_enough =
            bytes >= params.min_bytes || (bytes > 0 && results.iter().any(LogReadResult::has_more));
        // An empty full fetch closes a session, and the Java consumer waits for the response before
        // it closes.
        let is_empty_request = plan.partitions.is_empty() && !plan.is_incremental();
        if is_enough || is_final || is_empty_request || clock.tick() >= deadline {
            if let Some(reservation) = &mut reservation {
                reservation.resize(results.iter().map(|it| it.records.len()).sum());
            }
            if !params.reader.is_replica() {
                ctx.record_usage(QuotaKind::Fetch, bytes as f64);
            }
            let reservation = reservation.filter(|reservation| reservation.bytes() > 0);
            return (finish(ctx, plan, new_session_id, results, params, ranges).await, reservation);
        }
        // Release the memory while waiting. The records are read again afterwards.
        drop(reservation);
        let wait = FetchWait::new(params.min_bytes - bytes);
        results
            .iter()
            .filter_map(|it| it.pending_download.as_ref())
            .for_each(|load| load.watch(&wait));
        let throttled_until = results.iter().filter_map(|it| it.throttle?.err()).min();
        let retry_at = throttled_until.map_or(deadline, |until| until.min(deadline));
        let dirty = if plan.is_incremental() { params.reader.dirty_partitions() } else { None };
        // A follower that waits for an upload is not woken by each append.
        let uploaded =
            if results.iter().any(|it| it.route == Some(Route::Wait)) { uploaded } else { None };
        let retry_at = if uploaded.is_some() {
            retry_at.min(clock.tick() + UPLOAD_POLL_INTERVAL)
        } else {
            retry_at
        };
        match dirty {
            _ if uploaded.is_some() => {}
            Some(dirty) => dirty.wake_if_urgent(&wait),
            None => log_reader.watch(&reads, &results, &wait),
        }
        let wait_started_at = clock.tick();
        {
            let _waiting = ctx.replicas().counters().waiting_fetches.enter();
            tokio::select! {
                biased;
                () = wait.ready() => if !params.reader.is_replica() && dirty.is_none() {
                    results.retain(|it| it.is_caught_up() && !wait.has_changed(it.plan_index));
                    unchanged = results;
                },
                // A follower sends another request when its set of partitions has changed.
                () = ctx.context.next_request.arrived(), if params.reader.is_replica() => {
                    deadline = wait_started_at;
                }
                Some(()) = OptionFuture::from(uploaded) => {}
                () = clock.sleep_until(retry_at) => {}
            }
        }
        *waited += clock.tick().saturating_sub(wait_started_at);
        if dirty.is_some() {
            let mut sessions = ctx.shard().sessions.borrow_mut();
            mark_dirty_partitions(ctx, &mut sessions, plan.session_id(), &params.reader);
            sessions.refresh(&mut plan);
        }
    }
}

/// Drops the records if their first batch is too large for the memory that is left. Returns whether there was room before
/// the deadline, so that they should be read again.
async fn wait_for_memory(
    ctx: &RequestContext,
    results: &mut [LogReadResult],
    reserved: usize,
    deadline: Duration,
) -> bool {
    let budget = &ctx.context.apis.fetch_memory;
    let excess = results.iter().map(|it| it.records.len()).sum::<usize>().saturating_sub(reserved);
    if budget.allows_excess(excess) {
        return false;
    }
    results.iter_mut().for_each(LogReadResult::withhold_records);
    let clock = &ctx.node().world.clock;
    while clock.tick() < deadline {
        clock.sleep(MEMORY_POLL_INTERVAL).await;
        if budget.allows_excess(excess) {
            return true;
        }
    }
    false
}

/// Adds the results of the previous read that are still valid to `results`, and returns the
/// partitions that are left to read. A woken consumer thus visits only the shards that have records
/// for it.
fn reuse_results<'a>(
    reads: &'a [PartitionRead],
    unchanged: Vec<LogReadResult>,
    results: &mut Vec<LogReadResult>,
) -> Cow<'a, [PartitionRead]> {
    // After an error, such as a revoked ACL or a deleted topic, everything is read again.
    if unchanged.is_empty() || !results.is_empty() {
        return Cow::Borrowed(reads);
    }
    // Without errors, `reads` has an entry for every partition of the plan.
    let mut is_reused = vec![false; reads.len()];
    for it in &unchanged {
        is_reused[it.plan_index] = true;
    }
    *results = unchanged;
    reads.iter().filter(|read| !is_reused[read.plan_index]).cloned().collect()
}

/// Whether a follower has yet to learn offsets, such as the high watermark, that consumers fetching
/// from it are waiting for.
fn has_watermark_update(
    ctx: &RequestContext,
    plan: &FetchPlan,
    results: &[LogReadResult],
    params: &FetchParams,
) -> bool {
    let follower_fetch_enabled =
        || ctx.state().settings.broker.replica_selector == ReplicaSelector::RackAware;
    if !params.reader.is_replica() || !follower_fetch_enabled() {
        return false;
    }
    let sessions = ctx.shard().sessions.borrow();
    let has_changed =
        |it: &LogReadResult| sessions.has_changed_offsets(plan, it.plan_index, &it.summary());
    results.iter().any(|it| it.error == 0 && has_changed(it))
}

/// Resolves topics to partition IDs. Unknown and unauthorized partitions get an error without
/// involving a shard. Runs before every read, so ACL changes apply to partitions that a session has
/// cached.
fn resolve(
    ctx: &RequestContext,
    params: &FetchParams,
    plan: &FetchPlan,
) -> (Vec<PartitionRead>, Vec<LogReadResult>) {
    let state = ctx.state();
    let may_read = |name: &str| {
        params.reader.is_replica() || ctx.allows(Operation::Read, ResourceType::Topic, name)
    };
    let mut reads = Vec::with_capacity(plan.partitions.len());
    let mut results = Vec::new();
    for (plan_index, ((topic, index), fetch_partition)) in plan.partitions.iter().enumerate() {
        let requested = if let TopicKey::Name(name) = topic { Some(&**name) } else { None };
        let (topic, unknown) = match topic {
            TopicKey::Id(id) if params.reader.is_replica() => {
                (state.image.topic_by_id(*id), ErrorCode::UnknownTopicId)
            }
            TopicKey::Id(id) => (state.image.visible_topic_by_id(*id), ErrorCode::UnknownTopicId),
            TopicKey::Name(name) => (state.image.topic(name), ErrorCode::UnknownTopicOrPartition),
        };
        match topic {
            _ if params.is_denied
                || !topic.map(|it| &*it.name).or(requested).is_none_or(may_read) =>
            {
                results.push(LogReadResult::with_error(
                    plan_index,
                    ErrorCode::TopicAuthorizationFailed,
                ));
            }
            None => results.push(LogReadResult::with_error(plan_index, unknown)),
            Some(topic) if topic.partition(*index).is_none() => {
                results.push(LogReadResult::with_error(
                    plan_index,
                    ErrorCode::UnknownTopicOrPartition,
                ));
            }
            Some(topic) => {
                let id = PartitionId { topic: topic.id, index: *index };
                reads.push(PartitionRead { plan_index, id, params: *fetch_partition });
            }
        }
    }
    (reads, results)
}

async fn finish(
    ctx: &RequestContext,
    plan: FetchPlan,
    new_session_id: i32,
    mut results: Vec<LogReadResult>,
    params: &FetchParams,
    ranges: &mut Vec<FileRange>,
) -> FetchResponse {
    results.sort_unstable_by_key(|result| result.plan_index);
    let outcomes: Vec<(usize, ReadSummary)> =
        results.iter().map(|result| (result.plan_index, result.summary())).collect();
    let keys: Vec<PartitionKey> = plan.partitions.iter().map(|(key, _)| key.clone()).collect();
    let session_response =
        ctx.shard().sessions.borrow_mut().finish(plan, &outcomes, new_session_id, ctx.now());
    let session_response = match session_response {
        Ok(session_response) => session_response,
        Err(error) => return FetchResponse { error_code: error.code(), ..Default::default() },
    };
    if let Some(dirty) = params.reader.dirty_partitions() {
        let quiet = results
            .iter()
            .filter(|result| match params.reader.is_replica() {
                true => result.is_idle_follower,
                false => result.is_caught_up() && !result.is_final(),
            })
            .map(|result| &keys[result.plan_index]);
        mark_quiet(ctx.shard(), session_response.session_id, dirty, quiet);
    }
    let mut responses: Vec<FetchableTopicResponse> = Vec::new();
    let mut leaders = LeaderHints::default();
    for (mut result, include) in results.into_iter().zip(session_response.include) {
        if !include {
            continue;
        }
        result.record_metrics(
            ctx.replicas().counters(),
            params.reader.is_replica(),
            params.is_cross_rack,
        );
        if !params.reader.is_replica() {
            result.records = without_empty_batches(result.records);
        }
        let (topic, index) = &keys[result.plan_index];
        let (name, id) = match topic {
            TopicKey::Id(id) => (Str::default(), *id),
            TopicKey::Name(name) => (Str::from(&**name), Uuid::ZERO),
        };
        let read_committed = params.reader.isolation() == FetchIsolation::TxnCommitted;
        let range = result.file_range.take();
        let mut partition =
            result.into_partition_data(ctx.replicas(), *index, read_committed).await;
        if let Some(range) = range
            && partition.error_code == 0
        {
            partition.records = Some(wire::Records::external(range.remaining()));
            ranges.push(range);
        }
        if ctx.version >= HINTS_SINCE
            && let Some(hint) = leaders.hint(ctx, (&name, id, *index), partition.error_code)
        {
            partition.current_leader.leader_id = hint.leader;
            partition.current_leader.leader_epoch = hint.epoch;
        }
        push_partition(&mut responses, name, id, partition);
    }
    let node_endpoints = leaders.endpoints().map(|(node_id, host, port)| NodeEndpoint {
        node_id,
        host,
        port,
        ..Default::default()
    });
    let node_endpoints = node_endpoints.collect();
    FetchResponse {
        session_id: session_response.session_id,
        responses,
        node_endpoints,
        ..Default::default()
    }
}

/// Marks a session's caught-up partitions as quiet, so that they are skipped until they become
/// dirty.
fn mark_quiet<'a>(
    shard: &Shard,
    session_id: i32,
    dirty: &Arc<DirtyPartitions>,
    quiet: impl Iterator<Item = &'a PartitionKey>,
) {
    if session_id == 0 {
        return;
    }
    let mut sessions = shard.sessions.borrow_mut();
    let mut dirty_by_session = shard.dirty_partitions.borrow_mut();
    if !dirty_by_session.get(&session_id).is_some_and(|known| Arc::ptr_eq(known, dirty)) {
        // When adding a session, also drop the entries of closed sessions.
        dirty_by_session.retain(|id, _| sessions.contains(*id));
        dirty_by_session.insert(session_id, Arc::clone(dirty));
    }
    quiet.for_each(|key| sessions.mark_quiet(session_id, key));
}

fn push_partition(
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
