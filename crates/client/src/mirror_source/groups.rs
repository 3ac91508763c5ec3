//! Lists the source's groups, and reads their offsets with one request per coordinator.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use wire::describe_share_group_offsets::request::DescribeShareGroupOffsetsRequestGroup;
use wire::describe_share_group_offsets::response::DescribeShareGroupOffsetsResponseGroup;
use wire::{DescribeShareGroupOffsetsRequest, ErrorCode, ListGroupsRequest};

use super::{MirrorSource, check, is_denied, no_result};
use crate::admin::CommittedOffset;
use crate::admin::share::pending_dead_letters;
use crate::{Error, TopicPartition};

const GROUPS_PER_REQUEST: usize = 500;

/// A group of the source. The default is for one that is only known by name.
#[derive(Clone, Debug, Default)]
pub struct ListedGroup {
    pub is_share: bool,
    /// Whether its protocol uses group settings. The classic one does not.
    pub has_settings: bool,
    /// Whether it has members, if the listing tells.
    pub has_members: Option<bool>,
    /// The broker that listed it.
    pub coordinator: Option<i32>,
}

/// The groups that the source's user may see.
#[derive(Debug, Default)]
pub struct GroupListing {
    /// The groups, by ID.
    pub groups: BTreeMap<String, ListedGroup>,
    /// The errors of the brokers whose groups are missing.
    pub errors: Vec<Error>,
}

/// A group's offset in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SourceOffset {
    /// The committed offset, or a share group's start offset.
    pub offset: i64,
    /// The metadata of the commit.
    pub metadata: String,
    /// How many records a share group has not completed. Even at 0, Kafka's start offset can be behind.
    pub lag: Option<i64>,
    /// Whether failed records wait for the dead-letter topic.
    pub has_pending_dead_letters: bool,
}

impl SourceOffset {
    /// Whether a share group has completed every record.
    pub fn is_drained(&self) -> bool {
        self.lag == Some(0)
    }

    /// Returns where the group continues, given a log end that was read before this offset.
    pub fn position(&self, earlier_end: Option<i64>) -> i64 {
        match earlier_end {
            Some(end) if self.is_drained() => end.max(self.offset),
            _ => self.offset,
        }
    }
}

/// A group's offsets. A group that does not exist has none.
pub type GroupOffsets = Result<BTreeMap<TopicPartition, SourceOffset>, Error>;

impl MirrorSource {
    /// Asks all brokers for their groups.
    pub async fn list_groups(&self) -> GroupListing {
        let mut listing = GroupListing::default();
        let brokers =
            match self.cluster.retry(async || self.cluster.metadata(Some(&[])).await).await {
                Ok(metadata) => metadata.brokers,
                Err(error) => return GroupListing { errors: vec![error], ..listing },
            };
        let responses = brokers.keys().map(|id| {
            self.cluster.retry(async move || {
                let response =
                    self.cluster.send_to_broker(*id, &ListGroupsRequest::default()).await?;
                Error::check(response.error_code, || format!("the groups of broker {id}"), None)?;
                Ok(response.groups)
            })
        });
        for (broker, response) in brokers.keys().zip(join_all(responses).await) {
            match response {
                Err(error) => listing.errors.push(error),
                Ok(groups) => listing.groups.extend(groups.iter().map(|group| {
                    let kind = group.group_type.to_ascii_lowercase();
                    let is_share = kind == "share" || group.protocol_type == "share";
                    let listed = ListedGroup {
                        is_share,
                        has_settings: is_share || !matches!(&*kind, "" | "classic"),
                        has_members: match &*group.group_state {
                            "" => None,
                            state => Some(!matches!(state, "Empty" | "Dead")),
                        },
                        coordinator: Some(*broker),
                    };
                    (group.group_id.to_string(), listed)
                })),
            }
        }
        listing
    }

    /// Whether a group has members. Asks its coordinator unless the listing tells.
    ///
    /// # Errors
    /// If that request fails.
    pub async fn has_members(&self, id: &str, listed: &ListedGroup) -> Result<bool, Error> {
        let described = match listed.has_members {
            Some(has_members) => return Ok(has_members),
            None if listed.is_share => self.admin().describe_share_group(id).await?,
            None => self.admin().describe_classic_group(id).await?,
        };
        Ok(described.is_some_and(|group| !group.members.is_empty()))
    }

    /// Returns the group IDs that the source refuses to describe.
    pub async fn denied_groups(&self, ids: &BTreeSet<String>) -> BTreeSet<String> {
        // Unlike a search for the coordinator, this does not make the source create its offsets topic.
        let request = wire::DescribeGroupsRequest {
            groups: ids.iter().map(Into::into).collect(),
            ..Default::default()
        };
        match self.cluster.retry(async || self.cluster.send_to_any(&request).await).await {
            Ok(response) => {
                let denied = response
                    .groups
                    .iter()
                    .filter(|group| check(group.error_code).is_err_and(|error| is_denied(&error)));
                denied.map(|group| group.group_id.to_string()).collect()
            }
            // Without a response, no group is known to be visible.
            Err(_) => ids.clone(),
        }
    }

    /// Returns a result for each group.
    pub async fn read_offsets(
        &self,
        groups: &BTreeMap<String, ListedGroup>,
    ) -> BTreeMap<String, GroupOffsets> {
        let coordinators = groups.iter().map(async |(id, group)| match group.coordinator {
            Some(coordinator) => Ok(coordinator),
            None => Box::pin(self.cluster.retry(async || self.cluster.coordinator(id).await)).await,
        });
        let mut results = BTreeMap::new();
        let mut by_coordinator: BTreeMap<(i32, bool), Vec<&str>> = BTreeMap::new();
        for ((id, group), coordinator) in groups.iter().zip(join_all(coordinators).await) {
            match coordinator {
                Ok(coordinator) => {
                    by_coordinator.entry((coordinator, group.is_share)).or_default().push(id);
                }
                Err(error) => drop(results.insert(id.clone(), Err(error))),
            }
        }
        let batches = by_coordinator
            .iter()
            .flat_map(|(key, ids)| ids.chunks(GROUPS_PER_REQUEST).map(move |ids| (*key, ids)));
        let responses = batches.map(async |((coordinator, is_share), ids)| {
            let response = match is_share {
                true => self.start_offsets(coordinator, ids).await,
                false => self.committed_offsets(coordinator, ids).await,
            };
            ids.iter().zip(response.unwrap_or_else(|error| vec![Err(error); ids.len()]))
        });
        for (id, result) in join_all(responses).await.into_iter().flatten() {
            let result = match result {
                Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => {
                    Ok(BTreeMap::new())
                }
                result => result,
            };
            results.insert((*id).to_owned(), result);
        }
        if results.values().any(|result| result.as_ref().is_err_and(Error::is_retriable)) {
            self.cluster.invalidate_cache();
        }
        results
    }

    async fn committed_offsets(
        &self,
        coordinator: i32,
        ids: &[&str],
    ) -> Result<Vec<GroupOffsets>, Error> {
        let convert = |(partition, CommittedOffset { offset, metadata, .. })| {
            (partition, SourceOffset { offset, metadata, ..SourceOffset::default() })
        };
        let results = self.admin().fetch_offsets_at(coordinator, ids).await?;
        Ok(results
            .into_iter()
            .map(|result| Ok(result?.into_iter().map(convert).collect()))
            .collect())
    }

    async fn start_offsets(
        &self,
        coordinator: i32,
        ids: &[&str],
    ) -> Result<Vec<GroupOffsets>, Error> {
        let all_topics = |id: &&str| DescribeShareGroupOffsetsRequestGroup {
            group_id: (*id).into(),
            topics: None,
            ..Default::default()
        };
        let request = DescribeShareGroupOffsetsRequest {
            groups: ids.iter().map(all_topics).collect(),
            ..Default::default()
        };
        let response = self.cluster.send_to_broker(coordinator, &request).await?;
        let find = |id: &str| {
            response.groups.iter().find(|group| *group.group_id == *id).ok_or_else(no_result)
        };
        Ok(ids.iter().map(|id| parse_start_offsets(find(id)?)).collect())
    }
}

fn parse_start_offsets(group: &DescribeShareGroupOffsetsResponseGroup) -> GroupOffsets {
    check(group.error_code)?;
    let mut offsets = BTreeMap::new();
    for topic in &group.topics {
        for found in &topic.partitions {
            check(found.error_code)?;
            if found.start_offset >= 0 {
                let offset = SourceOffset {
                    offset: found.start_offset,
                    metadata: String::new(),
                    lag: (found.lag >= 0).then_some(found.lag),
                    has_pending_dead_letters: pending_dead_letters(&found.unknown) > 0,
                };
                offsets
                    .insert(TopicPartition::new(&*topic.topic_name, found.partition_index), offset);
            }
        }
    }
    Ok(offsets)
}
