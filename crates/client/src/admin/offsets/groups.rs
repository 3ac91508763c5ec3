//! Fetches the committed offsets of several groups from one coordinator.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use wire::offset_fetch::request::OffsetFetchRequestGroup;
use wire::{OffsetFetchRequest, Str};

use super::{Admin, CommittedOffset};
use crate::admin::call::missing_result;
use crate::{Error, TopicPartition};

/// The first version of OffsetFetch with several groups.
const MULTI_GROUP_MIN_VERSION: i16 = 8;

type Offsets = BTreeMap<TopicPartition, CommittedOffset>;

/// Collects the offsets of a group. The old and the new layout of the response have the same fields.
macro_rules! offsets_of {
    ($group:expr, $result:expr) => {{
        Error::check($result.error_code, || format!("group {}", $group), None)?;
        let mut offsets = Offsets::new();
        for topic in &$result.topics {
            for found in &topic.partitions {
                let partition = TopicPartition::new(&*topic.name, found.partition_index);
                Error::check(found.error_code, || partition.to_string(), None)?;
                if found.committed_offset >= 0 {
                    let committed = CommittedOffset {
                        offset: found.committed_offset,
                        leader_epoch: found.committed_leader_epoch,
                        metadata: found.metadata.as_deref().unwrap_or("").to_owned(),
                    };
                    offsets.insert(partition, committed);
                }
            }
        }
        Ok(offsets)
    }};
}

impl Admin {
    /// Returns a result for each group, in their order, after one round trip.
    pub(crate) async fn fetch_offsets_at(
        &self,
        coordinator: i32,
        groups: &[&str],
    ) -> Result<Vec<Result<Offsets, Error>>, Error> {
        let connection = self.cluster.broker(coordinator).await?;
        let version = connection.version::<OffsetFetchRequest>(super::TOPIC_NAME_MAX_VERSION)?;
        let timeout = self.cluster.options().request_timeout;
        if version < MULTI_GROUP_MIN_VERSION {
            let fetches = groups.iter().map(async |group| {
                let request = OffsetFetchRequest {
                    group_id: Str::from(*group),
                    topics: None,
                    ..Default::default()
                };
                let response = connection.send_with_version(&request, version, timeout).await?;
                offsets_of!(group, response)
            });
            return Ok(join_all(fetches).await);
        }
        let all_topics = |group: &&str| OffsetFetchRequestGroup {
            group_id: Str::from(*group),
            topics: None,
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            groups: groups.iter().map(all_topics).collect(),
            ..Default::default()
        };
        let response = connection.send_with_version(&request, version, timeout).await?;
        let by_id: BTreeMap<&str, _> =
            response.groups.iter().map(|result| (&*result.group_id, result)).collect();
        let results = groups.iter().map(|group| {
            let result =
                by_id.get(group).ok_or_else(|| missing_result(&format!("group {group}")))?;
            offsets_of!(group, result)
        });
        Ok(results.collect())
    }
}
