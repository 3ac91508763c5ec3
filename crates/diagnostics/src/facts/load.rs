//! Asks brokers what partitions and groups carry, by requests that every Kafka answers.
//!
//! A cluster that is looked at may be unwell: what is not answered is noted and passed over, and only if nobody answers
//! at all there is nothing to know.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{MemberDescription, OffsetAt};
use client::{Admin, Broker, Error, Isolation, PartitionMetadata, TopicPartition};
use wire::ErrorCode;

use super::{
    BrokerFacts, Facts, GroupFacts, MemberFacts, OffsetFacts, PartitionFacts, StorageFacts,
    TopicFacts,
};

/// One look at all topics, and at the first `groups_max` groups.
///
/// # Errors
/// When nobody says what there is.
pub async fn load(admin: &Admin, groups_max: usize) -> Result<Facts, Error> {
    let metadata = admin.topics(None).await?;
    let clock = &admin.cluster().world().clock;
    let broker = |(id, broker): (&i32, &Broker)| (*id, serving(broker));
    let topic = |(name, topic): (&String, &client::TopicMetadata)| {
        let partitions = topic.partitions.iter().map(|(index, found)| (*index, partition(found)));
        let (is_internal, partitions) = (topic.is_internal, partitions.collect());
        (name.clone(), TopicFacts { is_internal, partitions, config: BTreeMap::new() })
    };
    let mut facts = Facts {
        at_ms: clock.wall_ms(),
        taken: clock.tick(),
        cluster_id: metadata.cluster_id.unwrap_or_default(),
        controller: metadata.controller,
        brokers: metadata.brokers.iter().map(broker).collect(),
        topics: metadata.topics.iter().map(topic).collect(),
        ..Facts::default()
    };
    add_storage(admin, &mut facts).await;
    // Before the ends: what has been committed by then lies before them, unless records are lost.
    add_groups(admin, groups_max, &mut facts).await;
    add_offsets(admin, OffsetAt::Latest, &mut facts, |found, end| found.end = Some(end)).await;
    super::transactions::add_markers(admin, &mut facts).await;
    Ok(facts)
}

fn serving(broker: &Broker) -> BrokerFacts {
    BrokerFacts {
        address: format!("{}:{}", broker.host, broker.port),
        rack: broker.rack.clone(),
        is_up: true,
        is_serving: true,
        ..BrokerFacts::default()
    }
}

fn partition(found: &PartitionMetadata) -> PartitionFacts {
    PartitionFacts {
        leader: found.leader,
        replicas: found.replicas.clone(),
        isr: found.isr.clone(),
        ..PartitionFacts::default()
    }
}

/// Asks each leader for the offset at `at` of what it leads: one that does not answer hides no other.
pub(super) async fn add_offsets(
    admin: &Admin,
    at: OffsetAt,
    facts: &mut Facts,
    put: impl Fn(&mut PartitionFacts, i64),
) {
    let mut by_leader: BTreeMap<i32, BTreeSet<TopicPartition>> = BTreeMap::new();
    for (topic, index, found) in facts.partitions() {
        if let Some(leader) = found.leader {
            by_leader.entry(leader).or_default().insert(TopicPartition::new(topic, index));
        }
    }
    for (leader, of) in by_leader {
        match admin.list_offsets(at, &of, Isolation::Uncommitted).await {
            Ok(offsets) => {
                for (partition, found) in offsets {
                    let topic = facts.topics.get_mut(&partition.topic);
                    let known = topic.and_then(|it| it.partitions.get_mut(&partition.partition));
                    if let Some(known) = known {
                        put(known, found.offset);
                    }
                }
            }
            Err(error) => {
                // This names only the first such partition. The broker's metrics name all of them.
                if let Error::Refused { about, code: ErrorCode::KafkaStorageError, .. } = &error
                    && let Some(broker) = facts.brokers.get_mut(&leader)
                {
                    broker.offline_logs.insert(about.clone());
                }
                facts.lack(&format!("partition offsets on broker {leader}"), &error);
            }
        }
    }
}

async fn add_storage(admin: &Admin, facts: &mut Facts) {
    for id in facts.brokers.keys().copied().collect::<Vec<_>>() {
        let dirs = match admin.describe_log_dirs(id).await {
            Ok(dirs) => dirs,
            Err(error) => {
                facts.lack(&format!("disk usage of broker {id}"), &error);
                continue;
            }
        };
        let mut storage = StorageFacts::default();
        let add = |sum: &mut Option<i64>, bytes: Option<i64>| {
            *sum = bytes.map(|bytes| sum.unwrap_or(0).saturating_add(bytes)).or(*sum);
        };
        for dir in dirs {
            add(&mut storage.total_bytes, dir.total_bytes);
            add(&mut storage.usable_bytes, dir.usable_bytes);
            for (partition, bytes) in dir.partitions {
                storage.log_bytes += bytes;
                let topic = facts.topics.get_mut(&partition.topic);
                let known = topic.and_then(|it| it.partitions.get_mut(&partition.partition));
                if let Some(known) = known {
                    known.bytes += bytes;
                }
            }
        }
        if let Some(broker) = facts.brokers.get_mut(&id) {
            broker.storage = Some(storage);
        }
    }
}

async fn add_groups(admin: &Admin, groups_max: usize, facts: &mut Facts) {
    let listed = match admin.list_groups().await {
        Ok(listed) => listed,
        Err(error) => {
            facts.groups_error = error.code().map(|_| error.to_string());
            return facts.lack("consumer groups", &error);
        }
    };
    for listed in listed.into_iter().take(groups_max) {
        match group(admin, &listed.id).await {
            Ok(Some(group)) => {
                facts.groups.insert(listed.id, group);
            }
            // It has gone since it was listed.
            Ok(None) => {}
            Err(error) => facts.lack(&format!("group {}", listed.id), &error),
        }
    }
}

async fn group(admin: &Admin, id: &str) -> Result<Option<GroupFacts>, Error> {
    let Some(described) = admin.describe_group(id).await? else { return Ok(None) };
    let committed = admin.group_offsets(id, described.kind).await?;
    let offsets = committed.into_iter().map(|(of, committed)| OffsetFacts {
        topic: of.topic,
        partition: of.partition,
        committed: committed.start,
        queue_lag: committed.lag,
        ..OffsetFacts::default()
    });
    Ok(Some(GroupFacts {
        kind: described.kind.name().to_owned(),
        state: described.state,
        coordinator: described.coordinator,
        members: described.members.into_iter().map(member).collect(),
        had_members: false,
        offsets: offsets.collect(),
    }))
}

fn member(of: MemberDescription) -> MemberFacts {
    let partitions = of.partitions.into_iter().map(|it| (it.topic, it.partition)).collect();
    MemberFacts { client_id: of.client_id, host: of.host, partitions }
}
