//! The records field of a message, stored as slices without copying.

use bytes::{Bytes, BytesMut};

/// Encoded record batches, in one or more slices.
///
/// The batches of a Fetch response are not contiguous in memory. They are sent in sequence without
/// being copied into one buffer.
#[derive(Clone, Debug, Default)]
pub struct Records {
    first: Bytes,
    rest: Vec<Bytes>,
    /// The length of [external](Self::external) records.
    pub(super) external: usize,
}

impl Records {
    /// An empty set of records.
    pub const EMPTY: Self = Self { first: Bytes::new(), rest: Vec::new(), external: 0 };

    /// Creates a placeholder for `len` bytes that the sender supplies from a file. They count
    /// towards the encoded lengths, and an empty segment marks their position. The other methods
    /// treat the placeholder as empty.
    pub fn external(len: usize) -> Self {
        Self { first: Bytes::new(), rest: Vec::new(), external: len }
    }

    /// Returns the length in bytes.
    pub fn len(&self) -> usize {
        self.chunks().map(Bytes::len).sum()
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.chunks().all(Bytes::is_empty)
    }

    /// Returns the slices in order.
    pub fn chunks(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.first).chain(&self.rest)
    }

    /// Appends a slice.
    pub fn push(&mut self, chunk: Bytes) {
        if self.first.is_empty() && self.rest.is_empty() {
            self.first = chunk;
        } else {
            self.rest.push(chunk);
        }
    }

    /// Converts the records into one slice, copying only if there are several.
    pub fn into_bytes(self) -> Bytes {
        if self.rest.is_empty() {
            return self.first;
        }
        let mut contiguous = BytesMut::with_capacity(self.len());
        for chunk in self.chunks() {
            contiguous.extend_from_slice(chunk);
        }
        contiguous.freeze()
    }
}

impl From<Bytes> for Records {
    fn from(bytes: Bytes) -> Self {
        Self { first: bytes, rest: Vec::new(), external: 0 }
    }
}

impl FromIterator<Bytes> for Records {
    fn from_iter<I: IntoIterator<Item = Bytes>>(chunks: I) -> Self {
        let mut records = Self::EMPTY;
        for chunk in chunks {
            records.push(chunk);
        }
        records
    }
}

/// Compares the bytes, regardless of chunk boundaries.
impl PartialEq for Records {
    fn eq(&self, other: &Self) -> bool {
        let bytes = self.chunks().flat_map(|chunk| chunk.iter());
        self.len() == other.len() && bytes.eq(other.chunks().flat_map(|chunk| chunk.iter()))
    }
}

impl Eq for Records {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equality_ignores_chunk_boundaries() {
        let contiguous = Records::from(Bytes::from_static(b"abcdef"));
        let chunked: Records =
            [Bytes::from_static(b"ab"), Bytes::from_static(b"cdef")].into_iter().collect();
        assert_eq!(contiguous, chunked);
        assert_eq!(chunked.len(), 6);
        assert_eq!(chunked.into_bytes(), contiguous.into_bytes());
        assert_ne!(Records::EMPTY, Records::from(Bytes::from_static(b"a")));
    }
}
