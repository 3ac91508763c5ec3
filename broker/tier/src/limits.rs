//! Divides tiered storage's memory budget. A request to a store takes 100 ms or more, so throughput depends on how
//! many bytes may be in flight.

/// The size of the parts in which a segment is uploaded and read back.
pub(super) const TRANSFER_PART_BYTES: usize = 8 << 20;

/// The memory for each use, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Parts that are being uploaded, read back or verified.
    pub(super) transfer_bytes: usize,
    /// Records for consumers, including those that are being downloaded.
    pub(super) record_bytes: usize,
    /// Manifests, chunks and segment indexes.
    pub(super) index_bytes: usize,
}

impl Limits {
    pub(super) fn new(budget: usize) -> Self {
        let eighth = budget / 8;
        Self { transfer_bytes: 3 * eighth, record_bytes: 4 * eighth, index_bytes: eighth }
    }

    /// The number of full parts in flight.
    pub(super) fn transfer_parts(self) -> usize {
        self.transfer_bytes / TRANSFER_PART_BYTES
    }

    /// The number of a shard's partitions that run their remote tasks at once. Most of that time is spent
    /// waiting for small requests.
    pub(super) fn cycles(self) -> usize {
        (2 * self.transfer_parts()).min(64)
    }

    /// The number of manifests and indexes that are downloaded at once.
    pub(super) fn index_loads(self) -> usize {
        (self.index_bytes >> 20).min(64)
    }
}
