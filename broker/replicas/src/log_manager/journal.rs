//! Turns the journal on and off as the settings require, and keeps room in it (ADR 0042).

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_base::data_dir;
use broker_base::memory::Share;
use broker_cluster::node::Node;
use engine::log::writeback::CYCLE;
use storage::LogDir;
use storage::journal::{JournalDamage, JournalLimits, Lsn};
use world::disk::is_full;
use world::tasks::{Pool, blocking};

use super::LogManager;

const BUSY_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_INTERVAL: Duration = Duration::from_millis(250);
/// How often the header records how far the journal is synced, so that damage is not taken for its end.
const HEADER_INTERVAL: Duration = Duration::from_secs(1);
/// The journal keeps room for the appends of this many intervals.
const ROOM_INTERVALS: u64 = 8;
/// With many runs, it keeps this much room for each, up to the appends of this many intervals.
const ROOM_BYTES_PER_RUN: u64 = 8 << 10;
const ROOM_INTERVALS_MAX: u64 = 50;
const DISK_FULL_BACKOFF: Duration = Duration::from_secs(1);
/// The number of overdue segments that are written back in each interval.
const OVERDUE_BATCH: usize = 8;
/// The default size is at most this part of the volume, within the bounds.
const VOLUME_DIVISOR: u64 = 32;
const DEFAULT_BYTES_MIN: u64 = 1 << 20;
const DEFAULT_BYTES_MAX: u64 = 256 << 20;

/// What the broker knows about its journal, besides the journal's own state.
pub struct JournalControl {
    default_bytes: u64,
    buffer_bytes: usize,
    /// The damage that was found at startup.
    pub damage: Option<JournalDamage>,
    /// Held while the journal is turned on or off.
    mode: Mutex<Mode>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// As the last process has left it.
    Inherited,
    Off,
    On,
    /// The broker is stopping.
    Closed,
}

impl JournalControl {
    pub(super) fn new(node: &Node, log_dir: &LogDir, damage: Option<JournalDamage>) -> Self {
        let disk = &*node.world.disk;
        let volume_bytes = disk.space(log_dir.path()).map_or(0, |space| space.total);
        Self {
            default_bytes: default_size(
                volume_bytes,
                node.state().settings.broker.storage_limit_bytes,
            ),
            buffer_bytes: Share::Journal.bytes(&node.state().settings.broker, disk),
            damage,
            mode: Mutex::new(Mode::Inherited),
        }
    }

    fn mode(&self) -> MutexGuard<'_, Mode> {
        self.mode.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The storage limit does not count the journal, which should leave half of the space above it.
fn default_size(volume_bytes: u64, storage_limit: i64) -> u64 {
    let share = volume_bytes / VOLUME_DIVISOR;
    let reserve = volume_bytes.saturating_sub(u64::try_from(storage_limit).unwrap_or(0));
    (reserve / 2).clamp(share / 4, share).clamp(DEFAULT_BYTES_MIN, DEFAULT_BYTES_MAX)
}

/// Logs the result of the replay, and returns the damage. A damaged journal stays missing until the controller has been
/// told, so a crash before that repeats the report.
pub fn check_replay(log_dir: &LogDir) -> Option<JournalDamage> {
    let report = log_dir.replay_report();
    if report.bytes > 0 {
        tracing::info!(bytes = report.bytes, "replayed the journal");
    }
    if let Some(damage) = report.damage {
        tracing::error!(
            path = %log_dir.journal().path().display(),
            "{damage}; any partition may lack recent records, which are lost unless another replica has them"
        );
    }
    report.damage
}

impl LogManager {
    /// Returns the limits under the current settings. The size is 0 if there should be no journal.
    pub(crate) fn journal_limits(&self) -> JournalLimits {
        let state = self.node.state();
        let broker = &state.settings.broker;
        let configured = u64::try_from(broker.journal_bytes).unwrap_or(self.journal.default_bytes);
        JournalLimits {
            file_bytes: if broker.is_controller_only() { 0 } else { configured },
            buffer_bytes: self.journal.buffer_bytes,
            buffer_min_runs: usize::try_from(broker.journal_buffer_min_partitions).unwrap_or(0),
        }
    }

    /// Empties and removes the journal for a clean stop. Performs blocking I/O.
    pub fn close_journal(&self) -> io::Result<()> {
        let mut mode = self.journal.mode();
        *mode = Mode::Closed;
        self.turn_journal_off()
    }

    fn turn_journal_off(&self) -> io::Result<()> {
        let disk = &*self.node.world.disk;
        let journal = self.log_dir.journal();
        journal.drain()?;
        if journal.exists() || data_dir::needs_journal(disk, self.log_dir.path())? {
            data_dir::set_needs_journal(disk, self.log_dir.path(), false)?;
        }
        journal.remove()
    }

    /// Replaces the journal by one with these limits, or by none.
    fn configure_journal(&self, limits: JournalLimits) -> io::Result<()> {
        let journal = self.log_dir.journal();
        let mut mode = self.journal.mode();
        if *mode == Mode::Closed {
            return Ok(());
        }
        if *mode != Mode::Inherited || !journal.suits(limits) || limits.file_bytes == 0 {
            self.turn_journal_off()?;
            *mode = Mode::Off;
        }
        if limits.file_bytes > 0 {
            journal.create(limits, self.node.world.rng.next_u64("journal"))?;
            data_dir::set_needs_journal(&*self.node.world.disk, self.log_dir.path(), true)?;
            journal.limit_buffers(limits);
            journal.enable();
            *mode = Mode::On;
        }
        Ok(())
    }

    /// Runs blocking work on the journal. Returns `None` if it has failed, which is fatal unless the disk is full.
    async fn run_on_journal<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> Option<T> {
        let logs = Arc::downgrade(self);
        let work = move || logs.upgrade().map(|logs| work(&logs));
        match blocking(&*self.node.world.tasks, Pool::Journal, work).await? {
            Ok(value) => return Some(value),
            Err(error) if is_full(&error) => {
                tracing::debug!(%error, "the journal is waiting for free disk space");
            }
            Err(error) => self.disk_failure.report(&format!("cannot write the journal: {error}")),
        }
        None
    }
}

/// Turns the journal on if it should be, and returns the task that looks after it until the broker stops.
pub async fn start(logs: Arc<LogManager>) -> impl Future<Output = ()> {
    let size = configure(&logs).await;
    async move {
        tokio::join!(biased; keep_room(&logs, size), write_back_overdue(&logs));
    }
}

/// Returns the size that is now in effect.
async fn configure(logs: &Arc<LogManager>) -> Option<u64> {
    let limits = logs.journal_limits();
    logs.run_on_journal(move |logs| logs.configure_journal(limits)).await?;
    Some(limits.file_bytes)
}

fn is_running(logs: &LogManager) -> bool {
    !logs.node.lifecycle.is_stopping() && logs.disk_failure.reason().is_none()
}

/// Returns the bytes that should be free, if `demand` was appended in the last interval.
///
/// The journal cannot grow while the disk is slow. Once it is full, each log that gets a record needs a flush, and
/// thousands of those keep the disk slow. So the room lasts longer if more logs depend on it.
fn wanted_room(demand: u64, runs: u64, file_bytes: u64) -> u64 {
    let for_runs = (runs * ROOM_BYTES_PER_RUN).min(ROOM_INTERVALS_MAX * demand).min(file_bytes / 4);
    for_runs.max(ROOM_INTERVALS * demand)
}

async fn keep_room(logs: &Arc<LogManager>, mut size: Option<u64>) {
    let clock = &logs.node.world.clock;
    let journal = logs.log_dir.journal();
    let mut previous = journal.stats();
    let mut header_due_at = Duration::ZERO;
    while is_running(logs) {
        let limits = logs.journal_limits();
        if size != Some(limits.file_bytes) {
            // Meanwhile, the logs' own flushes drain most of it.
            journal.disable();
            clock.sleep(DISK_FULL_BACKOFF).await;
            size = configure(logs).await;
            continue;
        }
        let stats = journal.stats();
        let demand = (stats.end + stats.overflow_bytes) - (previous.end + previous.overflow_bytes);
        previous = stats;
        let free_bytes = wanted_room(demand, stats.runs, limits.file_bytes);
        let is_header_due = stats.limit < stats.end + free_bytes
            || (stats.recorded_synced < stats.end && clock.tick() >= header_due_at);
        if is_header_due {
            header_due_at = clock.tick() + HEADER_INTERVAL;
        }
        if journal.exists() && (demand > 0 || is_header_due) {
            logs.run_on_journal(move |logs| {
                let journal = logs.log_dir.journal();
                journal.limit_buffers(limits);
                if is_header_due { journal.make_room(limits, 2 * free_bytes) } else { Ok(()) }
            })
            .await;
        }
        clock.sleep(if demand > 0 { BUSY_INTERVAL } else { IDLE_INTERVAL }).await;
    }
}

/// Writes back the segments that no log flushes in time: those that wait for their deletion, were truncated, or
/// belong to a log that is offline.
async fn write_back_overdue(logs: &Arc<LogManager>) {
    let clock = &logs.node.world.clock;
    let journal = logs.log_dir.journal();
    let mut overdue_before: Lsn = journal.stats().end;
    let mut marked_end = overdue_before;
    let mut marked_at = clock.tick();
    while is_running(logs) {
        let stats = journal.stats();
        if clock.tick() >= marked_at + 2 * CYCLE {
            overdue_before = std::mem::replace(&mut marked_end, stats.end);
            marked_at = clock.tick();
        }
        let before =
            overdue_before.max(stats.end.saturating_sub(logs.journal_limits().file_bytes / 4 * 3));
        let write_back = move |logs: &LogManager| {
            logs.log_dir.journal().write_back_before(before, OVERDUE_BATCH)
        };
        let is_busy = stats.runs > 0
            && stats.needed_from < before
            && logs.run_on_journal(write_back).await.is_some();
        clock.sleep(if is_busy { BUSY_INTERVAL } else { HEADER_INTERVAL }).await;
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn default_size_leaves_room_above_the_storage_limit() {
        let sizes =
            [-1, 4864 << 20, 5000 << 20].map(|limit| super::default_size(4960 << 20, limit) >> 20);
        assert_eq!(sizes, [155, 48, 38]);
    }

    #[test]
    fn room_lasts_longer_if_many_logs_depend_on_it() {
        // The KiB of the last interval, the runs, the maximum size in MiB, and the KiB of room.
        let cases = [
            (0, 3000, 256, 0),
            (300, 12, 256, 2400),
            (300, 1000, 256, 8000),
            (300, 3000, 256, 15_000),
            (300, 3000, 32, 8192),
            (10, 10_000, 256, 500),
            (5000, 3000, 256, 40_000),
        ];
        for (demand, runs, size, room) in cases {
            assert_eq!(
                super::wanted_room(demand << 10, runs, size << 20),
                room << 10,
                "{demand} KiB for {runs} runs"
            );
        }
    }
}
