//! Collects partitions, offsets, disk usage and groups, using only standard Kafka requests.
//!
//! The cluster may be unhealthy, so a failed request is recorded and skipped. Collection fails only
//! if no broker returns metadata.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::{MemberDescription, OffsetSpec, SurveyedGroup};
use client::{Admin, Broker, Error, Isolation, PartitionMetadata, TopicPartition};
use futures_util::future::join_all;
use wire::ErrorCode;

use super::deadline::Deadline;
use super::{
    BrokerFacts, Facts, GroupFacts, MemberFacts, OffsetFacts, PartitionFacts, StorageFacts,
    TopicFacts,
};

/// The `max_groups` that leaves no group out.
pub const ALL_GROUPS: usize = usize::MAX;

/// Takes one sample of all topics and of the first `max_groups` groups.
///
/// # Errors
/// Fails if no broker returns the metadata.
pub async fn load(admin: &Admin, max_groups: usize) -> Result<Facts, Error> {
    let deadline = Deadline::start(admin);
    let mut facts = from_metadata(admin, admin.topics(None).await?);
    deadline.add(&mut facts, "disk usage", async |it| add_storage(admin, it).await).await;
    // Read committed offsets before end offsets, so that they exceed the end only if records were
    // lost.
    let groups = async |it: &mut Facts| add_groups(admin, max_groups, it).await;
    facts.lacks_groups |= !deadline.add(&mut facts, "consumer groups", groups).await;
    let ends = async |facts: &mut Facts| {
        add_offsets(admin, OffsetSpec::Latest, facts, |it, end| it.end = Some(end)).await;
        super::transactions::add_markers(admin, facts).await;
    };
    deadline.add(&mut facts, "partition offsets", ends).await;
    Ok(facts)
}

/// Returns the brokers and partitions.
pub(super) fn from_metadata(admin: &Admin, metadata: client::ClusterMetadata) -> Facts {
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
    Facts {
        collected_at_ms: clock.wall_ms(),
        collected_tick: clock.tick(),
        cluster_id: metadata.cluster_id.unwrap_or_default(),
        controller: metadata.controller,
        brokers: metadata.brokers.iter().map(broker).collect(),
        topics: metadata.topics.iter().map(topic).collect(),
        ..Facts::default()
    }
}

/// Adds the log start offsets to a sample.
pub async fn add_starts(admin: &Admin, facts: &mut Facts) {
    add_offsets(admin, OffsetSpec::Earliest, facts, |partition, start| {
        partition.start = Some(start);
    })
    .await;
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
    let requests = by_leader
        .values()
        .map(|partitions| admin.list_offsets(spec, partitions, Isolation::Uncommitted));
    for (&leader, result) in by_leader.keys().zip(join_all(requests).await) {
        match result {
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
    let requests = facts.brokers.keys().map(async |id| (*id, admin.describe_log_dirs(*id).await));
    for (id, result) in join_all(requests).await {
        let dirs = match result {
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
    let mut listed = match admin.list_groups().await {
        Ok(listed) => listed,
        Err(error) => {
            facts.lacks_groups = true;
            facts.groups_error = error.code().map(|_| error.to_string());
            return facts.record_unknown("consumer groups", &error);
        }
    };
    listed.retain(|it| !wire::queue::is_redrive_page(&it.id));
    facts.lacks_groups = listed.len() > max_groups;
    listed.truncate(max_groups);
    for (listed, result) in listed.iter().zip(admin.survey_groups(&listed).await) {
        facts.lacks_groups |= result.is_err();
        match result {
            Ok(Some(surveyed)) => {
                facts.groups.insert(listed.id.clone(), group(surveyed));
            }
            // The group was deleted after it was listed.
            Ok(None) => {}
            Err(error) => facts.record_unknown(&format!("group {}", listed.id), &error),
        }
    }
}

pub(super) fn group(
    SurveyedGroup { description, offsets: committed }: SurveyedGroup,
) -> GroupFacts {
    let jobs = match description.kind {
        client::admin::GroupKind::Share => super::queues::by_topic(&committed),
        _ => BTreeMap::new(),
    };
    let offsets = committed.into_iter().map(|(partition, committed)| OffsetFacts {
        topic: partition.topic,
        partition: partition.partition,
        committed: committed.start,
        queue_lag: committed.lag,
        ..OffsetFacts::default()
    });
    GroupFacts {
        kind: description.kind.name().to_owned(),
        state: description.state,
        coordinator: description.coordinator,
        members: description.members.into_iter().map(member).collect(),
        had_members: false,
        offsets: offsets.collect(),
        jobs,
    }
}

fn member(member: MemberDescription) -> MemberFacts {
    let partitions = member.partitions.into_iter().map(|it| (it.topic, it.partition)).collect();
    MemberFacts { client_id: member.client_id, host: member.host, partitions }
}
