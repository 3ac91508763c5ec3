//! Measures how much of a follower's fetches reduces its lag. Only that part waits for the disk's scheduler, so the
//! follower catches up however fast producers write.

use std::collections::BTreeMap;

use wire::record::Batches;
use wire::{FetchResponse, Uuid};

/// The last high watermark that the leader has reported for each partition.
#[derive(Default)]
pub(super) struct CatchUpMeter(BTreeMap<(Uuid, i32), i64>);

impl CatchUpMeter {
    /// Returns the bytes of a response beyond what producers have written since the previous one.
    pub(super) fn backlog_bytes(&mut self, response: &FetchResponse) -> u64 {
        let mut bytes = 0;
        let mut fetched = 0;
        let mut produced = 0;
        for topic in &response.responses {
            for data in topic.partitions.iter().filter(|it| it.error_code == 0) {
                let previous =
                    self.0.insert((topic.topic_id, data.partition_index), data.high_watermark);
                produced += previous.map_or(0, |it| data.high_watermark.saturating_sub(it).max(0));
                for chunk in data.records.iter().flat_map(wire::Records::chunks) {
                    bytes += chunk.len();
                    let batches = Batches::new(chunk).map_while(Result::ok);
                    fetched +=
                        batches.map(|it| i64::from(it.header().last_offset_delta) + 1).sum::<i64>();
                }
            }
        }
        backlog_part(bytes, fetched, produced)
    }
}

/// `fetched` and `produced` are numbers of offsets.
fn backlog_part(bytes: usize, fetched: i64, produced: i64) -> u64 {
    if fetched <= produced {
        return 0;
    }
    (bytes as f64 * (fetched - produced) as f64 / fetched as f64) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeping_up_with_producers_is_not_charged() {
        let offsets = [(100, 0), (100, 75), (100, 100), (100, 500), (0, 0)];
        let charged = offsets.map(|(fetched, produced)| backlog_part(4000, fetched, produced));
        assert_eq!(charged, [4000, 1000, 0, 0, 0]);
    }
}
