//! The partitions in which a group has no commit, and the facts that bear on a single group.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use client::admin::{GroupDescription, GroupKind, OffsetSpec, ShareOffset, SurveyedGroup};
use client::{Admin, Error, TopicPartition};

use super::load::{add_offsets, add_starts, from_metadata};
use super::{Facts, GroupFacts, http, status, transactions};

/// How long the brokers' metrics may delay a description.
const METRICS_TIME: Duration = Duration::from_secs(2);

/// A partition that a group reads, but has no offset in. It may have read none of its records, or skipped all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Uncommitted {
    pub partition: TopicPartition,
    /// The offsets of its log, unless it is offline.
    pub log: Option<Range<i64>>,
}

impl Uncommitted {
    /// The most that the group may lag here.
    pub fn lag_max(&self) -> i64 {
        self.log.as_ref().map_or(0, |it| (it.end - it.start).max(0))
    }
}

impl Facts {
    /// Returns the assigned partitions without an offset. If none is assigned, it looks at all of the group's topics.
    pub fn uncommitted(&self, group: &GroupFacts) -> Vec<Uncommitted> {
        // A queue gets its start offsets from its settings.
        if group.kind == GroupKind::Share.name() {
            return Vec::new();
        }
        let assigned = group.members.iter().flat_map(|it| &it.partitions);
        let mut read: BTreeSet<_> =
            assigned.map(|(topic, index)| (topic.as_str(), *index)).collect();
        if read.is_empty() {
            let names: BTreeSet<_> = group.offsets.iter().map(|it| &it.topic).collect();
            for (name, topic) in names.into_iter().filter_map(|it| self.topics.get_key_value(it)) {
                read.extend(topic.partitions.keys().map(|index| (name.as_str(), *index)));
            }
        }
        for offset in &group.offsets {
            read.remove(&(offset.topic.as_str(), offset.partition));
        }
        let describe = |(topic, index)| {
            let facts = self.partition(topic, index)?;
            let log = facts.end.map(|end| facts.start.unwrap_or(0)..end);
            Some(Uncommitted { partition: TopicPartition::new(topic, index), log })
        };
        read.into_iter().filter_map(describe).collect()
    }
}

/// Collects a group and the partitions of its topics. Their offsets are read only if one lacks a commit.
///
/// # Errors
/// If no broker returns the metadata.
pub async fn load(
    admin: &Admin,
    name: &str,
    description: &GroupDescription,
    offsets: &BTreeMap<TopicPartition, ShareOffset>,
) -> Result<Facts, Error> {
    let assigned = description.members.iter().flat_map(|it| &it.partitions);
    let topics: BTreeSet<_> = assigned.chain(offsets.keys()).map(|it| it.topic.clone()).collect();
    let mut facts = from_metadata(admin, admin.topics(Some(&Vec::from_iter(topics))).await?);
    let group = super::load::group(SurveyedGroup {
        description: description.clone(),
        offsets: offsets.clone(),
    });
    if !facts.uncommitted(&group).is_empty() {
        add_starts(admin, &mut facts).await;
        add_ends(admin, &mut facts).await;
    }
    facts.groups.insert(name.to_owned(), group);
    Ok(facts)
}

/// Collects only the brokers, for a group that does not exist.
///
/// # Errors
/// If no broker returns the metadata.
pub async fn load_brokers(admin: &Admin) -> Result<Facts, Error> {
    Ok(from_metadata(admin, admin.topics(Some(&[])).await?))
}

async fn add_ends(admin: &Admin, facts: &mut Facts) {
    add_offsets(admin, OffsetSpec::Latest, facts, |it, end| it.end = Some(end)).await;
}

/// Adds what may keep consumers from their records: open transactions and, for an administrator, failing clients.
pub async fn add_obstacles(admin: &Admin, facts: &mut Facts) {
    if facts.partitions().all(|(_, _, it)| it.end.is_none()) {
        add_ends(admin, facts).await;
    }
    transactions::add_open(admin, facts).await;
    let check = "refused and denied clients";
    match admin.may_describe_cluster().await {
        Ok(true) => {}
        Ok(false) => return facts.record_unknown(check, &"that needs Describe on the cluster"),
        Err(error) => return facts.record_unknown(check, &error),
    }
    let world = admin.cluster().world();
    let scrape = async {
        status::add_broker_settings(admin, facts).await;
        http::scrape_all(world, facts).await;
    };
    if world.clock.timeout(METRICS_TIME, Box::pin(scrape)).await.is_none() {
        facts.record_unknown(check, &"the brokers' metrics did not arrive in time");
    }
}
