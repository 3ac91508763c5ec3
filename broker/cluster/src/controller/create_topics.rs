//! Creates topics on the active controller, for clients and for automatic creation.

use broker_base::errors::KafkaCode;
use config::ConfigDescription;
use engine::metadata::{Assignment, CreateTopicError, CreatedTopic, NewTopic};
use wire::create_topics::request::CreatableTopic;
use wire::create_topics::response::{CreatableTopicConfigs, CreatableTopicResult};
use wire::{CreateTopicsRequest, CreateTopicsResponse, Str};

use super::ActiveController;
use crate::node::Node;

/// Creates topics through this node's controller.
pub(crate) async fn create(
    active: &ActiveController,
    request: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let requested: Vec<NewTopic> =
        request.topics.iter().map(|topic| parse(topic, random_topic_id(&active.node))).collect();
    let validate_only = request.validate_only;
    let disks = active.disks();
    let decision = active
        .control
        .decide(move |c| c.topic_creation().create_topics_on(requested, validate_only, &disks));
    let topics = match decision.await {
        Ok(results) => results.into_iter().map(|(name, result)| describe(name, result)).collect(),
        Err(error) => {
            let error_result = |topic: &CreatableTopic| CreatableTopicResult {
                error_code: error.code().number(),
                error_message: Some(Str::from(error.to_string())),
                ..empty(topic.name.clone())
            };
            request.topics.iter().map(error_result).collect()
        }
    };
    CreateTopicsResponse { topics, ..Default::default() }
}

fn parse(topic: &CreatableTopic, random_bits: [u64; 2]) -> NewTopic {
    let assignments = topic
        .assignments
        .iter()
        .map(|it| Assignment { partition: it.partition_index, brokers: it.broker_ids.clone() });
    let configs = topic.configs.iter();
    NewTopic {
        name: topic.name.to_string(),
        partitions: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: assignments.collect(),
        configs: configs
            .map(|it| (it.name.to_string(), it.value.as_ref().map(ToString::to_string)))
            .collect(),
        random_bits,
    }
}

fn empty(name: Str) -> CreatableTopicResult {
    CreatableTopicResult { name, error_message: None, ..Default::default() }
}

fn describe(name: String, result: Result<CreatedTopic, CreateTopicError>) -> CreatableTopicResult {
    let empty = empty(Str::from(name));
    match result {
        Ok(created) => CreatableTopicResult {
            topic_id: created.id,
            num_partitions: created.partitions,
            replication_factor: created.replication_factor,
            configs: Some(created.configs.into_iter().map(describe_config).collect()),
            ..empty
        },
        Err(error) => CreatableTopicResult {
            error_code: error.code().number(),
            error_message: Some(Str::from(error.to_string())),
            ..empty
        },
    }
}

fn describe_config(config: ConfigDescription) -> CreatableTopicConfigs {
    CreatableTopicConfigs {
        name: Str::from_static(config.key),
        value: config.value.map(Str::from),
        read_only: config.read_only,
        config_source: config.source.code(),
        is_sensitive: config.sensitive,
        ..Default::default()
    }
}

/// Two random numbers for a new topic's id.
fn random_topic_id(node: &Node) -> [u64; 2] {
    let rng = &node.world.rng;
    [rng.next_u64("topic-id"), rng.next_u64("topic-id")]
}
