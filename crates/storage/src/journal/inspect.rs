//! Shows a partition as it would be after a replay, and changes nothing. The broker may be running.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use world::{Disk, File, OpenMode};

use super::Journal;
use super::cases::{self, AppendAction, Destination, Need};
use super::format::in_memory;
use super::lost_ends::remove_ended_runs;
use super::replay::{JournalDamage, if_found};
use super::scan::{Contents, read_header};
use super::targets::Targets;
use crate::log_dir::has_current_boot_id;
use crate::segment::name;

/// A partition's part of the journal.
pub struct JournalView {
    /// A disk on which the partition's segments include that part.
    pub disk: Arc<dyn Disk>,
    /// The journal's file.
    pub path: PathBuf,
    /// The number of bytes that a replay would write to the partition.
    pub bytes: u64,
    /// The segments that only a replay would create, and that [`Self::disk`] does not show.
    pub missing_segments: Vec<PathBuf>,
    /// Damage in any part of the journal.
    pub damage: Option<JournalDamage>,
    targets: Targets,
}

impl JournalView {
    /// Reads the journal beside the partition directory `dir`, if there is one. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if a file cannot be read.
    pub fn read(disk: &Arc<dyn Disk>, dir: &Path) -> io::Result<Self> {
        let first = Self::read_once(disk, dir);
        if first.as_ref().is_ok_and(|view| view.damage.is_none()) {
            return first;
        }
        // A running broker's latest writes can look like a gap, but not twice at the same position.
        let mut second = Self::read_once(disk, dir)?;
        second.damage =
            second.damage.filter(|damage| first.is_ok_and(|view| view.damage == Some(*damage)));
        Ok(second)
    }

    fn read_once(disk: &Arc<dyn Disk>, dir: &Path) -> io::Result<Self> {
        let journal = Journal::new(Arc::clone(disk), dir.parent().unwrap_or(dir));
        let mut view = Self {
            disk: journal.disk(),
            path: journal.path(),
            bytes: 0,
            missing_segments: Vec::new(),
            damage: None,
            targets: Targets::default(),
        };
        if journal.need()? != Need::No
            && let Some(file) = if_found(disk.open(&view.path, OpenMode::Read))?
        {
            view.load(&journal, &*file, dir)?;
        }
        Ok(view)
    }

    fn load(&mut self, journal: &Journal, file: &dyn File, dir: &Path) -> io::Result<()> {
        let Some(header) = read_header(file)? else {
            self.damage = Some(JournalDamage::Header);
            return Ok(());
        };
        let is_same_boot = has_current_boot_id(&*journal.disk, &journal.root)?;
        let mut contents = Contents::read(file, &header, is_same_boot)?;
        let is_torn = is_same_boot && contents.lacks_end_marker(file, &header)?;
        let first_gap = contents.damage.map(|(first, _)| first).or(is_torn.then_some(contents.end));
        self.damage = first_gap.map(|lsn| JournalDamage::Entry(header.locate(lsn).start));
        let partition = dir.file_name().and_then(|it| name::parse_dir(it.to_str()?));
        contents.runs.retain(|_, run| Some(&run.segment.partition) == partition.as_ref());
        remove_ended_runs(journal, file, &header, &mut contents)?;
        self.targets = Targets::read(journal, &contents)?;
        if self.targets.with(Destination::OtherTopic).next().is_some() {
            self.damage.get_or_insert(JournalDamage::TopicId);
        }
        let missing = self.targets.list.iter().filter(|target| target.len.is_none());
        self.missing_segments = missing.map(|target| target.state.path.clone()).collect();
        contents.for_each_append(file, &header, |lsn, entry, bytes| {
            let range = entry.position..entry.position + bytes.len() as u64;
            let target = self.targets.of_run(entry.run);
            let facts = target.observe(journal, &contents, lsn, range.start, bytes)?;
            if cases::append_action(facts) == AppendAction::Skip
                || range.start > target.len.unwrap_or(0)
            {
                return Ok(());
            }
            target.state.truncate_buffer(range.start);
            let buffered_end = target.state.buffer().end();
            if let Some(end) = buffered_end.filter(|end| *end < range.start) {
                // These bytes bypassed the journal.
                let mut between = vec![0; in_memory(range.start - end)];
                journal
                    .disk
                    .open(&target.state.path, OpenMode::Read)?
                    .read_exact_at(&mut between, end)?;
                target.state.extend_buffer(end, &between);
            }
            target.state.extend_buffer(range.start, bytes);
            target.len = target.len.max(Some(range.end));
            self.bytes += bytes.len() as u64;
            Ok(())
        })
    }
}
