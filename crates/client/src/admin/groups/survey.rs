//! Reads many groups in a few round trips.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};

use super::kinds::positions;
use crate::admin::{Admin, GroupDescription, GroupKind, GroupListing, ShareOffset};
use crate::{Error, TopicPartition};

/// How many small requests are sent without waiting for the responses.
pub const REQUESTS_AT_ONCE: usize = 256;
const GROUPS_PER_REQUEST: usize = 500;

type Offsets = BTreeMap<TopicPartition, ShareOffset>;

/// A group and its offsets.
pub struct SurveyedGroup {
    /// Its state and members. An empty group's protocol is not read.
    pub description: GroupDescription,
    /// As from [`Admin::group_offsets`].
    pub offsets: Offsets,
}

impl Admin {
    /// Returns a result for each group, which is `None` if it was deleted after the listing.
    pub async fn survey_groups(
        &self,
        listed: &[GroupListing],
    ) -> Vec<Result<Option<SurveyedGroup>, Error>> {
        let mut committed = self.commits_by_coordinator(listed).await;
        let surveys =
            listed.iter().map(|group| Box::pin(self.survey(group, committed.remove(&*group.id))));
        stream::iter(surveys).buffered(REQUESTS_AT_ONCE).collect().await
    }

    /// Leaves out the groups that fail. They are read again one by one, with retries.
    async fn commits_by_coordinator<'a>(
        &self,
        listed: &'a [GroupListing],
    ) -> BTreeMap<&'a str, Offsets> {
        let mut by_coordinator: BTreeMap<i32, Vec<&str>> = BTreeMap::new();
        for group in listed.iter().filter(|it| it.kind != Some(GroupKind::Share)) {
            by_coordinator.entry(group.coordinator).or_default().push(&group.id);
        }
        let chunks = by_coordinator.iter().flat_map(|(coordinator, ids)| {
            ids.chunks(GROUPS_PER_REQUEST).map(|ids| (*coordinator, ids))
        });
        let responses = chunks
            .map(async |(coordinator, ids)| (ids, self.fetch_offsets_at(coordinator, ids).await));
        let mut committed = BTreeMap::new();
        for (ids, results) in join_all(responses).await {
            for (id, result) in ids.iter().zip(results.into_iter().flatten()) {
                if let Ok(offsets) = result {
                    committed.insert(*id, positions(offsets));
                }
            }
        }
        committed
    }

    async fn survey(
        &self,
        group: &GroupListing,
        committed: Option<Offsets>,
    ) -> Result<Option<SurveyedGroup>, Error> {
        self.cluster.remember_coordinator(&group.id, group.coordinator);
        let description = match group.kind {
            Some(kind) if group.state == "Empty" => Some(GroupDescription {
                kind,
                state: group.state.clone(),
                protocol_type: group.protocol_type.clone(),
                protocol: String::new(),
                coordinator: group.coordinator,
                members: Vec::new(),
            }),
            likely => self.describe_group_as(&group.id, likely).await?,
        };
        let Some(description) = description else { return Ok(None) };
        let offsets = match committed {
            Some(offsets) if description.kind != GroupKind::Share => offsets,
            _ => self.group_offsets(&group.id, description.kind).await?,
        };
        Ok(Some(SurveyedGroup { description, offsets }))
    }
}
