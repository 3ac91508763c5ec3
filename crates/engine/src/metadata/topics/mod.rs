//! Controller decisions about topics: creation, adding partitions, deletion, undeletion and purging.
//!
//! This file has their shared parts: partition limits, replica placement and topic references.

mod create;
mod create_partitions;
mod delete;
mod purge;
mod undelete;
#[cfg(test)]
mod undelete_test;

use std::collections::BTreeMap;

use crate::ids::TopicId;

use super::image::Image;
use super::incarnation::IncarnationControl;
use super::topic_settings::TopicSettings;
use config::Settings;
use wire::ownership::Actor;

pub use create::{Assignment, CreateTopicError, CreatedTopic, NewTopic};
pub use create_partitions::{CreatePartitionsError, NewPartitions};
pub use delete::{DeleteTopicError, DeletedTopic};
pub use undelete::{Undelete, UndeleteError};

/// The maximum number of partitions that one request may create.
pub const MAX_PARTITIONS_PER_REQUEST: usize = 10_000;

/// Identifies a topic to delete.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef {
    /// By name.
    Name(String),
    /// By ID (KIP-516).
    Id(TopicId),
}

/// A partition limit would be exceeded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{found} partitions exceed the limit of {limit}; hint: {hint}")]
pub struct TooManyPartitions {
    /// The resulting number of partitions.
    pub found: usize,
    pub limit: usize,
    /// Advice for the user.
    pub hint: &'static str,
}

/// Tracks the partition limits during one CreateTopics or CreatePartitions request.
struct PartitionBudget {
    /// The number of partitions that this request has added so far.
    in_request: usize,
    /// The number of partitions in the cluster, including those of this request.
    in_cluster: usize,
    cluster_limit: usize,
    has_deleted_topics: bool,
}

impl PartitionBudget {
    fn new(image: &Image, settings: &Settings) -> Self {
        let limit = settings.broker.max_partitions;
        Self {
            in_request: 0,
            has_deleted_topics: image.deleted_topics().next().is_some(),
            in_cluster: image.partition_count(),
            cluster_limit: usize::try_from(limit).expect("the setting is at least 1"),
        }
    }

    /// Reserves `partitions` more, or returns the limit that they would exceed.
    fn reserve(&mut self, partitions: usize) -> Result<(), TooManyPartitions> {
        let in_request = self.in_request.saturating_add(partitions);
        let in_cluster = self.in_cluster.saturating_add(partitions);
        if in_request > MAX_PARTITIONS_PER_REQUEST {
            return Err(TooManyPartitions {
                found: in_request,
                limit: MAX_PARTITIONS_PER_REQUEST,
                hint: "split them across several requests",
            });
        }
        if in_cluster > self.cluster_limit {
            return Err(TooManyPartitions {
                found: in_cluster,
                limit: self.cluster_limit,
                hint: if self.has_deleted_topics {
                    "deleted topics count too; use `klamm topic purge`, or raise klamm.max.partitions"
                } else {
                    "raise klamm.max.partitions"
                },
            });
        }
        (self.in_request, self.in_cluster) = (in_request, in_cluster);
        Ok(())
    }
}

/// Creates topics and adds partitions.
///
/// Invariant: a new topic has an unused name and ID, and a topic gets exactly the partitions that
/// were counted against the limits.
#[derive(Clone, Copy, Debug)]
pub struct TopicCreation<'a> {
    image: &'a Image,
    settings: &'a Settings,
    incarnations: IncarnationControl<'a>,
}

impl<'a> TopicCreation<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings) -> Self {
        Self { image, settings, incarnations: IncarnationControl::new(image, settings) }
    }
}

/// Deletes, undeletes and purges topics (ADR 0044).
///
/// Invariant: a topic is deleted once, keeps its directories under every name, and is not erased to
/// make room for an undeleted one.
#[derive(Clone, Copy, Debug)]
pub struct TopicDeletion<'a> {
    image: &'a Image,
    settings: &'a Settings,
    actor: &'a Actor,
    topic_settings: TopicSettings<'a>,
    creation: TopicCreation<'a>,
}

impl<'a> TopicDeletion<'a> {
    pub(super) fn new(image: &'a Image, settings: &'a Settings, actor: &'a Actor) -> Self {
        Self {
            image,
            settings,
            actor,
            topic_settings: TopicSettings::new(image, settings),
            creation: TopicCreation::new(image, settings),
        }
    }
}

/// Counts how often each item occurs.
pub(super) fn count_occurrences<T: Ord>(items: impl Iterator<Item = T>) -> BTreeMap<T, usize> {
    let mut counts = BTreeMap::new();
    for item in items {
        *counts.entry(item).or_default() += 1;
    }
    counts
}
