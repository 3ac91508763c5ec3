//! Answers ApiKey 0, Produce. Whether a batch may enter is decided by [`storage::PartitionLog::admit`].
//!
//! The frame's buffer is split per batch, without a copy: the slice that the socket filled is the one
//! that the log writes and that consumers are sent, unless it would keep much else in memory.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use engine::ProducerEpoch;
use engine::log::AdmitError;
use engine::metadata::is_internal;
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
use super::super::txn::compatible;
use super::super::{Body, number, reject, text};
use super::leader_hint::Leaders;
use crate::admission::ProducedBatch;
use crate::errors::KafkaCode;
use crate::ids::PartitionId;
use crate::net::Reply;
use crate::partition::{Acks, AppendOutcome, Missing, Refused};
use crate::transactions::Writer;

/// Answers name leaders from here on (KIP-951).
const HINTS_SINCE: i16 = 10;

/// From this version on, a transactional producer sends no AddPartitionsToTxn (KIP-890).
const IMPLICIT_ADD_SINCE: i16 = 12;
/// The first version that may carry zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;
/// A request's timeout is for replication. A leader that is the only in-sync replica gets at least this long for its own disk.
const LOCAL_WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// So many producers are awaited on one connection.
const AWAITED_MAX: usize = 1000;

/// Producers of whom a batch was refused because its topic is not known here yet: id, epoch, where they write, and the
/// sequence of that batch.
///
/// It will come again. What the client has sent behind it must not enter before, though a log takes any batch of a
/// producer that it does not know: clients take such a success for one of the first as well (KAFKA-14359). So the log
/// hears of it before the next one gets there, and decides: whoever led meanwhile may have taken it.
#[derive(Default)]
pub(crate) struct Awaited(BTreeMap<(i64, i16, Str, Uuid, i32), i32>);

impl Awaited {
    /// Records a batch with its destination or its error. The partition is identified as in the request.
    /// Returns the header of an earlier, rejected batch that this one would overtake.
    fn overtaken(
        &mut self,
        header: &Header,
        (name, id, index): (&str, Uuid, i32),
        target: Result<PartitionId, ErrorCode>,
    ) -> Option<Header> {
        if !header.has_producer() || (self.0.is_empty() && target.is_ok()) {
            return None;
        }
        let producer = (header.producer_id, header.producer_epoch, Str::from(name), id, index);
        let sequence = header.base_sequence;
        match target {
            Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) => {
                if self.0.len() < AWAITED_MAX {
                    self.0.entry(producer).or_insert(sequence);
                }
                None
            }
            Ok(_) => {
                // If this is one from before, its client counts anew.
                let awaited = self.0.remove(&producer).filter(|awaited| *awaited < sequence)?;
                Some(Header { base_sequence: awaited, ..*header })
            }
            Err(_) => None,
        }
    }
}

/// One batch on its way: who asked, and who will tell.
struct Part {
    /// As the client named it, for the answer.
    name: Str,
    id: Uuid,
    index: i32,
    /// Whether the ISR has other members than the leader.
    is_replicated: bool,
    sent: Result<oneshot::Receiver<AppendOutcome>, (ErrorCode, Option<Str>)>,
}

/// Hands the batches over before it returns: those of a later request come behind them. What is left to
/// do later is to wait and to answer.
pub(crate) fn handle(call: RequestContext, body: Body) -> impl Future<Output = Reply> {
    let begun = begin(&call, body);
    async move {
        match begun {
            Ok(Begun { acks, timeout_ms, parts }) => {
                let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
                answer(call, parts, acks, timeout).await
            }
            Err(reason) => reject(&call, reason).await,
        }
    }
}

struct Begun {
    acks: i16,
    timeout_ms: i32,
    parts: Vec<Part>,
}

fn begin(call: &RequestContext, body: Body) -> Result<Begun, String> {
    let Body { mut frame, at } = body;
    let (acks, timeout_ms, wanted) = read(call, &frame, at)?;
    let mut parts = Vec::with_capacity(wanted.len());
    let (mut cut, frame_bytes) = (0, frame.len());
    for Wanted { name, id, index, records, target, is_replicated, writer, missed } in wanted {
        let sent = match (target, records) {
            (Err(code), _) => Err((code, None)),
            (Ok(_), None) => {
                Err((ErrorCode::InvalidRecord, text(&"the request contains no record batch")))
            }
            (Ok(target), Some(range)) => {
                let _before = frame.split_to(range.start - cut);
                let batch = storage::detached(frame.split_to(range.len()), frame_bytes);
                cut = range.end;
                let acks = if acks == -1 { Acks::All } else { Acks::Leader };
                let produced = ProducedBatch { batch, acks, writer, missed };
                Ok(call.shard().admission.produce(target, produced, &call.context.validation_work))
            }
        };
        parts.push(Part { name, id, index, is_replicated, sent });
    }
    Ok(Begun { acks, timeout_ms, parts })
}

/// A batch as the request names it.
struct Wanted {
    name: Str,
    id: Uuid,
    index: i32,
    records: Option<Range<usize>>,
    /// Set for a transactional batch.
    writer: Option<Writer>,
    /// An earlier batch that this one must not overtake.
    missed: Option<Header>,
    is_replicated: bool,
    target: Result<PartitionId, ErrorCode>,
}

fn read(call: &RequestContext, frame: &[u8], at: usize) -> Result<(i16, i32, Vec<Wanted>), String> {
    let request = Produce::parse(frame, at, call.version)
        .map_err(|error| format!("cannot read ProduceRequest v{}: {error}", call.version))?;
    let valid_acks = matches!(request.acks, -1..=1);
    let state = call.state();
    let may_transact = request
        .transactional_id
        .is_none_or(|id| call.allows(Operation::Write, ResourceType::TransactionalId, id));
    let may_write = |topic: &str| call.allows(Operation::Write, ResourceType::Topic, topic);
    let mut awaited = call.context.awaited.borrow_mut();
    let transactional_id = request.transactional_id.map(Str::from);
    let wanted = request
        .partitions()
        .map(|partition| {
            let (name, id, topic) = match partition.topic {
                TopicRef::Name(name) => (name, Uuid::ZERO, state.image.topic(name)),
                TopicRef::Id(id) => ("", id, state.image.topic_by_id(id)),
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
                    adds_partition: call.version >= IMPLICIT_ADD_SINCE,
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
                    if call.version < ZSTD_SINCE
                        && header.is_some_and(|it| it.codec() == Ok(Codec::Zstd)) =>
                {
                    Err(ErrorCode::UnsupportedCompressionType)
                }
                Some(topic) => Ok(PartitionId { topic: topic.id, index: partition.index }),
            };
            let index = partition.index;
            let missed = header.and_then(|it| awaited.overtaken(&it, (name, id, index), target));
            let is_replicated =
                topic.and_then(|it| it.partition(index)).is_some_and(|it| it.isr.len() > 1);
            Wanted {
                name: Str::from(name),
                is_replicated,
                id,
                index,
                records: partition.records,
                writer,
                missed,
                target,
            }
        })
        .collect();
    Ok((request.acks, request.timeout_ms, wanted))
}

async fn answer(call: RequestContext, parts: Vec<Part>, acks: i16, timeout: Duration) -> Reply {
    let _waiting = call.replicas().counts().producing.enter();
    let mut responses: Vec<TopicProduceResponse> = Vec::new();
    let mut leaders = Leaders::default();
    let mut failure = None;
    for Part { name, id, index, is_replicated, sent } in parts {
        let mut partition = PartitionProduceResponse {
            index,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            ..Default::default()
        };
        match sent {
            Ok(told) => {
                let timeout =
                    if is_replicated { timeout } else { timeout.max(LOCAL_WRITE_TIMEOUT) };
                let deadline = (acks == -1).then_some(call.began + timeout);
                fill(&mut partition, wait(&call, told, deadline).await);
            }
            Err((code, message)) => {
                partition.error_code = number(code);
                partition.error_message = message;
            }
        }
        if partition.error_code != 0 {
            partition.error_code = compatible(&call, partition.error_code);
            failure = ErrorCode::from_number(partition.error_code);
        }
        if call.version >= HINTS_SINCE
            && let Some(hint) = leaders.hint(&call, (&name, id, index), partition.error_code)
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
    if acks == 0 {
        call.count(failure.map(number), Duration::ZERO);
        // Nobody reads an answer; a failure can only be told by ending the connection.
        return match failure {
            None => Reply::Silent,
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
    call.respond(response)
}

/// How an append ended; `None` when the client's patience did first. The append itself goes on.
async fn wait(
    call: &RequestContext,
    told: oneshot::Receiver<AppendOutcome>,
    deadline: Option<Duration>,
) -> Option<AppendOutcome> {
    let stopping = Err(Refused::Missing(Missing::Stopping));
    let Some(deadline) = deadline else { return Some(told.await.unwrap_or(stopping)) };
    tokio::select! {
        biased;
        outcome = told => Some(outcome.unwrap_or(stopping)),
        () = async { call.node().world.clock.sleep_until(deadline).await } => None,
    }
}

fn fill(partition: &mut PartitionProduceResponse, outcome: Option<AppendOutcome>) {
    match outcome {
        Some(Ok(appended)) => {
            partition.base_offset = appended.base_offset;
            partition.log_append_time_ms = appended.append_time_ms;
            partition.log_start_offset = appended.log_start;
        }
        Some(Err(refused)) => {
            partition.error_code = number(refused.code());
            partition.error_message = text(&refused);
            if let Refused::Append(AppendError::Refused(error)) = &refused {
                partition.record_errors = record_errors(error);
            }
        }
        // Not a refusal: the batch may still be committed (KAFKA-13574 is the class of this mistake).
        None => partition.error_code = number(ErrorCode::RequestTimedOut),
    }
}

fn record_errors(error: &AdmitError) -> Vec<BatchIndexAndErrorMessage> {
    error
        .faults()
        .iter()
        .map(|fault| BatchIndexAndErrorMessage {
            batch_index: fault.index,
            batch_index_error_message: text(&fault.message),
            ..Default::default()
        })
        .collect()
}
