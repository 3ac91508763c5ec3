//! Appends that a [`WriteJob`] performs on another thread (ADR 0021). A pooled write lasts from the
//! creation of its job until the log's owner calls [`PartitionLog::write`].
//!
//! The batches stay queued while the job writes them to the end of the active segment, or to a new
//! segment. Reads and flushes ignore those bytes until then. More batches may be
//! queued meanwhile.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use engine::{Now, Offset};
use world::File;

use super::parts::queue::PooledWrite;
use super::segments::Run;
use super::{PartitionLog, WriteSummary};
use crate::error::AppendError;
use crate::job::write::{Method, WriteJob};
use crate::segment::direct::DirectWriter;

impl PartitionLog {
    /// Returns a job for the next write, unless that write is cheap enough to run inline: smaller
    /// than `min_bytes`, and through the page cache of a file that is already open.
    ///
    /// Call [`Self::write`] after the job has run, or immediately if this returns `None`. Repeat
    /// both calls while batches are queued.
    pub fn write_job(&mut self, min_bytes: usize, now: Now) -> Option<WriteJob> {
        if self.queue.has_write_job() {
            return None;
        }
        let Run { new_base, count } = self.plan_run(now);
        if new_base.is_none() && count == 0 {
            return None;
        }
        self.segments.clear_roll_request();
        let segments = &self.segments;
        let direct_writes = &segments.dir().shared().direct_writes;
        let bytes = self.queue.batches()[..count].iter().map(|it| it.header().size).sum();
        let is_supported = direct_writes.is_supported;
        let is_direct = count > 0
            && self.write_policy.choose_direct_write(bytes, &self.config, is_supported, now);
        let previous = segments.active().and_then(|active| active.direct.clone());
        let is_small =
            count == self.queue.len() && bytes < min_bytes && !is_direct && previous.is_none();
        let (mut open, base, position) = match (new_base, segments.active()) {
            // Write inline, because the empty active segment must be removed first. This happens
            // only after a truncation or an offset gap.
            (Some(_), Some(active)) if active.size == 0 => return None,
            (Some(base), _) => (segments.create_later(base), base, 0),
            (None, Some(active)) if is_small && active.file.is_some() => return None,
            (None, Some(active)) => (segments.open_active_later(), active.base, active.size),
            (None, None) => unreachable!("the first batch begins a segment"),
        };
        if new_base.is_some() && self.may_lose_active_segment() {
            let dir = segments.dir().clone();
            open = Box::new(move || dir.sync_with_parent().and_then(|()| open()));
        }
        let direct = match (previous, segments.active()) {
            (Some(previous), _) if is_direct && new_base.is_none() => Some(previous),
            (previous, active) => {
                if let Some((previous, active)) = previous.zip(active) {
                    let (open_padded, size) = (segments.open_active_later(), active.size);
                    open = Box::new(move || {
                        previous.trim(&*open_padded()?, size).and_then(|()| open())
                    });
                }
                is_direct.then(|| DirectWriter::new(direct_writes))
            }
        };
        if is_direct
            && new_base.is_none()
            && let Some(active) = segments.active()
        {
            active.cache.before_direct_write(active.size);
        }
        let buffers = self.queue.take_buffers(count, self.write_policy.has_readers());
        let method = match &direct {
            Some(direct) => Method::Direct(Arc::clone(direct)),
            None => Method::Cached(self.journal_target(base, position, bytes)),
        };
        let job = WriteJob::new(open, position, buffers.clone(), method);
        self.queue.submit(PooledWrite { job: job.clone(), new_base, count, buffers, direct });
        Some(job)
    }

    /// Runs the job if it has not run yet, and adds its batches to the log. If the write failed,
    /// all queued batches are dropped.
    pub(super) fn complete_pooled_write(
        &mut self,
        pooled_write: PooledWrite,
        now: Now,
    ) -> Result<WriteSummary, AppendError> {
        let PooledWrite { job, new_base, count, buffers, direct } = pooled_write;
        job.run();
        let result = job.stop().expect("the job has run").and_then(|(file, result)| {
            self.set_active_file(file, new_base, direct);
            result
        });
        if count == 0 {
            if let Err(error) = &result {
                tracing::warn!(partition = %self.dir().partition(), %error, "cannot roll a new segment");
            }
            return Ok(WriteSummary {
                end: self.state.end(),
                bytes: 0,
                rolled: usize::from(result.is_ok()),
            });
        }
        let durable_by = result.map_err(|error| self.roll_back(&error))?;
        let bytes = buffers.iter().map(Bytes::len).sum();
        self.apply_run(count, buffers, durable_by, now);
        self.queue.remove_written_and_free(count);
        Ok(WriteSummary { end: self.state.end(), bytes, rolled: usize::from(new_base.is_some()) })
    }

    /// Discards all queued batches, for which no request is waiting any more. If a write job has already started,
    /// this blocks to remove the bytes that it wrote.
    pub fn discard_queued(&mut self) {
        if let Some(pooled_write) = self.queue.take_pooled_write()
            && let Some(Ok((file, _))) = pooled_write.job.stop()
        {
            self.set_active_file(Arc::clone(&file), pooled_write.new_base, pooled_write.direct);
            if let Err(error) = self.truncate_pooled_write(&*file) {
                self.fail_truncation(&error);
            }
        }
        self.discard_unsubmitted();
    }

    fn truncate_pooled_write(&mut self, file: &dyn File) -> io::Result<()> {
        file.set_len(self.segments.active().map_or(0, |active| active.size))?;
        // Sync the truncation, because a flush may have synced the removed bytes. After a power
        // loss they must not reappear among another leader's batches.
        file.sync_data()?;
        self.drop_empty_segment(self.state.end())
    }

    /// Uses `file` as the active segment's file, after a job has opened it. With `new_base`, it starts
    /// a new active segment.
    fn set_active_file(
        &mut self,
        file: Arc<dyn File>,
        new_base: Option<Offset>,
        direct: Option<Arc<DirectWriter>>,
    ) {
        let is_first = self.segments.is_empty();
        self.segments.set_active_file(file, new_base, direct, self.queue.last_append_ms());
        match new_base {
            Some(_) if is_first => self.epochs.on_dir_created(),
            Some(base) => self.producers.take_snapshot(base, self.queue.undo_records()),
            None => {}
        }
    }
}
