//! Authorization rules for the transaction APIs.

use wire::ErrorCode;
use wire::acl::Operation::{Alter, Describe, Read, Write};
use wire::acl::ResourceType::{Group, Topic, TransactionalId};
use wire::add_partitions_to_txn::response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use wire::describe_transactions::response::TransactionState;
use wire::txn_offset_commit::response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use wire::write_txn_markers::response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};

use super::{
    AuthorizationResult, CLUSTER_DENIED, GROUP_DENIED, Rule, TOPIC_DENIED, TRANSACTION_DENIED,
    amend, map_to_vec, remove_denied, require,
};
use crate::api::context::RequestContext;
use crate::api::txn::add_partitions_to_txn::BROKERS_SINCE;

impl Rule for wire::AddPartitionsToTxnRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        if ctx.version >= BROKERS_SINCE {
            return require(ctx.is_broker(), || Self::Response {
                error_code: CLUSTER_DENIED,
                ..Default::default()
            });
        }
        let topics = &self.v3_and_below_topics;
        let may_transact = ctx.allows(Write, TransactionalId, &self.v3_and_below_transactional_id);
        if may_transact && topics.iter().all(|topic| ctx.allows(Write, Topic, &topic.name)) {
            return Ok(None);
        }
        let results = map_to_vec(topics, |topic| {
            let partition_error_code =
                match (may_transact, ctx.would_allow(Write, Topic, &topic.name)) {
                    (false, _) => TRANSACTION_DENIED,
                    (true, false) => TOPIC_DENIED,
                    (true, true) => ErrorCode::OperationNotAttempted.number(),
                };
            let result = |index: &i32| AddPartitionsToTxnPartitionResult {
                partition_index: *index,
                partition_error_code,
                ..Default::default()
            };
            AddPartitionsToTxnTopicResult {
                name: topic.name.clone(),
                results_by_partition: map_to_vec(&topic.partitions, result),
                ..Default::default()
            }
        });
        Err(Self::Response { results_by_topic_v3_and_below: results, ..Default::default() })
    }
}

/// The error for a client that may not commit this group's offsets in this transaction.
fn deny_offsets(ctx: &RequestContext, transactional_id: &str, group: &str) -> Option<i16> {
    if !ctx.allows(Write, TransactionalId, transactional_id) {
        return Some(TRANSACTION_DENIED);
    }
    (!ctx.allows(Read, Group, group)).then_some(GROUP_DENIED)
}

impl Rule for wire::AddOffsetsToTxnRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        match deny_offsets(ctx, &self.transactional_id, &self.group_id) {
            Some(error_code) => Err(Self::Response { error_code, ..Default::default() }),
            None => Ok(None),
        }
    }
}

impl Rule for wire::TxnOffsetCommitRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let (state, request_error) =
            (ctx.state(), deny_offsets(ctx, &self.transactional_id, &self.group_id));
        let denied = remove_denied(&mut self.topics, |topic| {
            let error_code = request_error.or_else(|| {
                let name = match state.image.visible_topic_by_id(topic.topic_id) {
                    Some(existing) => &*existing.name,
                    None if topic.topic_id.is_zero() => &*topic.name,
                    None => return Some(ErrorCode::UnknownTopicId.number()),
                };
                (!ctx.allows(Read, Topic, name)).then_some(TOPIC_DENIED)
            })?;
            let partitions = map_to_vec(&topic.partitions, |it| TxnOffsetCommitResponsePartition {
                partition_index: it.partition_index,
                error_code,
                ..Default::default()
            });
            Some(TxnOffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                partitions,
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, _| response.topics.extend(denied))
    }
}

impl Rule for wire::EndTxnRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        require(ctx.allows(Write, TransactionalId, &self.transactional_id), || Self::Response {
            error_code: TRANSACTION_DENIED,
            ..Default::default()
        })
    }
}

impl Rule for wire::WriteTxnMarkersRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        if ctx.would_allow_on_cluster(Alter) || ctx.is_broker() {
            return Ok(None);
        }
        let denied = |index: &i32| WritableTxnMarkerPartitionResult {
            partition_index: *index,
            error_code: CLUSTER_DENIED,
            ..Default::default()
        };
        let markers = map_to_vec(&self.markers, |marker| WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics: map_to_vec(&marker.topics, |topic| WritableTxnMarkerTopicResult {
                name: topic.name.clone(),
                partitions: map_to_vec(&topic.partition_indexes, denied),
                ..Default::default()
            }),
            ..Default::default()
        });
        Err(Self::Response { markers, ..Default::default() })
    }

    /// Audits only the markers from admin tools. Those have transaction version 0, which
    /// coordinators never send.
    fn changes(&self) -> Vec<String> {
        let manual = self.markers.iter().filter(|marker| marker.transaction_version == 0);
        manual.map(|it| format!("end the transaction of producer {}", it.producer_id)).collect()
    }
}

impl Rule for wire::DescribeTransactionsRequest {
    fn authorize(&mut self, ctx: &RequestContext) -> AuthorizationResult<Self::Response> {
        let denied = remove_denied(&mut self.transactional_ids, |id| {
            (!ctx.allows(Describe, TransactionalId, id)).then(|| TransactionState {
                transactional_id: id.clone(),
                error_code: TRANSACTION_DENIED,
                ..Default::default()
            })
        });
        amend(|response: &mut Self::Response, ctx| {
            for state in &mut response.transaction_states {
                state.topics.retain(|it| ctx.would_allow(Describe, Topic, &it.topic));
            }
            response.transaction_states.extend(denied);
        })
    }
}

impl Rule for wire::ListTransactionsRequest {
    fn authorize(&mut self, _: &RequestContext) -> AuthorizationResult<Self::Response> {
        amend(|response: &mut Self::Response, ctx| {
            let listed = &mut response.transaction_states;
            listed.retain(|it| ctx.would_allow(Describe, TransactionalId, &it.transactional_id));
        })
    }
}
