//! Handles ResetGroupOffsets (private API key 10000): resets committed offsets atomically, even
//! while the group has members. The request's token makes it idempotent: the group keeps a journal
//! of completed resets. [`engine::group`] implements it.

use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_base::metadata::State;
use engine::TopicPartition;
use engine::group::{ResetMode, ResetReply, ResetRequest, ResetTarget};
use wire::ownership::{Change, ObjectKind};
use wire::reset_group_offsets::response::{ResetPartitionResult, ResetTopicResult};
use wire::{ErrorCode, ResetGroupOffsetsRequest, ResetGroupOffsetsResponse, Str};

use super::super::context::RequestContext;
use super::super::error_number;

/// The result of validating a request.
enum ParsedRequest {
    Reset(ResetRequest),
    /// Some partitions do not exist. A reset that completed before their deletion must still be
    /// reported: `probe` looks it up in the journal, and cannot change anything.
    Unknown {
        topics: Vec<ResetTopicResult>,
        probe: ResetRequest,
    },
    Invalid(String),
}

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ResetGroupOffsetsRequest,
) -> ResetGroupOffsetsResponse {
    let error_response = |code: ErrorCode, message: &str| ResetGroupOffsetsResponse {
        error_code: error_number(code),
        error_message: Some(Str::from(message)),
        ..Default::default()
    };
    if let Err(refusal) =
        ctx.check_change(ObjectKind::Group, &request.group_id, Change::ResetOffsets)
    {
        return error_response(refusal.code(), &refusal.to_string());
    }
    let reset = match parse(&ctx.state(), &request) {
        ParsedRequest::Reset(reset) => reset,
        ParsedRequest::Invalid(reason) => {
            return error_response(ErrorCode::InvalidRequest, &reason);
        }
        ParsedRequest::Unknown { topics, probe } => {
            match ctx.groups().request(&request.group_id, probe).await {
                Ok(Ok(reply)) => return to_response(&reply),
                // The journal has no reset with this token.
                Ok(Err(_)) => {}
                Err(unavailable) => {
                    return error_response(unavailable.code(), &unavailable.to_string());
                }
            }
            let reason = "some of the partitions do not exist: nothing was reset";
            return ResetGroupOffsetsResponse {
                topics,
                ..error_response(ErrorCode::UnknownTopicOrPartition, reason)
            };
        }
    };
    match ctx.groups().request(&request.group_id, reset).await {
        Ok(Ok(reply)) => to_response(&reply),
        Ok(Err(error)) => {
            let code = KafkaCode::code(&error);
            error_response(code, code.text())
        }
        Err(unavailable) => error_response(unavailable.code(), &unavailable.to_string()),
    }
}

fn parse(state: &State, request: &ResetGroupOffsetsRequest) -> ParsedRequest {
    let mode = match request.mode {
        0 => ResetMode::Fail,
        1 => ResetMode::Fence,
        other => return ParsedRequest::Invalid(format!("unknown reset mode {other}")),
    };
    let mut targets = Vec::new();
    let mut all_exist = true;
    let mut results = Vec::with_capacity(request.topics.len());
    for requested in &request.topics {
        let topic = state.image.topic(&requested.name);
        let mut partitions = Vec::with_capacity(requested.partitions.len());
        for partition in &requested.partitions {
            let existing = topic.filter(|topic| topic.partition(partition.index).is_some());
            let code = if existing.is_some() {
                ErrorCode::None
            } else {
                ErrorCode::UnknownTopicOrPartition
            };
            all_exist &= existing.is_some();
            let (index, error_code) = (partition.index, error_number(code));
            partitions.push(ResetPartitionResult { index, error_code, ..Default::default() });
            targets.extend(existing.map(|topic| ResetTarget {
                partition: TopicPartition::new(Arc::clone(&topic.name), index),
                topic_id: topic.id,
                offset: partition.offset,
                leader_epoch: partition.leader_epoch,
                metadata: Arc::from(partition.metadata.as_deref().unwrap_or_default()),
            }));
        }
        let name = requested.name.clone();
        results.push(ResetTopicResult { name, partitions, ..Default::default() });
    }
    let expected = request.expected_generation;
    let reset = ResetRequest {
        group: Arc::from(&*request.group_id),
        token: Arc::from(&*request.token),
        mode,
        must_exist: request.must_exist,
        expected_generation: (expected != -1).then_some(expected),
        targets,
    };
    if all_exist {
        return ParsedRequest::Reset(reset);
    }
    // No group reaches this generation, so the probe can only succeed from the journal. A request
    // needs at least one target.
    let placeholder = ResetTarget {
        partition: TopicPartition::new("", 0),
        topic_id: wire::Uuid::ZERO,
        offset: 0,
        leader_epoch: -1,
        metadata: Arc::from(""),
    };
    let probe = ResetRequest {
        targets: vec![placeholder],
        must_exist: true,
        expected_generation: Some(i32::MAX),
        mode: ResetMode::Fail,
        ..reset
    };
    ParsedRequest::Unknown { topics: results, probe }
}

fn to_response(reply: &ResetReply) -> ResetGroupOffsetsResponse {
    let mut topics: Vec<ResetTopicResult> = Vec::new();
    for moved in &reply.moves {
        let partition = ResetPartitionResult {
            index: moved.partition.partition,
            previous_offset: moved.from,
            overwritten: reply.overwritten.contains(&moved.partition),
            ..Default::default()
        };
        match topics.last_mut() {
            Some(topic) if topic.name == *moved.partition.topic => {
                topic.partitions.push(partition);
            }
            _ => topics.push(ResetTopicResult {
                name: Str::from(&*moved.partition.topic),
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    ResetGroupOffsetsResponse {
        already_done: reply.already_done,
        generation: reply.generation,
        topics,
        ..Default::default()
    }
}
