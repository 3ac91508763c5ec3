//! The write-ahead journal of a log directory (ADR 0042). Small appends of all partitions go to one file, so one sync
//! makes all of them durable. Their segments are written and synced later.
//!
//! ```text
//! append ─┬─► journal ──── sync ──► durable ················► chunk is reused
//!         └─► buffer ──► segment file ── flush ──► run ends ──┘
//! ```
//!
//! The journal knows files and positions, not offsets. It keeps three invariants:
//!
//! 1. An append is in the page cache, of the journal or of its segment, before anyone can read it.
//! 2. A run ends only when its segment is on disk or is being deleted, and its chunks are reused only after that.
//! 3. Before bytes of a segment are removed or replaced, the journal durably says not to replay them.
//!
//! | Topic | Module |
//! | --- | --- |
//! | The header and the entries | `format`, `writer` |
//! | Beginning, truncating and ending runs | `runs` |
//! | Growing the file and reusing chunks | `space` |
//! | Segment files with their buffers | `disk`, `file`, `segments` |
//! | The cases of recovery | `cases` |
//! | Observing and executing them | `scan`, `replay`, `targets`, `lost_ends`, `inspect` |

mod cases;
mod disk;
mod file;
mod format;
mod inspect;
mod lost_ends;
mod replay;
mod runs;
mod scan;
mod segments;
mod space;
mod targets;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use world::Disk;
use world::sync::lock;

pub(crate) use self::file::{DurableBy, append};
pub(crate) use self::format::SegmentId;
pub use self::format::{APPEND_BYTES_MAX, Lsn};
pub use self::inspect::JournalView;
pub use self::replay::{JournalDamage, ReplayReport};
pub(crate) use self::runs::WrittenRuns;
use self::segments::Segments;
pub use self::space::JournalLimits;
use self::writer::Writer;
use crate::error::is_full;

/// The name of the journal's file.
pub const FILE: &str = "klamm.journal";

/// A log directory's journal, which may have no file. Usable from any thread.
pub struct Journal {
    /// The disk without the journal's view.
    disk: Arc<dyn Disk>,
    root: PathBuf,
    segments: Arc<Segments>,
    /// Held while the header changes. The locks are taken in the order of these fields.
    header_lock: Mutex<()>,
    /// Held during a sync. The callers that wait for it share the next one.
    sync_lock: Mutex<()>,
    writer: Mutex<Option<Writer>>,
    /// The first error after which the disk's content is unknown. From then on, no run ends.
    failure: OnceLock<String>,
    is_enabled: AtomicBool,
    buffer_bytes_max: AtomicUsize,
    buffer_min_runs: AtomicUsize,
    counters: Counters,
}

/// The values of [`JournalStats`], which can be read while a write waits for the disk.
#[derive(Default)]
struct Counters {
    end: AtomicU64,
    needed_from: AtomicU64,
    recorded_synced: AtomicU64,
    limit: AtomicU64,
    file_bytes: AtomicU64,
    runs: AtomicU64,
    overflow_bytes: AtomicU64,
}

/// The state of a journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JournalStats {
    /// The end of its entries.
    pub end: Lsn,
    /// The first entry that a replay would need.
    pub needed_from: Lsn,
    /// The end of the entries that the header shows to be synced.
    pub recorded_synced: Lsn,
    /// The end of the room for entries.
    pub limit: Lsn,
    /// The size of its chunks, or 0 if it has no file.
    pub file_bytes: u64,
    /// The number of runs that have not ended: about one for each segment that waits for its flush.
    pub runs: u64,
    /// The memory for bytes that are not in their segments yet.
    pub buffered_bytes: u64,
    /// The total size of the appends for which it had no room.
    pub overflow_bytes: u64,
}

impl Journal {
    fn new(disk: Arc<dyn Disk>, root: &Path) -> Arc<Self> {
        Arc::new(Self {
            disk,
            root: root.to_owned(),
            segments: Arc::default(),
            header_lock: Mutex::default(),
            sync_lock: Mutex::default(),
            writer: Mutex::default(),
            failure: OnceLock::new(),
            is_enabled: AtomicBool::new(false),
            buffer_bytes_max: AtomicUsize::new(0),
            buffer_min_runs: AtomicUsize::new(0),
            counters: Counters::default(),
        })
    }

    /// Returns the disk through which all segments must be accessed.
    pub(crate) fn disk(self: &Arc<Self>) -> Arc<dyn Disk> {
        Arc::new(disk::JournaledDisk(Arc::clone(self)))
    }

    /// Returns the path of its file.
    pub fn path(&self) -> PathBuf {
        self.root.join(FILE)
    }

    /// Whether it has a file.
    pub fn exists(&self) -> bool {
        self.stats().file_bytes > 0
    }

    /// Starts taking appends. By now, versions that would ignore the journal must refuse the directory.
    pub fn enable(&self) {
        assert!(self.exists(), "the journal was created");
        self.is_enabled.store(true, Ordering::Relaxed);
    }

    /// Stops taking appends.
    pub fn disable(&self) {
        self.is_enabled.store(false, Ordering::Relaxed);
    }

    /// Whether it takes appends.
    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    /// Returns its state. Never blocks.
    pub fn stats(&self) -> JournalStats {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let counters = &self.counters;
        JournalStats {
            end: get(&counters.end),
            needed_from: get(&counters.needed_from),
            recorded_synced: get(&counters.recorded_synced),
            limit: get(&counters.limit),
            file_bytes: get(&counters.file_bytes),
            runs: get(&counters.runs),
            buffered_bytes: self.segments.buffered_bytes.load(Ordering::Relaxed) as u64,
            overflow_bytes: get(&counters.overflow_bytes),
        }
    }

    /// Makes all appends durable that the journal has taken so far. Performs blocking I/O.
    ///
    /// # Errors
    /// An error is fatal, and every later call fails too.
    pub fn sync(&self) -> io::Result<()> {
        self.sync_until(|writer| writer.end)
    }

    fn sync_until(&self, target: impl FnOnce(&Writer) -> Lsn) -> io::Result<()> {
        let target =
            self.with_writer(|writer| Ok(Some(target(writer)).filter(|it| *it > writer.synced)));
        let Some(target) = target?.flatten() else { return Ok(()) };
        let _only_sync = lock(&self.sync_lock);
        let due = self.with_writer(|writer| {
            Ok((writer.synced < target).then(|| (Arc::clone(&writer.file), writer.end)))
        });
        let Some((file, end)) = due?.flatten() else { return Ok(()) };
        self.check_sync(file.sync_data())?;
        self.with_writer(|writer| {
            assert!((writer.synced..=writer.end).contains(&end), "one sync runs at a time");
            writer.synced = end;
            Ok(())
        })?;
        Ok(())
    }

    /// Makes the error of a sync final. The kernel reports it only once, so a repeated sync would seem to succeed.
    fn check_sync(&self, result: io::Result<()>) -> io::Result<()> {
        let Err(error) = result else { return Ok(()) };
        let error = io::Error::other(error);
        // Without a free descriptor, the sync has not started.
        if !is_full(&error) {
            self.failure.get_or_init(|| error.to_string());
        }
        Err(error)
    }

    /// Runs `work` unless the journal has no file.
    fn with_writer<T>(
        &self,
        work: impl FnOnce(&mut Writer) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let mut writer = lock(&self.writer);
        let Some(writer) = writer.as_mut() else { return Ok(None) };
        if let Some(failure) = self.failure.get() {
            return Err(io::Error::other(failure.clone()));
        }
        let result = work(writer);
        self.publish(writer);
        if let Err(error) = &result
            && !is_full(error)
        {
            let failure = self
                .failure
                .get_or_init(|| format!("cannot write {}: {error}", self.path().display()));
            return Err(io::Error::other(failure.clone()));
        }
        result.map(Some)
    }

    fn install(&self, next: Option<Writer>) {
        let mut writer = lock(&self.writer);
        match &next {
            Some(next) => self.publish(next),
            None => self.counters.file_bytes.store(0, Ordering::Relaxed),
        }
        *writer = next;
    }

    fn publish(&self, writer: &Writer) {
        let set = |counter: &AtomicU64, value| counter.store(value, Ordering::Relaxed);
        let counters = &self.counters;
        set(&counters.end, writer.end);
        set(&counters.needed_from, writer.needed_from());
        set(&counters.recorded_synced, writer.header.synced);
        set(&counters.limit, writer.header.limit());
        set(&counters.file_bytes, writer.header.size());
        set(&counters.runs, writer.runs.len() as u64);
    }

    /// Whether an append should wait in memory. Each write to a segment changes its inode, and with many segments,
    /// writing those changes saturates a disk.
    fn may_buffer(&self, bytes: usize) -> bool {
        let buffered = self.segments.buffered_bytes.load(Ordering::Relaxed);
        self.counters.runs.load(Ordering::Relaxed)
            >= self.buffer_min_runs.load(Ordering::Relaxed) as u64
            && buffered + bytes <= self.buffer_bytes_max.load(Ordering::Relaxed)
    }
}
