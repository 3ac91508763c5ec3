//! Answers ApiKey 78, ShareFetch: applies acknowledgements, acquires records, and responds once the acknowledgements
//! are stored. Like Fetch, it authorizes each partition itself and charges its response to the fetch budget.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use engine::security::QuotaKind;
use engine::share::{
    Acknowledgements, Acquired, CLOSE_EPOCH, Demand, OPEN_EPOCH, PartitionKey, SessionKey,
    ShareError,
};
use tokio::sync::oneshot;
use wire::share_fetch::request::FetchPartition;
use wire::share_fetch::response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use wire::{ErrorCode, Message, Reader, ShareFetchRequest, ShareFetchResponse};
use world::tasks::{Turns, spawn_local};

use super::session::{self, ByPartition, SessionOwner};
use super::split;
use crate::api::Body;
use crate::api::context::RequestContext;
use crate::api::data::leader_hint::Leaders;
use crate::ids::PartitionId;
use crate::memory::Held;
use crate::net::Reply;
use crate::partition::FetchWait;
use crate::shard::Shard;
use crate::share::ShareRead;

/// The acquire mode in which `max_records` is never exceeded.
const RECORD_LIMIT: i8 = 1;

pub(crate) async fn handle(call: RequestContext, body: Body) -> Reply {
    let mut reader = Reader::new(body.frame.freeze().split_off(body.at));
    let request = match ShareFetchRequest::decode(&mut reader, call.version) {
        Ok(request) => request,
        Err(error) => {
            return call
                .reject(format!("cannot read ShareFetchRequest v{}: {error}", call.version));
        }
    };
    let mut fetch = Fetch { call: &call, request: &request, waited: Duration::ZERO, held: None };
    let (response, error_code, error_message) = split(fetch.run().await);
    if error_code == ErrorCode::ShareSessionLimitReached.number() {
        // Clients retry without a backoff.
        fetch.wait(&FetchWait::new(1)).await;
    }
    let throttle_time_ms = call.throttle_time_ms();
    let response = ShareFetchResponse { throttle_time_ms, error_code, error_message, ..response };
    let mut reply = call.answer(&response, fetch.waited);
    if let (Reply::Send(pieces), Some(held)) = (&mut reply, fetch.held)
        && let Some(last) = pieces.last_mut()
    {
        *last = held.attach(std::mem::take(last));
    }
    reply
}

struct Fetch<'a> {
    call: &'a RequestContext,
    request: &'a ShareFetchRequest,
    waited: Duration,
    /// The memory of the acquired batches.
    held: Option<Held>,
}

impl Fetch<'_> {
    async fn run(&mut self) -> Result<ShareFetchResponse, ShareError> {
        let (call, request) = (self.call, self.request);
        let key = session::identify(call, request.group_id.as_ref(), request.member_id.as_ref())?;
        let partitions = self.update_session(&key)?;
        let acks = self.requested().map(|(key, partition)| {
            let batches = partition
                .acknowledgement_batches
                .iter()
                .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
            (key, Acknowledgements::parse(batches, request.is_renew_ack))
        });
        let applied = session::acknowledge(call, &key, acks).await;
        if request.share_session_epoch == CLOSE_EPOCH {
            session::close(call, &key);
        }
        let acquired = match request.is_renew_ack || partitions.is_empty() {
            true => ByPartition::new(),
            false => self.poll(&key, partitions).await,
        };
        let response = self.response(acquired, session::confirm(call, applied).await);
        Ok(ShareFetchResponse {
            acquisition_lock_timeout_ms: session::lock_timeout_ms(call, &key),
            ..response
        })
    }

    fn requested(&self) -> impl Iterator<Item = (PartitionKey, &FetchPartition)> {
        let topics = self.request.topics.iter();
        topics.flat_map(|topic| {
            topic.partitions.iter().map(|it| ((topic.topic_id, it.partition_index), it))
        })
    }

    fn update_session(&self, key: &SessionKey) -> Result<Vec<(PartitionKey, bool)>, ShareError> {
        let (call, request) = (self.call, self.request);
        if !(0..=RECORD_LIMIT).contains(&request.share_acquire_mode) {
            return Err(ShareError::invalid("the acquire mode must be 0 or 1"));
        }
        let connection = SessionOwner::of(call).connection;
        let mut sessions = call.context.apis.share_sessions();
        if request.share_session_epoch != OPEN_EPOCH {
            sessions.advance(key, request.share_session_epoch)?;
        } else if self.requested().all(|(_, it)| it.acknowledgement_batches.is_empty()) {
            sessions.open(
                key,
                connection,
                call.state().settings.groups.share_max_sessions as usize,
            )?;
        } else {
            return Err(ShareError::invalid(
                "a request that opens a session cannot acknowledge records",
            ));
        }
        let forgotten = request
            .forgotten_topics_data
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)));
        sessions.update(key, self.requested().map(|(key, _)| key), forgotten)
    }

    fn deadline(&self) -> Duration {
        self.call.began + Duration::from_millis(self.request.max_wait_ms.try_into().unwrap_or(0))
    }

    async fn wait(&mut self, wait: &FetchWait) {
        let clock = &self.call.node().world.clock;
        let (since, _waiting) = (clock.tick(), self.call.replicas().counts().fetching.enter());
        // A pass that only skipped aborted records is ready at once, and must not occupy the shard.
        Turns::after_each(1).step().await;
        tokio::select! {
            biased;
            () = wait.ready() => {}
            () = self.call.context.next_request.closed() => {}
            () = clock.sleep_until(self.deadline()) => {}
        }
        self.waited += clock.tick().saturating_sub(since);
    }

    /// Tries all partitions until one has records or an error, or the time is up.
    async fn poll(
        &mut self,
        key: &SessionKey,
        mut partitions: Vec<(PartitionKey, bool)>,
    ) -> ByPartition<Acquired> {
        let (call, request) = (self.call, self.request);
        let max_bytes =
            request.max_bytes.clamp(0, call.state().settings.broker.fetch_max_bytes) as usize;
        let is_open = || call.context.apis.share_sessions().is_open(key);
        loop {
            // Records that no worker receives would still use up an attempt.
            if call.context.next_request.is_closed() || !is_open() {
                return ByPartition::new();
            }
            let is_last = call.now().tick >= self.deadline() || request.max_records <= 0;
            let (mut held, wait) =
                (call.context.apis.fetch_memory.hold(max_bytes), FetchWait::new(1));
            let demand = Demand {
                member: Arc::clone(&key.member),
                records: request.max_records.into(),
                bytes: held.bytes(),
                is_strict: request.share_acquire_mode == RECORD_LIMIT,
                has_records: false,
            };
            let min_bytes =
                if is_last { 0 } else { request.min_bytes.max(0) as usize / partitions.len() };
            let read = ShareRead {
                group: Arc::clone(&key.group),
                demand,
                min_bytes,
                wait: Arc::clone(&wait),
            };
            let found = acquire(call, read, &partitions).await;
            if !found.is_empty() && !is_open() {
                // The session ended during the read, and its release may have come before these locks.
                session::close(call, key);
                return ByPartition::new();
            }
            if is_last || !found.is_empty() {
                held.keep(found.values().flatten().map(|it| it.records.len()).sum());
                call.record_usage(QuotaKind::Fetch, held.bytes() as f64);
                self.held = Some(held);
                return found;
            }
            drop(held);
            partitions.iter_mut().for_each(|(_, is_new)| *is_new = false);
            self.wait(&wait).await;
        }
    }

    fn response(
        &self,
        mut acquired: ByPartition<Acquired>,
        mut acks: ByPartition<()>,
    ) -> ShareFetchResponse {
        let (mut response, mut leaders) = (ShareFetchResponse::default(), Leaders::default());
        let keys: BTreeSet<_> =
            self.requested().map(|(key, _)| key).chain(acquired.keys().copied()).collect();
        for key @ (topic_id, partition_index) in keys {
            let (found, error_code, error_message) =
                acquired.remove(&key).map(split).unwrap_or_default();
            let ((), acknowledge_error_code, acknowledge_error_message) =
                acks.remove(&key).map(split).unwrap_or_default();
            let mut codes = [error_code, acknowledge_error_code].into_iter();
            let hint = codes
                .find_map(|code| leaders.hint(self.call, ("", topic_id, partition_index), code));
            let (leader_id, leader_epoch) = hint.map_or((-1, -1), |it| (it.leader, it.epoch));
            let partition = PartitionData {
                partition_index,
                error_code,
                error_message,
                acknowledge_error_code,
                acknowledge_error_message,
                current_leader: LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() },
                records: Some(found.records),
                acquired_records: found.ranges,
                ..Default::default()
            };
            match response.responses.last_mut().filter(|it| it.topic_id == topic_id) {
                Some(topic) => topic.partitions.push(partition),
                None => response.responses.push(ShareFetchableTopicResponse {
                    topic_id,
                    partitions: vec![partition],
                    ..Default::default()
                }),
            }
        }
        response.node_endpoints = leaders
            .endpoints()
            .map(|(node_id, host, port)| NodeEndpoint { node_id, host, port, ..Default::default() })
            .collect();
        response
    }
}

/// Visits each shard once, starting with that of the first partition. Returns the partitions with records or errors.
async fn acquire(
    call: &RequestContext,
    mut read: ShareRead,
    partitions: &[(PartitionKey, bool)],
) -> ByPartition<Acquired> {
    let (here, mut found, mut remaining) = (call.shard(), ByPartition::new(), Vec::new());
    for &(key, is_new) in partitions {
        match session::resolve(call, key) {
            Ok(id) => remaining.push((id, is_new)),
            Err(code) => _ = found.insert(key, Err(code.into())),
        }
    }
    while let Some(owner) = remaining.first().map(|(id, _)| id.shard(here.router.len())) {
        let owned =
            remaining.extract_if(.., |(id, _)| id.shard(here.router.len()) == owner).collect();
        if owner == here.replicas.index {
            found.extend(acquire_on(here, &mut read, owned).await);
            continue;
        }
        let ((mut sender, receiver), mut moved) = (oneshot::channel(), read.clone());
        here.router.shard(owner).send(Box::new(move |shard| {
            let shard = Rc::clone(shard);
            spawn_local(async move {
                let more = tokio::select! {
                    biased;
                    // Nothing is locked for a client that has disconnected.
                    () = sender.closed() => return,
                    more = acquire_on(&shard, &mut moved, owned) => more,
                };
                let _ = sender.send((moved.demand, more));
            });
        }));
        let Ok((demand, more)) = receiver.await else { break };
        read.demand = demand;
        found.extend(more);
        // New partitions are still visited, so that they start to load.
        remaining.retain(|(_, is_new)| *is_new || !read.demand.is_met());
    }
    found
}

async fn acquire_on(
    shard: &Rc<Shard>,
    read: &mut ShareRead,
    partitions: Vec<(PartitionId, bool)>,
) -> ByPartition<Acquired> {
    let mut found = ByPartition::new();
    for (id, is_new) in partitions {
        let result = read.acquire(&shard.share, id, is_new).await;
        if !result.as_ref().is_ok_and(|it| it.ranges.is_empty()) {
            found.insert((id.topic, id.index), result);
        }
    }
    found
}
