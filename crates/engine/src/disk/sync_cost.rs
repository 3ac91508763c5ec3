//! Compares the two ways of making an append durable.
//!
//! The journal writes the bytes twice, but needs no request of its own. A sync of the segment writes
//! them once, and needs requests for the data, for the inode, and for a commit of the file system's
//! own journal. Logs that are synced together share that commit.

/// The requests for the data and the inode of one log.
const REQUESTS_PER_LOG: usize = 2;
/// The requests of one commit of the file system.
const REQUESTS_PER_COMMIT: usize = 5;
/// A producer's requests arrive one by one, so a log is synced about this often for those that it has in flight.
const SYNCS_PER_WINDOW: usize = 2;
/// The most requests of one sync of the journal.
const REQUESTS_PER_JOURNAL_SYNC: usize = 3;
/// Cloud volumes allow about one request for this many bytes.
const BYTES_PER_REQUEST: usize = 40 << 10;

/// The cost of syncs, in bytes that a disk could write instead.
#[derive(Clone, Copy, Debug)]
pub struct SyncCost {
    /// The bytes that cost as much as one request.
    pub bytes_per_request: usize,
}

impl Default for SyncCost {
    fn default() -> Self {
        Self { bytes_per_request: BYTES_PER_REQUEST }
    }
}

impl SyncCost {
    /// Returns the cost of the requests for syncing `logs` together.
    pub(super) fn of_logs(self, logs: usize) -> usize {
        (REQUESTS_PER_LOG * logs + REQUESTS_PER_COMMIT) * self.bytes_per_request
    }

    /// Returns how much a log may get between two syncs and still be cheaper in the journal, while
    /// `busy_logs` are synced together.
    ///
    /// A disk limits bytes and requests separately. So the journal is faster until twice the bytes take
    /// longer than the requests.
    pub fn journal_bytes_max(self, busy_logs: usize) -> usize {
        let logs = busy_logs.max(1);
        self.of_logs(SYNCS_PER_WINDOW * logs) / 2 / logs
    }

    /// Whether the requests of a sync of the journal cost more than writing its `bytes` twice.
    pub(super) fn is_small_journal_sync(self, bytes: u64) -> bool {
        2 * bytes < (REQUESTS_PER_JOURNAL_SYNC * self.bytes_per_request) as u64
    }

    /// Returns how much a busy log gets between two syncs. Its bytes then cost more than a request.
    pub fn busy_bytes_min(self) -> usize {
        self.bytes_per_request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_leave_the_journal_sooner_if_they_share_a_commit() {
        let cost = SyncCost::default();
        // The number of busy logs, the KiB of each between two syncs, and whether they use the journal.
        let cases = [
            (0, 1, true),
            (1, 80, true),
            (1, 256, false),
            (2, 128, true),
            (3, 128, false),
            // The Java producer has five batches of 16 KiB in flight for each partition.
            (12, 80, true),
            (64, 80, true),
            (12, 96, false),
            (500, 32, true),
            (500, 96, false),
        ];
        for (logs, kib, uses_journal) in cases {
            assert_eq!(
                kib << 10 < cost.journal_bytes_max(logs),
                uses_journal,
                "{logs} of {kib} KiB"
            );
        }
        assert!(cost.journal_bytes_max(1_000_000) >= cost.busy_bytes_min());
    }
}
