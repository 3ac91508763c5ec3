//! The franz-go client in `clients/history`, which reports everything that it sends, reads and
//! commits, and every acknowledgement, for the history checker.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Result;
use serde::Deserialize;

use crate::library::go;
use crate::process::{Process, wrap_command};

/// The tools needed to build the client.
pub const TOOLS: &[&str] = &["go"];
/// The client's settings, for reports.
pub const SETTINGS: &str = "franz-go, acks=all, idempotent, uncompressed, no linger, MetadataMinAge and \
     RetryBackoff 50 ms, MetadataMaxAge 250 ms, ProduceRequestTimeout 1 s, RequestTimeoutOverhead \
     100 ms, DialTimeout 20 ms";

/// An output line of the client. Times are Unix microseconds.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum HistoryEvent {
    /// A record was acknowledged.
    Acked {
        /// The time of the acknowledgement.
        at: i64,
        /// The record's partition.
        partition: i32,
        /// The record's sequence number for this producer and partition, from 0.
        number: u64,
        /// The record's offset.
        offset: i64,
        /// The produce latency in microseconds, if reported.
        #[serde(default)]
        #[serde(rename = "waited")]
        latency_us: u32,
    },
    /// The client failed to deliver a record, which may or may not be stored.
    Failed {
        /// The record's partition.
        partition: i32,
        /// The record's sequence number.
        number: u64,
        /// The client's error message.
        error: String,
    },
    /// The brokers rejected a record as too large.
    Refused {
        /// The record's partition.
        partition: i32,
        /// The record's sequence number.
        number: u64,
    },
    /// A producer finished, and reports how many records it sent to each partition.
    Sent {
        /// The next sequence number of each partition.
        next: Vec<u64>,
    },
    /// All updates that an input line requested are acknowledged.
    Updated {
        /// The total number of updates so far.
        updates: u64,
    },
    /// The end offset of a partition when reading began.
    End {
        /// The partition's index.
        partition: i32,
        /// The offset after the last record.
        offset: i64,
    },
    /// A poll returned records of a partition.
    Read {
        /// The time of the poll.
        at: i64,
        /// The partition's index.
        partition: i32,
        /// The offsets and values.
        records: Vec<(i64, Value)>,
    },
    /// The client reports that records disappeared before it read them.
    Loss {
        /// The partition's index.
        partition: i32,
        /// The client's message.
        detail: String,
    },
    /// Partitions were assigned to a member.
    Assigned {
        /// The time of the assignment.
        at: i64,
        /// The assigned partitions.
        partitions: Vec<i32>,
    },
    /// A member's partitions were revoked or lost.
    Revoked {
        /// The revoked partitions.
        partitions: Vec<i32>,
    },
    /// The coordinator accepted an offset commit.
    Committed {
        /// The time of the commit.
        at: i64,
        /// The partition's index.
        partition: i32,
        /// The committed offset, which is the next one to read.
        offset: i64,
    },
}

/// A record's value, which encodes its producer, partition and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(transparent)]
pub struct Value(pub u64);

impl Value {
    /// Encodes a value.
    pub fn new(producer: u8, partition: i32, number: u64) -> Self {
        let partition = u64::try_from(partition).expect("partitions are not negative");
        Self(u64::from(producer) << 56 | partition << 40 | number)
    }

    /// Returns the producer's number.
    pub fn producer(self) -> u8 {
        (self.0 >> 56) as u8
    }

    /// Returns the partition that the record was sent to.
    pub fn partition(self) -> i32 {
        (self.0 >> 40) as i32 & 0xffff
    }

    /// Returns the sequence number within that partition.
    pub fn number(self) -> u64 {
        self.0 & 0xff_ffff_ffff
    }
}

/// The options of a producer.
#[derive(Clone, Copy, Debug)]
pub struct ProducerOptions {
    /// The producer's number, which is encoded in every value.
    pub producer: u8,
    /// Records per second, over all partitions.
    pub rate: u32,
    /// Whether to use `acks=all` with idempotence, instead of `acks=1`.
    pub acks_all: bool,
}

/// The built client, configured for one topic.
pub struct HistoryClient {
    program: PathBuf,
    brokers: String,
    topic: String,
    partitions: i32,
    /// A wrapper program and its arguments, placed before the client's command line.
    prefix: Vec<OsString>,
    has_bursts: bool,
    is_patient: bool,
}

impl HistoryClient {
    /// Builds the client, or returns the cached build of the same files.
    ///
    /// # Errors
    /// If the build fails.
    pub fn build() -> Result<PathBuf> {
        go("history", &Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/history"))
    }

    /// Creates a client for a topic.
    ///
    /// # Errors
    /// If the build fails.
    pub fn new(brokers: String, topic: &str, partitions: i32) -> Result<Self> {
        let (program, topic) = (Self::build()?, topic.to_owned());
        let (prefix, has_bursts, is_patient) = (Vec::new(), false, false);
        Ok(Self { program, brokers, topic, partitions, prefix, has_bursts, is_patient })
    }

    /// Runs the client through the wrapper command `prefix`, for example to reach pods.
    #[must_use]
    pub fn with_prefix(mut self, prefix: &[OsString]) -> Self {
        self.prefix = prefix.to_vec();
        self
    }

    /// Sets whether producers send a few large records among the small ones. Their partitions then keep switching
    /// between the journal and syncs of their own.
    #[must_use]
    pub fn with_bursts(mut self, has_bursts: bool) -> Self {
        self.has_bursts = has_bursts;
        self
    }

    /// Makes clients wait two seconds for a response instead of 100 ms, for runs that do not time a failover.
    #[must_use]
    pub fn patient(mut self) -> Self {
        self.is_patient = true;
        self
    }

    /// Returns the number of partitions.
    pub fn partitions(&self) -> i32 {
        self.partitions
    }

    /// Starts a producer, which exits when its input is closed.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_producer(&self, options: ProducerOptions) -> Result<Process<HistoryEvent>> {
        let ProducerOptions { producer, rate, acks_all } = options;
        let acks = if acks_all { "all" } else { "1" };
        let partitions = self.partitions.to_string();
        let extra_args = [&partitions, &producer.to_string(), &rate.to_string(), acks];
        self.start(&format!("producer {producer}"), "send", &extra_args)
    }

    /// Starts a producer of records that must be rejected as too large. It exits when its input is
    /// closed.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_oversized_producer(&self, producer: u8) -> Result<Process<HistoryEvent>> {
        let extra_args = [self.partitions.to_string(), producer.to_string()];
        self.start(
            &format!("producer {producer}"),
            "send-too-large",
            &extra_args.each_ref().map(String::as_str),
        )
    }

    /// Starts a producer that sends one record to each partition per input line. The topic may be a
    /// comma-separated list, whose partitions are then numbered consecutively.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_round_producer(&self) -> Result<Process<HistoryEvent>> {
        self.start("producer", "each", &[&self.partitions.to_string()])
    }

    /// Starts a producer for a compacted topic, with values of `value_bytes`. It takes commands
    /// line by line, as described in `clients/README.md`.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_updater(&self, value_bytes: usize) -> Result<Process<HistoryEvent>> {
        let extra_args = [self.partitions.to_string(), value_bytes.to_string()];
        self.start("writer", "update", &extra_args.each_ref().map(String::as_str))
    }

    /// Starts a consumer of all partitions from the beginning, which exits when its input is
    /// closed.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_reader(&self) -> Result<Process<HistoryEvent>> {
        self.start("reader", "read", &[&self.partitions.to_string()])
    }

    /// Starts a consumer that reads up to the current end offsets and then exits.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_final_reader(&self) -> Result<Process<HistoryEvent>> {
        self.start("final reader", "read-to-end", &[&self.partitions.to_string()])
    }

    /// Starts a member of `group`, which leaves the group on SIGTERM.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn start_member(&self, group: &str, member: usize) -> Result<Process<HistoryEvent>> {
        self.start(&format!("{group} {member}"), "group", &[group])
    }

    fn start(&self, name: &str, mode: &str, extra_args: &[&str]) -> Result<Process<HistoryEvent>> {
        let mut command = Command::new(&self.program);
        command.args([mode, &self.brokers, &self.topic]).args(extra_args);
        if self.has_bursts {
            command.env("BURSTS", "1");
        }
        if self.is_patient {
            command.env("PATIENT", "1");
        }
        if !self.prefix.is_empty() {
            command = wrap_command(&self.prefix, &command);
        }
        Process::start(name, &mut command, |line| serde_json::from_str(line).ok())
    }
}

/// Returns the current time in Unix microseconds, the unit of the client's events.
pub fn now_us() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_micros()).unwrap_or(i64::MAX)
}

/// Returns the current time in Unix milliseconds, the unit of record timestamps.
pub fn now_ms() -> i64 {
    now_us() / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_encodes_producer_partition_and_number() {
        let value = Value::new(200, 11, 123_456_789);
        assert_eq!((value.producer(), value.partition(), value.number()), (200, 11, 123_456_789));
    }

    #[test]
    fn event_line_is_parsed() {
        let line = r#"{"at":5,"event":"read","partition":2,"records":[[7,18446744073709551615]]}"#;
        let event: HistoryEvent = serde_json::from_str(line).unwrap();
        let records = vec![(7, Value(u64::MAX))];
        assert_eq!(event, HistoryEvent::Read { at: 5, partition: 2, records });
    }
}
