//! Encodes responses, and records each request's duration and errors in metrics and traces.

use std::iter::{empty, once};
use std::time::Duration;

use broker_base::metrics::FailureClass;
use broker_base::net::Reply;
use broker_base::trace::{self, Outcome, Span};
use wire::{ApiKey, ErrorCode, Response};

use super::context::RequestContext;
use super::{CONTROLLER, encode, error_number};

/// APIs that wait for other clients to join a group, or for a metadata change. Their latency says
/// nothing about this broker.
const LONG_WAIT_APIS: [ApiKey; 4] =
    [ApiKey::JoinGroup, ApiKey::SyncGroup, ApiKey::FetchMetadata, ApiKey::WatchMetadata];

impl RequestContext {
    /// Counts the request as invalid and closes its connection.
    pub(super) fn reject(&self, reason: String) -> Reply {
        self.replicas().counters().requests.record_failure(self.key, FailureClass::Unreadable);
        Reply::Close(reason)
    }

    /// Like [`Self::encode_response`], with the throttle time set.
    pub(super) fn respond<R: Response + ErrorCodes>(&self, mut response: R) -> Reply {
        response.set_throttle_time(self.throttle_time_ms());
        self.encode_response(&response, Duration::ZERO)
    }

    /// Records and encodes a response. `wait_time` is how long the request waited intentionally, as
    /// in a long poll.
    pub(super) fn encode_response<R: Response + ErrorCodes>(
        &self,
        response: &R,
        wait_time: Duration,
    ) -> Reply {
        let is_not_controller = |code: i16| code == error_number(ErrorCode::NotController);
        if CONTROLLER.contains(&self.key) && response.codes().any(is_not_controller) {
            // The request will be retried on the active controller, and is recorded when it gets
            // its final response.
            return Reply::NotController;
        }
        self.record_completion(response.codes(), wait_time);
        encode(response, self.version, self.correlation_id)
    }

    /// Records a completed request with these error codes.
    pub(super) fn record_completion(
        &self,
        codes: impl IntoIterator<Item = i16>,
        wait_time: Duration,
    ) {
        let requests = &self.replicas().counters().requests;
        let worst = codes.into_iter().filter_map(|code| Some((classify_error(code)?, code))).max();
        let mut outcome = Outcome { wait_time: self.elapsed(), ..Outcome::default() };
        if let Some((failure, code)) = worst {
            requests.record_failure(self.key, failure);
            outcome.error = ErrorCode::from_number(code);
            outcome.is_failed = failure == FailureClass::Failed;
        }
        if !LONG_WAIT_APIS.contains(&self.key) {
            (outcome.duration, outcome.wait_time) =
                (outcome.wait_time.saturating_sub(wait_time), wait_time);
            requests.record_duration(self.key, outcome.duration);
        }
        self.end_trace(outcome);
    }

    /// Ends the trace of a forwarded request, which the other broker has counted in its metrics.
    pub(super) fn record_forwarded(&self) {
        self.end_trace(Outcome { duration: self.elapsed(), ..Outcome::default() });
    }

    fn elapsed(&self) -> Duration {
        self.node().world.clock.tick().saturating_sub(self.received_at)
    }

    fn end_trace(&self, outcome: Outcome) {
        self.shard().tracer.end(self.trace, outcome, self.context.apis.collector.get(), || Span {
            trace: self.trace,
            parent_id: self.parent_id,
            api: self.key,
            version: self.version,
            correlation_id: self.correlation_id,
            client_id: trace::client_id(self.client_id.as_ref()),
            peer: self.context.peer,
            started_at: self.received_at,
            outcome,
        });
    }
}

/// Classifies an error code. Returns `None` for success.
fn classify_error(code: i16) -> Option<FailureClass> {
    let Some(code) = ErrorCode::from_number(code) else { return Some(FailureClass::Failed) };
    match code {
        ErrorCode::None => None,
        ErrorCode::UnknownServerError
        | ErrorCode::KafkaStorageError
        | ErrorCode::RequestTimedOut
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::BrokerNotAvailable => Some(FailureClass::Failed),
        // These are normal steps in a rebalance or in replication.
        ErrorCode::RebalanceInProgress
        | ErrorCode::MemberIdRequired
        | ErrorCode::StaleMemberEpoch
        | ErrorCode::OffsetMovedToTieredStorage => Some(FailureClass::Retriable),
        code if code.is_retriable() => Some(FailureClass::Retriable),
        _ => Some(FailureClass::Refused),
    }
}

/// Access to the error codes of a response.
pub(super) trait ErrorCodes {
    /// Returns all error codes, including `NONE`.
    fn codes(&self) -> impl Iterator<Item = i16>;

    /// Sets the throttle time, if the response has the field.
    fn set_throttle_time(&mut self, _ms: i32) {}
}

/// Iterates over the error codes at the end of a path of list fields.
macro_rules! error_codes_at_path {
    ($it:expr;) => { once($it.error_code) };
    ($it:expr; $field:ident $($rest:ident)*) => {
        $it.$field.iter().flat_map(|it| error_codes_at_path!(it; $($rest)*))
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

/// Implements [`ErrorCodes`] from the paths to each response's error codes. `[]` is the top level.
macro_rules! codes {
    ($($response:ident { $([$($field:ident)*])+ $($flag:ident)? })*) => {
        $(impl ErrorCodes for wire::$response {
            fn codes(&self) -> impl Iterator<Item = i16> {
                empty()$(.chain(error_codes_at_path!(self; $($field)*)))+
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
    CreateDelegationTokenResponse { [] }
    RenewDelegationTokenResponse { [] }
    ExpireDelegationTokenResponse { [] }
    DescribeDelegationTokenResponse { [] }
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
    DescribeTrafficResponse { [] no_throttle_time }
    ForgetBrokerResponse { [] no_throttle_time }
    BalanceClusterResponse { [] no_throttle_time }
    AlterMirrorResponse { [] no_throttle_time }
    DescribeMirrorsResponse { [] no_throttle_time }
    DescribeOwnersResponse { [] no_throttle_time }
    AlterOwnersResponse { [] no_throttle_time }
    ListDeletedTopicsResponse { [] no_throttle_time }
    AlterDeletedTopicResponse { [] no_throttle_time }
    SyncMirrorResponse { [] no_throttle_time }
    QuorumMessageResponse { [] no_throttle_time }
    FetchMetadataResponse { [] no_throttle_time }
    EnvelopeResponse { [] no_throttle_time }
    BrokerRegistrationResponse { [] }
    BrokerHeartbeatResponse { [] }
    AlterPartitionResponse { [] [topics partitions] }
    AllocateProducerIdsResponse { [] }
    CommitTierResponse { [] no_throttle_time }
    DescribeReplicaLogsResponse { [] no_throttle_time }
    PrepareHandoverResponse { [] no_throttle_time }
    FetchSchemasResponse { [] no_throttle_time }
    SchemaRegistryResponse { [] no_throttle_time }
}

impl ErrorCodes for wire::AddPartitionsToTxnResponse {
    fn codes(&self) -> impl Iterator<Item = i16> {
        let batched = self.results_by_transaction.iter().flat_map(|it| &it.topic_results);
        let topics = batched.chain(&self.results_by_topic_v3_and_below);
        let partitions = topics.flat_map(|topic| &topic.results_by_partition);
        once(self.error_code).chain(partitions.map(|it| it.partition_error_code))
    }

    throttle_time!();
}

impl ErrorCodes for wire::ShareFetchResponse {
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

    use super::{ErrorCodes, FailureClass, classify_error};

    #[test]
    fn response_is_classified_by_its_most_severe_code() {
        let classify = |code: ErrorCode| classify_error(code.number());
        assert_eq!(classify(ErrorCode::None), None);
        assert_eq!(classify(ErrorCode::NotLeaderOrFollower), Some(FailureClass::Retriable));
        assert_eq!(classify(ErrorCode::InvalidTopic), Some(FailureClass::Refused));
        assert_eq!(classify(ErrorCode::NotEnoughReplicas), Some(FailureClass::Failed));
        assert_eq!(
            classify_error(9999),
            Some(FailureClass::Failed),
            "an unknown code is a failure"
        );

        let partition = |code: ErrorCode| OffsetCommitResponsePartition {
            error_code: code.number(),
            ..Default::default()
        };
        let codes = [ErrorCode::None, ErrorCode::RebalanceInProgress, ErrorCode::InvalidRequest];
        let topics = codes.map(|code| OffsetCommitResponseTopic {
            partitions: vec![partition(ErrorCode::None), partition(code)],
            ..Default::default()
        });
        let response = OffsetCommitResponse { topics: topics.into(), ..Default::default() };
        let worst = response.codes().filter_map(classify_error).max();
        assert_eq!(worst, Some(FailureClass::Refused));
    }
}
