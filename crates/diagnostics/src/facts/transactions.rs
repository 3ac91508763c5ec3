//! Finds the transactions that hold back partitions, and the groups that have only markers left to read.

use std::collections::BTreeSet;

use client::admin::OffsetSpec;
use client::admin::transactions::STATE_TOPIC;
use client::{Admin, Error, Isolation, TopicPartition};
use futures_util::StreamExt;
use serde::{Deserialize, Serialize};

use super::Facts;

/// How many partitions are examined, starting with those that are held back the furthest.
const PARTITIONS_MAX: usize = 200;

/// The oldest open transaction of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TransactionFacts {
    /// The topic name.
    pub topic: String,
    /// The partition index.
    pub partition: i32,
    /// The producer that owns the transaction.
    pub producer_id: i64,
    /// The offset of its first record in this partition.
    pub first_offset: i64,
    /// `None` if the transaction is hanging: no coordinator will end it.
    pub transactional_id: Option<String>,
    /// When it started, if the coordinator knows it.
    pub started_ms: Option<i64>,
}

/// Fills [`Facts::transactions`].
pub(super) async fn add_open(admin: &Admin, facts: &mut Facts) {
    match find_open(admin, facts).await {
        Ok(open) => facts.transactions = open,
        Err(error) => facts.record_unknown("open transactions", &error),
    }
}

async fn find_open(admin: &Admin, facts: &Facts) -> Result<Vec<TransactionFacts>, Error> {
    // The source's coordinators end the transactions of a mirrored topic.
    let mirrored: BTreeSet<&str> =
        facts.mirrors.iter().flat_map(|it| &it.read_only_topics).map(String::as_str).collect();
    let available = facts
        .partitions()
        .filter(|(topic, _, it)| it.end.is_some_and(|end| end > 0) && !mirrored.contains(topic));
    let available: BTreeSet<_> =
        available.map(|(topic, index, _)| TopicPartition::new(topic, index)).collect();
    let stable = admin.list_offsets(OffsetSpec::Latest, &available, Isolation::Committed).await?;
    let held_back: BTreeSet<_> = stable
        .into_iter()
        .filter_map(|(partition, stable)| {
            let records =
                facts.partition(&partition.topic, partition.partition)?.end? - stable.offset;
            (records > 0).then_some((records, partition))
        })
        .collect();
    let requests = held_back
        .into_iter()
        .rev()
        .take(PARTITIONS_MAX)
        .map(|(_, partition)| oldest_open(admin, partition));
    let results: Vec<_> = futures_util::stream::iter(requests)
        .buffered(client::admin::REQUESTS_AT_ONCE)
        .collect()
        .await;
    results.into_iter().filter_map(Result::transpose).collect()
}

async fn oldest_open(
    admin: &Admin,
    partition: TopicPartition,
) -> Result<Option<TransactionFacts>, Error> {
    let Some(open) = admin.open_transactions(&partition).await?.into_iter().next() else {
        return Ok(None);
    };
    let owner = admin.owner_of(&open).await?;
    // The transaction may have ended while the coordinators were queried.
    Ok(admin.open_transactions(&partition).await?.contains(&open).then(|| TransactionFacts {
        topic: partition.topic,
        partition: partition.partition,
        producer_id: open.producer_id,
        first_offset: open.first_offset,
        started_ms: owner.as_ref().and_then(|it| it.started_ms),
        transactional_id: owner.map(|it| it.listing.id),
    }))
}

/// Flags the committed offsets that are followed only by transaction markers.
pub(super) async fn add_markers(admin: &Admin, facts: &mut Facts) {
    if !facts.topics.contains_key(STATE_TOPIC) {
        return;
    }
    let topics = &facts.topics;
    let groups = futures_util::stream::iter(facts.groups.values_mut());
    let checks = groups.for_each_concurrent(client::admin::REQUESTS_AT_ONCE, async |group| {
        let unread = group.offsets.iter().filter_map(|it| {
            let end = topics.get(&it.topic)?.partitions.get(&it.partition)?.end?;
            Some((TopicPartition::new(&it.topic, it.partition), it.committed..end))
        });
        let marker_only = admin.partitions_with_only_markers(unread.collect()).await;
        for it in &mut group.offsets {
            it.has_only_markers =
                marker_only.contains(&TopicPartition::new(&it.topic, it.partition));
        }
    });
    checks.await;
}
