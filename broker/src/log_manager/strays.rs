//! Moves aside partition directories that belong to no replica of this broker, and deletes them
//! after a week.
//!
//! | Directory | Action |
//! | --- | --- |
//! | Found at startup, and assigned to this broker | Its log is opened |
//! | Found at startup, but unassigned or of an unknown topic | Moved aside |
//! | A corrupt log that is replicated again | Moved aside |
//!
//! A directory is not deleted immediately just because its replica was reassigned while this broker
//! was down. An administrator may have elected an empty replica, which makes this the only copy.
//! The same applies to a topic that is missing from the metadata.

use std::sync::Arc;
use std::time::Duration;

use engine::metadata::Image;
use storage::{Checkpoint, DiscoveredPartition, LogDir};
use world::tasks::{Pool, blocking};

use super::LogManager;

/// How long a stray directory is kept, so that an administrator has time to notice missing data.
const STRAY_RETENTION_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// How often to check for expired stray directories.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Moves aside the directories found at startup that belong to no replica of this broker. Returns
/// the checkpoints of the remaining logs.
pub(crate) async fn move_strays_aside(logs: &LogManager, image: &Image) -> Vec<Checkpoint> {
    let (log_dir, mut checkpoints, mut strays) = (logs.log_dir.clone(), Vec::new(), Vec::new());
    for discovered in log_dir.discovered_partitions() {
        let partition = &discovered.partition;
        let topic = image.topic(&partition.topic);
        let topic = topic.filter(|topic| discovered.may_belong_to(topic.id));
        match topic.and_then(|topic| topic.partition(partition.partition)) {
            Some(partition_state) if partition_state.replicas.contains(&logs.node.id) => {
                checkpoints.extend(log_dir.stored_checkpoint(partition));
            }
            Some(_) | None => strays.push(discovered.clone()),
        }
    }
    if !strays.is_empty() {
        // There may be thousands, and this thread also sends the quorum's messages.
        let work = move || strays.iter().for_each(|discovered| move_aside(&log_dir, discovered));
        blocking(&*logs.node.world.tasks, Pool::Files, work).await;
    }
    checkpoints
}

/// Renames one directory. This blocks on disk I/O.
fn move_aside(log_dir: &LogDir, discovered: &DiscoveredPartition) {
    let partition = &discovered.partition;
    match log_dir.mark_as_stray(discovered) {
        Ok(path) => tracing::warn!(
            path = %path.display(),
            "moved a stray partition directory aside; it will be deleted after a week"
        ),
        // The partition had a checkpoint but no directory.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::error!(%partition, %error, "cannot move a stray partition directory aside");
        }
    }
}

/// Periodically deletes expired stray directories. Runs forever.
pub(crate) async fn run_cleanup(logs: Arc<LogManager>) {
    loop {
        delete_expired(&logs).await;
        logs.node.world.clock.sleep(CLEANUP_INTERVAL).await;
    }
}

/// Deletes expired stray directories. The remaining ones count toward the storage limit.
pub(crate) async fn delete_expired(logs: &LogManager) {
    if !logs.log_dir.has_strays() {
        return;
    }
    let (log_dir, now_ms) = (logs.log_dir.clone(), logs.node.now().wall_ms);
    let work = move || log_dir.remove_strays(now_ms, STRAY_RETENTION_MS);
    let strays = blocking(&*logs.node.world.tasks, Pool::Files, work).await;
    logs.storage.set_stray_bytes(strays.remaining_bytes);
    for path in strays.removed {
        tracing::info!(
            path = %path.display(),
            "deleted a partition directory that was moved aside a week ago"
        );
    }
}
