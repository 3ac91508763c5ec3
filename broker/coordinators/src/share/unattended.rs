//! Has leaders load the share partitions that need them although no member fetches.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::share::{CLOSE_EPOCH, OPEN_EPOCH, ShareError};
use wire::share_fetch::request::{FetchPartition, FetchTopic};
use wire::{ShareFetchRequest, Str};

use super::SharePartitions;
use super::peers::check;

/// How often a coordinator looks for them.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// How often a coordinator asks a leader again to load the same share partition.
const RESUME_INTERVAL: Duration = Duration::from_secs(15);

/// Asks partition leaders to load the share partitions that have pending dead letters.
/// Covers the groups that this shard coordinates, and runs forever.
pub async fn load_unattended(share: &Rc<SharePartitions>) {
    let (clock, mut resumed) =
        (&share.replicas.node.world.clock, std::collections::BTreeMap::new());
    loop {
        clock.sleep(SCAN_INTERVAL).await;
        resumed.retain(|_, at| clock.tick() < *at + RESUME_INTERVAL);
        for id in share.groups.partitions() {
            for key in share.groups.unattended(id) {
                if resumed.contains_key(&key) {
                    continue;
                }
                let (group, (topic, index)) = key.clone();
                match load_on_leader(share, group, PartitionId { topic, index }).await {
                    Ok(()) => _ = resumed.insert(key, clock.tick()),
                    Err(error) => tracing::debug!(%error, "cannot load a share partition"),
                }
            }
        }
    }
}

async fn load_on_leader(
    share: &Rc<SharePartitions>,
    group: Arc<str>,
    id: PartitionId,
) -> Result<(), ShareError> {
    let node = &share.replicas.node;
    if node.leader_of(id) == Some(node.id) {
        return share
            .on_owner(id, move |owner| owner.share_partition(id, &group).map(drop))
            .await
            .unwrap_or(Ok(()));
    }
    // A fetch of zero records loads the partition.
    for share_session_epoch in [OPEN_EPOCH, CLOSE_EPOCH] {
        let partitions = vec![FetchPartition { partition_index: id.index, ..Default::default() }];
        let request = ShareFetchRequest {
            group_id: Some(Str::from(&*group)),
            member_id: Some(Str::from(format!("broker-{}", node.id))),
            share_session_epoch,
            topics: vec![FetchTopic { topic_id: id.topic, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response = share.send_to_leader(id, &request).await?;
        check(response.error_code, response.error_message.as_ref())?;
    }
    Ok(())
}
