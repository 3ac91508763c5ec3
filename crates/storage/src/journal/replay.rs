//! Opens the journal after a crash, and writes its appends to their segments. The logs then recover as if those had
//! been synced: they rebuild indexes, leader epochs, producer state and aborted transactions from the batches.
//!
//! This module observes and executes; [`super::cases`] decides.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use error_report::hinted;
use world::{Disk, File, OpenMode};

use super::Journal;
use super::cases::{
    self, AppendAction, Destination, Ending, EntryFacts, FileAction, FileState, Need,
};
use super::format::Header;
use super::lost_ends::remove_ended_runs;
use super::scan::{Contents, read_header};
use super::segments::Run;
use super::space::write_header;
use super::targets::Targets;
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
        let need = journal.need()?;
        let mut replayable = None;
        let mode = if need == Need::No { OpenMode::Read } else { OpenMode::Write };
        let state = match if_found(journal.disk.open(&journal.path(), mode))? {
            None => FileState::Missing,
            Some(file) if need == Need::No => journal.read_leftover(&*file)?,
            Some(file) => {
                // What is replayed must be on disk. After a failed sync, the page cache may claim more than that.
                file.sync_data()?;
                if !is_same_boot {
                    file.drop_cached(0, file.len()?);
                }
                replayable = read_header(&*file)?.map(|header| (file, header));
                if replayable.is_some() { FileState::MayHaveRuns } else { FileState::NoHeader }
            }
        };
        let mut report = ReplayReport::default();
        match cases::file_action(need, state) {
            FileAction::Nothing => {}
            FileAction::Delete => {
                journal.disk.remove_file(&journal.path())?;
                journal.disk.sync_dir(root)?;
            }
            FileAction::SetAside => {
                tracing::warn!(path = %journal.damaged_path().display(), "set aside a journal that is older than the logs");
                journal.set_aside()?;
            }
            FileAction::Report(damage) => report.damage = Some(damage),
            FileAction::Replay => {
                let (file, header) = replayable.expect("only a file with a header is replayed");
                report = journal.replay(file, header, is_same_boot)?;
            }
        }
        if report.damage.is_some() && state != FileState::Missing {
            journal.set_aside()?;
        }
        Ok((journal, report))
    }

    /// Reads the directory's format.
    pub(super) fn need(&self) -> io::Result<Need> {
        let read = |name: &str| {
            if_found(self.disk.read(&self.root.join(name))).map(Option::unwrap_or_default)
        };
        // Prefer the copy. It is written before the original, so it is never the older one.
        let copy = read("meta.properties.copy")?;
        let original = read("meta.properties")?;
        let original = String::from_utf8_lossy(&original);
        let text = sealed::unseal(&copy).unwrap_or(&original);
        match text.lines().find_map(|line| line.strip_prefix("klamm.format=")).map(str::trim) {
            None => Ok(Need::Unknown),
            Some("1") => Ok(Need::No),
            Some("2") => Ok(Need::Yes),
            Some(format) => Err(io::Error::other(hinted(
                format!("{} has format {format:?}", self.root.display()),
                "run a newer version of klamm",
            ))),
        }
    }

    /// Examines a file that the directory does not need.
    fn read_leftover(&self, file: &dyn File) -> io::Result<FileState> {
        // A killed broker may not have synced its change of the format.
        self.disk.sync_dir(&self.root)?;
        let Some(header) = read_header(file)? else { return Ok(FileState::NoHeader) };
        let has_runs = !Contents::read(file, &header, false)?.runs.is_empty();
        Ok(if has_runs { FileState::MayHaveRuns } else { FileState::NoRuns })
    }

    fn set_aside(&self) -> io::Result<()> {
        self.disk.rename(&self.path(), &self.damaged_path())?;
        self.disk.sync_dir(&self.root)
    }

    /// Returns where the last damaged journal is kept.
    pub fn damaged_path(&self) -> PathBuf {
        self.path().with_added_extension("damaged")
    }

    fn replay(
        &self,
        file: Arc<dyn File>,
        header: Header,
        is_same_boot: bool,
    ) -> io::Result<ReplayReport> {
        let mut contents = Contents::read(&*file, &header, is_same_boot)?;
        remove_ended_runs(self, &*file, &header, &mut contents)?;
        let mut targets = Targets::read(self, &contents)?;
        for target in targets.with(Destination::OtherTopic) {
            tracing::error!(path = %target.dir().display(), "not replaying records into a directory with another topic id");
        }
        let ending = cases::ending(EntryFacts {
            damage_position: contents.damage.map(|(first, _)| header.locate(first).start),
            has_other_topic: targets.with(Destination::OtherTopic).next().is_some(),
            has_end_marker: !contents.lacks_end_marker(&*file, &header)?,
        });
        if ending == Ending::ContinueAfterPowerLoss {
            if is_same_boot {
                tracing::warn!(
                    "the journal ends in an incomplete write; recovering as after a power loss"
                );
            }
            // A tool may not know the broker's boot ID, and either marker may exist without the other.
            withdraw_boot_markers(&*self.disk, &self.root)?;
        }
        for target in targets.with(Destination::Short) {
            // The marker comes first, because the file will no longer be short.
            self.disk.create_dir_all(target.dir())?;
            self.disk.open(&target.dir().join(name::JOURNAL_DAMAGE), OpenMode::Create)?;
            self.disk.sync_dir(target.dir())?;
        }
        let bytes = self.write_appends(&*file, &header, &contents, &mut targets)?;
        if let Ending::Report(damage) = ending {
            for target in &targets.list {
                if_found(
                    self.disk.open(&target.dir().join(name::JOURNAL_DAMAGE), OpenMode::Create),
                )?;
                self.write_back(&target.state)?;
            }
            return Ok(ReplayReport { bytes, damage: Some(damage) });
        }
        self.resume(file, header, &contents, &mut targets)?;
        Ok(ReplayReport { bytes, damage: None })
    }

    /// Writes the appends to their segments, and opens their runs. Returns the number of bytes.
    fn write_appends(
        &self,
        file: &dyn File,
        header: &Header,
        contents: &Contents,
        targets: &mut Targets,
    ) -> io::Result<u64> {
        let mut written = 0;
        let mut run_ends = BTreeMap::new();
        contents.for_each_append(file, header, |lsn, entry, bytes| {
            let range = entry.position..entry.position + bytes.len() as u64;
            let target = targets.of_run(entry.run);
            if cases::append_action(target.observe(self, contents, lsn, range.start, bytes)?)
                == AppendAction::Write
            {
                target.write(self, range.start, bytes)?;
                written += bytes.len() as u64;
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
        Ok(written)
    }

    /// Continues an undamaged journal after its last entry, with the replayed runs.
    fn resume(
        &self,
        file: Arc<dyn File>,
        mut header: Header,
        contents: &Contents,
        targets: &mut Targets,
    ) -> io::Result<()> {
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
        Ok(())
    }
}
