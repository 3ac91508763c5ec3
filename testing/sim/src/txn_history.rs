//! The history events of the transaction workload.

use std::collections::BTreeSet;

use crate::history::Event;

/// The number of workers, which consume, transform and produce. Each has its own transactional id
/// and input partition.
pub const WORKERS: u32 = 2;
/// The number of records that a transaction writes to each output partition.
pub const BATCH: usize = 6;
/// The number of output partitions that a transaction writes to. The last one is compacted.
pub const OUTPUTS: usize = 3;
/// The index of the compacted output.
pub const COMPACTED: usize = OUTPUTS - 1;
/// The number of records in a complete transaction.
pub const RECORDS_PER_TRANSACTION: u64 = (BATCH * OUTPUTS) as u64;

/// One attempt at a transaction. All of its records carry this as their value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Txn {
    /// The attempt's number, which is unique and increasing within a run.
    pub number: u32,
    /// The worker.
    pub worker: u32,
    /// The input offset that the transaction processes. The transaction commits the next offset.
    pub input: u32,
}

impl Txn {
    /// Returns the key of the transaction's records. Three consecutive inputs share a key, so that
    /// compaction keeps some old transactions and removes others.
    pub fn key(self) -> (u32, u32) {
        (self.worker, self.input / 3)
    }
}

/// An operation or observation of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnEvent {
    /// All writes were acknowledged, and the commit is being requested.
    Committing(Txn),
    /// The commit was acknowledged.
    Committed(Txn),
    /// A producer sent a request after a newer instance had replaced it. The flag is whether the
    /// broker accepted the request.
    Zombie(Txn, bool),
    /// A `read_committed` consumer received a record of this output.
    Read(usize, Txn),
    /// The content of an output at the end, under `read_committed`.
    Final(usize, Vec<Txn>),
    /// A worker's committed offset at the end.
    FinalOffset(u32, i64),
    /// The transactions that were still open long after their timeout.
    LeftOpen(Vec<String>),
}

/// Whether every worker has a commit among these events.
pub fn all_workers_commit<'a>(events: impl Iterator<Item = &'a Event>) -> bool {
    let workers = events.filter_map(|event| match event {
        Event::Transaction(TxnEvent::Committed(txn)) => Some(txn.worker),
        _ => None,
    });
    workers.collect::<BTreeSet<_>>().into_iter().eq(0..WORKERS)
}
