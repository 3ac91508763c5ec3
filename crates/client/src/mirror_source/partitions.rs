//! Asks the leaders of the source's partitions for offsets and epochs, all at once.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::offset_for_leader_epoch::request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use wire::{ErrorCode, ListOffsetsRequest, OffsetForLeaderEpochRequest};

use super::{MirrorSource, check, no_result};
use crate::admin::offsets::CONSUMER_REPLICA_ID;
use crate::{ClusterMetadata, Error, TopicPartition};

/// A result for each requested partition.
pub type ByPartition<T> = BTreeMap<TopicPartition, Result<T, Error>>;

/// An offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// The log start offset.
    Start,
    /// The last stable offset.
    LastStable,
    HighWatermark,
    /// The first record from this time on; -1 if there is none.
    Since(i64),
}

/// The largest epoch of a log that is not above the requested one. Both fields are -1 if it is unknown.
#[derive(Clone, Copy, Debug)]
pub struct EpochEnd {
    pub epoch: i32,
    /// The offset after its records.
    pub end: i64,
}

#[derive(Clone, Copy)]
struct LedPartition<'a> {
    name: &'a TopicPartition,
    leader_epoch: i32,
}

fn by_topic<'a, 'b>(led: &'a [LedPartition<'b>]) -> impl Iterator<Item = &'a [LedPartition<'b>]> {
    led.chunk_by(|one, next| one.name.topic == next.name.topic)
}

async fn ask_leaders<'a, T>(
    metadata: &ClusterMetadata,
    partitions: impl Iterator<Item = &'a TopicPartition>,
    ask: impl AsyncFn(i32, &[LedPartition<'a>]) -> Result<ByPartition<T>, Error>,
) -> ByPartition<T> {
    let mut by_leader: BTreeMap<Option<i32>, Vec<LedPartition<'_>>> = BTreeMap::new();
    for name in partitions {
        let state = metadata
            .topics
            .get(&name.topic)
            .and_then(|topic| topic.partitions.get(&name.partition));
        let leader_epoch = state.map_or(-1, |state| state.leader_epoch);
        by_leader
            .entry(state.and_then(|state| state.leader))
            .or_default()
            .push(LedPartition { name, leader_epoch });
    }
    let responses = by_leader.iter().map(async |(leader, led)| match leader {
        Some(leader) => ask(*leader, led).await,
        None => Err(Error::refused("the source", ErrorCode::LeaderNotAvailable)),
    });
    let mut results = ByPartition::new();
    for (led, mut response) in by_leader.values().zip(join_all(responses).await) {
        for partition in led {
            let result = match &mut response {
                Ok(found) => found.remove(partition.name).unwrap_or_else(|| Err(no_result())),
                Err(error) => Err(error.clone()),
            };
            results.insert(partition.name.clone(), result);
        }
    }
    results
}

impl MirrorSource {
    /// Looks up an offset in each partition, at the leaders in `metadata`.
    pub async fn list_offsets(
        &self,
        metadata: &ClusterMetadata,
        partitions: &BTreeSet<TopicPartition>,
        position: Position,
    ) -> ByPartition<i64> {
        let timestamp = match position {
            Position::Start => -2,
            Position::LastStable | Position::HighWatermark => -1,
            Position::Since(ms) => ms.max(0),
        };
        let ask = async |leader, led: &[LedPartition<'_>]| {
            let partition = |led: &LedPartition<'_>| ListOffsetsPartition {
                partition_index: led.name.partition,
                current_leader_epoch: led.leader_epoch,
                timestamp,
                ..Default::default()
            };
            let topics = by_topic(led).map(|led| ListOffsetsTopic {
                name: led[0].name.topic.as_str().into(),
                partitions: led.iter().map(partition).collect(),
                ..Default::default()
            });
            let isolation_level = i8::from(position == Position::LastStable);
            let request = ListOffsetsRequest {
                replica_id: CONSUMER_REPLICA_ID,
                isolation_level,
                topics: topics.collect(),
                ..Default::default()
            };
            let mut results = ByPartition::new();
            for topic in self.cluster.send_to_broker(leader, &request).await?.topics {
                for found in topic.partitions {
                    let result = match check(found.error_code) {
                        Ok(()) if found.offset < 0 && timestamp < 0 => Err(no_result()),
                        result => result.map(|()| found.offset),
                    };
                    results
                        .insert(TopicPartition::new(&*topic.name, found.partition_index), result);
                }
            }
            Ok(results)
        };
        ask_leaders(metadata, partitions.iter(), ask).await
    }

    /// Looks up where a leader epoch ends in each partition.
    pub async fn epoch_ends(
        &self,
        metadata: &ClusterMetadata,
        epochs: &BTreeMap<TopicPartition, i32>,
    ) -> ByPartition<EpochEnd> {
        let ask = async |leader, led: &[LedPartition<'_>]| {
            let partition = |led: &LedPartition<'_>| OffsetForLeaderPartition {
                partition: led.name.partition,
                current_leader_epoch: led.leader_epoch,
                leader_epoch: epochs[led.name],
                ..Default::default()
            };
            let topics = by_topic(led).map(|led| OffsetForLeaderTopic {
                topic: led[0].name.topic.as_str().into(),
                partitions: led.iter().map(partition).collect(),
                ..Default::default()
            });
            let request = OffsetForLeaderEpochRequest {
                replica_id: CONSUMER_REPLICA_ID,
                topics: topics.collect(),
                ..Default::default()
            };
            let mut results = ByPartition::new();
            for topic in self.cluster.send_to_broker(leader, &request).await?.topics {
                for found in topic.partitions {
                    let end = EpochEnd { epoch: found.leader_epoch, end: found.end_offset };
                    results.insert(
                        TopicPartition::new(&*topic.topic, found.partition),
                        check(found.error_code).map(|()| end),
                    );
                }
            }
            Ok(results)
        };
        ask_leaders(metadata, epochs.keys(), ask).await
    }
}
