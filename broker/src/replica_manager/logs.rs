//! Loads, closes and deletes the logs of a shard's partitions.

use std::cell::RefCell;
use std::io::ErrorKind;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use config::Durability;
use engine::TopicPartition;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use storage::{
    Checkpoint, FlushError, FlushJob, FlushTicket, FoundPartition, OpenError, PartitionLog,
    Recovered, RemoveJob,
};
use world::tasks::{Pool, blocking, spawn_local};

use super::ReplicaManager;
use crate::ids::PartitionId;
use crate::log_manager::{REPAIR_HINT, strays};
use crate::metadata::State;
use crate::partition::{
    FLUSHED_TOGETHER_MIN, Missing, Partition, PartitionRef, Settings, current_flush_ended,
    jobs_ended, resume_flush,
};

/// A log that could not be opened.
pub(super) struct Offline {
    pub(super) why: String,
    /// Whether its bytes are damaged: other replicas have them.
    is_damaged: bool,
    pub(super) found: FoundPartition,
    checkpoint: Option<Checkpoint>,
}

/// A log that was found at the start.
struct Opened {
    name: TopicPartition,
    id: PartitionId,
    settings: Settings,
    /// The log, and what was looked at; or why there is none, and whether its bytes are damaged.
    log: Result<(PartitionLog, Recovered), (String, bool)>,
    /// A flush of it for which there was no room.
    flush: Option<FlushJob>,
}

/// How many logs are opened at a time.
const OPENED_AT_ONCE: usize = 8;

/// What is wrong with a log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogDamage {
    /// It has a corrupt batch, or ended in one.
    Corrupt,
    /// It ends below its own high watermark.
    Shortened,
    /// It cannot be opened.
    Unreadable,
}

impl ReplicaManager {
    /// Opens the logs that this shard owns and that have a folder. Damage takes one partition offline,
    /// never the shard.
    pub(crate) async fn load(self: &Rc<Self>, state: &State) {
        let mine: Vec<(TopicPartition, PartitionId)> = self
            .logs
            .log_dir
            .found()
            .iter()
            .filter_map(|found| {
                let topic = state.image.topic(&found.partition.topic)?;
                topic.partition(found.partition.partition)?;
                let id = PartitionId { topic: topic.id, index: found.partition.partition };
                let owner = id.shard(self.router.len());
                (owner == self.index).then(|| (found.partition.clone(), id))
            })
            .collect();
        // A few at a time: opening is a matter of seeks, and the pool is small.
        let mut queue = mine.into_iter();
        let (mut running, mut opened) = (FuturesUnordered::new(), Vec::new());
        loop {
            while running.len() < OPENED_AT_ONCE
                && let Some((name, id)) = queue.next()
            {
                running.push(self.open(state, name, id));
            }
            match running.next().await {
                Some(found) => opened.extend(found),
                None => break,
            }
        }
        let group = if opened.len() < FLUSHED_TOGETHER_MIN { 1 } else { opened.len() };
        join_all(opened.chunks_mut(group).map(|logs| self.flush_found(logs))).await;
        for found in opened {
            self.take_in(found);
        }
    }

    /// Opens the log, if it is still wanted.
    async fn open(
        self: &Rc<Self>,
        state: &State,
        name: TopicPartition,
        id: PartitionId,
    ) -> Option<Opened> {
        let settings = self.partition_settings(state, id)?;
        assert!(self.logs.take_folder(&name, id.topic), "folders are found once");
        let log_dir = self.logs.log_dir.clone();
        let (config, wall_ms) = (Arc::clone(&settings.log), self.now().wall_ms);
        let asked = name.clone();
        let tier = settings.tier;
        let work = move || log_dir.load(&asked, id.topic, config, tier, wall_ms);
        let log = blocking(&*self.node.world.tasks, Pool::Files, work).await;
        let log = log.map_err(|error| {
            if matches!(error, OpenError::Io { .. }) {
                // A broker that stayed would be in sync, be elected, and serve nothing.
                self.logs.report_disk_error(&error, error.is_full());
            }
            let is_damaged =
                matches!(error, OpenError::Quarantined { .. } | OpenError::MissingStart { .. });
            let hint = if is_damaged { format!("; hint: {REPAIR_HINT}") } else { String::new() };
            (format!("{error}{hint}"), is_damaged)
        });
        Some(Opened { name, id, settings, log, flush: None })
    }

    /// What a killed process wrote and did not flush is about to be served: it must not be lost to a power
    /// failure afterwards. What finds no room waits for some, as in a broker that runs: only then files are removed.
    async fn flush_found(&self, opened: &mut [Opened]) {
        let begun = opened.iter_mut().filter_map(|found| {
            let (log, _) = found.log.as_mut().ok()?;
            log.flush_job().map(|job| (found, job))
        });
        let (found, mut jobs): (Vec<&mut Opened>, Vec<FlushJob>) = begun.unzip();
        let root = self.logs.log_dir.path().to_owned();
        let work = move || {
            let (tickets, ended) = flush_each(&mut jobs, &root);
            // What is flushed is not flushed again.
            jobs.drain(..tickets.len());
            (tickets, ended, jobs)
        };
        let (tickets, ended, jobs) = blocking(&*self.node.world.tasks, Pool::Flush, work).await;
        let mut found = found.into_iter();
        for (ticket, found) in tickets.into_iter().zip(found.by_ref()) {
            if let Ok((log, _)) = &mut found.log {
                log.flushed(ticket);
            }
        }
        match ended {
            Ok(()) => {}
            Err(error) if error.is_full() => {
                for (job, found) in jobs.into_iter().zip(found) {
                    found.flush = Some(job);
                }
            }
            Err(error) => {
                self.logs.report_disk_error(&error, false);
                for found in found {
                    found.log = Err((error.to_string(), false));
                }
            }
        }
    }

    fn take_in(self: &Rc<Self>, found: Opened) {
        let Opened { name, id, settings, log, flush } = found;
        match log {
            Ok((mut log, recovered)) => {
                if let Some(cut) = &recovered.truncated {
                    tracing::warn!(
                        partition = %name, end = cut.end, bytes = cut.bytes, problem = cut.problem,
                        "truncated an incomplete write at the end of the log"
                    );
                }
                let is_same_boot = self.logs.log_dir.is_same_boot();
                if recovered.missing > 0
                    && (is_same_boot || settings.durability == Durability::Fsync)
                {
                    self.shortened.borrow_mut().push((id, LogDamage::Shortened));
                } else if recovered.truncated.is_some() && is_same_boot {
                    self.shortened.borrow_mut().push((id, LogDamage::Corrupt));
                }
                if recovered.missing > 0 {
                    tracing::warn!(
                        partition = %name, end = log.state().end(), missing = recovered.missing,
                        "committed records are missing from this disk; they are lost unless \
                         another replica has them"
                    );
                }
                if settings.place.replicas.len() == 1 {
                    // What survived is committed: nobody else has more, or less. Where acknowledgements wait for the
                    // disk, so does what has yet to be flushed.
                    let survived = match settings.durability {
                        Durability::Replicated => log.state().end(),
                        Durability::Fsync => log.flushed_offset(),
                    };
                    log.advance_high_watermark(survived);
                }
                log.set_tail_cap(self.tail_cap());
                self.logs.storage.add(log.size_bytes());
                let partition = Partition::new(id, log, settings, self.now());
                let partition = Rc::new(RefCell::new(partition));
                if let Some(job) = flush {
                    resume_flush(&self.logs, &partition, job);
                }
                self.partitions.borrow_mut().insert(id, Rc::clone(&partition));
                self.settle_in(&partition);
            }
            Err((error, is_damaged)) => {
                tracing::error!(
                    partition = %name,
                    %error,
                    "cannot open the log; the partition is offline on this broker"
                );
                let checkpoint = self.logs.log_dir.remembered(&name);
                let found = FoundPartition { partition: name, topic_id: Some(id.topic) };
                let offline = Offline { why: error, is_damaged, found, checkpoint };
                self.offline.borrow_mut().insert(id, offline);
            }
        }
    }

    /// The logs that could not be opened.
    pub(crate) fn offline_logs(&self) -> Vec<TopicPartition> {
        self.offline.borrow().values().map(|it| it.found.partition.clone()).collect()
    }

    pub(super) fn tail_cap(&self) -> usize {
        (self.logs.tail_budget / 4).max(1 << 20)
    }

    /// The damaged logs that this start has found.
    pub(crate) fn damaged_at_start(&self) -> Vec<(PartitionId, LogDamage)> {
        let unreadable = self.unreadable().into_iter().map(|id| (id, LogDamage::Unreadable));
        unreadable.chain(self.shortened.take()).collect()
    }

    /// Logs that could not be opened, for they are damaged.
    pub(crate) fn unreadable(&self) -> Vec<PartitionId> {
        let offline = self.offline.borrow();
        let damaged = offline.iter().filter(|(_, offline)| offline.is_damaged);
        damaged.map(|(id, _)| *id).collect()
    }

    pub(super) fn is_unreadable(&self, id: PartitionId) -> bool {
        self.offline.borrow().get(&id).is_some_and(|offline| offline.is_damaged)
    }

    /// Sets a log aside that could not be opened, and copies the partition anew.
    pub(super) fn begin_anew(self: &Rc<Self>, id: PartitionId) {
        let Some(offline) = self.offline.borrow_mut().remove(&id) else { return };
        // Nobody opens what is about to go.
        self.logs.close_folder(&offline.found.partition);
        let replicas = Rc::clone(self);
        spawn_local(async move {
            replicas.set_aside(offline.found).await;
            replicas.open_if_followed(id);
        });
    }

    /// Removes segments in the background, after readers have had time to finish. A log that was given away by then goes
    /// with its folder, or is closed; the folder's name may be another log's.
    pub(crate) fn remove(self: &Rc<Self>, partition: &PartitionRef, mut job: RemoveJob) {
        let (replicas, partition) = (Rc::clone(self), Rc::clone(partition));
        let delay = partition.borrow().delete_delay();
        let name = partition.borrow().name().clone();
        spawn_local(async move {
            replicas.node.world.clock.sleep(delay).await;
            if !settled(&replicas, &name).await {
                return;
            }
            loop {
                while partition.borrow().is_truncating() {
                    current_flush_ended(&partition).await;
                }
                let Some(spared) = partition.borrow_mut().begin_removal(job.clone()) else { break };
                job = spared;
                let is_done = remove(&replicas, &name, job.clone()).await;
                partition.borrow_mut().file_job_ended();
                if is_done || replicas.node.lifecycle.is_stopping() {
                    return;
                }
                replicas.node.world.clock.sleep(REMOVAL_PAUSE).await;
            }
            replicas.logs.storage.remove(job.bytes());
        });
    }

    /// Has a follower's log begin where the leader's does; says whether that was news. Write the checkpoints before the
    /// leader is told.
    pub(crate) fn follow_start(self: &Rc<Self>, partition: &PartitionRef) -> bool {
        let (moved, removal) = {
            let mut partition = partition.borrow_mut();
            let before = partition.offsets().start;
            let removal = partition.follow_start();
            (partition.offsets().start > before, removal)
        };
        if let Some(job) = removal {
            self.remove(partition, job);
        }
        moved
    }

    /// A log that could not be opened is kept when its topic is deleted, or another replica copied, but not
    /// under its name.
    pub(super) async fn set_aside(&self, found: FoundPartition) {
        let (log_dir, name) = (self.logs.log_dir.clone(), found.partition.clone());
        let work = move || log_dir.set_aside(&found);
        match blocking(&*self.node.world.tasks, Pool::Files, work).await {
            Ok(path) => tracing::warn!(path = %path.display(), "moved a corrupt log aside"),
            // There is nothing in the way of another one.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                tracing::error!(partition = %name, %error, "cannot move a corrupt log aside");
                return;
            }
        }
        if settled(self, &name).await {
            self.logs.release_folder(&name);
        }
        strays::look(&self.logs).await;
    }

    /// Stands in for a log that was given away. Touches no disk.
    pub(super) fn empty_log(&self, partition: &Partition) -> PartitionLog {
        let config = Arc::clone(partition.log_config());
        self.logs.log_dir.create(partition.name(), partition.id().topic, config)
    }

    /// What the checkpoint files are to say of this shard's logs.
    pub(crate) fn checkpoints(&self) -> Vec<Checkpoint> {
        let open = self.partitions.borrow();
        let mut checkpoints: Vec<Checkpoint> =
            open.values().map(|one| one.borrow().checkpoint()).collect();
        checkpoints.extend(self.offline_checkpoints());
        checkpoints
    }

    /// What was known of logs that could not be opened, so that it stays known.
    fn offline_checkpoints(&self) -> Vec<Checkpoint> {
        self.offline.borrow().values().filter_map(|one| one.checkpoint.clone()).collect()
    }

    /// Ends all logs cleanly: after this, they open without a scan.
    pub(crate) async fn close(&self) -> Vec<Checkpoint> {
        self.closing.set(true);

        let partitions = std::mem::take(&mut *self.partitions.borrow_mut());
        let mut checkpoints = self.offline_checkpoints();
        for partition in partitions.into_values() {
            // What it has synced, or that it failed, is the log's to know when it is closed.
            jobs_ended(&partition).await;
            let (job, had_failed) = {
                let mut partition = partition.borrow_mut();
                let empty = self.empty_log(&partition);
                let log = partition.give_up(empty, &Missing::Stopping);
                let had_failed = log.failure().is_some();
                (log.close(), had_failed)
            };
            match blocking(&*self.node.world.tasks, Pool::Flush, move || job.run()).await {
                Ok(checkpoint) => checkpoints.push(checkpoint),
                Err(error) => {
                    tracing::error!(%error, "a log could not be closed cleanly");
                    // That it had failed was told before, and why.
                    if !had_failed {
                        self.logs.report_disk_error(&error, error.is_full());
                    }
                }
            }
        }
        checkpoints
    }
}

/// Flushes logs, a few each by itself, and many in one go. Gives proofs of the first ones, and why the others are not
/// flushed.
fn flush_each(jobs: &mut [FlushJob], root: &Path) -> (Vec<FlushTicket>, Result<(), FlushError>) {
    if jobs.len() >= FLUSHED_TOGETHER_MIN {
        return match FlushJob::run_all(jobs, root) {
            Ok(tickets) => (tickets, Ok(())),
            Err(error) => (Vec::new(), Err(error)),
        };
    }
    let mut tickets = Vec::with_capacity(jobs.len());
    for job in jobs {
        match job.run() {
            Ok(ticket) => tickets.push(ticket),
            Err(error) => return (tickets, Err(error)),
        }
    }
    (tickets, Ok(()))
}

/// How long to wait before a checkpoint that could not be written is tried again.
const CHECKPOINT_PAUSE: Duration = Duration::from_secs(1);
/// Pause before it is tried again to remove segments, or a folder.
const REMOVAL_PAUSE: Duration = Duration::from_secs(5);

/// Completes when the checkpoints are written; says whether they are. A recovery point below the first segment left
/// would make its absence look like damage, and who takes a name next must not be taken for who had it. What a full disk
/// refuses now it may take later.
pub(super) async fn settled(replicas: &ReplicaManager, name: &TopicPartition) -> bool {
    let mut is_told = false;
    while let Err(error) = replicas.checkpoints.write().await {
        if !std::mem::replace(&mut is_told, true) {
            tracing::warn!(
                partition = %name,
                %error,
                "cannot write checkpoints; deletion of old segments is delayed"
            );
        }
        if replicas.node.lifecycle.is_stopping() {
            return false;
        }
        replicas.node.world.clock.sleep(CHECKPOINT_PAUSE).await;
    }
    true
}

/// Removes the folder of a partition. Until then nobody else can have its name.
pub(super) async fn remove_folder(
    replicas: &ReplicaManager,
    name: &TopicPartition,
    job: RemoveJob,
) {
    while !remove(replicas, name, job.clone()).await {
        if replicas.node.lifecycle.is_stopping() {
            return;
        }
        replicas.node.world.clock.sleep(REMOVAL_PAUSE).await;
    }
    replicas.logs.release_folder(name);
}

/// Removes files; says whether it worked.
async fn remove(replicas: &ReplicaManager, name: &TopicPartition, job: RemoveJob) -> bool {
    match blocking(&*replicas.node.world.tasks, Pool::Clean, move || job.run()).await {
        Ok(removed) => {
            replicas.logs.storage.remove(removed.bytes);
            if removed.segments > 0 {
                tracing::info!(
                    partition = %name, segments = removed.segments, bytes = removed.bytes,
                    "removed old segments"
                );
            }
            true
        }
        Err(error) => {
            tracing::warn!(partition = %name, %error, "cannot remove files");
            false
        }
    }
}
