//! Opens the journal after a crash, and writes its appends to their segments. The logs then recover as if those had
//! been synced: they rebuild indexes, leader epochs, producer state and aborted transactions from the batches.
//!
//! | Found | Meaning | Action |
//! | --- | --- | --- |
//! | No file, and the directory needs none | A clean stop | Nothing |
//! | A file, after a clean stop | It is from an earlier copy of the directory | Set it aside |
//! | No file although one is needed, or no intact header | Damage | Report it |
//! | A gap that nothing later shows to have been synced | The end; a write may be torn | Ignore what follows |
//! | An invalid entry at that end, in the same boot | It may have been acknowledged | Continue as after a power loss |
//! | A gap in the synced part | Damage | Report it, replay the rest, and set the file aside |
//! | An append whose run has ended, or began before the start | Its segment is on disk or deleted | Skip it |
//! | An append above its run's truncation | It was removed | Skip it |
//! | An append whose directory has another topic's ID | The directory was replaced by hand | [`Action::Skip`] |
//! | An append before damage, where the file has other bytes | The gap may hide its truncation | [`Action::Skip`] |
//! | An append to a file that lacks bytes that were synced | The segment is damaged | [`Action::Write`], as after damage |
//! | An append beyond the end of the file, without damage | An earlier, unacknowledged write is lost | [`Action::Skip`] |
//! | Any other append | | [`Action::Write`], and create what is missing |
//!
//! After damage, a log with an invalid batch is not truncated but quarantined ([`name::JOURNAL_DAMAGE`]).

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use world::{Disk, File, OpenMode};

use super::Journal;
use super::file::BUFFER_BYTES_MAX;
use super::format::{Header, Lsn, SegmentId, in_memory};
use super::scan::{Contents, read_header};
use super::segments::{Run, SegmentState};
use super::space::write_header;
use super::writer::Writer;
use crate::error::is_full;
use crate::log_dir::{CLEAN_SHUTDOWN_MARKER, withdraw_boot_markers};
use crate::partition_metadata::is_same_topic;
use crate::segment::name;

/// The memory in which a replay merges small appends.
const BUFFERS_BYTES_MAX: u64 = 16 << 20;

/// The reason why acknowledged records of any partition may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalDamage {
    /// The file does not exist.
    Missing,
    /// Both copies of its header are corrupt.
    Header,
    /// The entry at this position in the file had been synced, and is corrupt.
    Entry(u64),
}

impl fmt::Display for JournalDamage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => {
                write!(
                    f,
                    "the journal is missing, or was set aside as damaged, and the broker did not stop cleanly"
                )
            }
            Self::Header => write!(f, "the journal's header is corrupt"),
            Self::Entry(position) => {
                write!(f, "the journal's entry at position {position} is corrupt")
            }
        }
    }
}

/// The result of a replay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplayReport {
    /// The bytes that were written to segments.
    pub bytes: u64,
    /// The damage that was found, if any.
    pub damage: Option<JournalDamage>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Skip,
    Write,
}

/// A segment that has an open run.
pub(super) struct Target {
    pub state: Arc<SegmentState>,
    id: SegmentId,
    /// The length, including what was replayed so far, or `None` if there is no file.
    pub len: Option<u64>,
    is_other_topic: bool,
    has_topic_id: bool,
    /// Whether the file is shorter than its part that had been synced.
    is_short: bool,
}

impl Target {
    pub(super) fn read(journal: &Journal, id: &SegmentId) -> io::Result<Self> {
        let dir = journal.root.join(id.partition.to_string());
        let path = name::file(&dir, id.base, name::LOG);
        let metadata = if_found(journal.disk.read(&dir.join(name::PARTITION_METADATA)))?;
        let stored_id =
            metadata.and_then(|bytes| name::parse_metadata(str::from_utf8(&bytes).ok()?));
        Ok(Self {
            len: if_found(journal.disk.open(&path, OpenMode::Read).and_then(|file| file.len()))?,
            state: journal.segments.get_or_create(&path),
            id: id.clone(),
            is_other_topic: stored_id.is_some_and(|stored| !is_same_topic(stored, id.topic_id)),
            has_topic_id: stored_id.is_some(),
            is_short: false,
        })
    }

    /// Decides about the append of `bytes` at `position`, in the entry at `lsn`. The file's length proves nothing even in
    /// the same boot, because the volume may be a snapshot, or may have been detached.
    pub(super) fn action(
        &self,
        journal: &Journal,
        contents: &Contents,
        lsn: Lsn,
        position: u64,
        bytes: &[u8],
    ) -> io::Result<Action> {
        let len = self.len.unwrap_or(0);
        let precedes_damage = contents.damage.is_some_and(|(_, last)| lsn < last);
        let follows_damage = contents.damage.is_some_and(|(first, _)| lsn > first);
        let is_skipped = self.is_other_topic
            || (!follows_damage && !self.is_short && position > len)
            || (precedes_damage
                && position < len
                && self.has_other_bytes(journal, position, bytes)?);
        Ok(if is_skipped { Action::Skip } else { Action::Write })
    }

    /// Zeros are what a lost write leaves.
    fn has_other_bytes(&self, journal: &Journal, position: u64, bytes: &[u8]) -> io::Result<bool> {
        let Some(file) = if_found(journal.disk.open(&self.state.path, OpenMode::Read))? else {
            return Ok(false);
        };
        let mut stored = vec![0; bytes.len().min(in_memory(file.len()?.saturating_sub(position)))];
        file.read_exact_at(&mut stored, position)?;
        Ok(stored.iter().zip(bytes).any(|(stored, journaled)| *stored != 0 && stored != journaled))
    }

    fn dir(&self) -> &Path {
        self.state.path.parent().expect("a segment is in a directory")
    }

    fn write(&mut self, journal: &Journal, position: u64, bytes: &[u8]) -> io::Result<()> {
        if !self.has_topic_id {
            journal.disk.create_dir_all(self.dir())?;
            let text = name::metadata_text(self.id.topic_id);
            journal
                .disk
                .write_atomic(&self.dir().join(name::PARTITION_METADATA), text.as_bytes())?;
            self.has_topic_id = true;
        }
        if self.len.is_none() {
            journal.disk.open(&self.state.path, OpenMode::Create)?;
        }
        if self.state.buffer().end() != Some(position) {
            journal.write_buffer(&self.state)?;
        }
        self.state.extend_buffer(position, bytes);
        self.len = self.len.max(Some(position + bytes.len() as u64));
        if self.state.buffer().bytes.len() >= BUFFER_BYTES_MAX
            || journal.stats().buffered_bytes >= BUFFERS_BYTES_MAX
        {
            self.write_if_room(journal)?;
        }
        Ok(())
    }

    /// On a full disk, the bytes stay in the buffer and in the journal.
    fn write_if_room(&self, journal: &Journal) -> io::Result<()> {
        match journal.write_buffer(&self.state) {
            Err(error) if is_full(&error) => Ok(()),
            result => result,
        }
    }
}

/// The segments of the open runs.
#[derive(Default)]
pub(super) struct Targets {
    pub list: Vec<Target>,
    by_run: BTreeMap<Lsn, usize>,
}

impl Targets {
    pub(super) fn read(journal: &Journal, contents: &Contents) -> io::Result<Self> {
        let mut targets = Self::default();
        let mut by_id = BTreeMap::new();
        for (lsn, run) in &contents.runs {
            let index = *by_id.entry(run.segment.encode()).or_insert(targets.list.len());
            if index == targets.list.len() {
                // Only the oldest run knows what the file must have without the journal.
                let mut target = Target::read(journal, &run.segment)?;
                target.is_short = !target.is_other_topic
                    && target.len.unwrap_or(0) < run.segment.synced_bytes.min(run.limit);
                targets.list.push(target);
            }
            targets.by_run.insert(*lsn, index);
        }
        Ok(targets)
    }

    pub(super) fn of_run(&mut self, run: Lsn) -> &mut Target {
        &mut self.list[self.by_run[&run]]
    }
}

pub(super) fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl Journal {
    /// Opens the journal in `root`, if there is one, and replays it. Performs blocking I/O.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        root: &Path,
        is_same_boot: bool,
    ) -> io::Result<(Arc<Self>, ReplayReport)> {
        let journal = Self::new(disk, root);
        let mut report = ReplayReport::default();
        if journal.is_left_over() {
            tracing::warn!(path = %journal.damaged_path().display(), "set aside a journal that is older than the last clean stop");
            journal.disk.rename(&journal.path(), &journal.damaged_path())?;
            journal.disk.sync_dir(root)?;
        }
        if let Some(file) = if_found(journal.disk.open(&journal.path(), OpenMode::Write))? {
            // What is replayed must be on disk. After a failed sync, the page cache may claim more than that.
            file.sync_data()?;
            if !is_same_boot {
                file.drop_cached(0, file.len()?);
            }
            match read_header(&*file)? {
                Some(header) => report = journal.replay(file, header, is_same_boot)?,
                None => report.damage = Some(JournalDamage::Header),
            }
            if report.damage.is_some() {
                journal.disk.rename(&journal.path(), &journal.damaged_path())?;
                journal.disk.sync_dir(root)?;
            }
        }
        Ok((journal, report))
    }

    /// Whether there is a file, although both the marker of a clean stop and the directory's format say that there is none.
    pub(super) fn is_left_over(&self) -> bool {
        let has_first_format = |text: Vec<u8>| {
            String::from_utf8_lossy(&text).lines().any(|line| line == "klamm.format=1")
        };
        self.disk.exists(&self.path())
            && self.disk.exists(&self.root.join(CLEAN_SHUTDOWN_MARKER))
            && self.disk.read(&self.root.join("meta.properties")).is_ok_and(has_first_format)
    }

    /// Returns where the last damaged journal is kept.
    pub fn damaged_path(&self) -> PathBuf {
        self.path().with_added_extension("damaged")
    }

    fn replay(
        &self,
        file: Arc<dyn File>,
        mut header: Header,
        is_same_boot: bool,
    ) -> io::Result<ReplayReport> {
        let contents = Contents::read(&*file, &header, is_same_boot)?;
        let damage =
            contents.damage.map(|(first, _)| JournalDamage::Entry(header.locate(first).start));
        let mut report = ReplayReport { bytes: 0, damage };
        let mut targets = Targets::read(self, &contents)?;
        if let Some(remains) = contents.remains(&*file, &header)?.filter(|_| damage.is_none()) {
            if is_same_boot {
                tracing::warn!(
                    "the journal ends in an incomplete write; recovering as after a power loss"
                );
                withdraw_boot_markers(&*self.disk, &self.root)?;
            }
            file.write_all_at(
                &[IoSlice::new(&vec![0; in_memory(remains.end - remains.start)])],
                remains.start,
            )?;
        }
        for target in targets.list.iter().filter(|target| target.is_short) {
            // The marker comes first, because the file will no longer be short.
            self.disk.create_dir_all(target.dir())?;
            self.disk.open(&target.dir().join(name::JOURNAL_DAMAGE), OpenMode::Create)?;
            self.disk.sync_dir(target.dir())?;
        }
        let mut run_ends = BTreeMap::new();
        contents.for_each_append(&*file, &header, |lsn, entry, bytes| {
            let range = entry.position..entry.position + bytes.len() as u64;
            let target = targets.of_run(entry.run);
            if target.action(self, &contents, lsn, range.start, bytes)? == Action::Write {
                target.write(self, range.start, bytes)?;
                report.bytes += bytes.len() as u64;
            }
            run_ends.insert(entry.run, range.end);
            Ok(())
        })?;
        targets.list.iter().try_for_each(|target| target.write_if_room(self))?;
        for lsn in contents.runs.keys() {
            let end = run_ends.get(lsn).copied().unwrap_or(0);
            targets.of_run(*lsn).state.runs().open.push(Run { lsn: *lsn, end });
        }
        if damage.is_some() {
            for target in &targets.list {
                if_found(
                    self.disk.open(&target.dir().join(name::JOURNAL_DAMAGE), OpenMode::Create),
                )?;
                self.write_back(&target.state)?;
            }
            return Ok(report);
        }
        assert!(contents.end >= header.synced, "an undamaged journal has all synced entries");
        header.synced = contents.end;
        header.generation += 1;
        write_header(&*file, &mut header)?;
        file.sync_data()?;
        // Read-ahead has cached the file in units that are too large for small writes.
        file.drop_cached(0, file.len()?);
        let mut writer = Writer::new(file, header);
        writer.runs = contents
            .runs
            .keys()
            .map(|lsn| (*lsn, Arc::clone(&targets.of_run(*lsn).state)))
            .collect();
        self.install(Some(writer));
        // The segment may grow again, and the next replay must skip the same appends.
        for target in &targets.list {
            let len = target.len.filter(|_| !target.is_other_topic);
            self.truncate(&target.state, len.unwrap_or(0))?;
        }
        Ok(report)
    }
}
