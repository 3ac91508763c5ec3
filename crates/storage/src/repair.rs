//! Offline repair of a damaged log, for `klamm repair log`.
//!
//! Damaged bytes are cut out, and every valid batch before and after them is kept. Empty batches take the place of the lost
//! offsets, so no offset is reused and committed offsets stay valid. An abort marker that the transaction index lists is
//! written again, or its records would take the outcome of their producer's next transaction. Where the index may be
//! incomplete, open transactions are aborted.
//!
//! If the damage reaches the end of the log, the checkpoints and the index show only the least that was lost. The repair
//! then leaves the high watermark above the new end, so that the broker reports a shortened log and the controller
//! lowers the groups' offsets (ADR 0026).

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use engine::Offset;
use engine::log::Epochs;
use error_report::{ErrorReport, ToReport, hinted};
use wire::record::{BatchBuilder, ControlType, EndMarker, HEADER_LEN, Header, filter};
use world::disk::LockGuard;
use world::{Disk, File, OpenMode};

use crate::checkpoint::{Checkpoints, Writer};
use crate::error::OpenError;
use crate::journal::{Journal, ReplayReport};
use crate::log_dir::{CLEAN_SHUTDOWN_MARKER, Checkpoint, has_current_boot_id};
use crate::segment::direct;
use crate::segment::index::{AbortedEntry, Entry, OffsetEntry};
use crate::segment::name;
use crate::segment::scan::{Scan, ScanDepth, ScanEnd};

const BUFFER_BYTES: u64 = 1 << 20;
const ABORT: EndMarker = EndMarker { kind: ControlType::Abort, coordinator_epoch: 0 };

/// Whether the marker of an open transaction was among the damaged bytes, judging by its producer's next batch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LostMarker {
    /// That batch has records of a later epoch.
    Certain,
    Possible,
    /// That batch is a marker.
    Unlikely,
}

/// An error that prevents the repair of a log.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum RepairError {
    /// The path is not `DATA_DIR/TOPIC-N`.
    NotAPartition(PathBuf),
    /// A broker holds the data directory.
    InUse(PathBuf),
    /// The checkpoints cannot be read.
    Open(#[from] OpenError),
    /// A file cannot be read or written.
    Io(#[from] io::Error),
}

impl ToReport for RepairError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::NotAPartition(path) => hinted(
                format!("{} is not a partition directory", path.display()),
                "pass a path such as DATA_DIR/orders-0",
            ),
            Self::InUse(path) => {
                hinted(format!("{} is in use", path.display()), "stop the broker first")
            }
            Self::Open(error) => error.to_report(),
            Self::Io(error) => error.to_report(),
        }
    }
}

/// A part of a segment that a repair removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The segment's base offset.
    pub segment: Offset,
    /// The damaged bytes; empty if they are missing.
    pub bytes: Range<u64>,
    /// The offsets that are lost.
    pub offsets: Range<Offset>,
    /// A description of the corruption.
    pub problem: String,
    /// The bytes to write in place of the damaged ones.
    replacement: Vec<u8>,
}

/// A planned repair. Holds the data directory's lock.
pub struct Repair<'a> {
    disk: &'a dyn Disk,
    root: &'a Path,
    dir: &'a Path,
    checkpoint: Checkpoint,
    epochs: Epochs,
    /// The epoch and latest timestamp of each open transaction, at the position that the check has reached.
    open_transactions: BTreeMap<i64, (i16, i64)>,
    /// The damage that [`Repair::remove_damage`] removes, in log order.
    pub damage: Vec<Damage>,
    /// Offsets from the log's start that have no local segment. Normal for a tiered topic.
    pub missing_start: Range<Offset>,
    /// The new log end offset, if the damage reaches the end of the log. More offsets may have been
    /// in use.
    pub uncertain_end: Option<Offset>,
    /// What the journal held, for all partitions.
    pub replay: ReplayReport,
    _lock: Box<dyn LockGuard>,
}

impl<'a> Repair<'a> {
    /// Verifies every batch in `dir`, which must be an absolute path. Before that, it moves the journal's records to
    /// their segments, as a broker's start would. Changes nothing else. Performs blocking I/O.
    ///
    /// # Errors
    /// See [`RepairError`].
    pub fn plan(shared_disk: &'a Arc<dyn Disk>, dir: &'a Path) -> Result<Self, RepairError> {
        let disk = &**shared_disk;
        let not_a_partition = || RepairError::NotAPartition(dir.to_owned());
        let partition = dir.file_name().and_then(|it| name::parse_dir(it.to_str()?));
        let root = dir.parent().filter(|root| crate::checkpoint::exist(disk, root));
        let (partition, root) = partition.zip(root).ok_or_else(not_a_partition)?;
        let lock = disk.lock(&root.join(".lock")).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => RepairError::InUse(root.to_owned()),
            _ => error.into(),
        })?;
        let (journal, replay) =
            Journal::open(Arc::clone(shared_disk), root, has_current_boot_id(disk, root)?)?;
        journal.drain()?;
        let checkpoint = match Checkpoints::read(disk, root)?.get(&partition) {
            Some(checkpoint) => checkpoint,
            None if disk.exists(dir) => Checkpoint {
                partition,
                recovery_point: 0,
                log_start: 0,
                high_watermark: 0,
                cleaned_offset: Some(0),
            },
            None => return Err(not_a_partition()),
        };
        let epochs = disk.read(&dir.join(name::EPOCHS)).ok();
        let epochs = epochs
            .and_then(|bytes| Epochs::decode(str::from_utf8(&bytes).ok()?).ok())
            .unwrap_or_default();
        let entries = if disk.exists(dir) { disk.read_dir(dir)? } else { Vec::new() };
        let files = entries.iter().filter_map(|entry| name::parse(&entry.name));
        let bases: Vec<Offset> =
            files.filter(|(_, kind)| *kind == name::LOG).map(|(base, _)| base).collect();
        let missing_start =
            checkpoint.log_start..bases.first().copied().unwrap_or(checkpoint.recovery_point);
        let mut repair = Self {
            disk,
            root,
            dir,
            checkpoint,
            epochs,
            open_transactions: BTreeMap::new(),
            damage: Vec::new(),
            missing_start,
            uncertain_end: None,
            replay,
            _lock: lock,
        };
        for (index, base) in bases.iter().enumerate() {
            repair.check_segment(*base, bases.get(index + 1).copied())?;
        }
        Ok(repair)
    }

    fn check_segment(&mut self, base: Offset, next_base: Option<Offset>) -> io::Result<()> {
        let file = self.disk.open(&name::file(self.dir, base, name::LOG), OpenMode::Read)?;
        let (len, recovery_point) = (file.len()?, self.checkpoint.recovery_point);
        let is_dense = self.checkpoint.cleaned_offset.is_none();
        let was_clean =
            recovery_point > 0 && self.disk.exists(&self.root.join(CLEAN_SHUTDOWN_MARKER));
        let end = next_base.unwrap_or(recovery_point);
        let has_journal_damage =
            self.replay.damage.is_some() || self.disk.exists(&self.dir.join(name::JOURNAL_DAMAGE));
        let may_end_early = next_base
            .zip(self.checkpoint.cleaned_offset)
            .is_some_and(|(next, cleaned)| !has_journal_damage || next <= cleaned);
        // A broker that crashed can stop cleanly later, without ever opening this log. So even
        // then, batches may follow the recovery point.
        let limit = next_base.unwrap_or(base + Offset::from(i32::MAX));
        let (mut position, mut offset, mut epoch) = (0, base, 0);
        loop {
            let mut scan = Scan::new(&*file, position, len, offset..limit, ScanDepth::Checksums)
                .dense(is_dense);
            let problem = loop {
                match scan.step()? {
                    // The checksum does not cover the base offset, and a compacted log has gaps.
                    Ok(scanned) if was_clean && offset < end && scan.next_offset() > end => {
                        break format!("offset {} is out of range", scanned.header.base_offset);
                    }
                    Ok(scanned) => {
                        self.track_transaction(&scanned.header);
                        self.damage.extend(self.check_leader_epoch(
                            base,
                            position,
                            &scanned.header,
                        ));
                        (position, offset, epoch) =
                            (scan.position(), scan.next_offset(), scanned.header.leader_epoch);
                    }
                    Err(ScanEnd::Invalid(_))
                        if offset >= end
                            && direct::is_padding(&*file, position, len, next_base.is_some())? =>
                    {
                        return Ok(());
                    }
                    Err(ScanEnd::Invalid(problem)) => break problem,
                    Err(ScanEnd::Eof) if offset >= end || may_end_early => {
                        return Ok(());
                    }
                    Err(ScanEnd::Eof) => break "the segment ends early".to_owned(),
                }
            };
            let next_valid = next_valid_batch(&*file, position + 1..len, offset..limit)?;
            let (next_position, next_offset) = match (next_valid, next_base) {
                (Some(next), _) => next,
                (None, Some(next_base)) => (len, next_base.max(offset)),
                (None, None) => {
                    (len, *self.uncertain_end.insert(self.known_end(base)?.max(offset)))
                }
            };
            let (bytes, offsets) = (position..next_position, offset..next_offset);
            let mut candidates = self.unknown_outcomes(&*file, &bytes, &offsets)?;
            // Each marker needs an offset.
            let count =
                candidates.len().min(usize::try_from(offsets.end - offsets.start).unwrap_or(0));
            let left_open = candidates.split_off(count);
            let is_guess = candidates
                .last()
                .zip(left_open.first())
                .is_some_and(|(last, next)| last.0 == next.0);
            let problem = match count {
                0 => problem,
                _ if is_guess => format!(
                    "{problem}; aborts {count} of {} open transactions, and aborted records of the others may become visible",
                    count + left_open.len()
                ),
                _ => format!("{problem}; aborts {count} open transaction(s)"),
            };
            let unknown_producers = candidates.into_iter().map(|(_, id)| id).collect();
            let replacement = self.replacement(base, &offsets, epoch, unknown_producers)?;
            self.damage.push(Damage { segment: base, bytes, offsets, problem, replacement });
            (position, offset) = (next_position, next_offset);
        }
    }

    /// Returns the offset that the last segment is known to have reached.
    fn known_end(&self, base: Offset) -> io::Result<Offset> {
        let path = name::file(self.dir, base, name::INDEX);
        let bytes = if self.disk.exists(&path) { self.disk.read(&path)? } else { Vec::new() };
        let entries = OffsetEntry::decode_all(&bytes);
        // The index has no checksum, but a wrong entry only leaves offsets unused.
        let indexed = entries.rev().find(|it| it.position > 0 && it.offset < i32::MAX as u32);
        let Checkpoint { recovery_point, high_watermark, .. } = self.checkpoint;
        let indexed_end = indexed.map_or(base, |it| base + Offset::from(it.offset) + 1);
        Ok(indexed_end.max(recovery_point).max(high_watermark))
    }

    /// Returns a correction if the batch has the wrong leader epoch. The checksum does not cover
    /// the epoch, so no data is lost. Batches above the recovery point are skipped, because the
    /// epoch file may be out of date there.
    fn check_leader_epoch(
        &self,
        segment: Offset,
        position: u64,
        header: &Header,
    ) -> Option<Damage> {
        let (found, expected) = (header.leader_epoch, self.epochs.epoch_of(header.base_offset)?.0);
        (header.base_offset < self.checkpoint.recovery_point && found != expected).then(|| Damage {
            segment,
            bytes: position + 12..position + 16,
            offsets: 0..0,
            problem: format!("leader epoch {found}, expected {expected}"),
            replacement: expected.to_be_bytes().into(),
        })
    }

    /// Rewrites the damaged segments. Each original is kept beside its replacement as
    /// `*.log.damaged`. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if a file cannot be written. It is safe to run the repair again.
    pub fn remove_damage(&self) -> Result<(), RepairError> {
        if let Some(end) = self.uncertain_end {
            self.change_checkpoint(|entry| entry.high_watermark = end + 1)?;
        }
        for damage in self.damage.chunk_by(|a, b| a.segment == b.segment) {
            let base = damage[0].segment;
            let [log, temporary, swap, original] =
                [name::LOG, "log.tmp", "log.swap", "log.damaged"]
                    .map(|kind| name::file(self.dir, base, kind));
            let (source, target) = (
                self.disk.open(&log, OpenMode::Read)?,
                self.disk.open(&temporary, OpenMode::Create)?,
            );
            target.set_len(0)?;
            let mut position = 0;
            for entry in damage {
                append_range(&*source, position..entry.bytes.start, &*target)?;
                target.write_all_at(&[IoSlice::new(&entry.replacement)], target.len()?)?;
                position = entry.bytes.end;
            }
            append_range(&*source, position..source.len()?, &*target)?;
            target.sync_data()?;
            // From here on, a broker's start completes the replacement.
            self.disk.rename(&temporary, &swap)?;
            self.disk.sync_dir(self.dir)?;
            self.disk.rename(&log, &original)?;
            // The transaction index holds offsets instead of positions, so it stays valid.
            for index in
                [name::INDEX, name::TIME_INDEX].map(|kind| name::file(self.dir, base, kind))
            {
                if self.disk.exists(&index) {
                    self.disk.remove_file(&index)?;
                }
            }
            self.disk.rename(&swap, &log)?;
            self.disk.sync_dir(self.dir)?;
        }
        Ok(())
    }

    fn track_transaction(&mut self, header: &Header) {
        if header.is_control() {
            self.open_transactions.remove(&header.producer_id);
        } else if header.is_transactional() {
            self.open_transactions
                .insert(header.producer_id, (header.producer_epoch, header.max_timestamp));
        }
    }

    /// Returns the producers whose abort markers may be among the damaged bytes without being in
    /// the index, which is flushed only up to the recovery point. The likeliest come first.
    fn unknown_outcomes(
        &self,
        file: &dyn File,
        bytes: &Range<u64>,
        offsets: &Range<Offset>,
    ) -> io::Result<Vec<(LostMarker, i64)>> {
        let len = bytes.end - bytes.start;
        if offsets.end <= self.checkpoint.recovery_point || len < HEADER_LEN as u64 {
            return Ok(Vec::new());
        }
        let mut header = [0; HEADER_LEN];
        file.read_exact_at(&mut header, bytes.start)?;
        // A single batch whose size differs from a marker's cannot be a marker.
        let marker_len = BatchBuilder::end_marker(0, 0, ABORT, 0).len();
        let is_one_batch = Header::parse(&header).is_ok_and(|it| it.size as u64 == len)
            || (offsets.end == offsets.start + 1 && bytes.end < file.len()?);
        if is_one_batch && len != marker_len as u64 {
            return Ok(Vec::new());
        }
        let mut undecided = self.open_transactions.clone();
        let mut candidates = Vec::new();
        let mut scan =
            Scan::new(file, bytes.end, file.len()?, offsets.end..Offset::MAX, ScanDepth::Checksums);
        while !undecided.is_empty()
            && let Ok(next) = scan.step()?
        {
            let Some((epoch, _)) = undecided.remove(&next.header.producer_id) else { continue };
            // If the marker that follows belonged to a later transaction, the epoch would have advanced twice.
            if next.header.is_control() && Some(next.header.producer_epoch) == epoch.checked_add(1)
            {
                continue;
            }
            let likelihood = if next.header.is_control() {
                LostMarker::Unlikely
            } else if next.header.producer_epoch > epoch {
                LostMarker::Certain
            } else {
                LostMarker::Possible
            };
            candidates.push((likelihood, next.header.producer_id));
        }
        candidates.extend(undecided.into_keys().map(|id| (LostMarker::Possible, id)));
        candidates.sort_unstable();
        Ok(candidates)
    }

    /// Builds the batches that replace lost offsets: the abort markers that either copy of the
    /// index lists, and empty batches between them.
    fn replacement(
        &mut self,
        base: Offset,
        offsets: &Range<Offset>,
        previous_epoch: i32,
        mut unknown_producers: Vec<i64>,
    ) -> io::Result<Vec<u8>> {
        let mut markers = BTreeMap::new();
        for path in
            [name::TXN_INDEX, name::TXN_INDEX_COPY].map(|kind| name::file(self.dir, base, kind))
        {
            let bytes = if self.disk.exists(&path) { self.disk.read(&path)? } else { Vec::new() };
            let entries = AbortedEntry::decode_all(&bytes);
            markers.extend(
                entries
                    .filter(|it| offsets.contains(&it.last_offset))
                    .map(|it| (it.last_offset, it.producer_id)),
            );
        }
        unknown_producers.retain(|id| !markers.values().any(|it| it == id));
        let free_offsets = offsets.clone().rev().filter(|it| !markers.contains_key(it));
        markers.extend(free_offsets.zip(unknown_producers).collect::<Vec<_>>());
        let (mut start, mut bytes) = (offsets.start, Vec::new());
        for (offset, producer_id) in markers {
            // Without a remaining record, the transaction needs no marker.
            let Some((epoch, timestamp)) = self.open_transactions.remove(&producer_id) else {
                continue;
            };
            let mut marker = BatchBuilder::end_marker(producer_id, epoch, ABORT, timestamp);
            // The checksum covers neither the base offset nor the leader epoch.
            let leader_epoch = self.lost_epoch(offset, previous_epoch);
            marker[..8].copy_from_slice(&offset.to_be_bytes());
            marker[12..16].copy_from_slice(&leader_epoch.to_be_bytes());
            bytes.extend(self.gaps(&(start..offset), previous_epoch)?);
            bytes.extend(marker);
            start = offset + 1;
        }
        bytes.extend(self.gaps(&(start..offsets.end), previous_epoch)?);
        Ok(bytes)
    }

    /// Returns the leader epoch of a lost offset. From the recovery point on, the epoch file may be out of date.
    fn lost_epoch(&self, offset: Offset, previous_epoch: i32) -> i32 {
        let stored = self.epochs.epoch_of(offset).map_or(previous_epoch, |it| it.0);
        if offset < self.checkpoint.recovery_point { stored } else { stored.max(previous_epoch) }
    }

    /// Builds one empty batch for each leader epoch among the lost offsets.
    fn gaps(&self, offsets: &Range<Offset>, previous_epoch: i32) -> io::Result<Vec<u8>> {
        let (mut start, mut bytes) = (offsets.start, Vec::new());
        let boundaries = self.epochs.starts().iter().map(|it| it.start.min(offsets.end));
        for end in boundaries.chain([offsets.end]) {
            if end > start {
                let count = i32::try_from(end - start).map_err(io::Error::other)?;
                let epoch = self.lost_epoch(start, previous_epoch);
                bytes.extend(filter::gap_batch(start, count, epoch));
                start = end;
            }
        }
        Ok(bytes)
    }

    /// Advances the log start offset past [`Repair::missing_start`]. Performs blocking I/O.
    ///
    /// # Errors
    /// Fails if the checkpoints cannot be read or written.
    pub fn advance_start(&self) -> Result<(), RepairError> {
        self.change_checkpoint(|entry| {
            entry.log_start = entry.log_start.max(self.missing_start.end);
        })
    }

    fn change_checkpoint(&self, change: impl FnOnce(&mut Checkpoint)) -> Result<(), RepairError> {
        let stored = Checkpoints::read(self.disk, self.root)?;
        let mut checkpoints: Vec<Checkpoint> =
            stored.log_starts.keys().filter_map(|it| stored.get(it)).collect();
        let partition = &self.checkpoint.partition;
        checkpoints.retain(|entry| entry.partition != *partition);
        let mut entry = stored.get(partition).unwrap_or_else(|| self.checkpoint.clone());
        change(&mut entry);
        checkpoints.push(entry);
        Ok(Writer::default().write(self.disk, self.root, &checkpoints)?)
    }
}

/// Makes [`logs_with_journal_damage`] return the log in `dir`, which may be incomplete for another reason.
///
/// # Errors
/// Fails if the marker cannot be written.
pub fn mark_incomplete(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.create_dir_all(dir)?;
    disk.open(&dir.join(name::JOURNAL_DAMAGE), OpenMode::Create)?;
    disk.sync_dir(dir)
}

/// Returns the partition directories in `root` that a damaged journal may have left incomplete.
pub fn logs_with_journal_damage(disk: &dyn Disk, root: &Path) -> Vec<PathBuf> {
    let entries = disk.read_dir(root).unwrap_or_default();
    let partitions = entries.iter().filter(|it| it.is_dir && name::parse_dir(&it.name).is_some());
    partitions
        .map(|it| root.join(&it.name))
        .filter(|dir| disk.exists(&dir.join(name::JOURNAL_DAMAGE)))
        .collect()
}

/// Returns the position and base offset of the first batch in `bytes` that has a valid checksum and
/// lies within `offsets`.
pub(crate) fn next_valid_batch(
    file: &dyn File,
    bytes: Range<u64>,
    offsets: Range<Offset>,
) -> io::Result<Option<(u64, Offset)>> {
    for start in bytes.clone().step_by(BUFFER_BYTES as usize) {
        let mut buffer =
            vec![0; (bytes.end - start).min(BUFFER_BYTES + HEADER_LEN as u64) as usize];
        file.read_exact_at(&mut buffer, start)?;
        for (position, header_bytes) in (start..).zip(buffer.windows(HEADER_LEN)) {
            if Header::parse(header_bytes).is_ok_and(|header| offsets.contains(&header.base_offset))
                && let Ok(scanned) =
                    Scan::new(file, position, bytes.end, offsets.clone(), ScanDepth::Checksums)
                        .step()?
            {
                return Ok(Some((position, scanned.header.base_offset)));
            }
        }
    }
    Ok(None)
}

pub(crate) fn append_range(
    source: &dyn File,
    bytes: Range<u64>,
    target: &dyn File,
) -> io::Result<()> {
    for start in bytes.clone().step_by(BUFFER_BYTES as usize) {
        let mut buffer = vec![0; (bytes.end - start).min(BUFFER_BYTES) as usize];
        source.read_exact_at(&mut buffer, start)?;
        target.write_all_at(&[IoSlice::new(&buffer)], target.len()?)?;
    }
    Ok(())
}
