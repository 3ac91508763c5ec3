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

/// The writer of the checkpoint files, shared by all shards.
pub struct Checkpoints {
    logs: Arc<LogManager>,
    pub(super) router: Router<ReplicaManager>,
    /// The checkpoints that were last written, or `None` if that write failed. Locked during a
    /// write.
    written: Arc<Mutex<Option<Vec<Checkpoint>>>>,
    /// The number of scans of the logs' offsets that have been started.
    started_scans: AtomicU64,
    /// The number of the scan that the files reflect.
    written_scan: Arc<AtomicU64>,
}

impl Checkpoints {
    pub fn new(logs: Arc<LogManager>, router: Router<ReplicaManager>) -> Self {
        Self {
            logs,
            router,
            written: Arc::default(),
            started_scans: AtomicU64::new(0),
            written_scan: Arc::default(),
        }
    }

    /// Writes the checkpoint files for all shards, unless they are up to date. First waits until
    /// every shard has opened its logs, because a log that is omitted loses its checkpoint.
    ///
    /// # Errors
    /// Fails if the files cannot be written, or if the broker is stopping: omitting a stopped shard
    /// would lose the start offsets of its logs.
    pub async fn write(&self) -> io::Result<()> {
        self.logs.node.applied.wait_for(1).await;
        let Self { started_scans, written_scan, .. } = self;
        // Any scan that starts after this point sees the caller's changes, or later ones.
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
        // The write continues if the caller is cancelled, so it owns the lock.
        let write = move || {
            *last = None;
            log_dir.write_checkpoints(&checkpoints)?;
            *last = Some(checkpoints);
            written_scan.store(scan, Ordering::Release);
            Ok(())
        };
        blocking(&*self.logs.node.world.tasks, Pool::Flush, write).await
    }

    /// Returns the contents of the checkpoint files, if known. No write starts until the guard is
    /// dropped.
    pub(crate) async fn last_written(&self) -> OwnedMutexGuard<Option<Vec<Checkpoint>>> {
        Arc::clone(&self.written).lock_owned().await
    }
}
