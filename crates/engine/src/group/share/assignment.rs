//! Assigns partitions to the members of a share group. Members share partitions, so nothing has to be
//! revoked, and the assignment follows from the members and topics alone.

use std::collections::BTreeSet;
use std::ops::Range;

use config::GroupSettings;
use wire::Str;

use super::ShareGroup;
use crate::TopicId;
use crate::metadata::{Image, Topic};

/// The fewest members that share a partition, if the group has that many. A larger team spreads a
/// burst further, but each append wakes all its idle members.
const TEAM_SIZE: usize = 16;
/// Teams shrink to keep a topic's pairs of member and partition near this number.
const PAIRS_PER_TOPIC: usize = 4096;
/// How the software names of the clients start that fetch from one broker at a time.
const SEQUENTIAL_CLIENTS: [&str; 3] = ["klamm", "librdkafka", "confluent-kafka-"];

pub(super) type Assignment = Vec<(TopicId, Vec<i32>)>;

/// Which of its team's partitions a member gets, besides an equal share of the topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reach {
    All,
    /// Those with the same leaders as that share. The Java client fetches from all its leaders at
    /// once, so the locks from further ones would expire in its buffer.
    Leaders,
}

impl Reach {
    pub(super) fn new(settings: &GroupSettings, software: &str) -> Self {
        match &*settings.share_assignment {
            "all" => Self::All,
            "auto" if SEQUENTIAL_CLIENTS.iter().any(|name| software.starts_with(name)) => Self::All,
            _ => Self::Leaders,
        }
    }
}

/// Divides a topic into equal intervals, and returns the partitions that one of them overlaps.
fn interval(index: usize, intervals: usize, partitions: usize) -> Range<i32> {
    (index * partitions / intervals) as i32..((index + 1) * partitions).div_ceil(intervals) as i32
}

/// Returns the partitions of the team of the subscriber at index `rank`. A small group is one team.
pub(super) fn team_partitions(rank: usize, members: usize, partitions: usize) -> Range<i32> {
    let team_size = (PAIRS_PER_TOPIC / partitions.max(1)).clamp(2, TEAM_SIZE);
    let teams = (members / team_size).max(1);
    interval(rank * teams / members, teams, partitions)
}

fn partitions_of(topic: &Topic, rank: usize, members: usize, reach: Reach) -> Vec<i32> {
    let own = interval(rank, members, topic.partitions.len());
    let team = team_partitions(rank, members, topic.partitions.len());
    // In this order, an interval has as few leaders as possible.
    let mut by_leader: Vec<_> = topic.partitions.iter().map(|it| it.leader).zip(0..).collect();
    by_leader.sort_unstable();
    let part = |range: Range<i32>| by_leader[range.start as usize..range.end as usize].iter();
    let leaders: BTreeSet<_> = part(own.clone()).map(|(leader, _)| leader).collect();
    let candidates = part(own.start.min(team.start)..own.end.max(team.end));
    let chosen = candidates.filter(|(leader, _)| reach == Reach::All || leaders.contains(leader));
    let mut indexes: Vec<i32> = chosen.map(|(_, index)| *index).collect();
    indexes.sort_unstable();
    indexes
}

impl ShareGroup {
    pub(super) fn assignment(&self, id: &Str, reach: Reach, image: &Image) -> Assignment {
        let names = &self.members[id].metadata.subscribed_topic_names;
        let topics = names.iter().filter_map(|name| {
            let topic = image.topic(name)?;
            let ids = &self.subscribers[name];
            let rank = ids.partition_point(|other| other < id);
            Some((topic.id, partitions_of(topic, rank, ids.len(), reach)))
        });
        topics.collect()
    }
}
