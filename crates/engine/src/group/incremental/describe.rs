//! ConsumerGroupDescribe and StreamsGroupDescribe.

use std::collections::BTreeSet;

use wire::Str;
use wire::consumer_group_describe::response as consumer;
use wire::consumer_offsets::streams_group_topology::value::TopicInfo;
use wire::streams_group_describe::response as streams;

use super::consumer::Partition;
use super::records::group_adjacent;
use super::streams::{Role, Task, by_subtopology};
use super::topology::Topology;
use crate::group::Groups;
use crate::group::protocol::Group;
use crate::metadata::Image;

impl Groups {
    /// Describes a consumer group. Returns `None` if there is no consumer group with this ID.
    pub fn describe_consumer_group(&self, id: &str) -> Option<consumer::DescribedGroup> {
        let Group::Consumer(group) = self.groups.get(id)? else { return None };
        let group = &group.membership;
        let image = self.cluster.image();
        let members = group.members.iter().map(|(id, member)| {
            let metadata = member.metadata.clone();
            consumer::Member {
                member_id: Str::from(&**id),
                instance_id: metadata.instance_id,
                rack_id: metadata.rack_id,
                member_epoch: member.current.epoch,
                client_id: metadata.client_id,
                client_host: metadata.client_host,
                subscribed_topic_names: metadata.subscribed_topic_names,
                subscribed_topic_regex: metadata.subscribed_topic_regex,
                assignment: partitions(
                    BTreeSet::from_iter(member.current.assignables()).into_iter(),
                    image,
                ),
                target_assignment: partitions(member.target.iter(), image),
                member_type: metadata.classic_member_metadata.is_none().into(),
                ..Default::default()
            }
        });
        Some(consumer::DescribedGroup {
            group_state: group.state().to_string().into(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            assignor_name: group.assignor(self.cluster.settings()).name().into(),
            members: members.collect(),
            ..Default::default()
        })
    }

    /// Describes a streams group. Returns `None` if there is no streams group with this ID.
    pub fn describe_streams_group(&self, id: &str) -> Option<streams::DescribedGroup> {
        let Group::Streams(group) = self.groups.get(id)? else { return None };
        let group = &group.membership;
        let members = group.members.iter().map(|(id, member)| {
            let metadata = member.metadata.clone();
            streams::Member {
                member_id: Str::from(&**id),
                member_epoch: member.current.epoch,
                instance_id: metadata.instance_id,
                rack_id: metadata.rack_id,
                client_id: metadata.client_id,
                client_host: metadata.client_host,
                topology_epoch: metadata.topology_epoch,
                process_id: metadata.process_id,
                user_endpoint: metadata.user_endpoint.map(|it| streams::Endpoint {
                    host: it.host,
                    port: it.port,
                    ..Default::default()
                }),
                client_tags: metadata
                    .client_tags
                    .iter()
                    .map(|it| pair(&it.key, &it.value))
                    .collect(),
                assignment: tasks(
                    &BTreeSet::from_iter(member.current.assignables()).iter().copied(),
                ),
                target_assignment: tasks(&member.target.iter()),
                ..Default::default()
            }
        });
        Some(streams::DescribedGroup {
            group_state: group.state().to_string().into(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            topology: Some(topology(&group.protocol.topology, self.cluster.image())),
            members: members.collect(),
            assignor_name: Some("sticky".into()),
            ..Default::default()
        })
    }
}

fn partitions<'a>(
    assignables: impl Iterator<Item = &'a Partition>,
    image: &Image,
) -> consumer::Assignment {
    let topics = group_adjacent(assignables.copied()).filter_map(|(topic_id, partitions)| {
        let topic_name = Str::from(&*image.visible_topic_by_id(topic_id)?.name);
        Some(consumer::TopicPartitions { topic_id, topic_name, partitions, ..Default::default() })
    });
    consumer::Assignment { topic_partitions: topics.collect(), ..Default::default() }
}

fn tasks<'a>(assignables: &(impl Iterator<Item = &'a Task> + Clone)) -> streams::Assignment {
    let ids = |role| {
        by_subtopology(assignables.clone(), role)
            .map(|(subtopology_id, partitions)| streams::TaskIds {
                subtopology_id,
                partitions,
                ..Default::default()
            })
            .collect()
    };
    streams::Assignment {
        active_tasks: ids(Role::Active),
        standby_tasks: ids(Role::Standby),
        ..Default::default()
    }
}

fn pair(key: &Str, value: &Str) -> streams::KeyValue {
    streams::KeyValue { key: key.clone(), value: value.clone(), ..Default::default() }
}

fn topology(topology: &Topology, image: &Image) -> streams::Topology {
    let layout = topology.layout(image);
    let info = |it: &TopicInfo| streams::TopicInfo {
        name: it.name.clone(),
        partitions: layout.partitions.get(&it.name).copied().unwrap_or(it.partitions),
        replication_factor: it.replication_factor,
        topic_configs: it.topic_configs.iter().map(|it| pair(&it.key, &it.value)).collect(),
        ..Default::default()
    };
    let subtopologies = topology.value.subtopologies.iter().map(|it| streams::Subtopology {
        subtopology_id: it.subtopology_id.clone(),
        source_topics: it.source_topics.clone(),
        repartition_sink_topics: it.repartition_sink_topics.clone(),
        state_changelog_topics: it.state_changelog_topics.iter().map(info).collect(),
        repartition_source_topics: it.repartition_source_topics.iter().map(info).collect(),
        ..Default::default()
    });
    streams::Topology {
        epoch: topology.value.epoch,
        subtopologies: Some(subtopologies.collect()),
        ..Default::default()
    }
}
