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
const PAUSE: Duration = Duration::from_millis(200);
/// How long the controller may take.
const TIMEOUT: Duration = Duration::from_secs(2);

/// What the controller is told of a damaged log.
struct Damaged {
    id: PartitionId,
    /// This broker knows who leads in this epoch.
    leader_epoch: LeaderEpoch,
    damage: LogDamage,
}

impl Damaged {
    /// One that is not open. `None` if the controller does not count on it, or nobody else could have the records.
    fn of(state: &State, me: BrokerId, (id, damage): (PartitionId, LogDamage)) -> Option<Self> {
        let place = state.image.topic_by_id(id.topic)?.partition(id.index)?;
        let has_standing = place.relies_on(me);
        let leader_epoch = place.leader_epoch;
        let is_told = has_standing && (place.replicas.len() > 1 || damage == LogDamage::Shortened);
        is_told.then_some(Self { id, leader_epoch, damage })
    }
}

/// Has the controller take away this broker's standing in partitions. `false` if it has to be asked again; what came of it
/// is told by the metadata.
async fn give_up(
    membership: &BrokerLifecycle,
    channel: &ControllerChannel,
    damaged: &[Damaged],
) -> bool {
    let topics = damaged.iter().map(|Damaged { id, leader_epoch, damage }| {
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
        broker_id: membership.node.id.0,
        broker_epoch: membership.epoch(),
        topics: topics.collect(),
        ..Default::default()
    };
    match channel.ask(request, TIMEOUT).await {
        Ok(answer) => answer.error_code == 0 && !is_outdated(&answer),
        Err(error) => {
            tracing::debug!(%error, "cannot report corrupt replicas to the controller; will retry");
            false
        }
    }
}

/// Whether this broker or the controller has yet to hear who leads a partition.
fn is_outdated(answer: &AlterPartitionResponse) -> bool {
    let outdated = [ErrorCode::FencedLeaderEpoch, ErrorCode::NotController].map(ErrorCode::number);
    let mut partitions = answer.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.any(|data| outdated.contains(&data.error_code))
}

/// At the start, before this broker may lead: logs that could not be opened, or lost an end that they should
/// have, have no standing.
pub(crate) async fn give_up_at_start(
    membership: &BrokerLifecycle,
    router: &Router<ReplicaManager>,
    channel: &ControllerChannel,
) {
    let mut found = Vec::new();
    for index in 0..router.len() {
        found.extend(
            router
                .shard(index)
                .call(|replicas| replicas.damaged_at_start())
                .await
                .unwrap_or_default(),
        );
    }
    loop {
        let state = membership.node.state();
        let damaged = found.iter().filter_map(|one| Damaged::of(&state, membership.node.id, *one));
        let damaged: Vec<Damaged> = damaged.collect();
        if damaged.is_empty() || give_up(membership, channel, &damaged).await {
            return;
        }
        membership.node.world.clock.sleep(PAUSE).await;
    }
}

/// Replaces what reads have found damaged, for ever; and gives up what cannot be opened and got a standing all the same, for
/// somebody has chosen it.
pub(crate) async fn replace_damaged(replicas: Rc<ReplicaManager>, channel: ControllerChannel) {
    loop {
        replicas.damage_found.notified().await;
        loop {
            let damaged: Vec<PartitionRef> = replicas
                .open_partitions()
                .into_iter()
                .filter(|partition| partition.borrow().is_damaged())
                .collect();
            let state = replicas.node.state();
            let unreadable = replicas.unreadable().into_iter();
            let mut may: Vec<Damaged> = unreadable
                .filter_map(|id| Damaged::of(&state, replicas.node.id, (id, LogDamage::Unreadable)))
                .collect();
            if damaged.is_empty() && may.is_empty() {
                break;
            }
            let known = |partition: &PartitionRef| {
                let partition = partition.borrow();
                let leader_epoch = partition.leader_epoch();
                Damaged { id: partition.id(), leader_epoch, damage: LogDamage::Corrupt }
            };
            may.extend(damaged.iter().filter(|it| it.borrow().may_give_up()).map(known));
            if !may.is_empty() {
                give_up(&replicas.membership, &channel, &may).await;
            }
            let due = damaged.into_iter().filter(|partition| partition.borrow_mut().cut_damage());
            truncate_logs(&replicas, due.collect());
            replicas.node.world.clock.sleep(PAUSE).await;
        }
    }
}
