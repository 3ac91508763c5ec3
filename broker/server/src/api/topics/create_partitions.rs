//! Handles CreatePartitions (API key 37): adds partitions to existing topics.

use broker_base::errors::KafkaCode;
use engine::metadata::NewPartitions;
use wire::create_partitions::request::CreatePartitionsTopic;
use wire::create_partitions::response::CreatePartitionsTopicResult;
use wire::{CreatePartitionsRequest, CreatePartitionsResponse, Str};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

pub(crate) async fn handle(
    ctx: RequestContext,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let requested: Vec<NewPartitions> = request.topics.iter().map(parse).collect();
    let validate_only = request.validate_only;
    let disks = ctx.controller().disks();
    let decision = ctx
        .controller()
        .control
        .decide(move |c| c.topic_creation().create_partitions_on(requested, validate_only, &disks));
    let results = match decision.await {
        Ok(results) => {
            let results = results.into_iter();
            results.map(|(name, result)| describe(Str::from(name), result.err().as_ref())).collect()
        }
        Err(error) => {
            let names = request.topics.iter().map(|topic| topic.name.clone());
            names.map(|name| describe(name, Some(&error))).collect()
        }
    };
    CreatePartitionsResponse { results, ..Default::default() }
}

fn parse(topic: &CreatePartitionsTopic) -> NewPartitions {
    let assignments = topic.assignments.as_ref();
    NewPartitions {
        topic: topic.name.to_string(),
        count: topic.count,
        assignments: assignments
            .map(|assignments| assignments.iter().map(|it| it.broker_ids.clone()).collect()),
    }
}

fn describe<E>(name: Str, error: Option<&E>) -> CreatePartitionsTopicResult
where
    E: KafkaCode + std::fmt::Display,
{
    CreatePartitionsTopicResult {
        name,
        error_code: error.map_or(0, |error| error_number(error.code())),
        error_message: error.and_then(|error| error_message(error)),
        ..Default::default()
    }
}
