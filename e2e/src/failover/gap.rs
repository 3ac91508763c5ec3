//! Measures gaps between consecutive acknowledgements of a partition.

use std::collections::BTreeMap;

use crate::history::HistoryEvent;
use crate::process::TimedEvent;

/// The acknowledgement times of each partition, in Unix microseconds.
#[derive(Default)]
pub struct AckTimeline {
    acked: BTreeMap<i32, Vec<i64>>,
    failed: Vec<String>,
}

impl AckTimeline {
    /// Adds a producer's events.
    pub fn record(&mut self, events: impl IntoIterator<Item = TimedEvent<HistoryEvent>>) {
        for timed in events {
            match timed.event {
                HistoryEvent::Acked { at, partition, .. } => {
                    self.acked.entry(partition).or_default().push(at);
                }
                HistoryEvent::Failed { partition, number, error } => {
                    self.failed.push(format!("record {number} of partition {partition}: {error}"));
                }
                _ => {}
            }
        }
    }

    /// Returns the records that the client failed to deliver.
    pub fn failed(&self) -> &[String] {
        &self.failed
    }

    /// Returns the oldest of the latest acknowledgements of `partitions`, or `None` until each has
    /// one.
    pub fn last_ack(&self, partitions: &[i32]) -> Option<i64> {
        partitions.iter().map(|id| self.acked.get(id)?.last().copied()).min().flatten()
    }

    /// Returns the longest gap in `partitions` that ended after `from` and no later than `to`, with
    /// its partition.
    pub fn longest_gap(&self, partitions: &[i32], from: i64, to: i64) -> Option<(i64, i32)> {
        let longest_of = |id: &i32| {
            let acked = self.acked.get(id)?;
            let gaps = acked.windows(2).filter(|pair| pair[1] > from && pair[1] <= to);
            Some((gaps.map(|pair| pair[1] - pair[0]).max()?, *id))
        };
        partitions.iter().filter_map(longest_of).max()
    }

    /// Drops all acknowledgements except the latest of each partition.
    pub fn trim(&mut self) {
        for acked in self.acked.values_mut() {
            acked.drain(..acked.len().saturating_sub(1));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    fn timeline(acked: &[(i32, i64)]) -> AckTimeline {
        let mut timeline = AckTimeline::default();
        timeline.record(acked.iter().map(|(partition, at)| TimedEvent {
            at: Instant::now(),
            event: HistoryEvent::Acked {
                at: *at,
                partition: *partition,
                number: 0,
                offset: 0,
                latency_us: 0,
            },
        }));
        timeline
    }

    #[test]
    fn gap_spans_consecutive_acknowledgements() {
        let timeline = timeline(&[(0, 10), (0, 90), (0, 400), (0, 410), (1, 95), (1, 120), (2, 5)]);
        assert_eq!(timeline.longest_gap(&[0, 1], 100, 500), Some((310, 0)));
        assert_eq!(timeline.longest_gap(&[1], 100, 500), Some((25, 1)));
        assert_eq!(timeline.longest_gap(&[0], 10, 100), Some((80, 0)));
    }

    #[test]
    fn last_ack_requires_every_partition() {
        let timeline = timeline(&[(0, 10), (0, 90), (1, 40)]);
        assert_eq!(timeline.last_ack(&[0, 1]), Some(40));
        assert_eq!(timeline.last_ack(&[0, 1, 2]), None);
        assert_eq!(timeline.longest_gap(&[2], 0, 100), None);
    }

    #[test]
    fn trim_keeps_the_latest_acknowledgement() {
        let mut timeline = timeline(&[(0, 10), (0, 90)]);
        timeline.trim();
        timeline.record([TimedEvent {
            at: Instant::now(),
            event: HistoryEvent::Acked {
                at: 100,
                partition: 0,
                number: 1,
                offset: 1,
                latency_us: 0,
            },
        }]);
        assert_eq!(timeline.longest_gap(&[0], 95, 200), Some((10, 0)));
    }
}
