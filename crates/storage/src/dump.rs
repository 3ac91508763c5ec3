//! Inspects a partition directory without opening it as a log, for `klamm doctor log`.
//!
//! It changes nothing and verifies everything: each batch's checksum, and each index entry against
//! the batch that it points to. Results are reported one [`DumpEntry`] at a time, so a directory of
//! any size needs little memory.

use std::io;
use std::path::{Path, PathBuf};

use engine::log::producers::BatchMetadata;
use engine::log::{EpochStart, Epochs, snapshot};
use engine::{Offset, TopicId};
use wire::record::{Batch, EndMarker, Header};
use world::{Disk, File, OpenMode};

use crate::segment::direct;
use crate::segment::index::{AbortedEntry, Entry, OffsetEntry, TimeEntry, read_index_file};
use crate::segment::name;
use crate::segment::scan::{Scan, ScanDepth, ScanEnd, end_marker};

/// An item found in a partition directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DumpEntry {
    TopicId(TopicId),
    /// The leader epochs.
    Epochs(Vec<EpochStart>),
    /// The start of a segment, whose batches follow.
    Segment {
        /// The segment's log file.
        path: PathBuf,
        /// The base offset, as in the file name.
        base: Offset,
        /// The size in bytes.
        size: u64,
    },
    /// A record batch.
    Batch {
        /// The byte position in the segment.
        position: u64,
        /// The batch header.
        header: Header,
        /// Whether the checksum matches.
        is_valid: bool,
        /// The transaction marker, if this is a control batch.
        marker: Option<EndMarker>,
    },
    /// An aborted transaction, from the segment's `.txnindex`.
    Aborted {
        producer_id: i64,
        /// The offset of the transaction's first record.
        first_offset: Offset,
        /// The offset of the abort marker.
        last_offset: Offset,
        /// The last stable offset after the transaction ended.
        last_stable_offset: Offset,
    },
    /// A producer's state, from a snapshot file.
    Producer {
        /// The snapshot's offset.
        snapshot: Offset,
        /// The producer ID.
        id: i64,
        /// The producer epoch.
        epoch: i16,
        /// The producer's last batch.
        last: Option<BatchMetadata>,
        /// The coordinator epoch of the producer's last transaction, or -1 if there is none.
        coordinator_epoch: i32,
        /// The first offset of the producer's open transaction.
        transaction_first_offset: Option<Offset>,
    },
    /// A corruption or inconsistency.
    Problem {
        /// The affected file.
        path: PathBuf,
        /// A description of the problem.
        problem: String,
    },
}

/// Scans the directory `dir`, and calls `emit` for each item in it. This blocks.
///
/// # Errors
/// If a file cannot be read. Corruption *within* a file is reported as a [`DumpEntry::Problem`].
pub fn dump(disk: &dyn Disk, dir: &Path, emit: &mut dyn FnMut(DumpEntry)) -> io::Result<()> {
    let entries = disk.read_dir(dir)?;
    let has_file = |file: &str| entries.iter().any(|entry| entry.name == file);
    if has_file(name::PARTITION_METADATA) {
        let path = dir.join(name::PARTITION_METADATA);
        let text = String::from_utf8_lossy(&disk.read(&path)?).into_owned();
        emit(match name::parse_metadata(&text) {
            Some(topic_id) => DumpEntry::TopicId(topic_id),
            None => problem_entry(&path, "contains no topic id"),
        });
    }
    if has_file(name::EPOCHS) {
        let path = dir.join(name::EPOCHS);
        let text = String::from_utf8_lossy(&disk.read(&path)?).into_owned();
        emit(match Epochs::decode(&text) {
            Ok(epochs) => DumpEntry::Epochs(epochs.starts().to_vec()),
            Err(error) => problem_entry(&path, error),
        });
    }
    let logs = entries.iter().filter_map(|entry| name::parse(&entry.name));
    let last_base = logs.filter(|(_, kind)| *kind == name::LOG).map(|(base, _)| base).max();
    for entry in &entries {
        match name::parse(&entry.name) {
            Some((base, name::LOG)) => {
                dump_segment(disk, dir, base, Some(base) == last_base, emit)?;
            }
            Some((offset, name::SNAPSHOT)) => dump_snapshot(disk, dir, offset, emit)?,
            _ => {}
        }
    }
    Ok(())
}

fn problem_entry(path: &Path, problem: impl std::fmt::Display) -> DumpEntry {
    DumpEntry::Problem { path: path.to_owned(), problem: problem.to_string() }
}

fn dump_segment(
    disk: &dyn Disk,
    dir: &Path,
    base: Offset,
    is_last: bool,
    emit: &mut dyn FnMut(DumpEntry),
) -> io::Result<()> {
    let path = name::file(dir, base, name::LOG);
    let file = disk.open(&path, OpenMode::Read)?;
    let size = file.len()?;
    emit(DumpEntry::Segment { path: path.clone(), base, size });
    let mut offsets = IndexCheck::<OffsetEntry>::open(disk, dir, base, name::INDEX, emit)?;
    let mut times = IndexCheck::<TimeEntry>::open(disk, dir, base, name::TIME_INDEX, emit)?;
    let mut scan = Scan::new(&*file, 0, size, base..Offset::MAX, ScanDepth::Headers);
    loop {
        match scan.step()? {
            Ok(scanned) => {
                let (is_valid, marker) = verify_batch(&*file, scanned.position, &scanned.header)?;
                emit(DumpEntry::Batch {
                    position: scanned.position,
                    header: scanned.header,
                    is_valid,
                    marker,
                });
                offsets.compare_position(base, scanned.position, &scanned.header, emit);
                times.compare_timestamp(base, &scanned.header, emit);
            }
            Err(ScanEnd::Eof) => break,
            Err(ScanEnd::Invalid(_))
                if is_last && direct::is_padding(&*file, scan.position(), size, false)? =>
            {
                break;
            }
            Err(ScanEnd::Invalid(error)) => {
                let (position, remaining) = (scan.position(), size - scan.position());
                emit(problem_entry(
                    &path,
                    format!("{error} at position {position}; {remaining} bytes are left"),
                ));
                break;
            }
        }
    }
    offsets.finish(base, emit);
    times.finish(base, emit);
    let path = name::file(dir, base, name::TXN_INDEX);
    if disk.exists(&path) {
        let (entries, trailing_bytes) = read_index_file::<AbortedEntry>(disk, &path)?;
        for entry in entries {
            emit(DumpEntry::Aborted {
                producer_id: entry.producer_id,
                first_offset: entry.first_offset,
                last_offset: entry.last_offset,
                last_stable_offset: entry.last_stable_offset,
            });
        }
        if trailing_bytes > 0 {
            emit(problem_entry(&path, format!("{trailing_bytes} bytes follow the last entry")));
        }
    }
    Ok(())
}

/// Reads a whole batch. Returns whether its checksum matches, and its marker if it is a control
/// batch.
fn verify_batch(
    file: &dyn File,
    position: u64,
    header: &Header,
) -> io::Result<(bool, Option<EndMarker>)> {
    let mut bytes = vec![0; header.size];
    file.read_exact_at(&mut bytes, position)?;
    Ok(match Batch::parse(&bytes) {
        Ok(batch) => (batch.verify().is_ok(), end_marker(&batch)),
        Err(_) => (false, None),
    })
}

fn dump_snapshot(
    disk: &dyn Disk,
    dir: &Path,
    offset: Offset,
    emit: &mut dyn FnMut(DumpEntry),
) -> io::Result<()> {
    let path = name::file(dir, offset, name::SNAPSHOT);
    let producers = match snapshot::decode(&disk.read(&path)?, 0) {
        Ok(producers) => producers,
        Err(error) => {
            emit(problem_entry(&path, error));
            return Ok(());
        }
    };
    for (id, producer) in producers.iter() {
        emit(DumpEntry::Producer {
            snapshot: offset,
            id,
            epoch: producer.epoch,
            last: producer.batches().last().copied(),
            coordinator_epoch: producer.coordinator_epoch,
            transaction_first_offset: producer.transaction_first_offset,
        });
    }
    Ok(())
}

/// Compares an index's entries with the batches as they are scanned.
struct IndexCheck<T> {
    path: PathBuf,
    entries: std::vec::IntoIter<T>,
}

impl<T: Entry> IndexCheck<T> {
    fn open(
        disk: &dyn Disk,
        dir: &Path,
        base: Offset,
        kind: &str,
        emit: &mut dyn FnMut(DumpEntry),
    ) -> io::Result<Self> {
        let path = name::file(dir, base, kind);
        if !disk.exists(&path) {
            // A missing index had no entries, or is rebuilt when the log is opened.
            return Ok(Self { path, entries: Vec::new().into_iter() });
        }
        let (mut entries, trailing_bytes) = read_index_file::<T>(disk, &path)?;
        // Kafka preallocates the indexes of an active segment with zeros.
        let zeros = entries.iter().rev().take_while(|entry| entry.is_zero()).count();
        entries.truncate(entries.len() - zeros);
        if trailing_bytes > 0 {
            emit(problem_entry(
                &path,
                format!("{trailing_bytes} bytes follow the last whole entry"),
            ));
        }
        let out_of_order = entries.windows(2).position(|pair| pair[0].key() >= pair[1].key());
        if let Some(index) = out_of_order {
            emit(problem_entry(
                &path,
                format!("entry {} does not come after entry {index}", index + 1),
            ));
            entries.truncate(index + 1);
        }
        Ok(Self { path, entries: entries.into_iter() })
    }
}

impl IndexCheck<OffsetEntry> {
    fn compare_position(
        &mut self,
        base: Offset,
        position: u64,
        header: &Header,
        emit: &mut dyn FnMut(DumpEntry),
    ) {
        let last = header.last_offset();
        while let Some(entry) = self.entries.as_slice().first().copied()
            && base + i64::from(entry.offset) <= last
        {
            self.entries.next();
            let (offset, indexed) = (base + i64::from(entry.offset), entry.position);
            if offset != last {
                emit(problem_entry(
                    &self.path,
                    format!("offset {offset} is not the last offset of a batch"),
                ));
            } else if u64::from(indexed) != position {
                let text =
                    format!("offset {offset} is at position {position}, index says {indexed}");
                emit(problem_entry(&self.path, text));
            }
        }
    }

    fn finish(self, base: Offset, emit: &mut dyn FnMut(DumpEntry)) {
        for entry in self.entries {
            let offset = base + i64::from(entry.offset);
            emit(problem_entry(&self.path, format!("offset {offset} is not in the log")));
        }
    }
}

impl IndexCheck<TimeEntry> {
    fn compare_timestamp(
        &mut self,
        base: Offset,
        header: &Header,
        emit: &mut dyn FnMut(DumpEntry),
    ) {
        let last = header.last_offset();
        while let Some(entry) = self.entries.as_slice().first().copied()
            && base + i64::from(entry.offset) <= last
        {
            self.entries.next();
            let (indexed, actual) = (entry.timestamp, header.max_timestamp);
            if indexed != actual {
                let offset = base + i64::from(entry.offset);
                let text = format!("offset {offset} has timestamp {actual}, index says {indexed}");
                emit(problem_entry(&self.path, text));
            }
        }
    }

    fn finish(self, base: Offset, emit: &mut dyn FnMut(DumpEntry)) {
        for entry in self.entries {
            let offset = base + i64::from(entry.offset);
            emit(problem_entry(&self.path, format!("offset {offset} is not in the log")));
        }
    }
}
