//! Finds the offset at which a log's records have a given age.

use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_replicas::partition::PartitionRef;
use broker_tier::RemoteOffsetQuery;
use engine::Offset;
use storage::TimestampQuery;
use wire::ErrorCode;
use world::tasks::{Pool, blocking};

use super::SharePartitions;

impl SharePartitions {
    /// Returns the offset of the first record that is at most `age` old.
    pub(super) async fn first_younger_than(
        &self,
        log: &PartitionRef,
        age: Duration,
    ) -> Result<Option<Offset>, ErrorCode> {
        let node = &self.replicas.node;
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        let query = TimestampQuery::AtOrAfter(node.now().wall_ms.saturating_sub(age_ms).max(0));
        let id = log.borrow().id();
        let offsets = log.borrow().offsets();
        let (local, tier) = log.borrow().search_timestamp(query);
        if let Some(tier) = tier {
            let remote = RemoteOffsetQuery {
                tier,
                query,
                start: offsets.start,
                local_start: offsets.local_start,
            };
            if let Some(found) =
                self.tiers.reader.search(id, remote).await.map_err(|error| error.code())?
            {
                return Ok(Some(found.offset));
            }
        }
        let found = blocking(&*node.world.tasks, Pool::Read, move || local.run()).await;
        Ok(found.map_err(|error| error.code())?.map(|it| it.offset))
    }
}
