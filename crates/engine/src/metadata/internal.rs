//! The internal topics, in which brokers store their own state.

use config::{BrokerConfig, Settings};

use super::capacity::Capacities;
use super::decision::Decision;
use super::image::{Image, Partition};
use super::maintenance::ReplicaPlacer;
use super::partitions::{PartitionChangeBuilder, begin_reassignment};
use super::record::Record;
use super::topic_settings::TopicSettings;
use super::topics::NewTopic;

/// The topic that stores groups and their committed offsets.
pub const CONSUMER_OFFSETS: &str = "__consumer_offsets";
/// The topic that stores transaction state.
pub const TRANSACTION_STATE: &str = "__transaction_state";
/// The log of the schema registry.
pub const SCHEMA_REGISTRY: &str = "__schema_registry";

/// Whether the topic is reported to clients as internal.
pub fn is_internal(topic: &str) -> bool {
    topic == CONSUMER_OFFSETS || topic == TRANSACTION_STATE || topic == SCHEMA_REGISTRY
}

/// Builds the creation request for an internal topic. The configured replication factor is capped
/// at the number of live brokers. The topic ID is derived from `random_bits`.
///
/// # Panics
/// If `topic` is not an internal topic.
pub fn new_internal_topic(
    topic: &str,
    broker: &BrokerConfig,
    live_brokers: usize,
    random_bits: [u64; 2],
) -> NewTopic {
    let (partitions, replication_factor, segment_bytes) = match topic {
        CONSUMER_OFFSETS => (
            broker.offsets_topic_num_partitions,
            broker.offsets_topic_replication_factor,
            broker.offsets_topic_segment_bytes,
        ),
        TRANSACTION_STATE => (
            broker.transaction_topic_num_partitions,
            broker.transaction_topic_replication_factor,
            broker.transaction_topic_segment_bytes,
        ),
        SCHEMA_REGISTRY => (1, broker.offsets_topic_replication_factor, 32 << 20),
        other => panic!("{other} is not internal"),
    };
    let live = i16::try_from(live_brokers).unwrap_or(i16::MAX).max(1);
    let mut configs = vec![
        ("cleanup.policy", "compact".to_owned()),
        ("compression.type", "producer".to_owned()),
        ("segment.bytes", segment_bytes.to_string()),
        // Coordinator state must be on disk before a client gets the response.
        ("klamm.durability", "fsync".to_owned()),
    ];
    if topic == SCHEMA_REGISTRY {
        // Each registry change is one batch, so allow large batches. Upload quickly, so that a
        // schema reaches remote storage before the records that use it.
        configs.push(("max.message.bytes", (16 << 20).to_string()));
        configs.push(("klamm.remote.copy.max.lag.ms", "1000".to_owned()));
        configs.push(("delete.retention.ms", "86400000".to_owned()));
    }
    let min_isr = broker.transaction_topic_min_isr;
    if topic == TRANSACTION_STATE && min_isr < replication_factor.min(live).into() {
        configs.push(("min.insync.replicas", min_isr.to_string()));
    }
    NewTopic {
        name: topic.to_owned(),
        partitions,
        replication_factor: replication_factor.min(live),
        assignments: Vec::new(),
        configs: configs.into_iter().map(|(key, value)| (key.to_owned(), Some(value))).collect(),
        random_bits,
    }
}

/// Whether a partition of an internal topic has fewer replicas than configured, although there are
/// enough live brokers to add one.
pub fn internal_topics_need_replicas(image: &Image, broker: &BrokerConfig) -> bool {
    let live = image.live_brokers().count();
    [CONSUMER_OFFSETS, TRANSACTION_STATE, SCHEMA_REGISTRY].into_iter().any(|name| {
        let target_count = target_replica_count(name, broker).min(live);
        let lacks_replicas = |partition: &Partition| needs_replicas(partition, target_count);
        image.topic(name).is_some_and(|topic| topic.partitions.iter().any(lacks_replicas))
    })
}

fn needs_replicas(partition: &Partition, target_count: usize) -> bool {
    partition.replicas.len() < target_count
        && partition.leader.is_some()
        && !partition.is_reassigning()
}

fn target_replica_count(topic: &str, broker: &BrokerConfig) -> usize {
    let target_count = match topic {
        CONSUMER_OFFSETS | SCHEMA_REGISTRY => broker.offsets_topic_replication_factor,
        _ => broker.transaction_topic_replication_factor,
    };
    usize::try_from(target_count).expect("the setting is at least 1")
}

/// Adds replicas to internal topics, up to the configured number, as brokers become available.
/// These topics are created on first use, which may be before most brokers have started, or
/// while the cluster has only one.
pub fn expand_internal_topics(image: &Image, settings: &Settings) -> Decision<()> {
    let mut records = Vec::new();
    if !internal_topics_need_replicas(image, &settings.broker) {
        return Decision { records, reply: () };
    }
    // Brokers reserve space for these topics, so even a full one can take them.
    let unlimited = Capacities::default();
    let mut placer = ReplicaPlacer::new(image, &unlimited);
    let topic_settings = TopicSettings::new(image, settings);
    for name in [CONSUMER_OFFSETS, TRANSACTION_STATE, SCHEMA_REGISTRY] {
        let Some(topic) = image.topic(name) else { continue };
        let target_count = target_replica_count(name, &settings.broker);
        let partitions = (0..).zip(&topic.partitions);
        for (index, partition) in partitions.filter(|(_, it)| needs_replicas(it, target_count)) {
            let mut replicas = partition.replicas.clone();
            while replicas.len() < target_count
                && let Ok(broker_id) = placer.choose_broker(image, &replicas, &replicas, 0)
            {
                replicas.push(broker_id);
            }
            if replicas.len() == partition.replicas.len() {
                continue;
            }
            let change =
                PartitionChangeBuilder::new(image, partition, topic_settings.min_isr(topic));
            let next = begin_reassignment(partition, &replicas, change).build();
            records.extend(next.map(|partition| Record::Partition {
                topic_id: topic.id,
                index,
                partition,
            }));
        }
    }
    Decision { records, reply: () }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::invariants_test::{Cluster, registration};

    /// Returns the number of assigned replicas of each partition.
    fn replica_counts(cluster: &Cluster) -> Vec<usize> {
        let topic = cluster.image.topic(CONSUMER_OFFSETS).unwrap();
        topic.partitions.iter().map(|partition| partition.replicas.len()).collect()
    }

    fn join(cluster: &mut Cluster, id: i32) {
        cluster.run(|c| c.brokers().register_broker(registration(id, 1))).unwrap();
        cluster.heartbeat(id);
    }

    #[test]
    fn internal_topic_reaches_its_replication_factor_as_brokers_join() {
        let mut cluster = Cluster::with_brokers(1);
        cluster.create(CONSUMER_OFFSETS, 2, 1);
        cluster.create("orders", 1, 1);
        cluster.run(|c| expand_internal_topics(c.image, c.settings));
        assert_eq!(replica_counts(&cluster), [1, 1], "there is no other broker");
        for (id, expected) in [(2, 2), (3, 2)] {
            join(&mut cluster, id);
            cluster.run(|c| expand_internal_topics(c.image, c.settings));
            assert_eq!(replica_counts(&cluster), [expected; 2], "one reassignment at a time");
        }
        cluster.catch_up();
        cluster.run(|c| expand_internal_topics(c.image, c.settings));
        assert_eq!(replica_counts(&cluster), [3, 3]);
        cluster.catch_up();
        join(&mut cluster, 4);
        assert!(!internal_topics_need_replicas(&cluster.image, &cluster.settings.broker));
        assert_eq!(
            cluster.image.partition("orders", 0).unwrap().replicas.len(),
            1,
            "user topics are not expanded"
        );
    }
}
