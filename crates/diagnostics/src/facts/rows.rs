//! Summary rows for brokers, topics and groups: load, throughput and lag.

use std::collections::BTreeMap;

use serde::Serialize;

use super::group::Uncommitted;
use super::{BrokerFacts, Facts, GroupFacts, PartitionFacts, TopicFacts};

/// The summary of one broker.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct BrokerRow {
    /// The node id.
    pub id: i32,
    /// Whether it is up, down, degraded or out of service.
    pub state: &'static str,
    /// Whether it is the active controller.
    pub controller: bool,
    /// The number of partitions that the broker leads.
    pub leaders: usize,
    /// The number of replicas on the broker.
    pub replicas: usize,
    /// The number of those replicas that are in sync.
    pub in_sync: usize,
    /// The produce rate of the partitions that the broker leads.
    pub records_in_per_second: Option<f64>,
    /// The rate at which groups consume those partitions.
    pub records_out_per_second: Option<f64>,
    /// The total size of the broker's logs.
    pub log_bytes: Option<i64>,
    /// The used share of the volume, including other programs' files.
    pub volume_percent: Option<i64>,
}

/// The summary of one topic.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicRow {
    pub name: String,
    /// The number of partitions.
    pub partitions: usize,
    /// The number of partitions without a leader.
    pub without_leader: usize,
    /// The number of replicas across all partitions.
    pub replicas: usize,
    /// The number of those replicas that are in sync.
    pub in_sync: usize,
    /// The produce rate, if it was sampled.
    pub records_in_per_second: Option<f64>,
    /// The rate at which groups commit its records, if it was sampled.
    pub records_out_per_second: Option<f64>,
    /// The total size of all replicas.
    pub bytes: i64,
    /// The largest lag of any group.
    pub lag: i64,
}

/// The summary of one group.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupRow {
    /// The group id.
    pub name: String,
    /// The group type.
    #[serde(rename = "type")]
    pub kind: String,
    pub state: String,
    /// The number of members.
    pub members: usize,
    /// The rate at which it commits records, if it was sampled.
    pub records_out_per_second: Option<f64>,
    /// The lag over all partitions, in records.
    pub lag: i64,
    /// The records in partitions without a commit, which may add to the lag.
    pub uncommitted: i64,
    /// The age of the oldest unread record, if known.
    #[serde(rename = "behindMs")]
    pub time_lag_ms: Option<i64>,
    /// The partition with the largest lag.
    pub slowest: Option<SlowestPartition>,
}

/// The partition in which a group has its largest lag.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SlowestPartition {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The lag in records.
    pub lag: i64,
    /// The client id of the assigned member, or `None` if the partition is unassigned.
    pub client_id: Option<String>,
    /// The host of the assigned member.
    pub host: Option<String>,
}

/// Returns the percentage of replicas that are in sync, rounded down.
pub fn percent(in_sync: usize, replicas: usize) -> usize {
    (in_sync * 100).checked_div(replicas).unwrap_or(100)
}

/// Returns a row for each broker, ordered by id.
pub fn brokers(facts: &Facts) -> Vec<BrokerRow> {
    facts.brokers.iter().map(|(id, broker)| broker_row(facts, *id, broker)).collect()
}

fn broker_row(facts: &Facts, id: i32, broker: &BrokerFacts) -> BrokerRow {
    let mut row = BrokerRow { id, controller: facts.controller == Some(id), ..Default::default() };
    row.state = match broker {
        BrokerFacts { is_up: false, .. } => "down",
        BrokerFacts { degraded: Some(_), .. } => "degraded",
        BrokerFacts { is_leaving: true, .. } => "leaving",
        BrokerFacts { is_serving: false, .. } => "controller",
        BrokerFacts { .. } => "up",
    };
    let (mut produced, mut consumed) = (None, None);
    for (_, _, partition) in facts.partitions() {
        row.replicas += usize::from(partition.replicas.contains(&id));
        row.in_sync += usize::from(partition.isr.contains(&id));
        if partition.leader == Some(id) {
            row.leaders += 1;
            add_count(&mut produced, partition.produced);
        }
    }
    for offset in facts.groups.values().flat_map(|group| &group.offsets) {
        let partition = facts.partition(&offset.topic, offset.partition);
        if partition.is_some_and(|partition| partition.leader == Some(id)) {
            add_count(&mut consumed, offset.consumed);
        }
    }
    row.records_in_per_second = facts.per_second(produced);
    row.records_out_per_second = facts.per_second(consumed);
    row.log_bytes = broker.storage.map(|storage| storage.log_bytes);
    row.volume_percent = broker.storage.and_then(|storage| {
        let (total, usable) = (storage.total_bytes?, storage.usable_bytes?);
        (total - usable).saturating_mul(100).checked_div(total)
    });
    row
}

/// Returns a row for each topic that is not internal, ordered by name.
pub fn topics(facts: &Facts) -> Vec<TopicRow> {
    let consumption = consumption_by_topic(facts);
    let user_topics = facts.topics.iter().filter(|(_, topic)| !topic.is_internal);
    let row = |(name, topic): (&String, &TopicFacts)| {
        let partitions = || topic.partitions.values();
        let count = |metric: fn(&PartitionFacts) -> usize| partitions().map(metric).sum::<usize>();
        let mut produced = None;
        partitions().for_each(|partition| add_count(&mut produced, partition.produced));
        let Consumption { consumed, lag } =
            consumption.get(name.as_str()).copied().unwrap_or_default();
        TopicRow {
            name: name.clone(),
            partitions: topic.partitions.len(),
            without_leader: count(|partition| usize::from(partition.leader.is_none())),
            replicas: count(|partition| partition.replicas.len()),
            in_sync: count(|partition| partition.replicas.len() - partition.out_of_sync_count()),
            records_in_per_second: facts.per_second(produced),
            records_out_per_second: facts.per_second(consumed),
            bytes: partitions().map(|partition| partition.bytes).sum(),
            lag,
        }
    };
    user_topics.map(row).collect()
}

/// The consumption of a topic by all groups.
#[derive(Clone, Copy, Default)]
struct Consumption {
    /// The number of records that all groups together consumed between the two samples.
    consumed: Option<i64>,
    /// The largest lag of any group.
    lag: i64,
}

fn consumption_by_topic(facts: &Facts) -> BTreeMap<&str, Consumption> {
    let mut by_topic: BTreeMap<&str, Consumption> = BTreeMap::new();
    for group in facts.groups.values() {
        let mut lags: BTreeMap<&str, i64> = BTreeMap::new();
        for offset in &group.offsets {
            add_count(&mut by_topic.entry(&offset.topic).or_default().consumed, offset.consumed);
            *lags.entry(&offset.topic).or_default() += facts.lag(offset);
        }
        for (topic, lag) in lags {
            let max_lag = &mut by_topic.entry(topic).or_default().lag;
            *max_lag = lag.max(*max_lag);
        }
    }
    by_topic
}

/// Returns a row for each group, ordered by id.
pub fn groups(facts: &Facts) -> Vec<GroupRow> {
    let row = |(name, group): (&String, &GroupFacts)| {
        let mut consumed = None;
        group.offsets.iter().for_each(|offset| add_count(&mut consumed, offset.consumed));
        GroupRow {
            name: name.clone(),
            kind: group.kind.clone(),
            state: group.state.clone(),
            members: group.members.len(),
            records_out_per_second: facts.per_second(consumed),
            lag: group.offsets.iter().map(|offset| facts.lag(offset)).sum(),
            uncommitted: facts.uncommitted(group).iter().map(Uncommitted::lag_max).sum(),
            time_lag_ms: group.offsets.iter().filter_map(|offset| offset.time_lag_ms).max(),
            slowest: slowest(facts, group),
        }
    };
    facts.groups.iter().map(row).collect()
}

fn slowest(facts: &Facts, group: &GroupFacts) -> Option<SlowestPartition> {
    let lags = group.offsets.iter().map(|offset| (facts.lag(offset), offset));
    let (lag, offset) = lags.filter(|(lag, _)| *lag > 0).max_by_key(|(lag, _)| *lag)?;
    let key = (offset.topic.clone(), offset.partition);
    let owner = group.members.iter().find(|member| member.partitions.contains(&key));
    Some(SlowestPartition {
        lag,
        client_id: owner.map(|member| member.client_id.clone()),
        host: owner.map(|member| member.host.clone()),
        topic: key.0,
        partition: key.1,
    })
}

/// Adds `count` to `sum`, which stays `None` until a count is known. A negative count, from a
/// rewound offset, adds 0.
fn add_count(sum: &mut Option<i64>, count: Option<i64>) {
    if let Some(count) = count {
        *sum = Some(sum.unwrap_or(0) + count.max(0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{MemberFacts, OffsetFacts, StorageFacts};

    fn sample_facts() -> Facts {
        let partition = |leader, isr: &[i32], end, produced| PartitionFacts {
            leader: Some(leader),
            replicas: vec![1, 2],
            isr: isr.to_vec(),
            bytes: 100,
            end: Some(end),
            produced: Some(produced),
            ..Default::default()
        };
        let partitions = [(0, partition(1, &[1, 2], 50, 20)), (1, partition(2, &[2], 30, 0))];
        let topic = TopicFacts { partitions: partitions.into(), ..Default::default() };
        let offset = |partition, committed, consumed| OffsetFacts {
            queue_lag: None,
            has_only_markers: false,
            topic: "orders".to_owned(),
            partition,
            committed,
            consumed: Some(consumed),
            time_lag_ms: Some(i64::from(partition) * 1000),
        };
        let owner = MemberFacts {
            client_id: "shop".to_owned(),
            host: "/10.0.0.7".to_owned(),
            partitions: vec![("orders".to_owned(), 1)],
        };
        let group = GroupFacts {
            state: "Stable".to_owned(),
            members: vec![owner],
            offsets: vec![offset(0, 48, 10), offset(1, 5, -3)],
            ..Default::default()
        };
        let storage = StorageFacts { log_bytes: 7, total_bytes: Some(200), usable_bytes: Some(50) };
        let broker = BrokerFacts {
            is_up: true,
            is_serving: true,
            storage: Some(storage),
            ..Default::default()
        };
        Facts {
            watched_ms: 10_000,
            controller: Some(2),
            brokers: [(1, broker), (2, BrokerFacts::default())].into(),
            topics: [("orders".to_owned(), topic)].into(),
            groups: [("shop".to_owned(), group)].into(),
            ..Default::default()
        }
    }

    #[test]
    fn broker_row_sums_its_leaders_and_replicas() {
        let rows = brokers(&sample_facts());
        let (first, second) = (&rows[0], &rows[1]);
        assert_eq!((first.state, first.leaders, first.replicas, first.in_sync), ("up", 1, 2, 1));
        assert_eq!(first.records_in_per_second, Some(2.0));
        assert_eq!(first.records_out_per_second, Some(1.0));
        assert_eq!((first.log_bytes, first.volume_percent), (Some(7), Some(75)));
        assert_eq!((second.state, second.controller, second.log_bytes), ("down", true, None));
        assert_eq!(second.records_out_per_second, Some(0.0), "a rewound offset counts as 0");
    }

    #[test]
    fn topic_row_sums_its_partitions() {
        let row = &topics(&sample_facts())[0];
        assert_eq!((row.partitions, row.replicas, row.in_sync, row.bytes), (2, 4, 3, 200));
        assert_eq!((row.lag, row.records_in_per_second), (27, Some(2.0)));
        assert_eq!(percent(row.in_sync, row.replicas), 75);
    }

    #[test]
    fn group_row_names_its_slowest_partition() {
        let row = &groups(&sample_facts())[0];
        assert_eq!((row.lag, row.time_lag_ms, row.members), (27, Some(1000), 1));
        let slowest = row.slowest.as_ref().unwrap();
        assert_eq!((slowest.partition, slowest.lag), (1, 25));
        assert_eq!(slowest.client_id.as_deref(), Some("shop"));
    }
}
