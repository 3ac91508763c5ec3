//! Handles Produce (API key 0). [`storage::PartitionLog::admit`] decides whether a batch is
//! accepted.
//!
//! The frame's buffer is split into batches without copying: the bytes read from the socket are
//! written to the log and sent to consumers. A batch is copied only if it would keep a much larger
//! frame in memory.

use std::ops::Range;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_base::net::Reply;
use broker_coordinators::admission::ProducedBatch;
use broker_coordinators::transactions::Writer;
use broker_replicas::partition::{Acks, AppendOutcome, AppendRejection, PartitionUnavailable};
use engine::ProducerEpoch;
use engine::log::AdmitError;
use engine::metadata::is_internal;
use engine::replication::held_back::Paths;
use storage::AppendError;
use tokio::sync::oneshot;
use wire::acl::{Operation, ResourceType};
use wire::produce::response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use wire::record::{Codec, Header};
use wire::visit::TopicRef;
use wire::visit::produce::Produce;
use wire::{ErrorCode, ProduceResponse, Str, Uuid};

use super::super::context::RequestContext;
use super::super::txn::error_code_for_version;
use super::super::{Body, error_message, error_number, reject};
use super::leader_hint::LeaderHints;
use super::producer_watch::WatchedRequest;

/// The first version whose responses include the current leader (KIP-951).
const HINTS_SINCE: i16 = 10;

/// From this version on, a transactional producer sends no AddPartitionsToTxn (KIP-890).
const IMPLICIT_ADD_SINCE: i16 = 12;
/// The first version that may carry zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;
/// The minimum timeout when the leader is the only in-sync replica. The request's own timeout is
/// meant for replication, and may be too short for the local disk.
const LOCAL_WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// A submitted batch whose result is pending.
struct PendingPartition {
    /// The topic name as in the request, for the response.
    name: Str,
    id: Uuid,
    index: i32,
    /// Whether the ISR has other members than the leader.
    is_replicated: bool,
    submitted: Result<oneshot::Receiver<AppendOutcome>, (ErrorCode, Option<Str>)>,
}

/// Submits the batches before it returns, so that those of a later request are appended after them.
/// The returned future only waits and responds.
pub(crate) fn handle(ctx: RequestContext, body: Body) -> impl Future<Output = Reply> {
    let started = submit(&ctx, body);
    async move {
        match started {
            Ok(PendingProduce { acks, timeout_ms, pending, watched }) => {
                let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
                respond(ctx, pending, acks, timeout, watched).await
            }
            Err(reason) => reject(&ctx, reason).await,
        }
    }
}

struct PendingProduce {
    acks: i16,
    timeout_ms: i32,
    pending: Vec<PendingPartition>,
    watched: Option<WatchedRequest>,
}

fn submit(ctx: &RequestContext, body: Body) -> Result<PendingProduce, String> {
    let Body { mut frame, body_start } = body;
    let (acks, timeout_ms, batches) = parse_request(ctx, &frame, body_start)?;
    let mut pending = Vec::with_capacity(batches.len());
    let (mut consumed, frame_bytes) = (0, frame.len());
    let oldest_timestamp = batches.iter().filter_map(|it| it.first_timestamp).min().unwrap_or(0);
    let watched = ctx.context.producer_watch.on_request(ctx, frame_bytes, oldest_timestamp);
    let is_held_back = watched.is_some_and(|it| it.is_held_back);
    for PartitionBatch { name, id, index, records, target, is_replicated, writer, .. } in batches {
        let submitted = match (target, records) {
            (Err(code), _) => Err((code, None)),
            (Ok(_), None) => Err((
                ErrorCode::InvalidRecord,
                error_message(&"the request contains no record batch"),
            )),
            (Ok(target), Some(range)) => {
                let _skipped = frame.split_to(range.start - consumed);
                let batch = storage::detach_from_request(frame.split_to(range.len()), frame_bytes);
                consumed = range.end;
                let acks = if acks == -1 { Acks::All } else { Acks::Leader };
                let produced = ProducedBatch { batch, acks, writer, is_held_back };
                Ok(ctx.shard().admission.produce(target, produced, &ctx.context.validation_work))
            }
        };
        pending.push(PendingPartition { name, id, index, is_replicated, submitted });
    }
    Ok(PendingProduce { acks, timeout_ms, pending, watched })
}

/// One partition's batch in a request.
struct PartitionBatch {
    name: Str,
    id: Uuid,
    index: i32,
    records: Option<Range<usize>>,
    first_timestamp: Option<i64>,
    /// The transactional producer, if the batch is transactional.
    writer: Option<Writer>,
    is_replicated: bool,
    target: Result<PartitionId, ErrorCode>,
}

fn parse_request(
    ctx: &RequestContext,
    frame: &[u8],
    body_start: usize,
) -> Result<(i16, i32, Vec<PartitionBatch>), String> {
    let request = Produce::parse(frame, body_start, ctx.version)
        .map_err(|error| format!("cannot read ProduceRequest v{}: {error}", ctx.version))?;
    let valid_acks = matches!(request.acks, -1..=1);
    let state = ctx.state();
    let may_transact = request
        .transactional_id
        .is_none_or(|id| ctx.allows(Operation::Write, ResourceType::TransactionalId, id));
    let may_write = |topic: &str| ctx.allows(Operation::Write, ResourceType::Topic, topic);
    let transactional_id = request.transactional_id.map(Str::from);
    let batches = request
        .partitions()
        .map(|partition| {
            let (name, id, topic) = match partition.topic {
                TopicRef::Name(name) => (name, Uuid::ZERO, state.image.topic(name)),
                TopicRef::Id(id) => ("", id, state.image.visible_topic_by_id(id)),
            };
            let records = partition.records.as_ref();
            let header = records.and_then(|records| Header::parse(&frame[records.clone()]).ok());
            let transactional = header.filter(Header::is_transactional);
            let writer = transactional.and_then(|header| {
                Some(Writer {
                    transactional_id: transactional_id.clone()?,
                    producer: ProducerEpoch {
                        id: header.producer_id,
                        epoch: header.producer_epoch,
                    },
                    adds_partition: ctx.version >= IMPLICIT_ADD_SINCE,
                })
            });
            let target = match topic {
                _ if !may_transact => Err(ErrorCode::TransactionalIdAuthorizationFailed),
                Some(topic) if !may_write(&topic.name) => Err(ErrorCode::TopicAuthorizationFailed),
                None if id.is_zero() && !may_write(name) => {
                    Err(ErrorCode::TopicAuthorizationFailed)
                }
                _ if !valid_acks => Err(ErrorCode::InvalidRequiredAcks),
                // Kafka's error for a transactional batch without a transactional id.
                _ if transactional.is_some() && writer.is_none() => {
                    Err(ErrorCode::TransactionalIdAuthorizationFailed)
                }
                None if id.is_zero() => Err(ErrorCode::UnknownTopicOrPartition),
                None => Err(ErrorCode::UnknownTopicId),
                Some(topic) if is_internal(&topic.name) => Err(ErrorCode::InvalidTopic),
                Some(topic) if topic.partition(partition.index).is_none() => {
                    Err(ErrorCode::UnknownTopicOrPartition)
                }
                Some(_)
                    if ctx.version < ZSTD_SINCE
                        && header.is_some_and(|it| it.codec() == Ok(Codec::Zstd)) =>
                {
                    Err(ErrorCode::UnsupportedCompressionType)
                }
                Some(topic) => Ok(PartitionId { topic: topic.id, index: partition.index }),
            };
            let index = partition.index;
            let is_replicated =
                topic.and_then(|it| it.partition(index)).is_some_and(|it| it.isr.len() > 1);
            PartitionBatch {
                name: Str::from(name),
                is_replicated,
                id,
                index,
                records: partition.records,
                first_timestamp: header.map(|it| it.base_timestamp),
                writer,
                target,
            }
        })
        .collect();
    Ok((request.acks, request.timeout_ms, batches))
}

async fn respond(
    ctx: RequestContext,
    pending: Vec<PendingPartition>,
    acks: i16,
    timeout: Duration,
    watched: Option<WatchedRequest>,
) -> Reply {
    let _waiting = ctx.replicas().counters().waiting_produces.enter();
    let mut responses: Vec<TopicProduceResponse> = Vec::new();
    let mut leaders = LeaderHints::default();
    let mut failure = None;
    let mut paths = Paths::default();
    for PendingPartition { name, id, index, is_replicated, submitted } in pending {
        let mut partition = PartitionProduceResponse {
            index,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            ..Default::default()
        };
        match submitted {
            Ok(reply_rx) => {
                let timeout =
                    if is_replicated { timeout } else { timeout.max(LOCAL_WRITE_TIMEOUT) };
                let deadline = (acks == -1).then_some(ctx.received_at + timeout);
                let outcome = wait_for_append(&ctx, reply_rx, deadline).await;
                if let Some(Ok(appended)) = &outcome {
                    paths.used_bucket |= appended.paths.used_bucket;
                    paths.has_direct_topic |= appended.paths.has_direct_topic;
                }
                fill(&mut partition, outcome);
            }
            Err((code, message)) => {
                partition.error_code = error_number(code);
                partition.error_message = message;
            }
        }
        if partition.error_code != 0 {
            partition.error_code = error_code_for_version(&ctx, partition.error_code);
            failure = ErrorCode::from_number(partition.error_code);
        }
        if ctx.version >= HINTS_SINCE
            && let Some(hint) = leaders.hint(&ctx, (&name, id, index), partition.error_code)
        {
            partition.current_leader.leader_id = hint.leader;
            partition.current_leader.leader_epoch = hint.epoch;
        }
        match responses.last_mut() {
            Some(topic) if topic.name == name && topic.topic_id == id => {
                topic.partition_responses.push(partition);
            }
            _ => responses.push(TopicProduceResponse {
                name,
                topic_id: id,
                partition_responses: vec![partition],
                ..Default::default()
            }),
        }
    }
    ctx.context.producer_watch.on_complete(&ctx, watched, paths);
    if acks == 0 {
        ctx.record_completion(failure.map(error_number), Duration::ZERO);
        // With acks=0 there is no response, so closing the connection is the only way to report a
        // failure.
        return match failure {
            None => Reply::NoResponse,
            Some(code) => Reply::Close(format!("a Produce with acks=0 failed: {}", code.name())),
        };
    }
    let node_endpoints = leaders.endpoints().map(|(node_id, host, port)| NodeEndpoint {
        node_id,
        host,
        port,
        ..Default::default()
    });
    let node_endpoints = node_endpoints.collect();
    let response = ProduceResponse { responses, node_endpoints, ..Default::default() };
    ctx.respond(response)
}

/// Waits for the outcome of an append. Returns `None` if the request times out first, which does
/// not cancel the append.
async fn wait_for_append(
    ctx: &RequestContext,
    reply_rx: oneshot::Receiver<AppendOutcome>,
    deadline: Option<Duration>,
) -> Option<AppendOutcome> {
    let stopping = Err(AppendRejection::Unavailable(PartitionUnavailable::Stopping));
    let Some(deadline) = deadline else { return Some(reply_rx.await.unwrap_or(stopping)) };
    ctx.node()
        .world
        .clock
        .timeout_at(deadline, reply_rx)
        .await
        .map(|outcome| outcome.unwrap_or(stopping))
}

fn fill(partition: &mut PartitionProduceResponse, outcome: Option<AppendOutcome>) {
    match outcome {
        Some(Ok(appended)) => {
            partition.base_offset = appended.base_offset;
            partition.log_append_time_ms = appended.append_time_ms;
            partition.log_start_offset = appended.log_start;
        }
        Some(Err(rejection)) => {
            partition.error_code = error_number(rejection.code());
            partition.error_message = error_message(&rejection);
            if let AppendRejection::Append(AppendError::Rejected(error)) = &rejection {
                partition.record_errors = record_errors(error);
            }
        }
        // A timeout is not a rejection: the batch may still be committed (see KAFKA-13574).
        None => partition.error_code = error_number(ErrorCode::RequestTimedOut),
    }
}

fn record_errors(error: &AdmitError) -> Vec<BatchIndexAndErrorMessage> {
    error
        .record_errors()
        .iter()
        .map(|record_error| BatchIndexAndErrorMessage {
            batch_index: record_error.index,
            batch_index_error_message: error_message(&record_error.message),
            ..Default::default()
        })
        .collect()
}
