//! Writes the checkpoint files for all shards.
//!
//! Deleting segments and truncating logs wait for a checkpoint. One write serves every caller that was waiting
//! when it started to collect offsets.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use storage::Checkpoint;
use tokio::sync::{Mutex, OwnedMutexGuard};
use world::tasks::{Pool, blocking};

use super::ReplicaManager;
use crate::log_manager::LogManager;
use crate::router::Router;

/// What the files say, and who has still to wait.
pub(crate) struct Checkpoints {
    logs: Arc<LogManager>,
    pub(super) router: Router<ReplicaManager>,
    /// Held while they are written; holds what was written last, and nothing if that failed.
    written: Arc<Mutex<Option<Vec<Checkpoint>>>>,
    /// How often it was begun to look at the logs.
    started_scans: AtomicU64,
    /// Which of these looks the files tell of.
    written_scan: Arc<AtomicU64>,
}

impl Checkpoints {
    pub(crate) fn new(logs: Arc<LogManager>, router: Router<ReplicaManager>) -> Self {
        Self {
            logs,
            router,
            written: Arc::default(),
            started_scans: AtomicU64::new(0),
            written_scan: Arc::default(),
        }
    }

    /// Writes the checkpoint files of all shards, unless they say so already. Waits until all shards have opened their logs:
    /// what is not named is forgotten.
    ///
    /// # Errors
    /// When they cannot be written, or the broker is stopping: a shard that does not answer any more must not be
    /// forgotten, with where its logs begin.
    pub(crate) async fn write(&self) -> io::Result<()> {
        self.logs.node.applied.wait_for(1).await;
        let Self { started_scans, written_scan, .. } = self;
        // A later look finds the logs as the asker has left them, or as somebody did after it.
        let scans_before = started_scans.load(Ordering::Acquire);
        let mut last = self.last_written().await;
        if written_scan.load(Ordering::Acquire) > scans_before {
            return Ok(());
        }
        let scan = started_scans.fetch_add(1, Ordering::AcqRel) + 1;
        let mut checkpoints = Vec::new();
        for index in 0..self.router.len() {
            match self.router.shard(index).call(|replicas| replicas.checkpoints()).await {
                Some(shard_checkpoints) => checkpoints.extend(shard_checkpoints),
                None => return Err(io::Error::other("the broker is stopping")),
            }
        }
        if last.as_ref() == Some(&checkpoints) {
            written_scan.store(scan, Ordering::Release);
            return Ok(());
        }
        let (log_dir, written_scan) = (self.logs.log_dir.clone(), Arc::clone(written_scan));
        // The write outlives an asker who leaves, so the lock does as well.
        let write = move || {
            *last = None;
            log_dir.write_checkpoints(&checkpoints)?;
            *last = Some(checkpoints);
            written_scan.store(scan, Ordering::Release);
            Ok(())
        };
        blocking(&*self.logs.node.world.tasks, Pool::Flush, write).await
    }

    /// What the checkpoint files say, if that is known. Nobody writes them until it is dropped.
    pub(crate) async fn last_written(&self) -> OwnedMutexGuard<Option<Vec<Checkpoint>>> {
        Arc::clone(&self.written).lock_owned().await
    }
}
