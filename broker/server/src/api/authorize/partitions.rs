//! Authorization rules for the APIs that name partitions, and for InitProducerId.

use wire::acl::Operation::{ClusterAction, Delete, Describe, IdempotentWrite, Read, Write};
use wire::acl::ResourceType::{Topic, TransactionalId};

use super::{
    AuthorizationResult, CLUSTER_DENIED, Rule, TOPIC_DENIED, TRANSACTION_DENIED, amend, map_to_vec,
    remove_denied, require,
};
use crate::api::context::RequestContext;

impl Rule for wire::ListOffsetsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::list_offsets::response::{
            ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
        };
        let denied = remove_denied(&mut self.topics, |topic| {
            (!ctx.allows(Describe, Topic, &topic.name)).then(|| ListOffsetsTopicResponse {
                name: topic.name.clone(),
                partitions: map_to_vec(&topic.partitions, |it| ListOffsetsPartitionResponse {
                    partition_index: it.partition_index,
                    error_code: TOPIC_DENIED,
                    ..Default::default()
                }),
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.topics.extend(denied))
    }
}

impl Rule for wire::ListTimestampsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::list_timestamps::response::{
            ListTimestampsPartitionResponse, ListTimestampsTopicResponse,
        };
        let denied = remove_denied(&mut self.topics, |topic| {
            (!ctx.allows(Describe, Topic, &topic.name)).then(|| ListTimestampsTopicResponse {
                name: topic.name.clone(),
                partitions: map_to_vec(&topic.partitions, |it| ListTimestampsPartitionResponse {
                    index: it.index,
                    timestamp: -1,
                    error_code: TOPIC_DENIED,
                    ..Default::default()
                }),
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.topics.extend(denied))
    }
}

impl Rule for wire::OffsetForLeaderEpochRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::offset_for_leader_epoch::response::{EpochEndOffset, OffsetForLeaderTopicResult};
        if ctx.would_allow_on_cluster(ClusterAction) {
            return Ok(None);
        }
        let denied = remove_denied(&mut self.topics, |topic| {
            (!ctx.allows(Describe, Topic, &topic.topic)).then(|| OffsetForLeaderTopicResult {
                topic: topic.topic.clone(),
                partitions: map_to_vec(&topic.partitions, |it| EpochEndOffset {
                    partition: it.partition,
                    error_code: TOPIC_DENIED,
                    ..Default::default()
                }),
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.topics.extend(denied))
    }
}

impl Rule for wire::DeleteRecordsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::delete_records::response::{
            DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
        };
        let denied = remove_denied(&mut self.topics, |topic| {
            (!ctx.allows(Delete, Topic, &topic.name)).then(|| DeleteRecordsTopicResult {
                name: topic.name.clone(),
                partitions: map_to_vec(&topic.partitions, |it| DeleteRecordsPartitionResult {
                    partition_index: it.partition_index,
                    low_watermark: -1,
                    error_code: TOPIC_DENIED,
                    ..Default::default()
                }),
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.topics.extend(denied))
    }

    fn changes(&self) -> Vec<String> {
        map_to_vec(&self.topics, |topic| {
            format!(
                "{} before {:?}",
                topic.name,
                map_to_vec(&topic.partitions, |it| (it.partition_index, it.offset))
            )
        })
    }
}

impl Rule for wire::DescribeProducersRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        use wire::describe_producers::response::{PartitionResponse, TopicResponse};
        let denied = remove_denied(&mut self.topics, |topic| {
            (!ctx.allows(Read, Topic, &topic.name)).then(|| TopicResponse {
                name: topic.name.clone(),
                partitions: map_to_vec(&topic.partition_indexes, |it| PartitionResponse {
                    partition_index: *it,
                    error_code: TOPIC_DENIED,
                    ..Default::default()
                }),
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.topics.extend(denied))
    }
}

impl Rule for wire::InitProducerIdRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let (is_allowed, error_code) = match &self.transactional_id {
            Some(id) => (ctx.allows(Write, TransactionalId, id), TRANSACTION_DENIED),
            None => (
                ctx.may_write_any_topic() || ctx.allows_on_cluster(IdempotentWrite),
                CLUSTER_DENIED,
            ),
        };
        require(is_allowed, || Self::Response {
            error_code,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        })
    }
}
