//! The on-disk format of the quorum's files.
//!
//! ```text
//! quorum.vote      "KLMV" version u32 │ crc32c u32 │ vote
//! quorum.snapshot  "KLMS" version u32 │ crc32c u32 │ last entry, membership, state
//! quorum.history   "KLMH" version u32 │ crc32c u32 │ lineage, after a recovery
//! quorum.synced    "KLMY" version u32 │ crc32c u32 │ first index not known to be synced
//! quorum.log       "KLML" version u32 │ crc32c u32 │ last purged entry │ entry │ entry │ …
//! entry            length u32 │ index u64 │ synced u64 │ crc32c u32 │ payload
//! ```
//!
//! The vote, snapshot and history are replaced as a whole, and replacing the vote needs no free
//! space. An entry's `synced` field is an index: all entries below it were known to be synced when
//! the entry was written. The lineage identifies the last quorum recovery (`lineage.rs`).
//!
//! A power loss can tear only unsynced data. An invalid entry is therefore truncated with
//! everything after it, unless a valid later entry or `quorum.synced` shows that it had been
//! synced. In that case it is corrupt, and the log is rejected.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use error_report::{ErrorReport, ToReport, hinted};

use super::codec::{Codec, MalformedData};
use super::proposal::{Entry, LogId};

/// The format version of all files. A higher version comes from a newer Klamm and is rejected.
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 12;
const ENTRY_HEADER_BYTES: usize = 24;

/// The hint for a corrupt file.
const REPAIR: &str = "if other brokers have all the data, empty this broker's data directory; \
    otherwise restore the file from a backup, or run `klamm cluster recover --data-dir DIR` to \
    continue with the metadata that is still readable";

/// One of the quorum's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    Vote,
    Snapshot,
    Lineage,
    Log,
    Synced,
}

impl FileKind {
    pub(super) const ALL: [Self; 5] =
        [Self::Synced, Self::Vote, Self::Snapshot, Self::Lineage, Self::Log];

    fn magic(self) -> &'static [u8; 4] {
        match self {
            Self::Vote => b"KLMV",
            Self::Snapshot => b"KLMS",
            Self::Lineage => b"KLMH",
            Self::Log => b"KLML",
            Self::Synced => b"KLMY",
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Vote => "quorum.vote",
            Self::Snapshot => "quorum.snapshot",
            Self::Lineage => "quorum.history",
            Self::Log => "quorum.log",
            Self::Synced => "quorum.synced",
        }
    }
}

/// The error from reading the quorum's files.
#[derive(Debug, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum StoreError {
    Io { path: PathBuf, source: io::Error },
    BadMagic { path: PathBuf },
    UnsupportedVersion { path: PathBuf, found: u32 },
    ChecksumMismatch { path: PathBuf },
    Truncated { path: PathBuf, next: u64 },
    CorruptEntry { path: PathBuf, index: u64, position: usize },
    RecoveryInterrupted { path: PathBuf },
    Unreadable { path: PathBuf, source: MalformedData },
}

impl ToReport for StoreError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Io { path, source } => format!("{}: {source}", path.display()).into(),
            Self::BadMagic { path } => {
                hinted(format!("{}: corrupt, or not a Klamm metadata file", path.display()), REPAIR)
            }
            Self::UnsupportedVersion { path, found } => hinted(
                format!(
                    "{}: format {found}, but this version supports up to {VERSION}",
                    path.display()
                ),
                "run a newer version of klamm",
            ),
            Self::ChecksumMismatch { path } => {
                hinted(format!("{}: checksum mismatch", path.display()), REPAIR)
            }
            Self::Truncated { path, next } => hinted(
                format!("{}: entries from {next} on are missing or corrupt", path.display()),
                REPAIR,
            ),
            Self::CorruptEntry { path, index, position } => hinted(
                format!("{}: entry {index} at byte {position} is corrupt", path.display()),
                REPAIR,
            ),
            Self::RecoveryInterrupted { path } => hinted(
                format!("{}: quorum recovery was interrupted", path.display()),
                format!(
                    "run `klamm cluster recover --data-dir {}` again",
                    path.parent().unwrap_or(path).display()
                ),
            ),
            Self::Unreadable { path, source } => {
                hinted(format!("{}: {source}", path.display()), "run a newer version of klamm")
            }
        }
    }
}

/// Prefixes `body` with the magic, version and checksum, for a whole file or the log's header.
pub(super) fn seal(kind: FileKind, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
    bytes.extend_from_slice(kind.magic());
    bytes.extend_from_slice(&VERSION.to_be_bytes());
    bytes.extend_from_slice(&crc_fast::crc32_iscsi(body).to_be_bytes());
    bytes.extend_from_slice(body);
    bytes
}

/// Verifies and decodes the body that was passed to [`seal`].
pub(super) fn unseal<T: Codec>(
    kind: FileKind,
    bytes: &Bytes,
    path: &Path,
) -> Result<T, StoreError> {
    let (crc, body) = header(kind, bytes, path)?;
    if crc_fast::crc32_iscsi(&body) != crc {
        return Err(StoreError::ChecksumMismatch { path: path.to_owned() });
    }
    let unreadable = |source| StoreError::Unreadable { path: path.to_owned(), source };
    T::from_bytes(body).map_err(unreadable)
}

fn header(kind: FileKind, bytes: &Bytes, path: &Path) -> Result<(u32, Bytes), StoreError> {
    let path = path.to_owned();
    let Some((header, _)) = bytes.split_first_chunk::<HEADER_BYTES>() else {
        return Err(StoreError::BadMagic { path });
    };
    if header[..4] != kind.magic()[..] {
        return Err(StoreError::BadMagic { path });
    }
    match u32_at(header, 4) {
        found if found > VERSION => Err(StoreError::UnsupportedVersion { path, found }),
        _ => Ok((u32_at(header, 8), bytes.slice(HEADER_BYTES..))),
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

/// Returns the fixed-length header of a log whose entries up to `purged` were removed.
pub(super) fn log_header(purged: Option<LogId>) -> Vec<u8> {
    let mut body = purged.to_bytes();
    body.resize(Some(super::proposal::log_id(0, 0)).to_bytes().len(), 0);
    seal(FileKind::Log, &body)
}

/// Appends one encoded entry. All entries below the index `synced` must be known to be synced.
pub(super) fn put_entry(entry: &Entry, synced: u64, out: &mut Vec<u8>) {
    let at = out.len();
    out.resize(at + ENTRY_HEADER_BYTES, 0);
    entry.write(out);
    let length =
        u32::try_from(out.len() - at - ENTRY_HEADER_BYTES).expect("an entry is below 4 GiB");
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    out[at + 4..at + 12].copy_from_slice(&entry.log_id.index.to_be_bytes());
    out[at + 12..at + 20].copy_from_slice(&synced.to_be_bytes());
    let crc = entry_crc(&out[at..at + 20], &out[at + ENTRY_HEADER_BYTES..]);
    out[at + 20..at + ENTRY_HEADER_BYTES].copy_from_slice(&crc.to_be_bytes());
}

fn entry_crc(header: &[u8], payload: &[u8]) -> u32 {
    // Combining two checksums is enough here, because each part has its own CRC.
    crc_fast::crc32_iscsi(header).rotate_left(1) ^ crc_fast::crc32_iscsi(payload)
}

/// Returns the index and payload of the entry at `position`, if it is complete and its checksum
/// matches.
fn entry_at(bytes: &Bytes, position: usize) -> Option<(u64, Bytes)> {
    let header = bytes.get(position..position + ENTRY_HEADER_BYTES)?;
    let start = position + ENTRY_HEADER_BYTES;
    let end = start.checked_add(u32_at(header, 0) as usize)?;
    let payload = bytes.get(start..end)?;
    let is_valid = u32_at(header, 20) == entry_crc(&header[..20], payload);
    is_valid.then(|| (u64_at(header, 4), bytes.slice(start..end)))
}

/// The contents of a log file.
pub(super) struct Scan {
    pub(super) purged: Option<LogId>,
    /// The entries, each with its byte position.
    pub(super) entries: Vec<(usize, Entry)>,
    /// The end position of the valid prefix.
    pub(super) end: usize,
}

/// Parses a log file up to its first invalid entry.
pub(super) fn scan(bytes: &Bytes, path: &Path) -> Result<Scan, StoreError> {
    let (crc, rest) = header(FileKind::Log, bytes, path)?;
    let unreadable = |source| StoreError::Unreadable { path: path.to_owned(), source };
    let header_len = log_header(None).len();
    let body = rest.get(..header_len - HEADER_BYTES);
    if body.is_none_or(|body| crc_fast::crc32_iscsi(body) != crc) {
        return Err(StoreError::ChecksumMismatch { path: path.to_owned() });
    }
    let purged: Option<LogId> = Codec::read(&mut rest.clone()).map_err(unreadable)?;
    let mut next = purged.map_or(0, |purged| purged.index + 1);
    let mut scan = Scan { purged, entries: Vec::new(), end: header_len };
    while let Some((index, payload)) = entry_at(bytes, scan.end)
        && index == next
    {
        let length = payload.len();
        scan.entries.push((scan.end, Entry::from_bytes(payload).map_err(unreadable)?));
        scan.end += ENTRY_HEADER_BYTES + length;
        next += 1;
    }
    // Look for a later entry that was written after the invalid one had been synced.
    let was_synced = |synced: u64| synced > next && synced - next < 1 << 32;
    let has_synced_successor = (scan.end + 1..bytes.len().saturating_sub(ENTRY_HEADER_BYTES))
        .filter(|at| was_synced(u64_at(bytes, at + 12)))
        .any(|at| entry_at(bytes, at).is_some());
    if has_synced_successor {
        let (index, position) = (next, scan.end);
        return Err(StoreError::CorruptEntry { path: path.to_owned(), index, position });
    }
    Ok(scan)
}

/// Returns the consecutive intact entries from index `first` on, even if an earlier part of the
/// file is corrupt.
pub(super) fn salvage(bytes: &Bytes, path: &Path, first: u64) -> Result<Vec<Entry>, StoreError> {
    if let Err(error @ StoreError::UnsupportedVersion { .. }) = header(FileKind::Log, bytes, path) {
        return Err(error);
    }
    let unreadable = |source| StoreError::Unreadable { path: path.to_owned(), source };
    let mut position = (0..bytes.len().saturating_sub(ENTRY_HEADER_BYTES))
        .find(|at| u64_at(bytes, at + 4) == first && entry_at(bytes, *at).is_some())
        .unwrap_or(bytes.len());
    let mut entries = Vec::new();
    while let Some((index, payload)) = entry_at(bytes, position)
        && index == first + entries.len() as u64
    {
        position += ENTRY_HEADER_BYTES + payload.len();
        entries.push(Entry::from_bytes(payload).map_err(unreadable)?);
    }
    Ok(entries)
}
