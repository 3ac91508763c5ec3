//! Reads and writes share partition state at the share group's coordinator, on this broker or
//! another.

use std::rc::Rc;

use broker_base::ids::PartitionId;
use engine::share::{ShareError, Snapshot};
use wire::queue::JobTotals;
use wire::read_share_group_state::request as read;
use wire::write_share_group_state::request as write;
use wire::{
    ErrorCode, ReadShareGroupStateRequest, Str, Tag, TaggedFields, WriteShareGroupStateRequest,
};

use super::SharePartitions;
use super::partition::LedPartition;
use super::peers::check;
use crate::coordinator::group_partition;

/// Returns the partition that stores the group if another broker leads it, or `None` if this broker
/// is the coordinator.
fn remote_coordinator(
    share: &SharePartitions,
    group: &str,
) -> Result<Option<PartitionId>, ErrorCode> {
    let node = &share.replicas.node;
    let id = group_partition(&node.state(), group).ok_or(ErrorCode::GroupIdNotFound)?;
    Ok((node.leader_of(id) != Some(node.id)).then_some(id))
}

/// Reads the share partition's state and its version (the state epoch), and fences earlier leaders.
pub(super) async fn claim(
    share: &Rc<SharePartitions>,
    partition: &LedPartition,
) -> Result<(i32, Snapshot), ShareError> {
    let (PartitionId { topic, index }, epoch) = (partition.id, partition.leader_epoch.get());
    let Some(coordinator) = remote_coordinator(share, &partition.group)? else {
        return share
            .groups
            .share_step(&partition.group, move |step| step.claim((topic, index), epoch))
            .await;
    };
    let partitions =
        vec![read::PartitionData { partition: index, leader_epoch: epoch.0, ..Default::default() }];
    let request = ReadShareGroupStateRequest {
        group_id: Str::from(&*partition.group),
        topics: vec![read::ReadStateData { topic_id: topic, partitions, ..Default::default() }],
        ..Default::default()
    };
    let response = share.send_to_leader(coordinator, &request).await?;
    let result = response
        .results
        .iter()
        .flat_map(|it| &it.partitions)
        .next()
        .ok_or(ErrorCode::UnknownServerError)?;
    check(result.error_code, result.error_message.as_ref())?;
    let rows = result
        .state_batches
        .iter()
        .map(|it| (it.first_offset, it.last_offset, it.delivery_state, it.delivery_count));
    let mut snapshot = Snapshot::from_rows(rows).ok_or(ErrorCode::CorruptMessage)?;
    if let Some(totals) = result.unknown.read(Tag::JobTotals, JobTotals::read)? {
        snapshot.totals = totals;
    }
    Ok((result.state_epoch, snapshot))
}

/// Writes the share partition's state as `version`. Safe to retry.
pub(super) async fn store(
    share: &Rc<SharePartitions>,
    partition: &LedPartition,
    version: i32,
    snapshot: &Snapshot,
) -> Result<(), ShareError> {
    let PartitionId { topic, index } = partition.id;
    let Some(coordinator) = remote_coordinator(share, &partition.group)? else {
        let snapshot = snapshot.clone();
        return share
            .groups
            .share_step(&partition.group, move |step| step.store((topic, index), version, snapshot))
            .await;
    };
    let batches =
        snapshot.rows().map(|(first_offset, last_offset, delivery_state, delivery_count)| {
            write::StateBatch {
                first_offset,
                last_offset,
                delivery_state,
                delivery_count,
                ..Default::default()
            }
        });
    let partitions = vec![write::PartitionData {
        partition: index,
        state_epoch: version,
        state_batches: batches.collect(),
        unknown: TaggedFields::with(Tag::JobTotals, |w| snapshot.totals.write(w)),
        ..Default::default()
    }];
    let request = WriteShareGroupStateRequest {
        group_id: Str::from(&*partition.group),
        topics: vec![write::WriteStateData { topic_id: topic, partitions, ..Default::default() }],
        ..Default::default()
    };
    let response = share.send_to_leader(coordinator, &request).await?;
    let result = response
        .results
        .iter()
        .flat_map(|it| &it.partitions)
        .next()
        .ok_or(ErrorCode::UnknownServerError)?;
    check(result.error_code, result.error_message.as_ref())
}
