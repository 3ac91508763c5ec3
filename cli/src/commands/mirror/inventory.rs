//! Everything in the source that matches a mirror, read as the brokers read it. `check` and `verify`
//! start from here, and not from what has been copied.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use client::TopicPartition;
use client::mirror_source::{
    ByPartition, GroupOffsets, ListedGroup, MirrorSource, Position, TopicListing,
};
use engine::mirror::{NameKind, Selection};
use wire::mirror::{Problem, ProblemReason};

/// The matching topics.
pub(super) struct Topics {
    pub(super) listing: TopicListing,
    /// What the listing cannot show.
    pub(super) notices: Vec<Problem>,
}

/// Lists the topics that match, and the `mirrored` ones that no longer do.
pub(super) async fn topics(
    source: &MirrorSource,
    selection: &Selection,
    mirrored: &BTreeSet<String>,
) -> Result<Topics, client::Error> {
    let mut listing =
        source.list_topics(&(&selection.literal_names(NameKind::Topic) | mirrored), true).await?;
    listing.retain(|name| selection.has_topic(name) || mirrored.contains(name));
    let denied = source.denied_topics(&selection.probes(NameKind::Topic)).await?;
    let notices = selection.listing_notices(NameKind::Topic, &listing.names(), &denied);
    Ok(Topics { listing, notices })
}

/// The groups that are listed or named.
pub(super) struct Groups {
    pub(super) listed: BTreeMap<String, ListedGroup>,
    pub(super) offsets: BTreeMap<String, GroupOffsets>,
    /// Why groups may be missing.
    pub(super) gaps: Vec<Problem>,
}

pub(super) async fn groups(source: &MirrorSource, selection: &Selection) -> Groups {
    let mut listing = source.list_groups().await;
    let mut gaps: Vec<_> = listing
        .errors
        .iter()
        .map(|error| Problem::new(ProblemReason::GroupsNotCopied, error))
        .collect();
    let denied = source.denied_groups(&selection.probes(NameKind::Group)).await;
    let ids: Vec<&str> = listing.groups.keys().map(String::as_str).collect();
    gaps.extend(selection.listing_notices(NameKind::Group, &ids, &denied));
    if matches!(source.configured_groups().await, Ok(None)) {
        gaps.extend(selection.hidden_settings_notice());
    }
    for id in selection.literal_names(NameKind::Group) {
        listing.groups.entry(id).or_default();
    }
    let mut offsets = source.read_offsets(&listing.groups).await;
    // The coordinator of a group that has never run may still be loading.
    for (id, _) in listing.groups.iter().filter(|(_, group)| group.coordinator.is_none()) {
        if offsets[id].as_ref().is_err_and(client::Error::is_retriable)
            && source.admin().fetch_offsets(id).await.is_ok()
        {
            offsets
                .extend(source.read_offsets(&[(id.clone(), ListedGroup::default())].into()).await);
        }
    }
    Groups { listed: listing.groups, offsets, gaps }
}

/// Returns the start and the high watermark of each partition. Those that fail are retried for a while.
pub(super) async fn ranges(
    cluster: &MirrorSource,
    partitions: &BTreeSet<TopicPartition>,
) -> ByPartition<Range<i64>> {
    let mut ranges = ByPartition::new();
    let mut pending = partitions.clone();
    let attempt = async || {
        let topics: BTreeSet<String> = pending.iter().map(|name| name.topic.clone()).collect();
        let metadata = cluster.cluster().metadata(Some(&Vec::from_iter(topics))).await?;
        let starts = cluster.list_offsets(&metadata, &pending, Position::Start).await;
        let ends = cluster.list_offsets(&metadata, &pending, Position::HighWatermark).await;
        let mut retriable = None;
        for ((name, start), end) in starts.into_iter().zip(ends.into_values()) {
            let range = start.and_then(|start| Ok(start..end?));
            match &range {
                Err(error) if error.is_retriable() => retriable = Some(error.clone()),
                _ => drop(pending.remove(&name)),
            }
            ranges.insert(name, range);
        }
        retriable.map_or(Ok(()), Err)
    };
    if let Err(error) = cluster.cluster().retry(attempt).await {
        for name in pending {
            ranges.entry(name).or_insert_with(|| Err(error.clone()));
        }
    }
    ranges
}
