//! Finds out where a topic's keys are, and which partitioner has placed them.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use client::Admin;
use client::partitioner::Partitioner;

use crate::Error;
use crate::reader::{Order, Query, Reader};

const SAMPLE_RECORDS: usize = 100;
const SAMPLE_PARTITIONS: usize = 8;
const SAMPLE_TIME: Duration = Duration::from_secs(3);
/// A match must be less likely than one in this many to be chance.
const ODDS_MIN: u64 = 1000;

/// Where a topic's newest keys are.
#[derive(Debug, Default)]
pub struct KeySample {
    /// Keys with their partitions.
    keys: BTreeSet<(Bytes, i32)>,
    /// The partitioner that has placed them, if it is clearly not Java's.
    pub foreign_partitioner: Option<Partitioner>,
}

impl KeySample {
    /// Reads the topic's newest records. The sample is empty if that fails or takes too long.
    pub async fn read(admin: &Admin, topic: &str) -> Self {
        match admin.cluster().world().clock.timeout(SAMPLE_TIME, sample(admin, topic)).await {
            Some(Ok((keys, partitions))) => {
                Self { foreign_partitioner: judge(&keys, partitions), keys }
            }
            Some(Err(_)) | None => Self::default(),
        }
    }

    /// Returns a partition that has the key, unless the key was also seen in `expected`.
    pub fn other_partition(&self, key: &[u8], expected: u32) -> Option<i32> {
        let seen: Vec<i32> =
            self.keys.iter().filter(|(it, _)| it == key).map(|(_, at)| *at).collect();
        let is_expected = seen.iter().any(|at| u32::try_from(*at) == Ok(expected));
        if is_expected { None } else { seen.first().copied() }
    }
}

/// Returns keys with their partitions, and the number of partitions.
async fn sample(admin: &Admin, topic: &str) -> Result<(BTreeSet<(Bytes, i32)>, u32), Error> {
    let memory = Rc::default();
    let all = Reader::open(admin, &memory, topic, Query::default()).await?;
    let filled = all.unread().filter(|(_, offsets)| !offsets.is_empty());
    let partitions: Vec<_> = filled.map(|(it, _)| it.partition).take(SAMPLE_PARTITIONS).collect();
    let mut keys = BTreeSet::new();
    if !partitions.is_empty() {
        let query = Query { partitions, order: Order::Newest, may_skip: true, ..Query::default() };
        let step = Reader::open(admin, &memory, topic, query).await?.step(SAMPLE_RECORDS).await?;
        // A tombstone may itself have been sent to the wrong partition, so it is no evidence.
        let records = step.records.into_iter().map(|it| it.record).filter(|it| it.value.is_some());
        // A copy does not keep its whole batch in memory.
        let copied = |key: Bytes| Bytes::copy_from_slice(&key);
        keys.extend(records.filter_map(|it| Some((copied(it.key?), it.partition))));
    }
    Ok((keys, all.unread().count() as u32))
}

fn judge(keys: &BTreeSet<(Bytes, i32)>, partitions: u32) -> Option<Partitioner> {
    let matches = |partitioner: Partitioner| {
        keys.iter()
            .filter(|(key, at)| partitioner.partition(key, partitions) == u32::try_from(*at).ok())
            .count()
    };
    let explains_most = |partitioner| 10 * matches(partitioner) >= 9 * keys.len();
    let is_beyond_chance =
        |partitioner| u64::from(partitions).saturating_pow(matches(partitioner) as u32) >= ODDS_MIN;
    let found = Partitioner::ALL.into_iter().map(|(_, it)| it).find(|it| explains_most(*it))?;
    (found != Partitioner::Java && is_beyond_chance(found)).then_some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partitioner_is_recognized_from_enough_keys() {
        let placed = |partitioner: Partitioner, count| {
            let keys = (0..count).map(|n| Bytes::from(format!("user-{n}")));
            keys.map(|key| (key.clone(), partitioner.partition(&key, 6).unwrap() as i32)).collect()
        };
        for other in [Partitioner::Librdkafka, Partitioner::KafkaGo] {
            assert_eq!(judge(&placed(other, 20), 6), Some(other));
            assert_eq!(judge(&placed(other, 2), 6), None);
            // After partitions were added, no partitioner explains where the older keys are.
            assert_eq!(judge(&placed(other, 20), 7), None);
        }
        assert_eq!(judge(&placed(Partitioner::Java, 20), 6), None);
        assert_eq!(judge(&BTreeSet::new(), 6), None);
    }
}
