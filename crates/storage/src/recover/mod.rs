//! Log recovery: opens a partition directory after a clean shutdown or a crash, or one written by
//! Kafka.
//!
//! Data below the recovery point was flushed and is trusted. If it turns out to be corrupt, the
//! directory is quarantined, because truncating it would lose acknowledged records. Data above the
//! recovery point may be torn: each batch is verified, and the log is truncated at the first
//! invalid one. The padding that direct writes leave after the last batch is removed, and is not damage.
//!
//! ```text
//! segment 0         segment 4711                          segment 9000
//! [..............]  [..........|.......................]  [.......####]
//!  scanned from      recovery   verified and reindexed            truncated
//!  its last index    point
//!  entry
//! ```
//!
//! | Topic | Module |
//! | --- | --- |
//! | Scanning one segment, and checking or rebuilding its indexes | `segment` |
//! | Listing the directory and removing leftover files | `listing` |
//! | Producer state, from a snapshot and a replay | `producers` |
//! | Transaction indexes | `aborted` |

use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::log::{Epochs, LogConfig, LogState, Producers};
use engine::tier::ManifestPointer;
use engine::{LeaderEpoch, Offset, TopicId, TopicPartition};
use world::{Disk, OpenMode};

use crate::error::OpenError;
use crate::log_dir::{RecoveryReport, SyncedTo, TruncatedTail};
use crate::partition_log::LoadedLog;
use crate::segment::scan::{Scan, ScanDepth};
use crate::segment::{Segment, name};

mod aborted;
mod listing;
mod producers;
mod segment;

pub(crate) use listing::{list_snapshots, prune_snapshots, remove_segment, remove_snapshots};
pub(crate) use producers::load_producers;

use listing::DirListing;

/// The inputs of recovery that are known before the directory is read.
pub(crate) struct LoadParams<'a> {
    pub disk: &'a dyn Disk,
    pub dir: PathBuf,
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub config: Arc<LogConfig>,
    pub recovery_point: Option<Offset>,
    pub log_start: Offset,
    /// Whether `log_start` comes from a checkpoint.
    pub is_start_known: bool,
    pub high_watermark: Offset,
    pub cleaned_offset: Option<Offset>,
    /// The quorum's record of the remote data, which may be missing locally.
    pub tier: Option<ManifestPointer>,
    pub synced_to: SyncedTo,
    pub was_clean: bool,
    /// Whether the machine has stayed up since the logs were last opened, so that even unsynced
    /// writes are intact.
    pub is_same_boot: bool,
    /// Whether a damaged journal may have held the end of any segment.
    pub has_journal_damage: bool,
    pub now_ms: i64,
}

impl LoadParams<'_> {
    /// Returns the offset that the log must reach: the recovery point, unless that is not above the
    /// log start offset. Truncation lowers the recovery point beforehand, so this also holds after
    /// a clean shutdown.
    fn required_end(&self) -> Option<Offset> {
        self.recovery_point.filter(|recovery_point| *recovery_point > self.log_start)
    }

    /// Fails if the log's first segments are missing. The start offset is checkpointed before
    /// segments are deleted, so a missing file must never advance it: the other replicas would
    /// delete their copies too.
    fn check_first_segment(&self, first: Offset) -> Result<(), OpenError> {
        let may_start_later =
            self.tier.is_some() || self.config.tiering.is_some() || self.cleaned_offset.is_some();
        if first <= self.log_start
            || may_start_later
            || !self.is_start_known
            || self.required_end().is_none()
        {
            return Ok(());
        }
        Err(OpenError::MissingStart { path: self.dir.clone(), start: self.log_start, first })
    }

    /// Whether all records below `offset` are in remote storage.
    fn is_remote_below(&self, offset: Offset) -> bool {
        self.tier.is_some_and(|tier| offset <= tier.end)
    }
}

/// Returns the state of a log that has no files and starts at `start`.
pub(crate) fn empty(
    dir: PathBuf,
    partition: TopicPartition,
    topic_id: TopicId,
    config: Arc<LogConfig>,
    start: Offset,
) -> LoadedLog {
    LoadedLog {
        cleaned_offset: config.compact.then_some(start),
        dir,
        partition,
        topic_id,
        config,
        state: LogState::new(start, start, start),
        epochs: Epochs::default(),
        producers: Producers::default(),
        segments: VecDeque::new(),
        recovery_point: start,
        last_snapshot_offset: start,
        missing_snapshots: Vec::new(),
        epochs_changed: false,
        has_epochs_file: false,
        dir_dirty: false,
        now_ms: 0,
    }
}

/// Recovers the log in a partition directory. Performs blocking I/O.
pub(crate) fn open(params: LoadParams<'_>) -> Result<(LoadedLog, RecoveryReport), OpenError> {
    let LoadParams { disk, has_journal_damage, .. } = params;
    let dir = params.dir.clone();
    let path = dir.join(name::JOURNAL_DAMAGE);
    let result = recover(params);
    let marked = match &result {
        // Leave a marker, so that the repair and the next start know of the journal's damage.
        Err(OpenError::Quarantined { .. } | OpenError::MissingStart { .. })
            if has_journal_damage && disk.exists(&dir) =>
        {
            disk.open(&path, OpenMode::Create).map(drop)
        }
        Ok(_) | Err(_) => return result,
    };
    marked.and_then(|()| disk.sync_dir(&dir)).map_err(|source| OpenError::Io { path, source })?;
    result
}

fn recover(mut params: LoadParams<'_>) -> Result<(LoadedLog, RecoveryReport), OpenError> {
    let mut report = RecoveryReport::default();
    let io_error = |path: &Path, source: io::Error| OpenError::Io { path: path.to_owned(), source };
    if params.config.compact {
        params.cleaned_offset.get_or_insert(params.log_start);
    }
    let mut listing = DirListing::list(params.disk, &params.dir, &mut report.removed_files)
        .map_err(|source| io_error(&params.dir, source))?;
    listing
        .remove_below(params.disk, &params.dir, params.log_start, &mut report.removed_files)
        .map_err(|source| io_error(&params.dir, source))?;
    report.had_journal_damage = listing.has_journal_damage;
    params.has_journal_damage |= listing.has_journal_damage;
    if listing.logs.is_empty() {
        let missing_end =
            params.required_end().filter(|required| !params.is_remote_below(*required));
        if let Some(recovery_point) = missing_end {
            let (path, problem) = (params.dir, "there is no segment".to_owned());
            return Err(OpenError::Quarantined { path, position: 0, recovery_point, problem });
        }
        prune_snapshots(params.disk, &params.dir, &mut listing.snapshots, &VecDeque::new())
            .map_err(|source| io_error(&params.dir, source))?;
        // A leftover epoch checkpoint describes deleted records, so it must be rewritten for new
        // ones.
        let has_epochs_file = params.disk.exists(&params.dir.join(name::EPOCHS));
        let LoadParams { dir, partition, topic_id, config, log_start, high_watermark, .. } = params;
        report.missing_offsets = (high_watermark - log_start).max(0);
        let loaded_log = empty(dir, partition, topic_id, config, log_start);
        return Ok((LoadedLog { has_epochs_file, ..loaded_log }, report));
    }
    report.segments = listing.logs.len();
    params.check_first_segment(listing.logs[0].0)?;
    let mut loader = SegmentLoader::new(&params, &listing);
    loader.run(&mut report)?;
    let SegmentLoader { mut segments, mut epochs, mut epochs_changed, has_epochs_file, .. } =
        loader;
    let mut end = segments.back().map_or(params.log_start, |last| last.end);
    let first = segments.front().map_or(params.log_start, |first| first.base);
    if end < params.log_start {
        // The log ends below its start offset, so no retained record ever reached the disk. Restart
        // with an empty log at the start offset.
        for segment in segments.drain(..) {
            remove_segment(params.disk, &params.dir, segment.base)
                .map_err(|source| io_error(&params.dir, source))?;
        }
        params.disk.sync_dir(&params.dir).map_err(|source| io_error(&params.dir, source))?;
        end = params.log_start;
    }
    report.missing_offsets = (params.high_watermark - end).max(0);
    // On a tiered topic, the offsets before the first local segment are in remote storage, even if
    // a recovered quorum has lost track of them.
    let is_tiered = params.tier.is_some() || params.config.tiering.is_some();
    let has_remote_prefix = match params.tier {
        Some(tier) if first <= tier.end => true,
        Some(_) | None => is_tiered && params.is_start_known,
    };
    let start = match has_remote_prefix {
        true => params.log_start.max(params.tier.map_or(0, |tier| tier.start)).min(end),
        false => params.log_start.max(first),
    };
    epochs_changed |= epochs.truncate_end(end) | epochs.truncate_start(start);
    let snapshots = &mut listing.snapshots;
    let loaded = prune_snapshots(params.disk, &params.dir, snapshots, &segments)
        .and_then(|()| {
            load_producers(params.disk, &params.dir, snapshots, &segments, params.now_ms)
        })
        .map_err(|source| io_error(&params.dir, source))?;
    aborted::restore(&params, &listing, &loaded, &mut segments)
        .map_err(|source| io_error(&params.dir, source))?;
    let state = LogState::new(start, end, params.high_watermark);
    let mut producers = loaded.producers;
    producers.commit(state.high_watermark());
    let flushed_offset = if params.was_clean { end } else { params.recovery_point.unwrap_or(0) };
    let loaded_log = LoadedLog {
        state,
        epochs,
        producers,
        // Do not raise this to the log start offset: data below the start may be torn, and shares a
        // file with later records.
        recovery_point: flushed_offset.min(end),
        cleaned_offset: params.cleaned_offset.map(|cleaned_offset| cleaned_offset.min(end)),
        last_snapshot_offset: loaded
            .missing_snapshots
            .last()
            .map_or(loaded.replay_start, |(offset, _)| *offset),
        missing_snapshots: loaded.missing_snapshots,
        epochs_changed,
        has_epochs_file,
        // An empty last segment may have been created just before the crash, and nothing shows that
        // its directory entry was synced.
        dir_dirty: !params.was_clean
            && segments.back().is_some_and(|last| flushed_offset < end || last.base == last.end),
        now_ms: params.now_ms,
        segments,
        dir: params.dir,
        partition: params.partition,
        topic_id: params.topic_id,
        config: params.config,
    };
    Ok((loaded_log, report))
}

/// Loads the segments of a directory, oldest first.
struct SegmentLoader<'a> {
    params: &'a LoadParams<'a>,
    listing: &'a DirListing,
    /// The offset below which all data was flushed; `Offset::MAX` after a clean shutdown.
    flushed_offset: Offset,
    segments: VecDeque<Segment>,
    epochs: Epochs,
    epochs_changed: bool,
    has_epochs_file: bool,
}

impl<'a> SegmentLoader<'a> {
    fn new(params: &'a LoadParams<'a>, listing: &'a DirListing) -> Self {
        let flushed_offset = match params.recovery_point {
            _ if params.was_clean => Offset::MAX,
            Some(recovery_point) => recovery_point,
            None => 0,
        };
        Self {
            params,
            listing,
            flushed_offset,
            segments: VecDeque::new(),
            epochs: Epochs::default(),
            epochs_changed: false,
            has_epochs_file: false,
        }
    }

    fn run(&mut self, report: &mut RecoveryReport) -> Result<(), OpenError> {
        self.read_epochs();
        let checkpointed_epochs = self.epochs.clone();
        for (index, (base, len)) in self.listing.logs.iter().enumerate() {
            let next_base = self.listing.logs.get(index + 1).map(|(base, _)| *base);
            let mut opened = segment::open(
                self.params,
                self.listing,
                (*base, *len),
                next_base,
                self.flushed_offset,
            )?;
            report.rebuilt_indexes.append(&mut opened.rebuilt_indexes);
            report.verified_bytes += opened.verified_bytes;
            let end = opened.segment.end;
            // Above the recovery point, the scan sees every batch, and the epoch checkpoint may be
            // out of date.
            let mut scanned_to = self.flushed_offset.max(*base);
            for (epoch, offsets) in &opened.epochs {
                self.epochs_changed |= self.epochs.remove_in_gap(scanned_to..offsets.start, *epoch);
                scanned_to = scanned_to.max(offsets.end);
                // The checkpoint determines where an epoch starts, rather than the first batch that
                // the scan sees. It is written before the recovery point advances, so a batch below
                // that point with an older epoch than the checkpoint's is corrupt.
                let is_corrupt = checkpointed_epochs
                    .epoch_of(offsets.start)
                    .is_some_and(|checkpointed_epochs| *epoch < checkpointed_epochs);
                let from =
                    if is_corrupt { offsets.start.max(self.flushed_offset) } else { offsets.start };
                self.epochs_changed |= self.epochs.confirm(*epoch, from, offsets.end);
            }
            let mut problem = opened.problem;
            if let Some(next_base) = next_base
                && problem.is_none()
                && end != next_base
                && (!self.may_have_gap_before(next_base) || self.params.is_remote_below(next_base))
            {
                problem =
                    Some(format!("ends at offset {end}, the next segment begins at {next_base}"));
            } else if next_base.is_none() && problem.is_none() {
                let is_short = self.params.required_end().is_some_and(|required| end < required);
                problem = is_short.then(|| format!("ends at offset {end}"));
            }
            let size = opened.segment.size;
            self.segments.push_back(opened.segment);
            let Some(problem) = problem else {
                if opened.is_padded {
                    tracing::info!(
                        partition = %self.params.partition, end, bytes = len - size,
                        "removing preallocated space from the end of a segment"
                    );
                    self.truncate_tail(&[]).map_err(|source| self.io_error(source))?;
                }
                continue;
            };
            if next_base.is_some_and(|next_base| self.params.is_remote_below(next_base)) {
                // The cause is an interrupted deletion or corruption. Remote storage has this
                // segment and all earlier ones.
                self.discard_loaded_segments(report).map_err(|source| self.io_error(source))?;
                continue;
            }
            let path = name::file(&self.params.dir, *base, name::LOG);
            // Corruption is fatal only if it affects flushed offsets at or above the log start
            // offset.
            if end.max(self.params.log_start) < self.flushed_offset
                || self.listing.has_journal_damage
                || self
                    .has_synced_batch_after(index, size, end)
                    .map_err(|source| self.io_error(source))?
            {
                let recovery_point = self.params.recovery_point.unwrap_or(end);
                let problem = if self.listing.has_journal_damage {
                    format!("{problem}, before records from the journal")
                } else {
                    problem
                };
                return Err(OpenError::Quarantined {
                    path,
                    position: size,
                    recovery_point,
                    problem,
                });
            }
            let later_segments = &self.listing.logs[index + 1..];
            let bytes = len - size + later_segments.iter().map(|(_, len)| len).sum::<u64>();
            report.truncated = Some(TruncatedTail { end, path, position: size, bytes, problem });
            self.truncate_tail(later_segments).map_err(|source| self.io_error(source))?;
            break;
        }
        let end = self.segments.back().map_or(0, |last| last.end);
        if self.epochs.epoch_of(end - 1).is_none() {
            self.rebuild_epochs().map_err(|source| self.io_error(source))?;
        }
        Ok(())
    }

    /// Whether truncating the segment `index` at the invalid bytes at `position` would remove intact, synced batches.
    fn has_synced_batch_after(&self, index: usize, position: u64, end: Offset) -> io::Result<bool> {
        let (base, len) = self.listing.logs[index];
        let synced = end.max(self.params.log_start)..self.params.high_watermark;
        if self.params.synced_to != SyncedTo::HighWatermark || position >= len || synced.is_empty()
        {
            return Ok(false);
        }
        if self.listing.logs[index + 1..]
            .iter()
            .any(|(base, len)| *len > 0 && synced.contains(base))
        {
            return Ok(true);
        }
        let file = self
            .params
            .disk
            .open(&name::file(&self.params.dir, base, name::LOG), OpenMode::Read)?;
        Ok(crate::repair::next_valid_batch(&*file, position + 1..len, synced)?.is_some())
    }

    /// Deletes the segments loaded so far, so that the local log starts with the next one.
    fn discard_loaded_segments(&mut self, report: &mut RecoveryReport) -> io::Result<()> {
        for segment in self.segments.drain(..) {
            remove_segment(self.params.disk, &self.params.dir, segment.base)?;
            report.removed_files.push(format!("{:020}.{}", segment.base, name::LOG));
        }
        Ok(())
    }

    /// Whether an offset gap before the segment at `base` is legitimate. Compacted logs written by
    /// Kafka or by older replicas have gaps between segments. In unflushed data, however, a gap can
    /// also result from a power loss, and in uncompacted data from a damaged journal.
    fn may_have_gap_before(&self, base: Offset) -> bool {
        let Some(cleaned_offset) = self.params.cleaned_offset else { return false };
        if self.params.has_journal_damage {
            return base <= cleaned_offset;
        }
        self.params.is_same_boot || base <= self.flushed_offset
    }

    /// Deletes `later_segments`, and truncates the last loaded segment to its valid size.
    fn truncate_tail(&mut self, later_segments: &[(Offset, u64)]) -> io::Result<()> {
        let (disk, dir) = (self.params.disk, &self.params.dir);
        for (base, _) in later_segments.iter().rev() {
            remove_segment(disk, dir, *base)?;
        }
        let last = self.segments.back().expect("the caller loaded a segment");
        let file = disk.open(&name::file(dir, last.base, name::LOG), OpenMode::Write)?;
        file.set_len(last.size)?;
        file.sync_data()?;
        disk.sync_dir(dir)
    }

    /// Reads the leader epoch checkpoint. If it is missing or corrupt, the epochs start out empty.
    fn read_epochs(&mut self) {
        let Ok(bytes) = self.params.disk.read(&self.params.dir.join(name::EPOCHS)) else {
            return;
        };
        self.has_epochs_file = true;
        let decoded = std::str::from_utf8(&bytes).ok().and_then(|text| Epochs::decode(text).ok());
        if decoded.is_none() {
            let path = self.params.dir.join(name::EPOCHS);
            tracing::warn!(path = %path.display(), "corrupt leader epoch checkpoint; rebuilding it");
        }
        self.epochs = decoded.unwrap_or_default();
    }

    fn rebuild_epochs(&mut self) -> io::Result<()> {
        let mut epochs = Epochs::default();
        for segment in &self.segments {
            let path = name::file(&self.params.dir, segment.base, name::LOG);
            let file = self.params.disk.open(&path, OpenMode::Read)?;
            let offsets = segment.base..segment.end;
            let mut scan = Scan::new(&*file, 0, segment.size, offsets, ScanDepth::Headers);
            while let Ok(scanned) = scan.step()? {
                if scanned.header.leader_epoch >= 0 {
                    epochs.assign(
                        LeaderEpoch(scanned.header.leader_epoch),
                        scanned.header.base_offset,
                    );
                }
            }
        }
        self.epochs = epochs;
        self.epochs_changed = true;
        Ok(())
    }

    fn io_error(&self, source: io::Error) -> OpenError {
        OpenError::Io { path: self.params.dir.clone(), source }
    }
}
