//! The indexes and producer state of a remote segment, which follow its batches in the object.
//!
//! ```text
//! version i16 = 1 │ crc u32, CRC-32C of the rest │ is_dense u8
//! four sections, each a u32 length followed by bytes in the format of the local file:
//! .index │ .timeindex │ .txnindex │ .snapshot
//! ```
//!
//! The offset and time indexes are built from the batches during the upload, because the local
//! index files may be wrong. Their positions refer to the object. The transaction index lists every
//! aborted transaction with records in the segment, wherever its marker is. The snapshot holds the
//! producer state after the last record.

use engine::log::{Producers, snapshot};
use wire::record::batch::crc32c;

use crate::segment::index::{AbortedEntry, Entry, OffsetEntry, TimeEntry};

const VERSION: i16 = 1;
const HEADER_LEN: usize = 6;

/// The indexes and producer state of one remote segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemoteSegmentIndexes {
    /// Whether the batches have no offset gaps between them.
    pub is_dense: bool,
    pub offset_index: Vec<OffsetEntry>,
    pub time_index: Vec<TimeEntry>,
    pub txn_index: Vec<AbortedEntry>,
    /// The encoded producer snapshot; empty if the state is unknown.
    pub producers: Vec<u8>,
}

impl RemoteSegmentIndexes {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![0; HEADER_LEN];
        out.push(u8::from(self.is_dense));
        put_section(&mut out, &encode_entries(&self.offset_index));
        put_section(&mut out, &encode_entries(&self.time_index));
        put_section(&mut out, &encode_entries(&self.txn_index));
        put_section(&mut out, &self.producers);
        let crc = crc32c(&out[HEADER_LEN..]);
        out[..2].copy_from_slice(&VERSION.to_be_bytes());
        out[2..HEADER_LEN].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Decodes the indexes. The error describes why they are invalid.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let truncated = || "the remote segment index is truncated".to_owned();
        let (version, rest) = bytes.split_first_chunk().ok_or_else(truncated)?;
        let version = i16::from_be_bytes(*version);
        if version != VERSION {
            return Err(format!(
                "unsupported remote segment index version {version}, expected {VERSION}"
            ));
        }
        let (crc, rest) = rest.split_first_chunk().ok_or_else(truncated)?;
        if crc32c(rest) != u32::from_be_bytes(*crc) {
            return Err("the remote segment index does not match its checksum".to_owned());
        }
        let (is_dense, mut remaining) = rest.split_first().ok_or_else(truncated)?;
        let mut next_section = || {
            let (len, rest) = remaining.split_first_chunk()?;
            let (section, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
            remaining = rest;
            Some(section)
        };
        let sections = [next_section(), next_section(), next_section(), next_section()];
        let [Some(offsets), Some(times), Some(aborted), Some(producers)] = sections else {
            return Err(truncated());
        };
        Ok(Self {
            is_dense: *is_dense != 0,
            offset_index: decode_entries(offsets),
            time_index: decode_entries(times),
            txn_index: decode_entries(aborted),
            producers: producers.to_vec(),
        })
    }

    /// Returns the producer state at the end of the segment, if known. Open transactions are marked
    /// as ended: only stable data is uploaded, so they have ended since, and their markers may have
    /// been lost.
    pub(crate) fn producers(&self, now_ms: i64) -> Producers {
        let mut producers = snapshot::decode(&self.producers, now_ms).unwrap_or_default();
        producers.end_transactions();
        producers
    }
}

fn put_section(out: &mut Vec<u8>, section: &[u8]) {
    let len = u32::try_from(section.len()).expect("an index is smaller than its segment");
    out.extend(len.to_be_bytes());
    out.extend(section);
}

fn encode_entries<T: Entry>(entries: &[T]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * T::LEN);
    entries.iter().for_each(|entry| entry.encode(&mut bytes));
    bytes
}

fn decode_entries<T: Entry>(bytes: &[u8]) -> Vec<T> {
    T::decode_all(bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_round_trip_and_reject_any_corruption() {
        let aborted =
            AbortedEntry { producer_id: 7, first_offset: 1, last_offset: 5, last_stable_offset: 6 };
        let indexes = RemoteSegmentIndexes {
            is_dense: true,
            offset_index: vec![OffsetEntry { offset: 3, position: 100 }],
            time_index: vec![TimeEntry { timestamp: 9, offset: 3 }],
            txn_index: vec![aborted],
            producers: snapshot::encode(&Producers::default()),
        };
        let bytes = indexes.encode();
        assert_eq!(RemoteSegmentIndexes::decode(&bytes).as_ref(), Ok(&indexes));
        for position in 0..bytes.len() {
            let mut corrupt = bytes.clone();
            corrupt[position] ^= 1;
            assert!(RemoteSegmentIndexes::decode(&corrupt).is_err(), "byte {position}");
            assert!(
                RemoteSegmentIndexes::decode(&bytes[..position]).is_err(),
                "truncated at {position}"
            );
        }
        // A length that exceeds the input must not cause an allocation.
        let mut forged = vec![0, 1, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff];
        let crc = crc32c(&forged[HEADER_LEN..]);
        forged[2..HEADER_LEN].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(
            RemoteSegmentIndexes::decode(&forged),
            Err("the remote segment index is truncated".to_owned())
        );
    }
}
