//! The ordered history of the clients' operations and observations in one run.
//!
//! The workload records it, and the checks read it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use bytes::Bytes;

use crate::checks::queues::{Job, JobEvent, QueueEnd};
use crate::txn_history::TxnEvent;

/// The maximum number of events in a history. A longer run would be impractical to debug.
const MAX_EVENTS: usize = 4_000_000;

/// A partition, identified by topic name and index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub index: i32,
}

/// Identifies a record within a partition by its producer and sequence number. The record's value
/// encodes both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId {
    /// The producer's number, unique in a run. A restarted producer gets a new one.
    pub producer: u32,
    /// The record's position among those that this producer sent to the partition, from 0.
    pub sequence: u32,
}

/// A position in a history: the number of preceding events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment(usize);

/// Identifies one attempt to commit an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CommitId(pub u64);

/// An operation or observation of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A member of the group workload reports its partitions.
    GroupOwnership(crate::checks::groups::Ownership),
    /// The group workload ends at this virtual time.
    GroupsEnd(Duration),
    /// An event of the queue workload.
    Job(Job, JobEvent),
    /// The state of a queue's partition at the end of the run.
    QueueEnd(Box<QueueEnd>),
    /// An event of the transaction workload.
    Transaction(TxnEvent),
    /// An event of the recovery workload.
    Recovery(crate::checks::recovery::RecoveryEvent),
    /// A new mirror had its time to copy a record.
    FirstMirrored {
        /// The partition.
        partition: Partition,
        /// The leader epochs of the copied record and of the copy's leader, if a record arrived.
        epochs: Option<(i32, i32)>,
    },
    /// Both sides of a mirrored partition at the end of a run.
    Mirrored(Box<crate::checks::mirror::Comparison>),
    /// What the clusters had after a step of a drill.
    Drill(Box<crate::checks::drills::Observation>),
    /// An observation after a copy of a disk was started.
    Copy(Box<crate::checks::copies::CopyEvent>),
    /// Clients intend to produce to this partition, whether or not they ever succeed.
    ProduceTarget {
        /// The partition.
        partition: Partition,
    },
    /// A producer sends a record for the first time. From now on it may be appended, at most once
    /// if the producer is idempotent.
    Sent {
        /// The destination.
        partition: Partition,
        /// The record.
        record: RecordId,
        /// Whether the producer is idempotent and has never given up on an earlier record.
        idempotent: bool,
    },
    /// The broker acknowledged a record.
    Acked {
        /// The partition.
        partition: Partition,
        /// The record.
        record: RecordId,
        /// The acknowledged offset.
        offset: i64,
        /// The simulated time since the start of the run.
        at: Duration,
    },
    /// A consumer received a record.
    Read {
        /// The partition.
        partition: Partition,
        /// The record's offset.
        offset: i64,
        /// The record.
        record: RecordId,
    },
    /// A consumer received bytes that are not valid records.
    CorruptRead {
        /// The partition.
        partition: Partition,
        /// A description of the corruption.
        reason: String,
    },
    /// A client received the high watermark.
    Watermark {
        /// The partition.
        partition: Partition,
        /// The moment at which the request was sent.
        requested_at: Moment,
        /// The offset after the last record that consumers may see.
        offset: i64,
    },
    /// A member sends an offset commit, which may take effect from now on.
    CommitRequested {
        /// The id of this attempt.
        commit: CommitId,
        /// The group.
        group: String,
        /// The partition.
        partition: Partition,
        /// The next offset to read.
        offset: i64,
    },
    /// The broker acknowledged an offset commit.
    CommitAcked {
        /// The attempt.
        commit: CommitId,
    },
    /// The broker rejected an offset commit, so it has no effect.
    CommitRejected {
        /// The attempt.
        commit: CommitId,
    },
    /// A client fetched a group's committed offset.
    OffsetFetched {
        /// The group.
        group: String,
        /// The partition.
        partition: Partition,
        /// The moment at which the request was sent.
        requested_at: Moment,
        /// The committed offset, if there is one.
        offset: Option<i64>,
    },
    /// A member received its assignment.
    Assigned {
        /// The group.
        group: String,
        /// The generation.
        generation: i32,
        /// The member id.
        member: String,
        /// The assigned partitions.
        partitions: Vec<Partition>,
    },
    /// This topic acknowledges without fsync, so a power loss may lose its most recently
    /// acknowledged records.
    Lossy {
        /// The topic's name.
        topic: String,
    },
    /// A machine lost power.
    PowerLost {
        /// The last time at which its broker was able to flush, in simulated time since the start
        /// of the run.
        at: Duration,
    },
    /// The longest time between two successes of an operation that a client keeps repeating.
    Paused {
        /// The operation, such as `writes to orders-0`.
        operation: String,
        /// The time.
        longest: Duration,
    },
    /// All faults have ended. From now on the system must become available.
    Healed,
    /// A partition's replicas and ISR at the end of the run, after time to converge.
    ReplicaState {
        /// The partition.
        partition: Partition,
        /// The brokers that have a replica.
        replicas: Vec<i32>,
        /// The in-sync replicas.
        in_sync: Vec<i32>,
    },
    /// The maintenance state that remained at the end of the run, after time to converge.
    MaintenanceLeftovers {
        /// A description of each leftover; empty if the cluster is back to its configured state.
        items: Vec<String>,
    },
    /// The state of a partition's objects in the bucket at the end of the run, after time for
    /// cleanup.
    BucketState {
        /// The partition's directory in the bucket, named by topic id.
        dir: String,
        /// Objects that the manifest does not reference.
        orphans: Vec<String>,
        /// Offset gaps, and referenced objects that are missing or corrupt.
        missing: Vec<String>,
    },
    /// One replica's log on disk at the end of the run, after all writes have stopped.
    ReplicaLog {
        /// The partition.
        partition: Partition,
        /// The broker.
        broker: i32,
        /// The concatenated bytes of all segments.
        log: Bytes,
    },
    /// A partition's contents at the end of the run, read after all faults have ended.
    Final {
        /// The partition.
        partition: Partition,
        /// The log start offset.
        start: i64,
        /// All records with their offsets, in order.
        records: Vec<(i64, RecordId)>,
    },
}

/// The events of a run, as its clients observed them.
#[derive(Clone, Debug, Default)]
pub struct History {
    events: Vec<Event>,
}

/// A partition's contents at the end of a run.
#[derive(Clone, Copy, Debug)]
pub struct FinalLog<'a> {
    /// The log start offset.
    pub start: i64,
    /// All records with their offsets, in order.
    pub records: &'a [(i64, RecordId)],
}

impl History {
    /// Creates an empty history.
    pub fn new() -> Self {
        Self::default()
    }

    /// Appends an event.
    pub fn record(&mut self, event: Event) {
        assert!(self.events.len() < MAX_EVENTS, "a history has at most {MAX_EVENTS} events");
        self.events.push(event);
    }

    /// Returns the moment after all events so far.
    pub fn now(&self) -> Moment {
        Moment(self.events.len())
    }

    /// Returns all events with their moments, in order.
    pub fn events(&self) -> impl Iterator<Item = (Moment, &Event)> {
        self.events.iter().enumerate().map(|(index, event)| (Moment(index), event))
    }

    /// Returns the final contents of each partition. The last read is used.
    pub fn final_logs(&self) -> BTreeMap<&Partition, FinalLog<'_>> {
        let mut logs = BTreeMap::new();
        for event in &self.events {
            if let Event::Final { partition, start, records } = event {
                logs.insert(partition, FinalLog { start: *start, records });
            }
        }
        logs
    }

    /// Returns the topics that may have lost records: those without fsync, provided that a power
    /// loss occurred. Otherwise they must meet the same guarantees as all others.
    pub fn lossy_topics(&self) -> BTreeSet<&str> {
        if !self.events.iter().any(|event| matches!(event, Event::PowerLost { .. })) {
            return BTreeSet::new();
        }
        let lossy = self.events.iter().filter_map(|event| match event {
            Event::Lossy { topic } => Some(topic.as_str()),
            _ => None,
        });
        lossy.collect()
    }

    /// Whether every partition that clients produce to has acknowledged a record after `since`.
    pub fn is_served_since(&self, since: Moment) -> bool {
        if self.events.iter().any(|event| matches!(event, Event::Transaction(_))) {
            return crate::txn_history::all_workers_commit(self.events[since.0..].iter());
        }
        let mut targets = self.events.iter().filter_map(|event| match event {
            Event::ProduceTarget { partition } | Event::Sent { partition, .. } => Some(partition),
            _ => None,
        });
        let served = self.events[since.0..].iter().filter_map(|event| match event {
            Event::Acked { partition, .. } => Some(partition),
            _ => None,
        });
        let served: BTreeSet<&Partition> = served.collect();
        targets.all(|partition| served.contains(partition))
    }

    /// How many records, or heartbeats of the group workload, were acknowledged.
    pub fn acked(&self) -> u64 {
        let records = self.events.iter().map(|event| match event {
            Event::Acked { .. } | Event::GroupOwnership(_) | Event::Job(_, JobEvent::Produced) => 1,
            Event::Transaction(TxnEvent::Committed(_)) => {
                crate::txn_history::RECORDS_PER_TRANSACTION
            }
            _ => 0,
        });
        records.sum()
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p{}#{}", self.producer, self.sequence)
    }
}
