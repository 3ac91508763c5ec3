//! Runs a read over the cached parts of one remote segment, downloads those that it lacks, and reads ahead.

use std::cell::RefCell;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use bytes::Bytes;
use engine::Offset;
use engine::tier::{Manifest, RemoteSegment};
use storage::{ReadError, ReadRemote, RemoteSegmentReader};
use world::bucket::BucketError;

use super::cache::{Key, Load, Part};
use super::record_cache::{Content, Purpose, Reservation};
use super::turns::Section;
use super::{PART_BYTES, RemoteReadError, RemoteReader};
use crate::keys;

/// The number of parts to read ahead in the first round, the second, and all later ones. A consumer that only
/// looks at one record causes few downloads.
const READ_AHEAD_PARTS: [u64; 3] = [2, 8, 64];
/// The room of a turn for a small segment, which bounds the number of turns.
const TURN_BYTES_MIN: u64 = PART_BYTES / 4;
/// Readers that are about this close to each other need the same parts, and share a turn.
const SECTION_BYTES: u64 = 2 * PART_BYTES;

/// What a reader does after a successful read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Then {
    Continues,
    NextSegment,
    Stops,
}

/// The parts that a read asked for.
#[derive(Default)]
struct Footprint {
    /// Their numbers, in the order of use.
    parts: Vec<u64>,
    /// The numbers of the first part that was not ready, and of the rest of its batch.
    missing: Option<Range<u64>>,
}

#[derive(Clone, Copy)]
pub(super) struct SegmentRead<'a> {
    pub(super) reader: &'a Arc<RemoteReader>,
    pub(super) partition: PartitionId,
    pub(super) manifest: &'a Manifest,
    pub(super) meta: RemoteSegment,
    /// The reader's position.
    pub(super) from: Offset,
}

impl SegmentRead<'_> {
    /// Runs `operation` with the segment's indexes and a reader of its cached parts.
    pub(super) fn run<T>(
        self,
        operation: impl FnOnce(&RemoteSegmentReader, &ReadRemote<'_>) -> Result<(T, Then), ReadError>,
    ) -> Result<T, RemoteReadError> {
        let footprint = RefCell::new(Footprint::default());
        let result = self.indexes().and_then(|segment| {
            let read = |position, needed| self.read(position, needed, &mut footprint.borrow_mut());
            operation(&segment, &read).map_err(|error| self.on_error(error, &footprint.borrow()))
        });
        let Footprint { parts, .. } = footprint.into_inner();
        let now = self.reader.clock.tick();
        let then = match &result {
            Ok((_, then)) => {
                self.reader.turns().on_served(self.id(), self.turn_bytes(0), now);
                *then
            }
            Err(RemoteReadError::Loading(load)) => {
                self.reader.turns().on_blocked(self.id(), load);
                Then::Continues
            }
            Err(RemoteReadError::Bucket(BucketError::NotFound(_) | BucketError::Refused(_))) => {
                self.reader.damage.suspect(self.partition, self.meta);
                Then::Stops
            }
            Err(_) => Then::Stops,
        };
        if let Some((first, last)) = parts.first().zip(parts.last()) {
            let next = if then == Then::Continues { *first } else { last + 1 };
            self.reader.records.pass(self.partition, self.meta.name(), next);
            if then != Then::Stops {
                self.read_ahead(*last);
            }
        }
        if then != Then::Continues {
            self.reader.turns().end(self.id(), now);
        }
        result.map(|(value, _)| value)
    }

    fn indexes(self) -> Result<Arc<RemoteSegmentReader>, RemoteReadError> {
        if !self.reader.cache.contains(&self.key(Part::Parsed)) {
            self.take_turn(0)?;
        }
        self.reader.segment(self.partition, self.manifest, &self.meta)
    }

    fn read(self, position: u64, needed: usize, footprint: &mut Footprint) -> io::Result<Bytes> {
        let number = position / PART_BYTES;
        if footprint.parts.last() != Some(&number) {
            footprint.parts.push(number);
        }
        if let Some(Content::Ready(part)) = self.content(number) {
            return Ok(part.slice(in_memory(position % PART_BYTES).min(part.len())..));
        }
        footprint.missing = Some(number..(position + needed as u64).div_ceil(PART_BYTES));
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn on_error(self, error: ReadError, footprint: &Footprint) -> RemoteReadError {
        if let (ReadError::WouldBlock, Some(missing)) = (&error, &footprint.missing) {
            return self.load_missing(missing.clone(), footprint.parts.len() as u64 - 1);
        }
        // If the data was corrupted in transit or in a cache, the next read loads an intact copy.
        let name = self.meta.name();
        self.reader.cache.invalidate(self.partition, &name);
        self.reader.records.invalidate(self.partition, &name);
        self.reader.disk_cache.invalidate(self.partition, &name);
        match error {
            // Report it as missing until then, because Java consumers fail on a corruption error.
            ReadError::Corrupt { position, problem, .. } => {
                let key = keys::key(self.partition, &name);
                BucketError::NotFound(format!("{key} is corrupt at position {position}: {problem}"))
                    .into()
            }
            error => error.into(),
        }
    }

    /// Downloads the parts that a read needs after `cached_count` others. Returns what it has to wait for.
    fn load_missing(self, missing: Range<u64>, cached_count: u64) -> RemoteReadError {
        let first = missing.start;
        if missing.clone().any(|number| self.content(number).is_none()) {
            let batch_parts = missing.end - first;
            // Only a batch may stretch the cache, and not a long search.
            let cached_max = self.reader.limits.record_bytes as u64 / PART_BYTES;
            let purpose = match self.take_turn(cached_count.min(cached_max) + batch_parts) {
                Ok(admitted_bytes) => Purpose::Read { admitted_bytes },
                Err(wait) => return wait,
            };
            let depth = self.depth_before(first).map_or(0, |depth| depth.saturating_add(1));
            for number in missing {
                self.request(number, depth, purpose);
            }
        }
        match self.content(first) {
            Some(Content::Loading(load)) => RemoteReadError::from_load(load),
            // The download has just ended, so the read can be repeated at once.
            Some(Content::Ready(_)) | None => {
                let load = Arc::<Load>::default();
                load.complete(Ok(()), self.reader.clock.tick());
                RemoteReadError::Loading(load)
            }
        }
    }

    /// Downloads the parts after part `last`, also of later segments, if the reader seems to be sequential.
    fn read_ahead(self, last: u64) {
        let depth = self.reader.records.depth(&self.key(Part::Bytes(last)));
        let depth_before = self.depth_before(last);
        if last > 0 && depth.unwrap_or(0) == 0 && depth_before.is_none() {
            return;
        }
        // A read that got some records does not download the part at which it stopped.
        let mut next = if depth.is_some() { last + 1 } else { last };
        let depth = depth.max(depth_before).unwrap_or(0);
        let share = self.reader.turns().share(self.id()) as u64;
        // Other readers wait behind these downloads, so a rate limit allows a second's worth.
        let rate = self.reader.rates.fetch.limit().unwrap_or(u64::MAX);
        let affordable = share.saturating_sub(PART_BYTES).min(rate) / PART_BYTES;
        let round = (depth as usize).min(READ_AHEAD_PARTS.len() - 1);
        // Indexes include the producers' state, so they may be larger than the records.
        let index_share =
            share * self.reader.limits.index_bytes as u64 / self.reader.limits.record_bytes as u64;
        let mut index_bytes = u64::from(self.meta.index_bytes);
        let mut read = self;
        for _ in 0..READ_AHEAD_PARTS[round].min(affordable) {
            if next * PART_BYTES >= read.meta.log_bytes {
                let following = self.reader.find_segment(
                    self.partition,
                    self.manifest,
                    read.meta.end,
                    i64::MIN,
                );
                let Ok(Some(meta)) = following else { return };
                index_bytes += u64::from(meta.index_bytes);
                if index_bytes > index_share / 2 {
                    return;
                }
                read.meta = meta;
                next = 0;
            }
            if !read.request(next, depth.saturating_add(1), Purpose::ReadAhead) {
                return;
            }
            if next == 0 {
                // This only starts loading the indexes.
                let _ = self.reader.segment(self.partition, self.manifest, &read.meta);
            }
            next += 1;
        }
    }

    /// Starts the download of a part unless it is present. Returns whether there was room.
    fn request(self, number: u64, depth: u32, purpose: Purpose) -> bool {
        let key = self.key(Part::Bytes(number));
        let start = number * PART_BYTES;
        let end = (start + PART_BYTES).min(self.meta.log_bytes);
        match self.reader.records.reserve(
            key,
            in_memory(end - start),
            depth,
            purpose,
            self.reader.clock.tick(),
        ) {
            Reservation::Granted(load) => self.reader.load_part(key, start..end, &load),
            Reservation::Present => {}
            Reservation::Full => return false,
        }
        true
    }

    fn take_turn(self, parts: u64) -> Result<usize, RemoteReadError> {
        let turn = self.reader.turns().request(
            self.id(),
            self.turn_bytes(parts),
            self.reader.clock.tick(),
        );
        turn.map_err(RemoteReadError::Loading)
    }

    /// The room for a read of `parts`. Any batch may span two.
    fn turn_bytes(self, parts: u64) -> usize {
        in_memory((parts.max(2) * PART_BYTES).min(self.meta.log_bytes).max(TURN_BYTES_MIN))
    }

    fn content(self, number: u64) -> Option<Content> {
        self.reader.records.get(&self.key(Part::Bytes(number)), self.reader.clock.tick())
    }

    fn depth_before(self, number: u64) -> Option<u32> {
        self.reader.records.depth(&self.key(Part::Bytes(number.checked_sub(1)?)))
    }

    fn key(self, part: Part) -> Key {
        Key { partition: self.partition, object: self.meta.name(), part }
    }

    /// Lets the reader keep its turn at its next position.
    pub(super) fn move_to(self, from: Offset) {
        self.reader.turns().transfer(self.id(), Self { from, ..self }.id());
    }

    /// Returns the section that the reader is in, as if all records had the same size.
    fn id(self) -> Section {
        let RemoteSegment { base, end, log_bytes, .. } = self.meta;
        let count = log_bytes.div_ceil(SECTION_BYTES).max(1).cast_signed();
        let length = (end - base) / count + 1;
        Section {
            partition: self.partition,
            base: base + (self.from - base).max(0) / length * length,
        }
    }
}

fn in_memory(bytes: u64) -> usize {
    usize::try_from(bytes).expect("a segment is smaller than 4 GiB")
}
