//! Helpers for tests of share groups (KIP-932) on three brokers, in simulated time.

mod access;
mod dead_letters;
mod delivery;
mod logs;
mod undelete;
mod waits;

use std::time::Duration;

use client::admin::{ConfigResource, JobCounts, NewTopic};
use client::share::{Ack, Delivery, ShareConsumer, ShareOptions};
use client::{Admin, ConsumedRecord, Producer, ProducerRecord};
use wire::ErrorCode;

use crate::cluster::{Cluster, NODES, run_with};
use crate::tiers::bucket::{self, TOPIC, partition};

const GROUP: &str = "workers";
const SETTINGS: [(&str, &str); 4] = [
    ("offsets.topic.num.partitions", "1"),
    ("klamm.shards", "2"),
    ("klamm.http.listener", "{address}:9644"),
    ("log.cleaner.backoff.ms", "1000"),
];

/// Runs a test with a topic of one partition, which the group reads from its start.
fn with_share_group(
    seed: u64,
    extra_settings: &[(&'static str, &'static str)],
    test: impl AsyncFnOnce(&Cluster, &Admin),
) {
    run_with(seed, &[&SETTINGS, extra_settings].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let admin = Admin::new(cluster.clients());
        create(&admin, TOPIC).await;
        configure(cluster, &[("share.auto.offset.reset", "earliest")]).await;
        Box::pin(test(cluster, &admin)).await;
    });
}

async fn create(admin: &Admin, name: &str) {
    let topic = NewTopic {
        name: name.into(),
        partitions: Some(1),
        replicas: Some(3),
        configs: Default::default(),
    };
    admin.create_topic(&topic, false).await.expect("the topic is created");
}

async fn configure(cluster: &Cluster, settings: &[(&str, &str)]) {
    alter(cluster, ConfigResource::Group(GROUP.into()), settings).await;
}

async fn alter(cluster: &Cluster, resource: ConfigResource, settings: &[(&str, &str)]) {
    let changes = settings.iter().map(|&(key, value)| (key.into(), Some(value.into()))).collect();
    Admin::new(cluster.clients())
        .alter_configs(&resource, &changes, false)
        .await
        .expect("they are valid");
    sleep_secs(cluster, 1).await;
}

async fn sleep_secs(cluster: &Cluster, seconds: u64) {
    cluster.simulation.sleep(Duration::from_secs(seconds)).await;
}

/// Writes one batch, with a record for each letter as its key and value.
async fn produce(cluster: &Cluster, letters: &str) {
    let producer = Producer::new(cluster.clients(), Default::default());
    for key in letters.bytes().map(|it| Some(vec![it].into())) {
        let record =
            ProducerRecord { topic: TOPIC.into(), value: key.clone(), key, ..Default::default() };
        drop(producer.send(record).await.expect("it is queued"));
    }
    producer.flush().await;
}

/// Returns the group's start offset and lag.
async fn position(admin: &Admin) -> (i64, i64) {
    let offset = admin.share_offsets(GROUP).await.expect("it is described")[&partition()];
    (offset.start, offset.lag.expect("the leader responds"))
}

async fn jobs(admin: &Admin) -> JobCounts {
    let offset = admin.share_jobs(GROUP).await.expect("it is described")[&partition()];
    offset.jobs.expect("the leader responds")
}

/// Returns the sum of a metric over all brokers.
async fn metric(cluster: &Cluster, name: &str) -> f64 {
    let mut sum = 0.0;
    for id in NODES {
        for line in cluster.metrics(id).await.lines().filter(|it| it.starts_with(name)) {
            sum += line
                .rsplit(' ')
                .next()
                .and_then(|it| it.parse::<f64>().ok())
                .expect("the value is a number");
        }
    }
    sum
}

async fn restart_all(cluster: &Cluster) {
    NODES.into_iter().for_each(|id| cluster.kill(id));
    NODES.into_iter().for_each(|id| cluster.start(id));
    cluster.wait_until_ready().await;
    sleep_secs(cluster, 5).await;
}

/// A share consumer in [`GROUP`].
struct Worker {
    client: client::Cluster,
    member: ShareConsumer,
    delivery: Option<Delivery>,
}

impl Worker {
    fn new(cluster: &Cluster) -> Self {
        let options = ShareOptions {
            max_wait: Duration::from_secs(2),
            ..ShareOptions::new(GROUP, vec![TOPIC.into()])
        };
        let client = cluster.clients();
        Self { member: ShareConsumer::new(client.clone(), options), client, delivery: None }
    }

    /// Polls, and returns the first offset, last offset and delivery count of each acquired range.
    async fn poll(&mut self) -> Vec<(i64, i64, i16)> {
        let polled = self.client.retry(async || self.member.poll().await).await;
        let Some(delivery) = polled.expect("it fetches").deliveries.pop() else {
            return Vec::new();
        };
        let ranges = &self.delivery.insert(delivery).ranges;
        ranges.iter().map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect()
    }

    /// Polls until it has acquired `count` jobs, since a new worker gets one at a time. Joins adjacent ranges.
    async fn hold(&mut self, count: i64) -> Vec<(i64, i64, i16)> {
        let mut held: Vec<(i64, i64, i16)> = Vec::new();
        while held.iter().map(|(first, last, _)| last - first + 1).sum::<i64>() < count {
            let ranges = self.poll().await;
            assert!(!ranges.is_empty(), "it has only {held:?}");
            for (first, last, deliveries) in ranges {
                match held.last_mut() {
                    Some(it) if (it.1 + 1, it.2) == (first, deliveries) => it.1 = last,
                    _ => held.push((first, last, deliveries)),
                }
            }
        }
        held
    }

    async fn ack(
        &mut self,
        offsets: std::ops::RangeInclusive<i64>,
        kind: Ack,
    ) -> Option<ErrorCode> {
        self.member.acknowledge(self.delivery.as_ref().expect("it has polled"), offsets, kind);
        self.member.commit().await.err().map(|error| error.code().expect("the broker responds"))
    }

    /// Acknowledges everything that arrives.
    async fn drain(&mut self, kind: Ack) -> Vec<ConsumedRecord> {
        let mut received = Vec::new();
        while let ranges @ [_, ..] = &self.poll().await[..] {
            let records = self.member.records(self.delivery.as_ref().expect("it has polled"));
            received
                .extend(records.expect("they are intact").into_iter().map(|(record, _)| record));
            for &(first, last, _) in ranges {
                assert_eq!(self.ack(first..=last, kind).await, None);
            }
        }
        received
    }
}
