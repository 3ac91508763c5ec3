//! Handles DescribeQuorum (API key 55): lists the voters and observers of the metadata quorum, with
//! their progress.
//!
//! As in Kafka, offsets are positions in the quorum's log. A voter's last caught-up time is
//! reported only while it is caught up, and is then the time of its last acknowledgement. The other
//! brokers are observers, and the leader derives their lag from their heartbeats.

use std::sync::Arc;

use broker_base::metadata::State;
use broker_cluster::quorum::{Progress, VoterProgress};
use engine::BrokerId;
use engine::metadata::{Broker, Controller, Decision};
use wire::describe_quorum::response::{Listener, Node, PartitionData, ReplicaState, TopicData};
use wire::{DescribeQuorumRequest, DescribeQuorumResponse, ErrorCode, Str, Uuid};

use super::super::context::RequestContext;
use super::super::{error_message, error_number};

/// The topic name of the quorum's log.
const METADATA_TOPIC: &str = "__cluster_metadata";
const METADATA_PARTITION: i32 = 0;
/// The first version with the directory IDs and addresses of voters (KIP-853).
const NODES_SINCE: i16 = 2;

pub(crate) async fn handle(
    ctx: RequestContext,
    request: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    let error_response = |reason: &dyn std::fmt::Display| DescribeQuorumResponse {
        error_code: error_number(ErrorCode::NotLeaderOrFollower),
        error_message: error_message(&reason),
        ..Default::default()
    };
    // Confirm leadership with a no-op controller event, because an isolated node may still believe
    // that it leads.
    let no_op = |_: &Controller<'_>| Decision { records: Vec::new(), reply: () };
    if let Err(error) = ctx.controller().control.decide(no_op).await {
        return error_response(&error);
    }
    let Some(progress) = ctx.controller().quorum.progress().await else {
        return error_response(&"the broker is stopping");
    };
    let now_ms = ctx.node().now().wall_ms;
    let include_nodes = ctx.version >= NODES_SINCE;
    let topics = request.topics.into_iter().map(|topic| {
        let is_metadata_partition =
            |index| *topic.topic_name == *METADATA_TOPIC && index == METADATA_PARTITION;
        let partitions = topic.partitions.iter().map(|partition| match partition.partition_index {
            index if is_metadata_partition(index) => {
                let observers = observers(&ctx, &progress, include_nodes);
                PartitionData { observers, ..describe(&progress, now_ms, include_nodes) }
            }
            index => unknown_partition(index),
        });
        let partitions = partitions.collect();
        TopicData { topic_name: topic.topic_name, partitions, ..Default::default() }
    });
    let topics = topics.collect();
    let state = ctx.state();
    let voters = if include_nodes { &progress.voters[..] } else { &[] };
    let nodes = voters.iter().map(|it| node(&state, it.id));
    DescribeQuorumResponse {
        error_message: None,
        topics,
        nodes: nodes.collect(),
        ..Default::default()
    }
}

fn describe(progress: &Progress, now_ms: i64, include_directories: bool) -> PartitionData {
    let ends = progress.voters.iter().filter_map(|voter| voter.log_end);
    let end = ends.max();
    let voter = |voter: &VoterProgress| {
        let ack_age_ms =
            voter.since_last_ack.and_then(|elapsed| i64::try_from(elapsed.as_millis()).ok());
        let last_ack_ms = ack_age_ms.map_or(-1, |elapsed| now_ms - elapsed);
        ReplicaState {
            replica_id: voter.id.0,
            replica_directory_id: if include_directories { voter.directory } else { Uuid::ZERO },
            log_end_offset: voter.log_end.map_or(-1, offset),
            last_fetch_timestamp: last_ack_ms,
            last_caught_up_timestamp: if voter.log_end == end { last_ack_ms } else { -1 },
            ..Default::default()
        }
    };
    PartitionData {
        partition_index: METADATA_PARTITION,
        error_message: None,
        leader_id: progress.leader.map_or(-1, |leader| leader.0),
        leader_epoch: i32::try_from(progress.term).unwrap_or(i32::MAX),
        high_watermark: offset(progress.high_watermark),
        current_voters: progress.voters.iter().map(voter).collect(),
        ..Default::default()
    }
}

/// Returns the unfenced non-voters. Only the leader knows their progress.
fn observers(
    ctx: &RequestContext,
    progress: &Progress,
    include_directories: bool,
) -> Vec<ReplicaState> {
    if progress.leader != Some(ctx.node().id) {
        return Vec::new();
    }
    let state = ctx.state();
    let broker_versions = ctx.controller().broker_offsets();
    let is_voter = |id| progress.voters.iter().any(|voter| voter.id == id);
    let non_voters = state.image.brokers().filter(|(id, node)| !node.fenced && !is_voter(*id));
    let observer = |(id, broker): (BrokerId, &Arc<Broker>)| {
        let lag = broker_versions.get(&id).map(|version| state.version.saturating_sub(*version));
        ReplicaState {
            replica_id: id.0,
            replica_directory_id: if include_directories { broker.directory } else { Uuid::ZERO },
            log_end_offset: lag.map_or(-1, |lag| log_end(progress.high_watermark, lag)),
            ..Default::default()
        }
    };
    non_voters.map(observer).collect()
}

fn unknown_partition(partition_index: i32) -> PartitionData {
    let code = ErrorCode::UnknownTopicOrPartition;
    PartitionData {
        partition_index,
        error_code: error_number(code),
        error_message: error_message(&code.text()),
        ..Default::default()
    }
}

/// Returns a voter's listeners, which are known once it has registered.
fn node(state: &State, id: BrokerId) -> Node {
    let broker = state.image.broker(id);
    let listeners = broker.iter().flat_map(|broker| &broker.listeners).map(|it| Listener {
        name: Str::from(it.name.as_str()),
        host: Str::from(it.host.as_str()),
        port: it.port,
        ..Default::default()
    });
    Node { node_id: id.0, listeners: listeners.collect(), ..Default::default() }
}

/// Returns the log end offset of a node that is `lag` metadata versions behind. Quorum recovery
/// makes the metadata version jump, so the lag of a node that has not seen the recovery can exceed
/// the log's length.
fn log_end(high_watermark: u64, lag: u64) -> i64 {
    offset(high_watermark.saturating_sub(lag))
}

fn offset(position: u64) -> i64 {
    i64::try_from(position).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::log_end;

    #[test]
    fn log_end_is_zero_if_lag_exceeds_high_watermark() {
        assert_eq!((log_end(70, 0), log_end(70, 3)), (70, 67));
        assert_eq!(log_end(70, 1 << 40), 0);
    }
}
