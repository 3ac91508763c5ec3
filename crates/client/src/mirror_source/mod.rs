//! Reads what a mirror copies, for the brokers and for `klamm mirror check` and `verify`.
//!
//! Every topic, partition and group gets a result of its own, so one failure hides nothing else. A
//! request covers as many of them as the source allows, because it may be far away.

mod groups;
mod partitions;
mod settings;

use std::collections::{BTreeMap, BTreeSet};

use error_report::{ErrorReport, ToReport, hinted};
use wire::ErrorCode;
use wire::mirror::{Problem, ProblemReason};

pub use self::groups::{GroupListing, GroupOffsets, ListedGroup, SourceOffset};
pub use self::partitions::{ByPartition, EpochEnd, Position};
pub use self::settings::{DescribedSettings, SettingsKind};
use crate::{Admin, Cluster, ClusterMetadata, Error, TopicPartition};

/// A client of a mirror's source. Cheap to clone.
#[derive(Clone)]
pub struct MirrorSource {
    cluster: Cluster,
}

/// The source's topics. One that was requested by name and is in neither field does not exist.
#[derive(Clone, Debug, Default)]
pub struct TopicListing {
    /// The brokers, and the topics that the source describes.
    pub metadata: ClusterMetadata,
    /// The topics that it does not describe, with the cause.
    pub errors: BTreeMap<String, Error>,
}

impl TopicListing {
    /// Returns the topics that exist or may exist.
    pub fn names(&self) -> Vec<&str> {
        self.metadata.topics.keys().chain(self.errors.keys()).map(String::as_str).collect()
    }

    /// Returns the partitions of the described topics.
    pub fn partitions(&self) -> BTreeSet<TopicPartition> {
        let mut partitions = BTreeSet::new();
        for (name, topic) in &self.metadata.topics {
            partitions
                .extend(topic.partitions.keys().map(|index| TopicPartition::new(name, *index)));
        }
        partitions
    }

    /// Keeps only some of the topics.
    pub fn retain(&mut self, is_wanted: impl Fn(&str) -> bool) {
        self.metadata.topics.retain(|name, _| is_wanted(name));
        self.errors.retain(|name, _| is_wanted(name));
    }

    /// Returns a problem for each topic in [`Self::errors`].
    pub fn problems(&self) -> impl Iterator<Item = (&String, Problem)> {
        self.errors.iter().map(|(name, error)| {
            let message = explain(error).context(format_args!("topic {name}"));
            (name, Problem { reason: ProblemReason::TopicNotMirrored, message })
        })
    }
}

/// Whether the source's ACLs refuse a request.
pub fn is_denied(error: &Error) -> bool {
    use ErrorCode::{
        ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    };
    matches!(
        error.code(),
        Some(ClusterAuthorizationFailed | GroupAuthorizationFailed | TopicAuthorizationFailed)
    )
}

/// Describes why a topic or group could not be read, without its name.
pub fn explain(error: &Error) -> ErrorReport {
    match error.code() {
        _ if is_denied(error) => {
            hinted("the source's user may not describe it", "allow that, or leave it out")
        }
        Some(code) => format!("the source returned {}", code.name()).into(),
        None => error.to_report(),
    }
}

fn check(code: i16) -> Result<(), Error> {
    Error::check(code, || "the source".to_owned(), None)
}

/// The error for an item that a response omits.
fn no_result() -> Error {
    Error::refused("the source", ErrorCode::UnknownServerError)
}

impl MirrorSource {
    /// Wraps a client.
    pub fn new(cluster: Cluster) -> Self {
        Self { cluster }
    }

    /// Returns the client.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Returns an admin client with the same connections.
    pub fn admin(&self) -> Admin {
        Admin::new(self.cluster.clone())
    }

    /// Describes the `named` topics and, with `lists_all`, every other that the user may see.
    ///
    /// # Errors
    /// If no broker responds.
    pub async fn list_topics(
        &self,
        named: &BTreeSet<String>,
        lists_all: bool,
    ) -> Result<TopicListing, Error> {
        let fetch = async |names: Option<&[String]>| {
            self.cluster.retry(async || self.cluster.metadata_with_errors(names).await).await
        };
        let names = Vec::from_iter(named.iter().cloned());
        let (mut metadata, mut codes) = fetch((!lists_all).then_some(&names)).await?;
        let omitted: Vec<_> =
            names.into_iter().filter(|name| !metadata.topics.contains_key(name)).collect();
        if lists_all && !omitted.is_empty() {
            // Asked by name, the source tells a missing topic from a hidden one.
            let (more, more_codes) = fetch(Some(&omitted)).await?;
            metadata.topics.extend(more.topics);
            codes.extend(more_codes);
        }
        let absent =
            [ErrorCode::UnknownTopicOrPartition, ErrorCode::InvalidTopic].map(ErrorCode::number);
        codes.retain(|name, code| !absent.contains(code) && !metadata.topics.contains_key(name));
        let errors = codes.into_iter().filter_map(|(name, code)| Some((name, check(code).err()?)));
        Ok(TopicListing { metadata, errors: errors.collect() })
    }

    /// Returns the topic names that the user may not describe.
    ///
    /// # Errors
    /// If no broker responds.
    pub async fn denied_topics(&self, names: &BTreeSet<String>) -> Result<BTreeSet<String>, Error> {
        let errors = self.list_topics(names, false).await?.errors;
        Ok(errors.into_iter().filter(|(_, error)| is_denied(error)).map(|(name, _)| name).collect())
    }
}
