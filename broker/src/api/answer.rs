//! Answers are written here, counted and traced: how long their requests took, and how they ended.

use std::iter::{empty, once};
use std::time::Duration;

use wire::{ApiKey, ErrorCode, Response};

use super::context::RequestContext;
use super::{CONTROLLER, encode, number};
use crate::metrics::Failure;
use crate::net::Reply;
use crate::trace::{self, Outcome, Span};

/// These take as long as others do, who are to join a group, or to change something: that says nothing of this broker.
const WAITING_FOR_OTHERS: [ApiKey; 4] =
    [ApiKey::JoinGroup, ApiKey::SyncGroup, ApiKey::FetchMetadata, ApiKey::WatchMetadata];

impl RequestContext {
    /// Counts the request as invalid and closes its connection.
    pub(super) fn reject(&self, reason: String) -> Reply {
        self.replicas().counts().requests.failed(self.key, Failure::Unreadable);
        Reply::Close(reason)
    }

    /// As [`Self::answer`], with the throttle time set.
    pub(super) fn respond<R: Response + Codes>(&self, mut response: R) -> Reply {
        response.set_throttle_time(self.throttle_time_ms());
        self.answer(&response, Duration::ZERO)
    }

    /// The answer as the connection sends it. For so long its request `waited` for what is not there yet.
    pub(super) fn answer<R: Response + Codes>(&self, response: &R, waited: Duration) -> Reply {
        let is_not_it = |code: i16| code == number(ErrorCode::NotController);
        if CONTROLLER.contains(&self.key) && response.codes().any(is_not_it) {
            // The request goes on, and is counted once it is answered.
            return Reply::NotController;
        }
        self.count(response.codes(), waited);
        encode(response, self.version, self.correlation_id)
    }

    /// The request is done, with these error codes.
    pub(super) fn count(&self, codes: impl IntoIterator<Item = i16>, waited: Duration) {
        let requests = &self.replicas().counts().requests;
        let worst = codes.into_iter().filter_map(|code| Some((failure(code)?, code))).max();
        let mut outcome = Outcome { waited: self.age(), ..Outcome::default() };
        if let Some((failure, code)) = worst {
            requests.failed(self.key, failure);
            outcome.error = ErrorCode::from_number(code);
            outcome.is_failed = failure == Failure::Failed;
        }
        if !WAITING_FOR_OTHERS.contains(&self.key) {
            (outcome.took, outcome.waited) = (outcome.waited.saturating_sub(waited), waited);
            requests.took(self.key, outcome.took);
        }
        self.end(outcome);
    }

    /// Another broker has answered the request, and counted it.
    pub(super) fn was_passed_on(&self) {
        self.end(Outcome { took: self.age(), ..Outcome::default() });
    }

    fn age(&self) -> Duration {
        self.node().world.clock.tick().saturating_sub(self.began)
    }

    fn end(&self, outcome: Outcome) {
        self.shard().tracer.end(self.trace, outcome, self.context.apis.collector.get(), || Span {
            trace: self.trace,
            parent_id: self.parent_id,
            api: self.key,
            version: self.version,
            correlation_id: self.correlation_id,
            client_id: trace::client_id(self.client_id.as_ref()),
            peer: self.context.peer,
            began: self.began,
            outcome,
        });
    }
}

/// What kind of failure a code tells of, if of any.
fn failure(code: i16) -> Option<Failure> {
    let Some(code) = ErrorCode::from_number(code) else { return Some(Failure::Failed) };
    match code {
        ErrorCode::None => None,
        ErrorCode::UnknownServerError
        | ErrorCode::KafkaStorageError
        | ErrorCode::RequestTimedOut
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::BrokerNotAvailable => Some(Failure::Failed),
        // Steps of joining a group, and of a follower's way.
        ErrorCode::RebalanceInProgress
        | ErrorCode::MemberIdRequired
        | ErrorCode::StaleMemberEpoch
        | ErrorCode::OffsetMovedToTieredStorage => Some(Failure::Retriable),
        code if code.is_retriable() => Some(Failure::Retriable),
        _ => Some(Failure::Refused),
    }
}

/// An answer's error codes.
pub(super) trait Codes {
    /// All of them, also those that say that there is none.
    fn codes(&self) -> impl Iterator<Item = i16>;

    /// Sets the throttle time, if the response has the field.
    fn set_throttle_time(&mut self, _ms: i32) {}
}

/// The codes at the end of a path of fields, each of which is a list.
macro_rules! along {
    ($it:expr;) => { once($it.error_code) };
    ($it:expr; $field:ident $($rest:ident)*) => {
        $it.$field.iter().flat_map(|it| along!(it; $($rest)*))
    };
}

macro_rules! throttle_time {
    () => {
        fn set_throttle_time(&mut self, ms: i32) {
            self.throttle_time_ms = ms;
        }
    };
    (no_throttle_time) => {};
}

/// Where each answer has its codes: `[]` is at the top.
macro_rules! codes {
    ($($response:ident { $([$($field:ident)*])+ $($flag:ident)? })*) => {
        $(impl Codes for wire::$response {
            fn codes(&self) -> impl Iterator<Item = i16> {
                empty()$(.chain(along!(self; $($field)*)))+
            }

            throttle_time!($($flag)?);
        })*
    };
}

codes! {
    ProduceResponse { [responses partition_responses] }
    FetchResponse { [] [responses partitions] }
    ListOffsetsResponse { [topics partitions] }
    ListTimestampsResponse { [topics partitions] no_throttle_time }
    OffsetForLeaderEpochResponse { [topics partitions] }
    DeleteRecordsResponse { [topics partitions] }
    TendTierResponse { [] no_throttle_time }
    FindCoordinatorResponse { [] [coordinators] }
    JoinGroupResponse { [] }
    SyncGroupResponse { [] }
    HeartbeatResponse { [] }
    LeaveGroupResponse { [] [members] }
    ConsumerGroupHeartbeatResponse { [] }
    ConsumerGroupDescribeResponse { [groups] }
    StreamsGroupHeartbeatResponse { [] }
    StreamsGroupDescribeResponse { [groups] }
    DescribeGroupsResponse { [groups] }
    ListGroupsResponse { [] }
    DeleteGroupsResponse { [results] }
    ResetGroupOffsetsResponse { [] [topics partitions] }
    OffsetCommitResponse { [topics partitions] }
    OffsetFetchResponse { [] [topics partitions] [groups] [groups topics partitions] }
    OffsetDeleteResponse { [] [topics partitions] }
    InitProducerIdResponse { [] }
    AddOffsetsToTxnResponse { [] }
    EndTxnResponse { [] }
    WriteTxnMarkersResponse { [markers topics partitions] no_throttle_time }
    TxnOffsetCommitResponse { [topics partitions] }
    DescribeTransactionsResponse { [transaction_states] }
    ListTransactionsResponse { [] }
    ShareGroupHeartbeatResponse { [] }
    ShareGroupDescribeResponse { [groups] }
    ShareAcknowledgeResponse { [] [responses partitions] }
    DescribeShareGroupOffsetsResponse { [groups] [groups topics partitions] }
    AlterShareGroupOffsetsResponse { [] [responses partitions] }
    DeleteShareGroupOffsetsResponse { [] [responses] }
    ReadShareGroupStateResponse { [results partitions] no_throttle_time }
    WriteShareGroupStateResponse { [results partitions] no_throttle_time }
    DescribeLogDirsResponse { [] [results] }
    DescribeConfigsResponse { [results] }
    ApiVersionsResponse { [] }
    MetadataResponse { [] [topics] }
    DescribeClusterResponse { [] }
    DescribeAclsResponse { [] }
    CreateAclsResponse { [results] }
    DeleteAclsResponse { [filter_results] }
    DescribeClientQuotasResponse { [] }
    DescribeUserScramCredentialsResponse { [] [results] }
    AlterClientQuotasResponse { [entries] }
    AlterUserScramCredentialsResponse { [results] }
    SaslHandshakeResponse { [] no_throttle_time }
    SaslAuthenticateResponse { [] no_throttle_time }
    DescribeProducersResponse { [topics partitions] }
    ListConfigResourcesResponse { [] }
    GetTelemetrySubscriptionsResponse { [] }
    PushTelemetryResponse { [] }
    DescribeTopicPartitionsResponse { [topics] }
    AlterReplicaLogDirsResponse { [results partitions] }
    ValidateConfigResponse { [] no_throttle_time }
    WatchMetadataResponse { [] no_throttle_time }
    CreateTopicsResponse { [topics] }
    DeleteTopicsResponse { [responses] }
    CreatePartitionsResponse { [results] }
    ElectLeadersResponse { [] [replica_election_results partition_result] }
    AlterPartitionReassignmentsResponse { [] [responses partitions] }
    ListPartitionReassignmentsResponse { [] }
    AlterConfigsResponse { [responses] }
    IncrementalAlterConfigsResponse { [responses] }
    DescribeQuorumResponse { [] [topics partitions] no_throttle_time }
    AddRaftVoterResponse { [] }
    RemoveRaftVoterResponse { [] }
    UnregisterBrokerResponse { [] }
    UpdateFeaturesResponse { [] [results] }
    RestartCheckResponse { [] no_throttle_time }
    DisruptionLeaseResponse { [] no_throttle_time }
    DrainBrokerResponse { [] no_throttle_time }
    CordonBrokerResponse { [] no_throttle_time }
    DescribeBrokersResponse { [] no_throttle_time }
    ForgetBrokerResponse { [] no_throttle_time }
    BalanceClusterResponse { [] no_throttle_time }
    QuorumMessageResponse { [] no_throttle_time }
    FetchMetadataResponse { [] no_throttle_time }
    EnvelopeResponse { [] no_throttle_time }
    BrokerRegistrationResponse { [] }
    BrokerHeartbeatResponse { [] }
    AlterPartitionResponse { [] [topics partitions] }
    AllocateProducerIdsResponse { [] }
    CommitTierResponse { [] no_throttle_time }
    DescribeReplicaLogsResponse { [] no_throttle_time }
    FetchSchemasResponse { [] no_throttle_time }
    SchemaRegistryResponse { [] no_throttle_time }
}

impl Codes for wire::AddPartitionsToTxnResponse {
    fn codes(&self) -> impl Iterator<Item = i16> {
        let batched = self.results_by_transaction.iter().flat_map(|it| &it.topic_results);
        let topics = batched.chain(&self.results_by_topic_v3_and_below);
        let partitions = topics.flat_map(|topic| &topic.results_by_partition);
        once(self.error_code).chain(partitions.map(|it| it.partition_error_code))
    }

    throttle_time!();
}

impl Codes for wire::ShareFetchResponse {
    fn codes(&self) -> impl Iterator<Item = i16> {
        let partitions = self.responses.iter().flat_map(|topic| &topic.partitions);
        once(self.error_code)
            .chain(partitions.flat_map(|it| [it.error_code, it.acknowledge_error_code]))
    }
}

#[cfg(test)]
mod tests {
    use wire::offset_commit::response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
    use wire::{ErrorCode, OffsetCommitResponse};

    use super::{Codes, Failure, failure};

    #[test]
    fn an_answer_ends_as_its_worst_code() {
        let of = |code: ErrorCode| failure(code.number());
        assert_eq!(of(ErrorCode::None), None);
        assert_eq!(of(ErrorCode::NotLeaderOrFollower), Some(Failure::Retriable));
        assert_eq!(of(ErrorCode::InvalidTopic), Some(Failure::Refused));
        assert_eq!(of(ErrorCode::NotEnoughReplicas), Some(Failure::Failed));
        assert_eq!(failure(9999), Some(Failure::Failed), "nobody knows what it means");

        let partition = |code: ErrorCode| OffsetCommitResponsePartition {
            error_code: code.number(),
            ..Default::default()
        };
        let codes = [ErrorCode::None, ErrorCode::RebalanceInProgress, ErrorCode::InvalidRequest];
        let topics = codes.map(|code| OffsetCommitResponseTopic {
            partitions: vec![partition(ErrorCode::None), partition(code)],
            ..Default::default()
        });
        let answer = OffsetCommitResponse { topics: topics.into(), ..Default::default() };
        let worst = answer.codes().filter_map(failure).max();
        assert_eq!(worst, Some(Failure::Refused));
    }
}
