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
use world::{File, OpenMode};

use super::append::collect_buffers;
use super::{PartitionLog, WriteSummary};
use crate::error::AppendError;
use crate::job::write::{Method, OpenFile, WriteJob, create_empty};
use crate::segment::direct::DirectWriter;
use crate::segment::{Segment, name};

/// A write job whose result has not been applied to the log yet.
pub(super) struct PooledWrite {
    pub(super) job: WriteJob,
    /// The base offset of the segment that the job creates, if it creates one.
    pub(super) new_base: Option<Offset>,
    /// The number of batches that the job writes, from the front of the queue.
    pub(super) count: usize,
    buffers: Vec<Bytes>,
    /// Set if the job bypasses the page cache.
    direct: Option<Arc<DirectWriter>>,
}

impl PartitionLog {
    /// Whether a write job was started, and [`Self::write`] has not completed it yet.
    pub fn has_write_job(&self) -> bool {
        self.pooled_write.is_some()
    }

    /// Returns a job for the next write, unless that write is cheap enough to run inline: smaller
    /// than `min_bytes`, and through the page cache of a file that is already open.
    ///
    /// Call [`Self::write`] after the job has run, or immediately if this returns `None`. Repeat
    /// both calls while batches are queued.
    pub fn write_job(&mut self, min_bytes: usize, now: Now) -> Option<WriteJob> {
        if (self.queue.is_empty() && !self.is_roll_requested()) || self.pooled_write.is_some() {
            return None;
        }
        let (new_base, count) = self.plan_run(&self.queue, now);
        self.roll_requested = None;
        let bytes = self.queue[..count].iter().map(|it| it.header.size).sum();
        let is_direct = count > 0 && self.choose_direct_write(bytes, now);
        let previous = self.segments.back().and_then(|active| active.direct.clone());
        let is_small =
            count == self.queue.len() && bytes < min_bytes && !is_direct && previous.is_none();
        let (mut open, position) = match (new_base, self.segments.back()) {
            // Write inline, because the empty active segment must be removed first. This happens
            // only after a truncation or an offset gap.
            (Some(_), Some(active)) if active.size == 0 => return None,
            (Some(base), _) => (self.create_segment(base), 0),
            (None, Some(active)) if is_small && active.file.is_some() => return None,
            (None, Some(active)) => (self.open_segment(active), active.size),
            (None, None) => unreachable!("the first batch begins a segment"),
        };
        let direct = match (previous, self.segments.back()) {
            (Some(previous), _) if is_direct && new_base.is_none() => Some(previous),
            (previous, active) => {
                if let Some((previous, active)) = previous.zip(active) {
                    let (open_padded, size) = (self.open_segment(active), active.size);
                    open = Box::new(move || {
                        previous.trim(&*open_padded()?, size).and_then(|()| open())
                    });
                }
                is_direct.then(|| DirectWriter::new(&self.direct_writes))
            }
        };
        if let Some(active) = self.segments.back().filter(|_| is_direct && new_base.is_none()) {
            active.cache.before_direct_write(active.size);
        }
        let run = &self.queue[..count];
        let small_bytes = run.iter().filter(|it| it.bytes.is_none()).map(|it| it.header.size).sum();
        let mut small_batches = self.take_small_batches(small_bytes);
        let buffers = collect_buffers(&self.queue[..count], &mut small_batches);
        let base = new_base
            .or(self.segments.back().map(|active| active.base))
            .expect("there is a segment");
        let method = match &direct {
            Some(direct) => Method::Direct(Arc::clone(direct)),
            None => Method::Cached(self.journal_target(base, position, bytes)),
        };
        let job = WriteJob::new(open, position, buffers.clone(), method);
        self.pooled_write =
            Some(Box::new(PooledWrite { job: job.clone(), new_base, count, buffers, direct }));
        Some(job)
    }

    /// Makes the next [`Self::write_job`] start a new segment, even if no batch is queued.
    pub fn request_roll(&mut self) {
        self.roll_requested = self.segments.back().filter(|it| it.size > 0).map(|it| it.base);
    }

    pub(super) fn is_roll_requested(&self) -> bool {
        let is_requested = self
            .segments
            .back()
            .is_some_and(|it| Some(it.base) == self.roll_requested && it.size > 0);
        is_requested && !self.is_truncating && self.failure.is_none()
    }

    fn open_segment(&self, segment: &Segment) -> OpenFile {
        if let Some(file) = segment.file.clone() {
            return Box::new(|| Ok(file));
        }
        let (disk, path) = (Arc::clone(&self.disk), name::file(&self.dir, segment.base, name::LOG));
        Box::new(move || disk.open(&path, OpenMode::Write))
    }

    fn create_segment(&self, base: Offset) -> OpenFile {
        let (disk, dir, topic_id) = (Arc::clone(&self.disk), self.dir.clone(), self.topic_id);
        let metadata_file = self.segments.is_empty().then(|| Arc::clone(&self.metadata_file));
        Box::new(move || {
            if let Some(metadata_file) = metadata_file {
                disk.create_dir_all(&dir)?;
                metadata_file.create(&*disk, &dir, topic_id)?;
            }
            create_empty(&*disk, &name::file(&dir, base, name::LOG))
        })
    }

    /// Runs the job if it has not run yet, and adds its batches to the log. If the write failed,
    /// all queued batches are dropped.
    pub(super) fn complete(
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
                tracing::warn!(partition = %self.partition, %error, "cannot roll a new segment");
            }
            return Ok(WriteSummary {
                end: self.state.end(),
                bytes: 0,
                rolled: usize::from(result.is_ok()),
            });
        }
        let mut queue = std::mem::take(&mut self.queue);
        let durable_by = match result {
            Ok(durable_by) => durable_by,
            Err(error) => {
                self.small_batches = Vec::new();
                return Err(self.roll_back(&queue, &error));
            }
        };
        self.queue.extend(queue.drain(count..));
        let bytes = buffers.iter().map(Bytes::len).sum();
        self.apply_run(&queue, buffers, durable_by, now);
        Ok(WriteSummary { end: self.state.end(), bytes, rolled: usize::from(new_base.is_some()) })
    }

    /// Cancels the pooled write. If its job has already started, this blocks to remove the bytes
    /// that the job wrote.
    pub(super) fn revert_pooled_write(&mut self) {
        let Some(pooled_write) = self.pooled_write.take() else { return };
        if let Some(Ok((file, _))) = pooled_write.job.stop() {
            self.set_active_file(Arc::clone(&file), pooled_write.new_base, pooled_write.direct);
            if let Err(error) = self.truncate_pooled_write(&*file) {
                self.fail_truncation(&error);
            }
        }
    }

    fn truncate_pooled_write(&mut self, file: &dyn File) -> io::Result<()> {
        file.set_len(self.segments.back().map_or(0, |active| active.size))?;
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
        if let Some(previous) =
            self.segments.back_mut().filter(|_| new_base.is_some() || direct.is_none())
        {
            previous.mark_trimmed();
        }
        if let Some(base) = new_base {
            if self.segments.is_empty() {
                self.mark_dir_created();
            }
            self.flush_state.dir_dirty = true;
            let queue = std::mem::take(&mut self.queue);
            self.add_segment(base, Arc::clone(&file), &queue, self.last_append_ms);
            self.queue = queue;
        }
        if let Some(active) = self.segments.back_mut() {
            (active.file, active.direct) = (Some(file), direct);
        }
    }
}
