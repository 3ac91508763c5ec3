//! Moves aside partition directories that belong to no replica of this broker, and deletes them after a week.
//!
//! ```text
//! found at the start ─┬─ of a replica of this broker ──► its log is opened
//!                     └─ of no replica, or no topic ───► set aside
//! a log that is damaged, and copied anew ──────────────► set aside ──► removed after a week
//! ```
//!
//! That a replica was moved to others while this broker was away is no order to delete what is here: a person may have had
//! an empty one lead, and this is the only copy. A missing record is no order either.

use std::sync::Arc;
use std::time::Duration;

use engine::metadata::Image;
use storage::{Checkpoint, DiscoveredPartition, LogDir};
use world::tasks::{Pool, blocking};

use super::LogManager;

/// How long what was set aside stays: long enough for somebody to miss it.
const STRAY_RETENTION_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// How often it is looked whether some of it is to go.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Looks at all folders that a start has found, and sets those aside that are of no replica here. Gives what is known of the
/// logs that stay: the checkpoints do not name the others any more.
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
        // There may be thousands, and the quorum's messages are sent by this thread.
        let work = move || strays.iter().for_each(|discovered| move_aside(&log_dir, discovered));
        blocking(&*logs.node.world.tasks, Pool::Files, work).await;
    }
    checkpoints
}

/// Blocks.
fn move_aside(log_dir: &LogDir, discovered: &DiscoveredPartition) {
    let partition = &discovered.partition;
    match log_dir.mark_as_stray(discovered) {
        Ok(path) => tracing::warn!(
            path = %path.display(),
            "moved a stray partition directory aside; it will be deleted after a week"
        ),
        // Only the checkpoints knew it.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::error!(%partition, %error, "cannot move a stray partition directory aside");
        }
    }
}

/// Looks after what was set aside, for ever.
pub(crate) async fn run_cleanup(logs: Arc<LogManager>) {
    loop {
        delete_expired(&logs).await;
        logs.node.world.clock.sleep(CLEANUP_INTERVAL).await;
    }
}

/// Removes what was set aside long ago. The rest takes room as logs do.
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
