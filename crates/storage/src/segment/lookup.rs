//! Index lookups that are checked against the log. Index files have no checksum, and a wrong entry would skip records.

use std::io;
use std::path::Path;

use engine::Offset;
use wire::record::Header;
use world::{Disk, File};

use super::index::{EntriesView, OffsetEntry, TimeEntry};
use super::largest_timestamp;
use super::scan::{Depth, Scan};

/// A segment and its offset index. All methods block.
pub(crate) struct Lookup<'a> {
    pub disk: &'a dyn Disk,
    pub index: &'a Path,
    pub entries: &'a EntriesView<OffsetEntry>,
    pub log: &'a dyn File,
    pub base: Offset,
    pub size: u64,
}

impl Lookup<'_> {
    /// The last entry at or below a relative offset that points to the batch it names.
    pub(crate) fn floor(&self, mut relative: i64) -> io::Result<Option<OffsetEntry>> {
        while let Some(entry) = self.entries.floor(self.disk, self.index, relative)? {
            if check_entry(self.log, self.base, self.size, entry)?.is_ok() {
                return Ok(Some(entry));
            }
            relative = i64::from(entry.offset) - 1;
        }
        Ok(None)
    }

    /// Whether the batch that a time index entry names has the entry's timestamp.
    pub(crate) fn confirms(&self, entry: TimeEntry) -> io::Result<bool> {
        let header = self.header_at(self.floor(entry.offset.into())?, entry.offset)?;
        Ok(header.is_some_and(|header| header.max_timestamp == entry.timestamp))
    }

    /// Whether `newest` can be the last time index entry up to the batch of `last`.
    pub(crate) fn is_newest(
        &self,
        newest: Option<TimeEntry>,
        last: OffsetEntry,
    ) -> io::Result<bool> {
        let header = self.header_at(Some(last), last.offset)?;
        let at_least = header.as_ref().map_or(-1, largest_timestamp);
        match newest {
            Some(newest) => Ok(newest.timestamp >= at_least && self.confirms(newest)?),
            None => Ok(at_least < 0),
        }
    }

    fn header_at(&self, from: Option<OffsetEntry>, relative: u32) -> io::Result<Option<Header>> {
        let position = from.map_or(0, |entry| entry.position.into());
        let mut scan =
            Scan::new(self.log, position, self.size, self.base..Offset::MAX, Depth::Headers);
        while let Ok(seen) = scan.step()? {
            if seen.header.last_offset() >= self.base + Offset::from(relative) {
                return Ok(Some(seen.header));
            }
        }
        Ok(None)
    }
}

/// Whether the batch that `entry` names is there.
pub(crate) fn check_entry(
    log: &dyn File,
    base: Offset,
    len: u64,
    entry: OffsetEntry,
) -> io::Result<Result<(), String>> {
    let mut scan =
        Scan::new(log, u64::from(entry.position), len, base..Offset::MAX, Depth::Headers);
    let expected = base + i64::from(entry.offset);
    Ok(match scan.step()? {
        Ok(seen) if seen.header.last_offset() == expected => Ok(()),
        Ok(seen) => {
            let (position, last) = (entry.position, seen.header.last_offset());
            Err(format!(
                "index maps offset {expected} to position {position}, but found offset {last}"
            ))
        }
        Err(_) => Err(format!(
            "index maps offset {expected} to position {}, which has no valid batch",
            entry.position
        )),
    })
}
