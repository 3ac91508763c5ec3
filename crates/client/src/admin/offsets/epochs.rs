//! Finds where leader epochs end, which shows whether a log was truncated before a position (KIP-320).

use std::collections::BTreeMap;

use wire::OffsetForLeaderEpochRequest;
use wire::offset_for_leader_epoch::request::{OffsetForLeaderPartition, OffsetForLeaderTopic};

use crate::{Admin, Error, TopicPartition};

impl Admin {
    /// Returns the offset after the last record of each partition's given epoch, or of an earlier one.
    /// Omits the partitions whose leader does not know it.
    pub async fn epoch_end_offsets(
        &self,
        epochs: &BTreeMap<TopicPartition, i32>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        if epochs.is_empty() {
            return Ok(BTreeMap::new());
        }
        self.cluster.retry(async || self.epoch_end_offsets_once(epochs).await).await
    }

    async fn epoch_end_offsets_once(
        &self,
        epochs: &BTreeMap<TopicPartition, i32>,
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut ends = BTreeMap::new();
        for (leader, led) in self.by_leader(epochs.keys()).await? {
            let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
            for it in &led {
                let query = OffsetForLeaderPartition {
                    partition: it.partition,
                    leader_epoch: epochs[it],
                    ..Default::default()
                };
                topics.entry(&it.topic).or_default().push(query);
            }
            let topics = topics.into_iter().map(|(name, partitions)| OffsetForLeaderTopic {
                topic: name.into(),
                partitions,
                ..Default::default()
            });
            let request = OffsetForLeaderEpochRequest {
                replica_id: super::CONSUMER_REPLICA_ID,
                topics: topics.collect(),
                ..Default::default()
            };
            for topic in self.cluster.send_to_broker(leader, &request).await?.topics {
                for found in topic.partitions {
                    let partition = TopicPartition::new(&*topic.topic, found.partition);
                    Error::check(found.error_code, || partition.to_string(), None)?;
                    if found.end_offset >= 0 {
                        ends.insert(partition, found.end_offset);
                    }
                }
            }
        }
        Ok(ends)
    }
}
