//! Captures the brokers' log, and tests that clients which retry on a faulty disk cannot flood it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::produce::request::{PartitionProduceData, TopicProduceData};
use wire::record::{BatchBuilder, Codec, NewRecord};
use wire::{FetchRequest, ProduceRequest, Request};
use world::sync::lock;

use crate::cluster::{Cluster, run};
use crate::topics::{create_on, produce};

const ATTEMPTS: usize = 100;
const TIMEOUT: Duration = Duration::from_secs(5);

/// Collects the log lines of this thread, on which the whole simulation runs.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        lock(&self.0).write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Log {
    pub(crate) fn capture(filter: &str) -> (Self, tracing::subscriber::DefaultGuard) {
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_env_filter(filter);
        let subscriber = subscriber.with_writer(move || writer.clone()).finish();
        (log, tracing::subscriber::set_default(subscriber))
    }

    /// Returns the lines since the last call.
    fn take(&self) -> String {
        String::from_utf8(std::mem::take(&mut *lock(&self.0))).expect("logs are UTF-8")
    }

    #[track_caller]
    pub(crate) fn expect(&self, part: &str) {
        let text = self.take();
        assert!(text.contains(part), "expected {part:?} in:\n{text}");
    }
}

/// Repeats a request to broker 1, and returns the number of errors with `message` in the log.
async fn count_errors<R: Request>(cluster: &Cluster, request: &R, message: &str) -> usize {
    let connection = cluster.connect(1).await.expect("the broker is listening");
    let (log, _guard) = Log::capture("error");
    for _ in 0..ATTEMPTS {
        connection.send(request, TIMEOUT).await.expect("the broker responds");
    }
    log.take().matches(message).count()
}

async fn topic_id(cluster: &Cluster) -> wire::Uuid {
    let all = wire::MetadataRequest { topics: None, ..Default::default() };
    let topics = crate::maintenance::send_to(cluster, 1, all).await.topics;
    topics.iter().find(|it| it.name.as_deref() == Some("orders")).expect("it exists").topic_id
}

#[test]
fn writes_to_a_full_disk_do_not_flood_the_log() {
    run(8300, async |cluster| {
        create_on(cluster, cluster.wait_until_ready().await, "orders", &[1]).await;
        produce(cluster, "orders", 1).await;
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(&NewRecord::new("key", "x".repeat(500_000), 0));
        let partition = PartitionProduceData {
            records: Some(batch.finish().freeze().into()),
            ..Default::default()
        };
        let topic = TopicProduceData {
            name: "orders".into(),
            topic_id: topic_id(cluster).await,
            partition_data: vec![partition],
            ..Default::default()
        };
        let request = ProduceRequest {
            acks: 1,
            timeout_ms: 1000,
            topic_data: vec![topic],
            ..Default::default()
        };
        cluster.simulation.disk(cluster.host(1)).set_capacity(0);
        assert_eq!(count_errors(cluster, &request, "cannot write to the log").await, 10);
    });
}

#[test]
fn failed_reads_do_not_flood_the_log() {
    run(8301, async |cluster| {
        create_on(cluster, cluster.wait_until_ready().await, "orders", &[1]).await;
        produce(cluster, "orders", 8).await;
        // After a restart, the records are not in memory.
        cluster.simulation.sleep(Duration::from_secs(60)).await;
        cluster.kill(1);
        cluster.start(1);
        produce(cluster, "orders", 1).await;
        let partition = FetchPartition { partition_max_bytes: 1 << 20, ..Default::default() };
        let topic = FetchTopic {
            topic: "orders".into(),
            topic_id: topic_id(cluster).await,
            partitions: vec![partition],
            ..Default::default()
        };
        let request = FetchRequest { topics: vec![topic], ..Default::default() };
        cluster.simulation.disk(cluster.host(1)).fail_reads(u32::MAX);
        assert_eq!(count_errors(cluster, &request, "cannot read a partition").await, 10);
    });
}
