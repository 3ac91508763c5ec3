//! Benchmarks of controller operations that affect all partitions of a large cluster. An
//! operation that takes longer than the quorum leader's lease can never be committed.

use std::hint::black_box;
use std::time::Duration;

use super::AlterPartition;
use crate::ids::BrokerId;
use crate::metadata::invariants_test::{Cluster, parse_partition};
use crate::metadata::topic_settings::TopicSettings;
use crate::metadata::{Controller, Heartbeat, HeartbeatReply, Record, Resource};

const PARTITIONS_PER_TOPIC: i32 = 10;

/// Creates three brokers and `topics` topics. Broker 3 is stopping, and broker 2 leads all
/// partitions although broker 1 is preferred.
fn cluster(topics: u32) -> Cluster {
    let mut cluster = Cluster::with_brokers(3);
    cluster.begin_shutdown(3);
    for number in 0..topics {
        let mut topic_id = wire::Uuid([0; 16]);
        topic_id.0[..4].copy_from_slice(&number.to_be_bytes());
        let name = format!("topic-{number}").into();
        cluster.image.apply(&Record::Topic { id: topic_id, name });
        for index in 0..PARTITIONS_PER_TOPIC {
            let partition = parse_partition("2/1,2,3/1,2");
            cluster.image.apply(&Record::Partition { topic_id, index, partition });
        }
    }
    cluster
}

/// Returns the fastest of three runs, because other load on the machine can only slow them down.
fn fastest(mut work: impl FnMut()) -> Duration {
    let durations = (0..3).map(|_| {
        #[expect(clippy::disallowed_methods, reason = "this test measures real time")]
        let started_at = std::time::Instant::now();
        work();
        started_at.elapsed()
    });
    durations.min().unwrap()
}

/// Measures each decision that affects all partitions.
fn decision_times(topics: u32) -> [(&'static str, Duration); 4] {
    let cluster = cluster(topics);
    let controller = Controller::new(&cluster.image, &cluster.settings);
    let count = cluster.image.partition_count();
    let request = cluster.image.topics().flat_map(|topic| {
        (0..).zip(&topic.partitions).map(move |(index, partition)| AlterPartition {
            skips_syncs: false,
            topic_id: topic.id,
            index,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: vec![(BrokerId(2), -1)],
        })
    });
    let request: Vec<AlterPartition> = request.collect();
    let alter = || {
        let decision = controller.replication().alter_partitions(BrokerId(2), 2, request.clone());
        assert_eq!(decision.records.len(), count);
    };
    let elect = || {
        let decision = controller.replication().elect_preferred_leaders(None);
        assert_eq!(decision.records.len(), count);
    };
    let fence = || {
        let decision = controller.brokers().fence_broker(BrokerId(1), 1, true);
        assert_eq!(decision.records.len(), 1 + count);
    };
    let stop = || {
        let (id, epoch, want_fence) = (BrokerId(3), 3, false);
        let request = Heartbeat { id, epoch, want_fence, want_shut_down: true, is_caught_up: true };
        let reply = HeartbeatReply { is_fenced: false, should_shut_down: true };
        assert_eq!(controller.brokers().heartbeat(request).reply, Ok(reply));
    };
    [
        ("ISR change", fastest(alter)),
        ("leader election", fastest(elect)),
        ("fencing", fastest(fence)),
        ("controlled shutdown", fastest(stop)),
    ]
}

#[test]
#[ignore = "a benchmark; `cargo xtask timings` runs it"]
fn benchmark_decisions_scale_linearly() {
    let small = decision_times(1000);
    let large = decision_times(10_000);
    for ((name, small), (_, large)) in small.into_iter().zip(large) {
        // Quadratic work would take a hundred times as long.
        assert!(large < small * 50, "{name}: {small:?}, then {large:?}");
    }
}

#[test]
#[ignore = "a benchmark; `cargo xtask timings` runs it"]
fn benchmark_min_isr_is_faster_than_reading_all_settings() {
    let cluster = cluster(1000);
    let topic_settings = TopicSettings::new(&cluster.image, &cluster.settings);
    let min_isr_only = fastest(|| {
        for topic in cluster.image.topics() {
            black_box(topic_settings.min_isr(topic));
        }
    });
    let all_settings = fastest(|| {
        for topic in cluster.image.topics() {
            let overrides = cluster.image.config(&Resource::Topic(topic.name.clone()));
            black_box(cluster.settings.topic_lenient(&overrides));
        }
    });
    assert!(
        min_isr_only * 3 < all_settings,
        "{min_isr_only:?} for the minimum ISR, {all_settings:?} for all settings"
    );
}
