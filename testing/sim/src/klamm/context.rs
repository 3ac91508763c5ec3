//! What the clients of a run share: how they connect, and the history in which they record.

use std::cell::Cell;
use std::time::Duration;

use client::admin::NewTopic;
use client::{Cluster, ClusterOptions, Error};
use world::World;

use super::value::parse_value;
use super::{BROKER_PREFIX, PORT, REQUEST_TIMEOUT, VIEWS, bucket, draw, partition};
use crate::history::{CommitId, Event, RecordId};
use crate::runner::SharedHistory;

/// The state shared by all clients of a run.
pub(super) struct ClientContext {
    /// The prefix of the brokers' host names.
    pub(super) prefix: &'static str,
    pub(super) seed: u64,
    pub(super) brokers: usize,
    /// The replica count of new topics.
    pub(super) replicas: i16,
    /// Whether `views` has `replicated` durability. Otherwise all topics have the default.
    pub(super) has_replicated_topic: bool,
    pub(super) has_bucket: bool,
    /// The topics' settings if there is a bucket.
    pub(super) tiering: &'static [(&'static str, &'static str)],
    pub(super) history: SharedHistory,
    pub(super) producers: Cell<u32>,
    pub(super) commits: Cell<u64>,
    /// Whether a topic may be deleted at present, so that its offsets are not shown.
    pub(super) may_hide_offsets: Cell<bool>,
    /// Whether the clients that have no process to kill have to stop.
    pub(super) has_ended: Cell<bool>,
}

impl ClientContext {
    pub(super) fn new(brokers: usize, seed: u64, history: SharedHistory) -> Self {
        let (has_bucket, producers, commits) = (bucket::is_used(seed), Cell::new(0), Cell::new(0));
        let tiering = &bucket::TOPIC_SETTINGS;
        Self {
            prefix: BROKER_PREFIX,
            seed,
            brokers,
            replicas: if brokers == 1 { 1 } else { 3 },
            has_replicated_topic: true,
            has_bucket,
            tiering,
            history,
            producers,
            commits,
            may_hide_offsets: Cell::new(false),
            has_ended: Cell::new(false),
        }
    }

    pub(super) fn record(&self, event: Event) {
        self.history.borrow_mut().record(event);
    }

    pub(super) fn next_producer(&self) -> u32 {
        self.producers.replace(self.producers.get() + 1)
    }

    pub(super) fn next_commit(&self) -> CommitId {
        CommitId(self.commits.replace(self.commits.get() + 1))
    }

    /// Creates a client. With a zero `retry_for`, each request is sent once, so that the history
    /// records the outcome of every attempt.
    pub(super) fn cluster(&self, world: &World, retry_for: Duration) -> Cluster {
        // Vary the first bootstrap server between clients.
        let brokers = self.brokers as u64;
        let first = draw(world, "bootstrap", brokers);
        let addresses = (0..brokers)
            .map(|offset| format!("{}{}:{PORT}", self.prefix, (first + offset) % brokers));
        let options = ClusterOptions {
            bootstrap: addresses.collect(),
            request_timeout: REQUEST_TIMEOUT,
            retry_for,
            ..ClusterOptions::default()
        };
        Cluster::new(world.clone(), options)
    }

    /// Returns a topic with the standard settings.
    pub(super) fn topic(&self, name: &str, partitions: i32) -> NewTopic {
        let mut configs = vec![("min.insync.replicas", if self.brokers == 1 { "1" } else { "2" })];
        if name == VIEWS && self.has_replicated_topic {
            configs.push(("klamm.durability", "replicated"));
        }
        let bucket_settings = self.tiering.iter().copied().filter(|_| self.has_bucket);
        let configs = configs.into_iter().chain(bucket_settings);
        let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned()));
        NewTopic {
            name: name.to_owned(),
            partitions: Some(partitions),
            replicas: Some(self.replicas),
            configs: configs.collect(),
        }
    }

    /// Returns the offset and id of a consumed record. An invalid value is recorded as corruption.
    pub(super) fn decode_record(&self, record: &client::ConsumedRecord) -> Option<(i64, RecordId)> {
        let parsed = record.value.clone().ok_or("no value".to_owned()).and_then(parse_value);
        match parsed {
            Ok(id) => Some((record.offset, id)),
            Err(reason) => {
                let partition = partition(&record.topic, record.partition);
                let reason = format!("offset {}: {reason}", record.offset);
                self.record(Event::CorruptRead { partition, reason });
                None
            }
        }
    }

    /// Records that a consumer received `records`.
    pub(super) fn record_reads(&self, records: &[client::ConsumedRecord]) {
        for record in records {
            if let Some((offset, id)) = self.decode_record(record) {
                let partition = partition(&record.topic, record.partition);
                self.record(Event::Read { partition, offset, record: id });
            }
        }
    }

    /// Records `error` if it reports a corrupt batch, and returns whether it does.
    pub(super) fn record_corruption(&self, error: &Error) -> bool {
        let Error::CorruptBatch { partition, offset, reason } = error else { return false };
        let (topic, index) = partition.rsplit_once('-').expect("a partition has a number");
        let partition = self::partition(topic, index.parse().expect("a partition has a number"));
        self.record(Event::CorruptRead { partition, reason: format!("offset {offset}: {reason}") });
        true
    }
}
