//! Collects partitions, offsets, disk usage and groups, using only standard Kafka requests.
//!
//! The cluster may be unhealthy, so a failed request is recorded and skipped. Collection fails only
//! if no broker returns metadata.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{MemberDescription, OffsetSpec};
use client::{Admin, Broker, Error, Isolation, PartitionMetadata, TopicPartition};
use wire::ErrorCode;

use super::{
    BrokerFacts, Facts, GroupFacts, MemberFacts, OffsetFacts, PartitionFacts, StorageFacts,
    TopicFacts,
};

/// Takes one sample of all topics and of the first `max_groups` groups.
///
/// # Errors
/// Fails if no broker returns the metadata.
pub async fn load(admin: &Admin, max_groups: usize) -> Result<Facts, Error> {
    let metadata = admin.topics(None).await?;
    let clock = &admin.cluster().world().clock;
    let broker = |(id, broker): (&i32, &Broker)| (*id, serving_broker(broker));
    let topic = |(name, topic): (&String, &client::TopicMetadata)| {
        let partitions = topic
            .partitions
            .iter()
            .map(|(index, partition_facts)| (*index, partition(partition_facts)));
        let (is_internal, partitions) = (topic.is_internal, partitions.collect());
        (name.clone(), TopicFacts { is_internal, partitions, config: BTreeMap::new() })
    };
    let mut facts = Facts {
        collected_at_ms: clock.wall_ms(),
        collected_tick: clock.tick(),
        cluster_id: metadata.cluster_id.unwrap_or_default(),
        controller: metadata.controller,
        brokers: metadata.brokers.iter().map(broker).collect(),
        topics: metadata.topics.iter().map(topic).collect(),
        ..Facts::default()
    };
    add_storage(admin, &mut facts).await;
    // Read committed offsets before end offsets, so that they exceed the end only if records were
    // lost.
    add_groups(admin, max_groups, &mut facts).await;
    add_offsets(admin, OffsetSpec::Latest, &mut facts, |partition_facts, end| {
        partition_facts.end = Some(end);
    })
    .await;
    super::transactions::add_markers(admin, &mut facts).await;
    Ok(facts)
}

fn serving_broker(broker: &Broker) -> BrokerFacts {
    BrokerFacts {
        address: format!("{}:{}", broker.host, broker.port),
        rack: broker.rack.clone(),
        is_up: true,
        is_serving: true,
        ..BrokerFacts::default()
    }
}

fn partition(metadata: &PartitionMetadata) -> PartitionFacts {
    PartitionFacts {
        leader: metadata.leader,
        replicas: metadata.replicas.clone(),
        isr: metadata.isr.clone(),
        ..PartitionFacts::default()
    }
}

/// Lists the offsets for `spec` from each leader separately, so that an unresponsive leader does
/// not affect the others.
pub(super) async fn add_offsets(
    admin: &Admin,
    spec: OffsetSpec,
    facts: &mut Facts,
    set: impl Fn(&mut PartitionFacts, i64),
) {
    let mut by_leader: BTreeMap<i32, BTreeSet<TopicPartition>> = BTreeMap::new();
    for (topic, index, entry) in facts.partitions() {
        if let Some(leader) = entry.leader {
            by_leader.entry(leader).or_default().insert(TopicPartition::new(topic, index));
        }
    }
    for (leader, partitions) in by_leader {
        match admin.list_offsets(spec, &partitions, Isolation::Uncommitted).await {
            Ok(offsets) => {
                for (partition, entry) in offsets {
                    let topic = facts.topics.get_mut(&partition.topic);
                    let partition_facts =
                        topic.and_then(|it| it.partitions.get_mut(&partition.partition));
                    if let Some(partition_facts) = partition_facts {
                        set(partition_facts, entry.offset);
                    }
                }
            }
            Err(error) => {
                // This names only the first such partition. The broker's metrics name all of them.
                if let Error::Refused { context: about, code: ErrorCode::KafkaStorageError, .. } =
                    &error
                    && let Some(broker) = facts.brokers.get_mut(&leader)
                {
                    broker.offline_logs.insert(about.clone());
                }
                facts.record_unknown(&format!("partition offsets on broker {leader}"), &error);
            }
        }
    }
}

async fn add_storage(admin: &Admin, facts: &mut Facts) {
    for id in facts.brokers.keys().copied().collect::<Vec<_>>() {
        let dirs = match admin.describe_log_dirs(id).await {
            Ok(dirs) => dirs,
            Err(error) => {
                facts.record_unknown(&format!("disk usage of broker {id}"), &error);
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
                let partition_facts =
                    topic.and_then(|it| it.partitions.get_mut(&partition.partition));
                if let Some(partition_facts) = partition_facts {
                    partition_facts.bytes += bytes;
                }
            }
        }
        if let Some(broker) = facts.brokers.get_mut(&id) {
            broker.storage = Some(storage);
        }
    }
}

async fn add_groups(admin: &Admin, max_groups: usize, facts: &mut Facts) {
    let listed = match admin.list_groups().await {
        Ok(listed) => listed,
        Err(error) => {
            facts.groups_error = error.code().map(|_| error.to_string());
            return facts.record_unknown("consumer groups", &error);
        }
    };
    for listed in listed.into_iter().take(max_groups) {
        match group(admin, &listed.id).await {
            Ok(Some(group)) => {
                facts.groups.insert(listed.id, group);
            }
            // The group was deleted after it was listed.
            Ok(None) => {}
            Err(error) => facts.record_unknown(&format!("group {}", listed.id), &error),
        }
    }
}

async fn group(admin: &Admin, id: &str) -> Result<Option<GroupFacts>, Error> {
    let Some(description) = admin.describe_group(id).await? else { return Ok(None) };
    let committed = admin.group_offsets(id, description.kind).await?;
    let offsets = committed.into_iter().map(|(partition, committed)| OffsetFacts {
        topic: partition.topic,
        partition: partition.partition,
        committed: committed.start,
        queue_lag: committed.lag,
        ..OffsetFacts::default()
    });
    Ok(Some(GroupFacts {
        kind: description.kind.name().to_owned(),
        state: description.state,
        coordinator: description.coordinator,
        members: description.members.into_iter().map(member).collect(),
        had_members: false,
        offsets: offsets.collect(),
    }))
}

fn member(member: MemberDescription) -> MemberFacts {
    let partitions = member.partitions.into_iter().map(|it| (it.topic, it.partition)).collect();
    MemberFacts { client_id: member.client_id, host: member.host, partitions }
}
