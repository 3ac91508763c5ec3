//! Test fixtures: healthy clusters into which tests introduce problems.

use std::collections::BTreeMap;

use crate::facts::{
    BrokerFacts, Facts, GroupFacts, LevelFacts, MemberFacts, OffsetFacts, PartitionFacts,
    StorageFacts, TopicFacts, VoterFacts,
};

const GIB: i64 = 1 << 30;

fn broker(id: i32) -> BrokerFacts {
    let (total_bytes, usable_bytes) = (Some(100 * GIB), Some(90 * GIB));
    BrokerFacts {
        address: format!("10.0.0.{id}:9092"),
        rack: Some(format!("zone-{id}")),
        is_up: true,
        is_serving: true,
        storage: Some(StorageFacts { log_bytes: 10 * GIB, total_bytes, usable_bytes }),
        clock_ahead_ms: Some(300),
        ..Default::default()
    }
}

/// Returns a topic whose leaders are assigned round-robin and whose partitions each grow by one
/// record per second.
pub(super) fn topic(brokers: i32, partitions: i32) -> TopicFacts {
    let partition = |index: i32| {
        let replicas: Vec<i32> =
            (0..brokers).map(|position| (index + position) % brokers + 1).collect();
        PartitionFacts {
            leader: replicas.first().copied(),
            isr: replicas.clone(),
            bytes: i64::from(brokers) * 100_000,
            start: Some(0),
            end: Some(1_000),
            produced: Some(10),
            replicas,
            ..Default::default()
        }
    };
    let settings = [
        ("cleanup.policy", "delete"),
        ("min.insync.replicas", if brokers > 1 { "2" } else { "1" }),
        ("retention.bytes", "-1"),
        ("retention.ms", "604800000"),
    ];
    let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
    TopicFacts {
        is_internal: false,
        config: settings.into(),
        partitions: (0..partitions).map(|index| (index, partition(index))).collect(),
    }
}

/// Returns a group whose two members keep up with a topic of six partitions.
fn group() -> GroupFacts {
    let offset = |partition| OffsetFacts {
        topic: "orders".to_owned(),
        partition,
        committed: 998,
        consumed: Some(10),
        time_lag_ms: Some(2_000),
        has_only_markers: false,
        queue_lag: None,
    };
    let member = |first: i32| MemberFacts {
        client_id: "shop".to_owned(),
        host: "/10.0.1.1".to_owned(),
        partitions: (first..first + 3).map(|index| ("orders".to_owned(), index)).collect(),
    };
    GroupFacts {
        kind: "classic".to_owned(),
        state: "Stable".to_owned(),
        coordinator: 1,
        members: vec![member(0), member(3)],
        had_members: true,
        offsets: (0..6).map(offset).collect(),
        jobs: BTreeMap::new(),
    }
}

fn cluster(brokers: i32) -> Facts {
    let internal = TopicFacts { is_internal: true, ..topic(brokers, 6) };
    let topics = [("__consumer_offsets", internal), ("orders", topic(brokers, 6))];
    let max_levels: BTreeMap<i32, Option<i16>> = (1..=brokers).map(|id| (id, Some(3))).collect();
    let levels = LevelFacts { finalized: 3, max_common_level: Some(3), max_levels };
    let voter = |id| VoterFacts { id, lag: Some(0), since_last_fetch_ms: Some(100) };
    Facts {
        collected_at_ms: 1_800_000_000_000,
        watched_ms: 10_000,
        controller: Some(1),
        brokers: (1..=brokers).map(|id| (id, broker(id))).collect(),
        topics: topics.map(|(name, topic)| (name.to_owned(), topic)).into(),
        groups: [("shop".to_owned(), group())].into(),
        voters: (1..=brokers).map(voter).collect(),
        features: [("klamm.metadata.version".to_owned(), levels)].into(),
        ..Default::default()
    }
}

/// Returns three brokers in three zones, under light load.
pub(super) fn healthy() -> Facts {
    cluster(3)
}

/// Returns a single broker, as used for development.
pub(super) fn single_broker() -> Facts {
    cluster(1)
}
