//! Handles ElectLeaders (API key 43): elects leaders for the given partitions, or for all that need
//! it.
//!
//! A successful unclean election describes its outcome in the error message, which Kafka's clients
//! ignore.

use broker_base::errors::KafkaCode;
use broker_cluster::controller::elect_unclean;
use engine::metadata::{ElectLeaderError, Image, RecoveryOutcome};
use wire::elect_leaders::response::{PartitionResult, ReplicaElectionResult};
use wire::private::PREVIEW_UNCLEAN_ELECTION;
use wire::{ElectLeadersRequest, ElectLeadersResponse, ErrorCode, Str};

use super::super::context::RequestContext;
use super::super::error_number;
use super::by_topic::by_topic;

/// The first version with a top-level error code.
const ERROR_SINCE: i16 = 1;

/// An error code and its message.
type Outcome = (ErrorCode, String);
/// The result for each partition. Only an unclean election has a [`RecoveryOutcome`].
type Elections = Vec<((String, i32), Result<Option<RecoveryOutcome>, ElectLeaderError>)>;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let requested: Option<Vec<(String, i32)>> = request.topic_partitions.map(|topics| {
        let partitions = topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|index| (topic.topic.to_string(), *index))
        });
        partitions.collect()
    });
    let elected = elect(&ctx, request.election_type, requested.clone()).await;
    let error = elected.as_ref().map_or_else(|(code, _)| *code, |_| ErrorCode::None);
    let results: Vec<((String, i32), Option<Outcome>)> = match elected {
        Ok(results) => {
            let outcomes = results.into_iter().map(|(partition, result)| {
                let outcome = match result {
                    Ok(recovered) => recovered.map(|it| (ErrorCode::None, it.to_string())),
                    Err(error) => Some((error.code(), error.to_string())),
                };
                (partition, outcome)
            });
            outcomes.collect()
        }
        Err(outcome) => {
            let requested = requested.unwrap_or_default().into_iter();
            requested.map(|partition| (partition, Some(outcome.clone()))).collect()
        }
    };
    let topics = by_topic(results).into_iter().map(|(topic, partitions)| ReplicaElectionResult {
        topic,
        partition_result: partitions.into_iter().map(describe).collect(),
        ..Default::default()
    });
    ElectLeadersResponse {
        error_code: if ctx.version >= ERROR_SINCE { error_number(error) } else { 0 },
        replica_election_results: topics.collect(),
        ..Default::default()
    }
}

async fn elect(
    ctx: &RequestContext,
    election_type: i8,
    requested: Option<Vec<(String, i32)>>,
) -> Result<Elections, Outcome> {
    let decision = match election_type {
        0 => {
            let elected = ctx
                .controller()
                .decide_and_hand_over(move |c| c.replication().elect_preferred_leaders(requested));
            elected.await.map(|results| {
                let state = ctx.node().state();
                let checked = results.into_iter().map(|((topic, index), result)| {
                    let result = result.and_then(|()| check_elected(&state.image, &topic, index));
                    ((topic, index), result.map(|()| None))
                });
                checked.collect()
            })
        }
        1 | PREVIEW_UNCLEAN_ELECTION => {
            let validate_only = election_type == PREVIEW_UNCLEAN_ELECTION;
            let elected =
                elect_unclean(ctx.controller(), &ctx.replicas().router, requested, validate_only);
            elected.await.map(|results| {
                results
                    .into_iter()
                    .map(|(partition, result)| (partition, result.map(Some)))
                    .collect()
            })
        }
        other => {
            let reason = format!("unknown election type {other}");
            return Err((ErrorCode::InvalidRequest, reason));
        }
    };
    decision.map_err(|error| (error.code(), error.to_string()))
}

/// Checks that the handover to the preferred leader is complete.
fn check_elected(image: &Image, topic: &str, index: i32) -> Result<(), ElectLeaderError> {
    let partition = image.topic_or_deleted(topic).and_then(|it| it.partition(index));
    let partition = partition.ok_or(ElectLeaderError::UnknownPartition)?;
    match partition.replicas[0] {
        id if partition.leader == Some(id) => Ok(()),
        id if partition.isr.contains(&id) => Err(ElectLeaderError::CatchingUp { id }),
        id => Err(ElectLeaderError::PreferredNotAvailable { id }),
    }
}

fn describe((partition_id, outcome): (i32, Option<Outcome>)) -> PartitionResult {
    let (code, error_message) = match outcome {
        None => (ErrorCode::None, None),
        Some((code, reason)) => (code, Some(Str::from(reason))),
    };
    PartitionResult {
        partition_id,
        error_code: error_number(code),
        error_message,
        ..Default::default()
    }
}
