//! Opens the journal after a crash, and writes its appends to their segments. The logs then recover as if those had
//! been synced: they rebuild indexes, leader epochs, producer state and aborted transactions from the batches.
//!
//! | Found | Meaning | Action |
//! | --- | --- | --- |
//! | No file, and the directory needs none | A clean stop | Nothing |
//! | A file, although the directory needs none | It is unused, or from an earlier copy | Delete it, or set it aside if it has runs |
//! | No file although one is needed, no intact header, or a shortened file | Damage | Report it |
//! | A gap that nothing later shows to have been synced | The end; a write may be torn | Ignore what follows |
//! | No marker at that end, in the same boot | An invalid entry may have been acknowledged | Continue as after a power loss |
//! | A gap in the synced part | Damage | Report it, replay the rest, and set the file aside |
//! | An append whose run has ended, or began before the start | Its segment is on disk or deleted | Skip it |
//! | An append above its run's truncation | It was removed | Skip it |
//! | An append whose directory has another topic's ID | The ID is corrupt, or the directory was replaced | [`Action::Skip`], as damage |
//! | A run before damage, whose segment is closed and has changed, or whose directory a later topic uses | The gap hides its end | Skip it |
//! | An append before damage, where the file has other bytes | The gap may hide its truncation | [`Action::Skip`] |
//! | An append to a file that lacks bytes that were synced | The segment is damaged | [`Action::Write`], as after damage |
//! | An append beyond the end of the file, without damage | An earlier, unacknowledged write is lost | [`Action::Skip`] |
//! | Any other append | | [`Action::Write`], and create what is missing |
//!
//! After damage, a log with an invalid batch is not truncated but quarantined ([`name::JOURNAL_DAMAGE`]).

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use world::{Disk, File, OpenMode};

use super::Journal;
use super::format::Header;
use super::lost_ends::remove_ended_runs;
use super::scan::{Contents, read_header};
use super::segments::Run;
use super::space::write_header;
use super::targets::{Action, Targets};
use super::writer::Writer;
use crate::log_dir::withdraw_boot_markers;
use crate::sealed;
use crate::segment::name;

/// The reason why acknowledged records of any partition may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JournalDamage {
    /// The file does not exist.
    Missing,
    /// Both copies of its header are corrupt.
    Header,
    /// The entry at this position in the file had been synced, and is corrupt.
    Entry(u64),
    /// A partition directory has another topic ID than its entries.
    TopicId,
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
            Self::TopicId => {
                write!(f, "the journal has records for a directory whose topic id has changed")
            }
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
        match journal.is_needed()? {
            Some(false) => journal.remove_leftover()?,
            Some(true) if !journal.disk.exists(&journal.path()) => {
                report.damage = Some(JournalDamage::Missing);
            }
            Some(true) | None => {}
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

    /// Whether the directory's format says that its logs are incomplete without a journal. `None` if it names no format.
    pub(super) fn is_needed(&self) -> io::Result<Option<bool>> {
        let read = |name: &str| {
            if_found(self.disk.read(&self.root.join(name))).map(Option::unwrap_or_default)
        };
        // The copy is written first.
        let copy = read("meta.properties.copy")?;
        let original = read("meta.properties")?;
        let original = String::from_utf8_lossy(&original);
        let text = sealed::unseal(&copy).unwrap_or(&original);
        match text.lines().find_map(|line| line.strip_prefix("klamm.format=")).map(str::trim) {
            None => Ok(None),
            Some("1") => Ok(Some(false)),
            Some("2") => Ok(Some(true)),
            Some(format) => Err(io::Error::other(format!(
                "{} has format {format:?}; hint: run a newer version of klamm",
                self.root.display()
            ))),
        }
    }

    fn remove_leftover(&self) -> io::Result<()> {
        let Some(file) = if_found(self.disk.open(&self.path(), OpenMode::Read))? else {
            return Ok(());
        };
        // A killed broker may not have synced its change of the format.
        self.disk.sync_dir(&self.root)?;
        let contents = read_header(&*file)?
            .map(|header| Contents::read(&*file, &header, false))
            .transpose()?;
        if contents.is_some_and(|it| it.runs.is_empty()) {
            self.disk.remove_file(&self.path())?;
        } else {
            tracing::warn!(path = %self.damaged_path().display(), "set aside a journal that is older than the logs");
            self.disk.rename(&self.path(), &self.damaged_path())?;
        }
        self.disk.sync_dir(&self.root)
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
        let mut contents = Contents::read(&*file, &header, is_same_boot)?;
        remove_ended_runs(self, &*file, &header, &mut contents)?;
        let mut damage =
            contents.damage.map(|(first, _)| JournalDamage::Entry(header.locate(first).start));
        let mut targets = Targets::read(self, &contents)?;
        for target in targets.list.iter().filter(|target| target.is_other_topic) {
            tracing::error!(path = %target.dir().display(), "not replaying records into a directory with another topic id");
            damage.get_or_insert(JournalDamage::TopicId);
        }
        let mut report = ReplayReport { bytes: 0, damage };
        if damage.is_none() && contents.lacks_end_marker(&*file, &header)? {
            if is_same_boot {
                tracing::warn!(
                    "the journal ends in an incomplete write; recovering as after a power loss"
                );
            }
            // A tool may not know the broker's boot ID, and either marker may exist without the other.
            withdraw_boot_markers(&*self.disk, &self.root)?;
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
        for (lsn, run) in &contents.runs {
            // Even a run without appends claims a length, which a truncation has to revoke.
            let end = run_ends.get(lsn).copied().unwrap_or(run.segment.synced_bytes.min(run.limit));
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
        let mut writer = Writer::new(file, header);
        writer.mark_end()?;
        writer.file.sync_data()?;
        // Read-ahead has cached the file in units that are too large for small writes.
        writer.file.drop_cached(0, writer.file.len()?);
        writer.runs = contents
            .runs
            .keys()
            .map(|lsn| (*lsn, Arc::clone(&targets.of_run(*lsn).state)))
            .collect();
        self.install(Some(writer));
        // The segment may grow again, and the next replay must skip the same appends.
        for target in &targets.list {
            self.truncate(&target.state, target.len.unwrap_or(0))?;
        }
        Ok(report)
    }
}
