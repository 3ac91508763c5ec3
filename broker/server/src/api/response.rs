//! Encodes responses, and records each request's duration and errors in metrics and traces.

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
    pub(super) fn respond<R: Response>(&self, mut response: R) -> Reply {
        response.set_throttle_time(self.throttle_time_ms());
        self.encode_response(&response, Duration::ZERO)
    }

    /// Records and encodes a response. `wait_time` is how long the request waited intentionally, as
    /// in a long poll.
    pub(super) fn encode_response<R: Response>(&self, response: &R, wait_time: Duration) -> Reply {
        let is_not_controller = |code: i16| code == error_number(ErrorCode::NotController);
        if CONTROLLER.contains(&self.key) && response.error_codes().any(is_not_controller) {
            // The request will be retried on the active controller, and is recorded when it gets
            // its final response.
            return Reply::NotController;
        }
        self.record_completion(response.error_codes(), wait_time);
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

#[cfg(test)]
mod tests {
    use wire::offset_commit::response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
    use wire::{ErrorCode, OffsetCommitResponse, Response};

    use super::{FailureClass, classify_error};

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
        let worst = response.error_codes().filter_map(classify_error).max();
        assert_eq!(worst, Some(FailureClass::Refused));
    }
}
