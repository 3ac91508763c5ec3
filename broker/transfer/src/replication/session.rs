//! The client side of a fetch session (KIP-227). The first request lists all partitions, and later
//! ones only the changes.

use std::collections::BTreeMap;

use broker_base::ids::PartitionId;
use engine::fetch_session::PartitionFetch;
use wire::fetch::request::{FetchPartition, FetchTopic, ForgottenTopic};
use wire::{FetchResponse, Tag, TaggedFields, Uuid};

/// An offset that no fetch uses, so that the partition counts as changed.
const INVALID_OFFSET: i64 = -1;

/// The partitions and fetch parameters that the leader has cached for this fetcher.
#[derive(Default)]
pub struct FetchSessionClient {
    id: i32,
    epoch: i32,
    partitions: BTreeMap<PartitionId, PartitionFetch>,
}

/// The session fields of a Fetch request.
pub struct SessionUpdate {
    pub session_id: i32,
    pub session_epoch: i32,
    pub topics: Vec<FetchTopic>,
    pub forgotten: Vec<ForgottenTopic>,
}

impl FetchSessionClient {
    /// Whether the leader has no session yet, so that the next request must be a full fetch.
    pub fn is_new(&self) -> bool {
        self.epoch == 0
    }

    /// Whether the session would contain any partition after applying `changes`.
    pub fn has_partitions_after(
        &self,
        changes: &BTreeMap<PartitionId, Option<PartitionFetch>>,
    ) -> bool {
        changes.values().any(Option::is_some)
            || self.partitions.keys().any(|id| !changes.contains_key(id))
    }

    /// Applies `changes` and returns the fields that report them to the leader. `None` removes a
    /// partition.
    pub fn update(
        &mut self,
        changes: BTreeMap<PartitionId, Option<PartitionFetch>>,
    ) -> SessionUpdate {
        let mut topics: Vec<FetchTopic> = Vec::new();
        let mut forgotten: Vec<ForgottenTopic> = Vec::new();
        for (id, change) in changes {
            let Some(params) = change else {
                if self.partitions.remove(&id).is_some() {
                    match forgotten.last_mut() {
                        Some(topic) if topic.topic_id == id.topic => {
                            topic.partitions.push(id.index);
                        }
                        _ => forgotten.push(ForgottenTopic {
                            topic_id: id.topic,
                            partitions: vec![id.index],
                            ..Default::default()
                        }),
                    }
                }
                continue;
            };
            if self.partitions.insert(id, params) == Some(params) {
                continue;
            }
            let partition = FetchPartition {
                partition: id.index,
                current_leader_epoch: params.current_leader_epoch,
                fetch_offset: params.fetch_offset,
                last_fetched_epoch: params.last_fetched_epoch,
                log_start_offset: params.log_start_offset,
                partition_max_bytes: params.max_bytes,
                unknown: match params.unsynced_from {
                    Some(offset) => TaggedFields::with(Tag::UnsyncedFrom, |it| it.i64(offset)),
                    None => TaggedFields::EMPTY,
                },
                ..Default::default()
            };
            match topics.last_mut() {
                Some(topic) if topic.topic_id == id.topic => topic.partitions.push(partition),
                _ => topics.push(FetchTopic {
                    topic_id: id.topic,
                    partitions: vec![partition],
                    ..Default::default()
                }),
            }
        }
        SessionUpdate { session_id: self.id, session_epoch: self.epoch, topics, forgotten }
    }

    /// Returns the parameters with which the leader is serving a partition.
    pub fn params(&self, id: PartitionId) -> Option<&PartitionFetch> {
        self.partitions.get(&id)
    }

    /// Handles a response. A top-level error ends the session, and the next request creates a new
    /// one.
    pub fn on_response(&mut self, response: &FetchResponse) {
        if response.error_code != 0 || response.session_id == 0 {
            *self = Self::default();
            return;
        }
        self.id = response.session_id;
        self.epoch = if self.epoch == i32::MAX { 1 } else { self.epoch + 1 };
        // Invalidate failed partitions, so that the next request either lists them again or removes
        // them.
        for topic in &response.responses {
            for partition in topic.partitions.iter().filter(|it| it.error_code != 0) {
                let id = partition_id(topic.topic_id, partition.partition_index);
                if let Some(params) = self.partitions.get_mut(&id) {
                    params.fetch_offset = INVALID_OFFSET;
                }
            }
        }
    }
}

pub fn partition_id(topic: Uuid, index: i32) -> PartitionId {
    PartitionId { topic, index }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use broker_base::ids::PartitionId;
    use engine::fetch_session::PartitionFetch;
    use wire::fetch::response::{FetchableTopicResponse, PartitionData};
    use wire::{FetchResponse, Uuid};

    use super::{FetchSessionClient, SessionUpdate, partition_id};

    fn changes(partitions: &[(i32, Option<i64>)]) -> BTreeMap<PartitionId, Option<PartitionFetch>> {
        let params = |fetch_offset| PartitionFetch {
            fetch_offset,
            max_bytes: 10,
            current_leader_epoch: 1,
            last_fetched_epoch: 1,
            log_start_offset: 0,
            unsynced_from: None,
        };
        partitions
            .iter()
            .map(|(index, offset)| (partition_id(Uuid([7; 16]), *index), offset.map(params)))
            .collect()
    }

    fn summarize(update: &SessionUpdate) -> (i32, i32, Vec<i32>, Vec<i32>) {
        let requested = update.topics.iter().flat_map(|topic| &topic.partitions);
        let forgotten = update.forgotten.iter().flat_map(|topic| topic.partitions.clone());
        let requested = requested.map(|partition| partition.partition).collect();
        (update.session_id, update.session_epoch, requested, forgotten.collect())
    }

    fn response_with(session_id: i32, failed: &[i32]) -> FetchResponse {
        let partitions = failed.iter().map(|index| PartitionData {
            partition_index: *index,
            error_code: 6,
            ..Default::default()
        });
        FetchResponse {
            session_id,
            responses: vec![FetchableTopicResponse {
                topic_id: Uuid([7; 16]),
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    #[test]
    fn only_changes_are_sent() {
        let mut session = FetchSessionClient::default();
        assert!(session.is_new());
        let first = session.update(changes(&[(0, Some(5)), (1, Some(5)), (2, None)]));
        assert_eq!(summarize(&first), (0, 0, vec![0, 1], vec![]));
        session.on_response(&response_with(33, &[]));
        assert!(!session.is_new());
        assert_eq!(summarize(&session.update(changes(&[(1, Some(6))]))), (33, 1, vec![1], vec![]));
        session.on_response(&response_with(33, &[]));
        let other = session.update(changes(&[(0, None), (1, Some(6)), (2, Some(0))]));
        assert_eq!(summarize(&other), (33, 2, vec![2], vec![0]));
        session.on_response(&response_with(33, &[1]));
        let again = summarize(&session.update(changes(&[(1, Some(6))])));
        assert_eq!(again, (33, 3, vec![1], vec![]), "a failed partition is sent again");
        session.on_response(&response_with(33, &[1]));
        assert_eq!(summarize(&session.update(changes(&[(1, None)]))), (33, 4, vec![], vec![1]));
    }

    #[test]
    fn empty_session_is_not_fetched() {
        let mut session = FetchSessionClient::default();
        assert!(!session.has_partitions_after(&changes(&[(0, None)])));
        assert!(session.has_partitions_after(&changes(&[(0, None), (1, Some(5))])));
        let _full = session.update(changes(&[(0, Some(5)), (1, Some(5))]));
        assert!(session.has_partitions_after(&changes(&[(0, None)])));
        assert!(!session.has_partitions_after(&changes(&[(0, None), (1, None)])));
    }

    #[test]
    fn lost_session_causes_a_full_fetch() {
        let mut session = FetchSessionClient::default();
        let _full = session.update(changes(&[(0, Some(5))]));
        session.on_response(&response_with(33, &[]));
        let _empty = session.update(changes(&[]));
        session.on_response(&FetchResponse { error_code: 70, ..Default::default() });
        assert!(session.is_new());
        assert_eq!(summarize(&session.update(changes(&[(0, Some(5))]))), (0, 0, vec![0], vec![]));
    }
}
