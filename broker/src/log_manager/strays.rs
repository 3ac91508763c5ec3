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
use storage::{Checkpoint, FoundPartition, LogDir};
use world::tasks::{Pool, blocking};

use super::LogManager;

/// How long what was set aside stays: long enough for somebody to miss it.
const KEPT_MS: i64 = 7 * 24 * 60 * 60 * 1000;
/// How often it is looked whether some of it is to go.
const INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Looks at all folders that a start has found, and sets those aside that are of no replica here. Gives what is known of the
/// logs that stay: the checkpoints do not name the others any more.
pub(crate) async fn sort(logs: &LogManager, image: &Image) -> Vec<Checkpoint> {
    let (log_dir, mut kept, mut strays) = (logs.log_dir.clone(), Vec::new(), Vec::new());
    for found in log_dir.found() {
        let partition = &found.partition;
        let topic = image.topic(&partition.topic);
        let topic = topic.filter(|topic| found.may_belong_to(topic.id));
        match topic.and_then(|topic| topic.partition(partition.partition)) {
            Some(place) if place.replicas.contains(&logs.node.id) => {
                kept.extend(log_dir.remembered(partition));
            }
            Some(_) | None => strays.push(found.clone()),
        }
    }
    if !strays.is_empty() {
        // There may be thousands, and the quorum's messages are sent by this thread.
        let work = move || strays.iter().for_each(|found| set_aside(&log_dir, found));
        blocking(&*logs.node.world.tasks, Pool::Files, work).await;
    }
    kept
}

/// Blocks.
fn set_aside(log_dir: &LogDir, found: &FoundPartition) {
    let partition = &found.partition;
    match log_dir.set_aside(found) {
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
pub(crate) async fn tend(logs: Arc<LogManager>) {
    loop {
        look(&logs).await;
        logs.node.world.clock.sleep(INTERVAL).await;
    }
}

/// Removes what was set aside long ago. The rest takes room as logs do.
pub(crate) async fn look(logs: &LogManager) {
    if !logs.log_dir.has_strays() {
        return;
    }
    let (log_dir, now_ms) = (logs.log_dir.clone(), logs.node.now().wall_ms);
    let work = move || log_dir.remove_strays(now_ms, KEPT_MS);
    let strays = blocking(&*logs.node.world.tasks, Pool::Files, work).await;
    logs.storage.count_aside(strays.bytes);
    for path in strays.removed {
        tracing::info!(
            path = %path.display(),
            "deleted a partition directory that was moved aside a week ago"
        );
    }
}
