//! Replaces damaged logs by the healthy ones of other replicas.
//!
//! ```text
//! a read meets a damaged batch ──┬► Partition::found_damage ─┐
//! a log claims an epoch to come ─┘                           │
//! a start finds a damaged log ───────────────────────────────┴► AlterPartition: nobody, for this log
//!                                                                               │ others have the records
//!                                   copied again ◄── cut, or set aside ◄────────┘
//! ```
//!
//! First the controller takes away its standing, from a leader once it knows who leads in its place: who must not lead,
//! and counts for no watermark, may lose records. Where nobody else has any the log stays as it is; what is not damaged is still served.
//!
//! Of a log that cannot even be opened nothing is: it gives up its standing all the same, so that nobody leads, which is
//! counted, and a person can choose another replica. Until one leads it stays as it is, too (`replica_manager/apply_metadata.rs`).

use std::rc::Rc;
use std::time::Duration;

use engine::metadata::AlterPartition;
use engine::{BrokerId, LeaderEpoch};
use wire::alter_partition::request::{PartitionData, TopicData};
use wire::{AlterPartitionRequest, AlterPartitionResponse, ErrorCode};

use crate::controller_client::{BrokerLifecycle, ControllerChannel};
use crate::ids::PartitionId;
use crate::metadata::State;
use crate::partition::PartitionRef;
use crate::replica_manager::{LogDamage, ReplicaManager, truncate_logs};
use crate::router::Router;

/// Pause before the controller is asked again, and between two looks at what has come of it.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);
/// How long the controller may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// What the controller is told of a damaged log.
struct CorruptReplica {
    id: PartitionId,
    /// This broker knows who leads in this epoch.
    leader_epoch: LeaderEpoch,
    damage: LogDamage,
}

impl CorruptReplica {
    /// One that is not open. `None` if the controller does not count on it, or nobody else could have the records.
    fn for_unopened(
        state: &State,
        broker_id: BrokerId,
        (id, damage): (PartitionId, LogDamage),
    ) -> Option<Self> {
        let partition_state = state.image.topic_by_id(id.topic)?.partition(id.index)?;
        let is_relied_on = partition_state.relies_on(broker_id);
        let leader_epoch = partition_state.leader_epoch;
        let should_report =
            is_relied_on && (partition_state.replicas.len() > 1 || damage == LogDamage::Shortened);
        should_report.then_some(Self { id, leader_epoch, damage })
    }
}

/// Has the controller take away this broker's standing in partitions. `false` if it has to be asked again; what came of it
/// is told by the metadata.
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

/// Whether this broker or the controller has yet to hear who leads a partition.
fn is_outdated(response: &AlterPartitionResponse) -> bool {
    let outdated = [ErrorCode::FencedLeaderEpoch, ErrorCode::NotController].map(ErrorCode::number);
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|data| outdated.contains(&data.error_code))
}

/// At the start, before this broker may lead: logs that could not be opened, or lost an end that they should
/// have, have no standing.
pub(crate) async fn resign_at_startup(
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

/// Replaces what reads have found damaged, for ever; and gives up what cannot be opened and got a standing all the same, for
/// somebody has chosen it.
pub(crate) async fn replace_corrupt_replicas(
    replicas: Rc<ReplicaManager>,
    channel: ControllerChannel,
) {
    loop {
        replicas.corruption_found.notified().await;
        loop {
            let corrupt: Vec<PartitionRef> = replicas
                .open_partitions()
                .into_iter()
                .filter(|partition| partition.borrow().needs_refetch())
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
                corrupt.iter().filter(|it| it.borrow().should_resign()).map(to_corrupt_replica),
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
