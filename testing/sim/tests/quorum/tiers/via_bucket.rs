//! Tests of replication through a bucket with a realistic latency.

use std::time::Duration;

use client::admin::NewTopic;
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use world::simulated::BucketFaults;

use crate::cluster::{Cluster, NODES, run_with};
use crate::tiers::bucket::{BUCKET, TOPIC, alter};

pub(crate) const SETTINGS: [(&str, &str); 2] =
    [BUCKET, ("klamm.replication.bucket.min.bytes.per.second", "0")];
const FAST: Duration = Duration::from_millis(100);

pub(crate) fn slow_down_bucket(cluster: &Cluster) {
    let latency = Duration::from_millis(140)..Duration::from_millis(160);
    cluster.simulation.set_bucket_faults(BucketFaults { latency, ..Default::default() });
}

async fn create(cluster: &Cluster, partitions: i32) -> (Admin, Producer) {
    cluster.wait_until_ready().await;
    slow_down_bucket(cluster);
    let admin = Admin::new(cluster.clients());
    let topic = NewTopic {
        name: TOPIC.to_owned(),
        partitions: Some(partitions),
        replicas: Some(3),
        configs: [].into(),
    };
    admin.create_topic(&topic, false).await.expect("the topic is created");
    alter(&admin, &[("klamm.replication.path", "bucket")]).await;
    cluster.simulation.sleep(Duration::from_secs(3)).await;
    (admin, Producer::new(cluster.clients(), ProducerOptions::default()))
}

/// In each round, writes a record to each partition and waits for them. Returns the last round's latency.
async fn write(cluster: &Cluster, producer: &Producer, partitions: i32, rounds: usize) -> Duration {
    let mut started_at = Duration::ZERO;
    for _ in 0..rounds {
        started_at = cluster.simulation.elapsed();
        let mut deliveries = Vec::new();
        for partition in (0..partitions).map(Some) {
            let record =
                ProducerRecord { topic: TOPIC.to_owned(), partition, ..Default::default() };
            deliveries.push(producer.send(record).await.expect("the record is queued"));
        }
        for delivery in deliveries {
            delivery.wait().await.expect("the record is acknowledged");
        }
    }
    cluster.simulation.elapsed().saturating_sub(started_at)
}

async fn traffic(admin: &Admin) -> Vec<wire::DescribeTrafficResponse> {
    let mut responses = Vec::new();
    for id in NODES {
        responses.push(admin.describe_traffic(id).await.expect("the broker responds"));
    }
    responses
}

#[test]
fn partition_replicates_directly_while_it_has_a_held_back_producer() {
    run_with(0, &SETTINGS, async |cluster| {
        let (admin, producer) = create(cluster, 1).await;
        let is_reported = async || {
            traffic(&admin).await.iter().flat_map(|it| &it.partitions).any(|it| it.is_throttled)
        };
        assert!(write(cluster, &producer, 1, 5).await > FAST);
        assert!(write(cluster, &producer, 1, 30).await < FAST);
        assert!(is_reported().await);
        cluster.simulation.sleep(Duration::from_secs(61)).await;
        assert!(!is_reported().await);
        let another = Producer::new(cluster.clients(), ProducerOptions::default());
        assert!(write(cluster, &another, 1, 2).await > FAST);
    });
}

#[test]
fn fallback_for_producers_can_be_turned_off() {
    let off = ("klamm.replication.bucket.producer.fallback.enable", "false");
    run_with(0, &[SETTINGS[0], SETTINGS[1], off], async |cluster| {
        let (_, producer) = create(cluster, 1).await;
        assert!(write(cluster, &producer, 1, 35).await > FAST);
    });
}

#[test]
fn shards_of_a_follower_share_one_download() {
    run_with(0, &[SETTINGS[0], SETTINGS[1], ("klamm.shards", "4")], async |cluster| {
        let (admin, producer) = create(cluster, 24).await;
        let requests = async || {
            let brokers = traffic(&admin).await;
            let puts: i64 = brokers.iter().map(|it| it.bucket_writes).sum();
            (puts, brokers.iter().map(|it| it.bucket_reads).sum::<i64>())
        };
        let (puts_before, gets_before) = requests().await;
        write(cluster, &producer, 24, 10).await;
        let (puts, gets) = requests().await;
        let per_object = (gets - gets_before) as f64 / (puts - puts_before) as f64;
        assert!((1.5..2.3).contains(&per_object), "{per_object} GETs per object");
    });
}
