//! Moves aside partition directories that belong to no replica of this broker, and deletes them
//! after a week, or as soon as their topic is known to be deleted.
//!
//! | Directory | Action |
//! | --- | --- |
//! | Found at startup, and assigned to this broker | Its log is opened |
//! | Found at startup, but unassigned or of an unknown topic | Moved aside |
//! | A compacted log on an older copy of the disk, which another replica has | Moved aside: it may have missed tombstones |
//! | A corrupt log that is replicated again | Moved aside |
//!
//! A directory is not deleted immediately just because its replica was reassigned while this broker
//! was down. An administrator may have elected an empty replica, which makes this the only copy.
//! The same applies to a topic that is missing from the metadata without a record of its deletion.
//! A lack of disk space never shortens the week.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use engine::metadata::{Image, Resource, Topic};
use engine::{BrokerId, TopicId, TopicPartition};
use storage::{Checkpoint, DiscoveredPartition, LogDir, RemovedStray};
use world::sync::lock;
use world::tasks::{Pool, blocking};

use super::LogManager;

/// How long a stray directory is kept, so that an administrator has time to notice missing data.
const STRAY_RETENTION_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// How often to check for stray directories that have expired, or were removed by hand.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(30);

/// Moves aside the directories found at startup that belong to no replica of this broker. Returns
/// the checkpoints of the remaining logs.
pub(crate) async fn move_strays_aside(
    logs: &LogManager,
    state: &State,
    is_rejoining: bool,
) -> Vec<Checkpoint> {
    let image = &state.image;
    let (log_dir, mut checkpoints, mut strays) = (logs.log_dir.clone(), Vec::new(), Vec::new());
    for discovered in log_dir.discovered_partitions() {
        let partition = &discovered.partition;
        let topic = image.topic_by_log_name(&partition.topic);
        let topic = topic.filter(|topic| discovered.may_belong_to(topic.id));
        let is_compacted = |topic: &Arc<Topic>| {
            let overrides = image.config(&Resource::Topic(Arc::clone(&topic.name)));
            state.settings.topic_lenient(&overrides).cleanup_policy.compact
        };
        let is_outdated = is_rejoining
            && topic.is_some_and(is_compacted)
            && has_other_replica(image, partition, logs.node.id);
        match topic.and_then(|topic| topic.partition(partition.partition)) {
            Some(_) if is_outdated => {
                lock(&logs.outdated).insert(partition.clone());
                strays.push(discovered.clone());
            }
            Some(partition_state) if partition_state.replicas.contains(&logs.node.id) => {
                checkpoints.extend(log_dir.stored_checkpoint(partition));
            }
            Some(_) | None => strays.push(discovered.clone()),
        }
    }
    let unmoved = move_aside(logs, strays).await;
    for stray in &unmoved {
        logs.block_dir(&stray.partition);
    }
    *logs.unmoved_strays.lock().expect("the lock is not poisoned") = unmoved;
    checkpoints
}

/// Whether a broker other than `own_id` has all committed records of the partition with this log.
pub fn has_other_replica(image: &Image, log: &TopicPartition, own_id: BrokerId) -> bool {
    let partition = image.topic_by_log_name(&log.topic).and_then(|it| it.partition(log.partition));
    partition.is_some_and(|it| it.isr.iter().chain(&it.elr).any(|id| *id != own_id))
}

/// Returns the directories that could not be moved. A move needs disk space for the records that only the journal has.
pub(crate) async fn move_aside(
    logs: &LogManager,
    mut strays: Vec<DiscoveredPartition>,
) -> Vec<DiscoveredPartition> {
    if strays.is_empty() {
        return strays;
    }
    let log_dir = logs.log_dir.clone();
    let deleted = logs.node.state().image.purged_topics().collect();
    // There may be thousands, and this thread also sends the quorum's messages.
    let work = move || {
        strays.retain(|it| !try_move(&log_dir, it, &deleted));
        strays
    };
    blocking(&*logs.node.world.tasks, Pool::Files, work).await
}

/// Renames one directory, and returns whether its name is free. This blocks on disk I/O.
fn try_move(
    log_dir: &LogDir,
    discovered: &DiscoveredPartition,
    deleted: &BTreeSet<TopicId>,
) -> bool {
    let partition = &discovered.partition;
    let is_deleted = discovered.topic_id.is_some_and(|id| deleted.contains(&id));
    let discarded = if is_deleted { log_dir.discard_journaled(partition) } else { Ok(()) };
    match discarded.and_then(|()| log_dir.mark_as_stray(discovered)) {
        // The cleanup deletes it next, and reports that.
        Ok(_) if is_deleted => {}
        Ok(path) => tracing::warn!(
            path = %path.display(),
            "moved a stray partition directory aside; it will be deleted after a week"
        ),
        // The partition had a checkpoint but no directory.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::error!(%partition, %error, "cannot move a stray partition directory aside");
            return false;
        }
    }
    true
}

/// Periodically deletes expired stray directories. Runs forever.
pub async fn run_cleanup(logs: &Arc<LogManager>) {
    loop {
        // They stay listed until they are moved, in case this task restarts.
        let waiting = lock(&logs.unmoved_strays).clone();
        let unmoved = move_aside(logs, waiting.clone()).await;
        for stray in waiting.iter().filter(|it| !unmoved.contains(it)) {
            lock(&logs.unmoved_strays).retain(|other| other != stray);
            logs.release_dir(&stray.partition);
        }
        delete_expired(logs).await;
        logs.node.world.clock.sleep(CLEANUP_INTERVAL).await;
    }
}

/// Deletes expired stray directories and those of deleted topics. The others count toward the storage limit.
pub(crate) async fn delete_expired(logs: &LogManager) {
    if !logs.log_dir.has_strays() {
        return;
    }
    let (log_dir, now_ms) = (logs.log_dir.clone(), logs.node.retention_time().wall_ms);
    let deleted = logs.node.state().image.purged_topics().collect();
    let work = move || log_dir.remove_strays(now_ms, STRAY_RETENTION_MS, &deleted);
    let strays = blocking(&*logs.node.world.tasks, Pool::Files, work).await;
    logs.storage.set_stray_bytes(strays.remaining_bytes);
    for RemovedStray { path, bytes, is_topic_deleted } in strays.removed {
        let path = path.display();
        if is_topic_deleted {
            tracing::info!(%path, bytes, "deleted a partition directory of a deleted topic");
        } else {
            tracing::warn!(
                %path,
                bytes,
                "deleted a partition directory that was moved aside a week ago"
            );
        }
    }
}
