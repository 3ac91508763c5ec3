//! The events that the client programs print, one per line (`clients/README.md`).

use std::collections::BTreeMap;

use serde::Deserialize;

/// One output line of a client program.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum Event {
    /// The brokers acknowledged a record.
    Acked {
        /// The record's number, if the client reports it.
        n: Option<u64>,
        /// The record's partition.
        partition: i32,
        /// The record's offset.
        offset: i64,
    },
    /// The client failed to deliver a record.
    Failed {
        /// The record's number, if the client reports it.
        n: Option<u64>,
        /// The client's error message.
        error: String,
    },
    /// The member's complete current assignment.
    #[serde(rename = "owns")]
    Assigned {
        /// The assigned partitions.
        partitions: Vec<i32>,
    },
    /// The member lost its membership without a revocation. Its uncommitted records are consumed
    /// again.
    Lost {
        /// The partitions that were lost.
        partitions: Vec<i32>,
    },
    /// A record was consumed.
    Record(ConsumedRecord),
    /// An offset commit succeeded. Not every client reports this.
    Committed {
        /// The partition of the commit.
        partition: i32,
        /// The committed offset.
        offset: i64,
    },
    /// A batch arrived from a broker. Reported only on request.
    Fetched {
        /// The broker's ID.
        broker: i32,
        /// The batch's partition.
        partition: i32,
        /// The number of records.
        records: usize,
    },
    /// The coordinator responded to a heartbeat. Not every client reports this.
    Heartbeat,
    /// A partition was read completely, without a group.
    Digest {
        /// The partition's index.
        partition: i32,
        /// The number of records.
        records: u64,
        /// The CRC-32 (as in zlib) over each record's eight-byte offset and its value.
        crc: u64,
    },
    /// Committed offsets were reset to the beginning.
    Rewound {
        /// The number of partitions that were reset.
        partitions: usize,
    },
}

/// A record as the client library delivered it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ConsumedRecord {
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The key, if any.
    pub key: Option<String>,
    /// The value.
    pub value: String,
    /// The headers, by name.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// The timestamp in Unix milliseconds.
    pub timestamp: i64,
}

impl Event {
    /// Parses a line. Returns `None` if it is not an event.
    pub fn parse(line: &str) -> Option<Self> {
        serde_json::from_str(line).ok()
    }
}
