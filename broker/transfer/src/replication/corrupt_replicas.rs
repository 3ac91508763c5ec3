//! Replaces corrupt logs by replicating them again from healthy replicas.
//!
//! 1. A read finds a corrupt batch, a log contains a future leader epoch, or startup finds a
//!    corrupt log.
//! 2. The broker resigns from the partition, by sending an AlterPartition with an empty ISR.
//! 3. If other replicas have the records, the log is truncated or moved aside, and fetched again.
//!
//! Resigning comes first, because only a replica that cannot be elected and does not count toward
//! the high watermark may lose records. A leader resigns once the controller knows its successor.
//! If no other replica has any records, the log is left unchanged and its intact parts are still
//! served.
//!
//! A log that cannot be opened serves nothing. Its replica resigns regardless, so that the
//! partition shows up as leaderless and an administrator can elect another replica. The log is left
//! unchanged until there is a leader (`replica_manager/apply_metadata.rs`).

use std::rc::Rc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::metadata::State;
use broker_cluster::controller_client::{BrokerLifecycle, ControllerChannel};
use broker_replicas::partition::PartitionRef;
use broker_replicas::replica_manager::{LogDamage, ReplicaManager, truncate_logs};
use broker_replicas::router::Router;
use engine::metadata::AlterPartition;
use engine::{BrokerId, LeaderEpoch};
use wire::alter_partition::request::{PartitionData, TopicData};
use wire::{AlterPartitionRequest, AlterPartitionResponse, ErrorCode};

/// The delay before a retry, and between checks of the result.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// The timeout of a request to the controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// A corrupt log, as it is reported to the controller.
struct CorruptReplica {
    id: PartitionId,
    /// The latest leader epoch that this broker knows.
    leader_epoch: LeaderEpoch,
    damage: LogDamage,
}

impl CorruptReplica {
    /// Describes a log that is not open. Returns `None` if the controller does not count on it, or if it is the only
    /// replica and is not merely shortened.
    fn for_unopened(
        state: &State,
        broker_id: BrokerId,
        (id, damage): (PartitionId, LogDamage),
    ) -> Option<Self> {
        let partition_state = state.image.topic_by_id(id.topic)?.partition(id.index)?;
        let leader_epoch = partition_state.leader_epoch;
        let should_report = partition_state.counts_on_log(&state.image, broker_id)
            && (partition_state.replicas.len() > 1 || damage == LogDamage::Shortened);
        should_report.then_some(Self { id, leader_epoch, damage })
    }
}

/// Asks the controller to stop relying on these replicas. Returns `false` if the request must be
/// retried. The outcome arrives through the metadata.
async fn resign(
    lifecycle: &BrokerLifecycle,
    channel: &ControllerChannel,
    corrupt: &[CorruptReplica],
) -> bool {
    let topics = corrupt.iter().map(|CorruptReplica { id, leader_epoch, damage }| {
        let partition = PartitionData {
            partition_index: id.index,
            leader_epoch: leader_epoch.0,
            partition_epoch: match damage {
                LogDamage::Corrupt => 0,
                LogDamage::Shortened => AlterPartition::SHORTENED,
                LogDamage::Unreadable => AlterPartition::UNREADABLE,
            },
            ..Default::default()
        };
        TopicData { topic_id: id.topic, partitions: vec![partition], ..Default::default() }
    });
    let request = AlterPartitionRequest {
        broker_id: lifecycle.node.id.0,
        broker_epoch: lifecycle.epoch(),
        topics: topics.collect(),
        ..Default::default()
    };
    match channel.send(request, REQUEST_TIMEOUT).await {
        Ok(response) => response.error_code == 0 && !is_outdated(&response),
        Err(error) => {
            tracing::debug!(%error, "cannot report corrupt replicas to the controller; will retry");
            false
        }
    }
}

/// Whether this broker or the controller has an outdated view of a partition's leader.
fn is_outdated(response: &AlterPartitionResponse) -> bool {
    let outdated = [ErrorCode::FencedLeaderEpoch, ErrorCode::NotController].map(ErrorCode::number);
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|data| outdated.contains(&data.error_code))
}

/// Resigns from the logs that could not be opened or are shorter than they should be. Runs at
/// startup, before this broker may lead.
pub async fn resign_at_startup(
    lifecycle: &BrokerLifecycle,
    router: &Router<ReplicaManager>,
    channel: &ControllerChannel,
) {
    let mut failed = Vec::new();
    for index in 0..router.len() {
        failed.extend(
            router
                .shard(index)
                .call(|replicas| replicas.damaged_at_start())
                .await
                .unwrap_or_default(),
        );
    }
    loop {
        let state = lifecycle.node.state();
        let corrupt = failed
            .iter()
            .filter_map(|it| CorruptReplica::for_unopened(&state, lifecycle.node.id, *it));
        let corrupt: Vec<CorruptReplica> = corrupt.collect();
        if corrupt.is_empty() || resign(lifecycle, channel, &corrupt).await {
            return;
        }
        lifecycle.node.world.clock.sleep(RETRY_BACKOFF).await;
    }
}

/// Replaces logs that reads have found corrupt. Also resigns from logs that cannot be opened but
/// were elected anyway by an administrator. Runs forever.
pub async fn replace_corrupt_replicas(replicas: Rc<ReplicaManager>, channel: ControllerChannel) {
    loop {
        replicas.corruption_found.notified().await;
        loop {
            let corrupt: Vec<PartitionRef> = replicas
                .open_partitions()
                .into_iter()
                .filter(|partition| partition.borrow().role().needs_refetch())
                .collect();
            let state = replicas.node.state();
            let unreadable = replicas.unreadable().into_iter();
            let mut resigning: Vec<CorruptReplica> = unreadable
                .filter_map(|id| {
                    CorruptReplica::for_unopened(
                        &state,
                        replicas.node.id,
                        (id, LogDamage::Unreadable),
                    )
                })
                .collect();
            if corrupt.is_empty() && resigning.is_empty() {
                break;
            }
            let to_corrupt_replica = |partition: &PartitionRef| {
                let partition = partition.borrow();
                let leader_epoch = partition.leader_epoch();
                CorruptReplica { id: partition.id(), leader_epoch, damage: LogDamage::Corrupt }
            };
            resigning.extend(
                corrupt
                    .iter()
                    .filter(|it| it.borrow().settings().should_resign())
                    .map(to_corrupt_replica),
            );
            if !resigning.is_empty() {
                resign(&replicas.membership, &channel, &resigning).await;
            }
            let due = corrupt
                .into_iter()
                .filter(|partition| partition.borrow_mut().plan_corruption_truncation());
            truncate_logs(&replicas, due.collect());
            replicas.node.world.clock.sleep(RETRY_BACKOFF).await;
        }
    }
}
