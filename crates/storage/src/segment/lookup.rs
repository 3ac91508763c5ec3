//! Index lookups that are checked against the log. Index files have no checksum, and a wrong entry would skip records.

use std::io;
use std::path::Path;

use engine::Offset;
use wire::record::Header;
use world::{Disk, File};

use super::index::{IndexView, OffsetEntry, TimeEntry};
use super::scan::{Scan, ScanDepth};
use super::searchable_max_timestamp;

/// A segment and its offset index. All methods block.
pub(crate) struct IndexLookup<'a> {
    pub disk: &'a dyn Disk,
    pub index_path: &'a Path,
    pub entries: &'a IndexView<OffsetEntry>,
    pub log: &'a dyn File,
    pub base: Offset,
    pub size: u64,
}

impl IndexLookup<'_> {
    /// Returns the last offset index entry at or below a relative offset, skipping entries that do
    /// not match the log.
    pub(crate) fn floor(&self, mut relative: i64) -> io::Result<Option<OffsetEntry>> {
        while let Some(entry) = self.entries.floor(self.disk, self.index_path, relative)? {
            if check_entry(self.log, self.base, self.size, entry)?.is_ok() {
                return Ok(Some(entry));
            }
            relative = i64::from(entry.offset) - 1;
        }
        Ok(None)
    }

    /// Whether the batch that a time index entry names has the entry's timestamp.
    pub(crate) fn matches_log(&self, entry: TimeEntry) -> io::Result<bool> {
        let header = self.header_at(self.floor(entry.offset.into())?, entry.offset)?;
        Ok(header.is_some_and(|header| header.max_timestamp == entry.timestamp))
    }

    /// Whether `time_entry` can be the last time index entry up to the batch of `offset_entry`.
    pub(crate) fn is_valid_last_time_entry(
        &self,
        time_entry: Option<TimeEntry>,
        offset_entry: OffsetEntry,
    ) -> io::Result<bool> {
        let header = self.header_at(Some(offset_entry), offset_entry.offset)?;
        let min_timestamp = header.as_ref().map_or(-1, searchable_max_timestamp);
        match time_entry {
            Some(time_entry) => {
                Ok(time_entry.timestamp >= min_timestamp && self.matches_log(time_entry)?)
            }
            None => Ok(min_timestamp < 0),
        }
    }

    fn header_at(&self, from: Option<OffsetEntry>, relative: u32) -> io::Result<Option<Header>> {
        let position = from.map_or(0, |entry| entry.position.into());
        let mut scan =
            Scan::new(self.log, position, self.size, self.base..Offset::MAX, ScanDepth::Headers);
        while let Ok(scanned) = scan.step()? {
            if scanned.header.last_offset() >= self.base + Offset::from(relative) {
                return Ok(Some(scanned.header));
            }
        }
        Ok(None)
    }
}

/// Checks that `entry` points to a batch with the entry's offset. The inner error describes a
/// mismatch.
pub(crate) fn check_entry(
    log: &dyn File,
    base: Offset,
    len: u64,
    entry: OffsetEntry,
) -> io::Result<Result<(), String>> {
    let mut scan =
        Scan::new(log, u64::from(entry.position), len, base..Offset::MAX, ScanDepth::Headers);
    let expected = base + i64::from(entry.offset);
    Ok(match scan.step()? {
        Ok(scanned) if scanned.header.last_offset() == expected => Ok(()),
        Ok(scanned) => {
            let (position, last_offset) = (entry.position, scanned.header.last_offset());
            Err(format!(
                "index maps offset {expected} to position {position}, but found offset {last_offset}"
            ))
        }
        Err(_) => Err(format!(
            "index maps offset {expected} to position {}, which has no valid batch",
            entry.position
        )),
    })
}
