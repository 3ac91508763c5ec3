//! The life of a run: it begins with an append, and ends once its segment is on disk or is deleted.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use world::{File, OpenMode};

use super::file::DurableBy;
use super::format::{APPEND_BYTES_MAX, BLOCK, Kind, Lsn, SegmentId};
use super::replay::if_found;
use super::segments::{Run, Runs, SegmentState};
use super::writer::Payload;
use super::{Journal, lock};
use crate::error::is_full;
use crate::segment::name;

/// More than the size of a `Begin` entry, which may reach into a second block.
const BEGIN_BYTES_MAX: u64 = 512;

/// Runs whose bytes are in their segment's file. They can end once the file, its directory and its topic ID are synced.
pub(crate) struct WrittenRuns {
    state: Arc<SegmentState>,
    last: Lsn,
}

impl Journal {
    /// Adds an append to the segment's run, or to a new one, unless the journal is full.
    pub(super) fn append(
        &self,
        state: &Arc<SegmentState>,
        runs: &mut Runs,
        id: &SegmentId,
        position: u64,
        payload: Payload<'_>,
    ) -> io::Result<DurableBy> {
        assert!(payload.len <= APPEND_BYTES_MAX, "large appends bypass the journal");
        let result = self.with_writer(|writer| {
            if !self.is_enabled() || runs.has_lost_path {
                return Ok(DurableBy::Segment);
            }
            let lsn = writer.end;
            if runs.is_growing
                && let Some(run) = runs.open.last()
            {
                // Without a copy of its first entry, one bad bit or block would lose the whole run.
                let is_in_first_block =
                    |lsn: Lsn| lsn / BLOCK <= (run.lsn + BEGIN_BYTES_MAX) / BLOCK;
                if runs.named_at == run.lsn
                    || (is_in_first_block(runs.named_at) && !is_in_first_block(lsn))
                {
                    writer.write(
                        Kind::Begin,
                        run.lsn,
                        id.synced_bytes,
                        Payload::new(&[id.encode().into()]),
                    )?;
                    runs.named_at = lsn;
                }
            } else {
                writer.write(
                    Kind::Begin,
                    lsn,
                    id.synced_bytes,
                    Payload::new(&[id.encode().into()]),
                )?;
                assert!(runs.open.last().is_none_or(|it| it.lsn < lsn), "runs are listed in order");
                let previous = writer.runs.insert(lsn, Arc::clone(state));
                assert!(previous.is_none(), "each run begins with an entry of its own");
                runs.open.push(Run { lsn, end: position });
                runs.is_growing = true;
                runs.named_at = lsn;
            }
            let run = runs.open.last_mut().expect("a growing run is open");
            assert!(position >= run.end, "a truncation stops a run");
            writer.write(Kind::Append, run.lsn, position, payload)?;
            run.end = position + payload.len as u64;
            Ok(DurableBy::Journal)
        });
        match result {
            Ok(durable_by) => Ok(durable_by.unwrap_or(DurableBy::Segment)),
            Err(error) if is_full(&error) => {
                self.counters.overflow_bytes.fetch_add(payload.len as u64, Ordering::Relaxed);
                Ok(DurableBy::Segment)
            }
            Err(error) => Err(error),
        }
    }

    /// Makes sure that no replay writes to the segment at or after `len`.
    pub(super) fn truncate(&self, state: &Arc<SegmentState>, len: u64) -> io::Result<()> {
        let mut runs = state.runs();
        runs.is_growing = false;
        let result = runs.open.iter_mut().filter(|run| run.end > len).try_for_each(|run| {
            self.with_writer(|writer| {
                writer.write(Kind::Truncate, run.lsn, len, Payload::default())
            })?;
            run.end = len;
            Ok(())
        });
        drop(runs);
        match result {
            Err(error) if is_full(&error) => self.write_back(state)?,
            result => result?,
        }
        assert!(
            state.runs().open.iter().all(|run| run.end <= len),
            "every run is limited or ended"
        );
        self.sync_until(|writer| writer.revoked)
    }

    /// Makes sure that no replay writes to the file or directory at `path`, and gives up what only the journal has of it.
    pub(crate) fn discard(&self, path: &Path) -> io::Result<()> {
        for state in self.segments.under(path) {
            self.end_runs(&WrittenRuns { state, last: Lsn::MAX })?;
        }
        self.sync_until(|writer| writer.revoked)
    }

    /// Prepares the sync of the segment at `path`. If the disk is full, its runs stay in the journal.
    pub(crate) fn before_flush(&self, path: &Path) -> io::Result<Option<WrittenRuns>> {
        let Some(state) = self.segments.under(path).pop() else { return Ok(None) };
        match self.write_runs(&state) {
            Err(error) if is_full(&error) => self.sync().map(|()| None),
            result => result,
        }
    }

    fn write_runs(&self, state: &Arc<SegmentState>) -> io::Result<Option<WrittenRuns>> {
        let mut runs = state.runs();
        let Some(last) = runs.open.last().map(|run| run.lsn) else { return Ok(None) };
        self.write_buffer(state)?;
        runs.is_growing = false;
        Ok(Some(WrittenRuns { state: Arc::clone(state), last }))
    }

    pub(super) fn write_buffer(&self, state: &SegmentState) -> io::Result<()> {
        if state.buffer().bytes.is_empty() {
            return Ok(());
        }
        // A segment that someone has deleted concerns only its own log.
        let file = if_found(self.disk.open(&state.path, OpenMode::Write))?;
        file.map_or(Ok(()), |file| state.write_buffer(&*file))
    }

    /// Releases the runs' space in the journal.
    pub(crate) fn end_runs(&self, written: &WrittenRuns) -> io::Result<()> {
        let mut runs = written.state.runs();
        while let Some(run) = runs.open.first().copied().filter(|run| run.lsn <= written.last) {
            self.with_writer(|writer| {
                writer.write(Kind::End, run.lsn, 0, Payload::default())?;
                writer.runs.remove(&run.lsn).expect("the journal knows every open run");
                Ok(())
            })?;
            runs.open.remove(0);
        }
        runs.is_growing &= !runs.open.is_empty();
        Ok(())
    }

    /// Makes a segment independent of the journal without the help of its log. A log's flush needs fewer syncs.
    pub(super) fn write_back(&self, state: &Arc<SegmentState>) -> io::Result<()> {
        let Some(written) = self.write_runs(state)? else { return Ok(()) };
        let dir = state.path.parent().expect("a segment is in a directory");
        let sync_file =
            |path: &Path| self.sync_segment(state, &*self.disk.open(path, OpenMode::Write)?);
        // The segment may have been deleted meanwhile.
        let ignore_not_found = |result: io::Result<()>| match result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        };
        ignore_not_found(sync_file(&state.path))?;
        ignore_not_found(sync_file(&dir.join(name::PARTITION_METADATA)))?;
        self.check_sync(ignore_not_found(self.disk.sync_dir(dir)))?;
        self.check_sync(self.disk.sync_dir(&self.root))?;
        self.end_runs(&written)
    }

    pub(super) fn sync_segment(&self, state: &SegmentState, file: &dyn File) -> io::Result<()> {
        let _only_sync = lock(&state.sync_lock);
        self.check_sync(file.sync_data())
    }

    /// Writes back the segments of at most `count_max` of the runs that began before `lsn`, and returns their number.
    /// Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if a segment cannot be written. Unless the disk is full, that is fatal.
    pub fn write_back_before(&self, lsn: Lsn, count_max: usize) -> io::Result<usize> {
        let oldest = self.with_writer(|writer| {
            Ok(writer
                .runs
                .range(..lsn)
                .take(count_max)
                .map(|(_, state)| Arc::clone(state))
                .collect::<Vec<_>>())
        });
        let oldest = oldest?.unwrap_or_default();
        oldest.iter().try_for_each(|state| self.write_back(state))?;
        Ok(oldest.len())
    }
}
