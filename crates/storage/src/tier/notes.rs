//! What is noted of a segment in the bucket, behind its batches.
//!
//! ```text
//! version i16 = 1 │ crc u32, CRC-32C of the rest │ is dense u8
//! then four times a length u32 and so many bytes, in the formats of the files on disk:
//! .index │ .timeindex │ .txnindex │ .snapshot
//! ```
//!
//! The indexes are made of the batches as they are copied, not of the files on disk: those are a cache, and may be wrong.
//! Their positions are those of the object. The aborted transactions are all that have records in the segment, wherever
//! they ended; the producers are those behind its last record.

use engine::log::{Producers, snapshot};
use wire::record::batch::crc32c;

use crate::segment::index::{AbortedEntry, Entry, OffsetEntry, TimeEntry};

const VERSION: i16 = 1;
const HEAD_LEN: usize = 6;

/// The notes of one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Notes {
    /// Whether each offset has its record.
    pub is_dense: bool,
    pub offsets: Vec<OffsetEntry>,
    pub times: Vec<TimeEntry>,
    pub aborted: Vec<AbortedEntry>,
    /// Empty if they are not known.
    pub producers: Vec<u8>,
}

impl Notes {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![0; HEAD_LEN];
        out.push(u8::from(self.is_dense));
        put(&mut out, &bytes_of(&self.offsets));
        put(&mut out, &bytes_of(&self.times));
        put(&mut out, &bytes_of(&self.aborted));
        put(&mut out, &self.producers);
        let crc = crc32c(&out[HEAD_LEN..]);
        out[..2].copy_from_slice(&VERSION.to_be_bytes());
        out[2..HEAD_LEN].copy_from_slice(&crc.to_be_bytes());
        out
    }

    /// Reads notes; `Err` says what is wrong with them.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let cut = || "the remote segment index is truncated".to_owned();
        let (version, rest) = bytes.split_first_chunk().ok_or_else(cut)?;
        let version = i16::from_be_bytes(*version);
        if version != VERSION {
            return Err(format!(
                "unsupported remote segment index version {version}, expected {VERSION}"
            ));
        }
        let (crc, rest) = rest.split_first_chunk().ok_or_else(cut)?;
        if crc32c(rest) != u32::from_be_bytes(*crc) {
            return Err("the remote segment index does not match its checksum".to_owned());
        }
        let (is_dense, mut left) = rest.split_first().ok_or_else(cut)?;
        let mut take = || {
            let (len, rest) = left.split_first_chunk()?;
            let (taken, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
            left = rest;
            Some(taken)
        };
        let parts = [take(), take(), take(), take()];
        let [Some(offsets), Some(times), Some(aborted), Some(producers)] = parts else {
            return Err(cut());
        };
        Ok(Self {
            is_dense: *is_dense != 0,
            offsets: entries(offsets),
            times: entries(times),
            aborted: entries(aborted),
            producers: producers.to_vec(),
        })
    }

    /// Who had written when the segment ended, as far as that is known. Only what is stable is copied: a transaction that was
    /// open there has ended since, and its end may have been lost.
    pub(crate) fn producers(&self, now_ms: i64) -> Producers {
        let mut producers = snapshot::decode(&self.producers, now_ms).unwrap_or_default();
        producers.end_transactions();
        producers
    }
}

fn put(out: &mut Vec<u8>, part: &[u8]) {
    let len = u32::try_from(part.len()).expect("what is noted of a segment is smaller than it");
    out.extend(len.to_be_bytes());
    out.extend(part);
}

fn bytes_of<T: Entry>(entries: &[T]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(entries.len() * T::LEN);
    entries.iter().for_each(|entry| entry.put(&mut bytes));
    bytes
}

fn entries<T: Entry>(bytes: &[u8]) -> Vec<T> {
    bytes.chunks_exact(T::LEN).map(T::get).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_are_read_as_they_were_written_or_not_at_all() {
        let aborted =
            AbortedEntry { producer_id: 7, first_offset: 1, last_offset: 5, last_stable_offset: 6 };
        let notes = Notes {
            is_dense: true,
            offsets: vec![OffsetEntry { offset: 3, position: 100 }],
            times: vec![TimeEntry { timestamp: 9, offset: 3 }],
            aborted: vec![aborted],
            producers: snapshot::encode(&Producers::default()),
        };
        let bytes = notes.encode();
        assert_eq!(Notes::decode(&bytes).as_ref(), Ok(&notes));
        for at in 0..bytes.len() {
            let mut rotten = bytes.clone();
            rotten[at] ^= 1;
            assert!(Notes::decode(&rotten).is_err(), "byte {at}");
            assert!(Notes::decode(&bytes[..at]).is_err(), "cut at {at}");
        }
        // A length that is not there allocates nothing.
        let mut forged = vec![0, 1, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff];
        let crc = crc32c(&forged[HEAD_LEN..]);
        forged[2..HEAD_LEN].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(Notes::decode(&forged), Err("the remote segment index is truncated".to_owned()));
    }
}
