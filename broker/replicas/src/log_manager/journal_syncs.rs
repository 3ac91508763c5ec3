//! Syncs the journal for all shards, in rounds. One task runs them while any is requested, and each round covers the
//! appends of every shard.

use std::sync::{Arc, Mutex};

use tokio::sync::Notify;
use world::sync::lock;
use world::tasks::Pool;

use super::LogManager;

/// Who waits for a round, as the disk scheduler needs to know.
#[derive(Clone, Copy, Default)]
pub(crate) struct SyncLoad {
    /// Whether acknowledgements of small appends wait.
    pub(crate) is_live: bool,
    pub(crate) busy_logs: usize,
}

/// The rounds of one disk. Usable from any thread.
#[derive(Default)]
pub(crate) struct JournalSyncs {
    rounds: Mutex<Rounds>,
    round_ended: Notify,
}

/// Rounds are numbered from 1.
#[derive(Default)]
struct Rounds {
    begun: u64,
    completed: u64,
    /// The load of the next round, once it is requested.
    requested: Option<SyncLoad>,
    has_task: bool,
    /// Why a round has failed. No later one completes.
    failure: Option<String>,
}

impl LogManager {
    /// Requests a round that begins after this call. `join` gets its number, and returns the load that it adds.
    pub(crate) fn request_journal_sync(self: &Arc<Self>, join: impl FnOnce(u64) -> SyncLoad) {
        let mut rounds = lock(&self.journal_syncs.rounds);
        let added = join(rounds.begun + 1);
        let load = rounds.requested.get_or_insert_default();
        load.is_live |= added.is_live;
        load.busy_logs += added.busy_logs;
        if !std::mem::replace(&mut rounds.has_task, true) {
            drop(rounds);
            self.node.supervisor.spawn_essential("journal-sync", Arc::clone(self).run_rounds());
        }
    }

    /// Waits until a requested round has completed, or returns why it cannot.
    pub(crate) async fn wait_for_journal_sync(&self, round: u64) -> Result<(), String> {
        loop {
            let ended = self.journal_syncs.round_ended.notified();
            match &*lock(&self.journal_syncs.rounds) {
                rounds if rounds.completed >= round => return Ok(()),
                Rounds { failure: Some(reason), .. } => return Err(reason.clone()),
                _ => {}
            }
            ended.await;
        }
    }

    async fn run_rounds(self: Arc<Self>) {
        let syncs = &self.journal_syncs;
        loop {
            self.scheduler.admit_journal_sync().await;
            let load = {
                let mut rounds = lock(&syncs.rounds);
                rounds.begun += 1;
                rounds.requested.take().expect("the task runs only while a round is requested")
            };
            let result = self.sync_journal(load).await;
            let mut rounds = lock(&syncs.rounds);
            match result {
                Ok(()) => rounds.completed = rounds.begun,
                Err(reason) => rounds.failure = Some(reason),
            }
            syncs.round_ended.notify_waiters();
            if rounds.failure.is_some() {
                return;
            }
            if rounds.requested.is_none() {
                rounds.has_task = false;
                return;
            }
        }
    }

    async fn sync_journal(&self, load: SyncLoad) -> Result<(), String> {
        let _busy = self.scheduler.count_busy_logs(load.busy_logs);
        if load.is_live {
            self.scheduler.begin_journal_sync();
        }
        let journal = Arc::clone(self.log_dir.journal());
        let (result, duration) = self.run_timed(Pool::Journal, move || journal.sync()).await;
        if load.is_live {
            self.scheduler.record_journal_sync(duration);
        } else if load.busy_logs > 0 {
            self.scheduler.record_bulk_sync(duration);
        }
        result.map_err(|error| {
            let reason =
                format!("cannot sync {}: {error}", self.log_dir.journal().path().display());
            self.disk_failure.report(&reason);
            reason
        })
    }
}
