//! Computes consumer lag. Performs no I/O.

use std::collections::BTreeMap;

use client::TopicPartition;
use crds::consumer_group::{GroupTopic, Lag, Trend};

use super::Position;

/// The maximum number of topics in a status.
const MAX_TOPICS: usize = 32;

impl Position {
    /// Returns the number of unread records; `None` without a committed offset. Records deleted by
    /// retention can no longer be read and do not count.
    pub fn lag(self) -> Option<i64> {
        if self.has_only_markers {
            return Some(0);
        }
        self.queue_lag
            .or(self.committed.map(|committed| (self.end - committed.max(self.start)).max(0)))
    }

    /// The lag without the jobs that wait on purpose.
    pub(super) fn due(self) -> Option<i64> {
        let lag = self.lag()?;
        Some(self.jobs.map_or(lag, |it| lag.min(it.ready + it.running + it.archiving)))
    }
}

/// Tracks when a group's committed offsets last changed. The reconciler keeps it in memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    committed: BTreeMap<TopicPartition, i64>,
    /// The jobs that workers have finished. One retry can hold the start offset meanwhile.
    finished: i64,
    progressed_ms: i64,
}

impl Progress {
    /// Starts from the time in the last status, so that an operator restart does not hide a stall.
    pub fn new(progressed_ms: i64) -> Self {
        Self { committed: BTreeMap::new(), finished: 0, progressed_ms }
    }

    /// Returns when a committed offset last changed; 0 if unknown.
    pub fn progressed_ms(&self) -> i64 {
        self.progressed_ms
    }

    /// Records the current offsets. Returns the last time at which a committed offset changed or
    /// the group had no lag.
    pub fn update(&mut self, positions: &BTreeMap<TopicPartition, Position>, now_ms: i64) -> i64 {
        let committed: BTreeMap<TopicPartition, i64> = positions
            .iter()
            .filter_map(|(partition, position)| {
                position.committed.map(|it| (partition.clone(), it))
            })
            .collect();
        let is_first_update = self.committed.is_empty() && self.progressed_ms > 0;
        let is_caught_up = positions.values().all(|position| position.due().unwrap_or(0) == 0);
        let totals = positions.values().filter_map(|it| it.jobs).map(|it| it.totals);
        let finished = totals.map(|it| it.finished() - it.expired.count).sum();
        let has_moved = committed != self.committed || finished > self.finished;
        self.finished = finished;
        if is_caught_up || (has_moved && !is_first_update) {
            self.progressed_ms = now_ms;
        }
        self.committed = committed;
        self.progressed_ms
    }
}

/// Returns the lag across all partitions, and the topics with the largest lag. `previous_total` is
/// the total in the last status.
pub fn summarize_lag(
    positions: &BTreeMap<TopicPartition, Position>,
    previous_total: Option<i64>,
) -> (Lag, Vec<GroupTopic>) {
    let mut lag = Lag::default();
    let mut topics: BTreeMap<&str, GroupTopic> = BTreeMap::new();
    for (partition, position) in positions {
        let topic = topics.entry(&partition.topic).or_default();
        topic.name.clone_from(&partition.topic);
        topic.partitions += 1;
        let Some(records) = position.lag() else {
            lag.uncommitted += 1;
            continue;
        };
        topic.committed_partitions += 1;
        topic.lag = topic.lag.saturating_add(records);
        lag.total = lag.total.saturating_add(records);
        if records > lag.max {
            lag.max = records;
            lag.max_partition = Some(partition.to_string());
        }
    }
    lag.trend = match previous_total {
        Some(previous_total) if lag.total > previous_total => Trend::Growing,
        Some(previous_total) if lag.total < previous_total => Trend::Draining,
        Some(_) | None => Trend::Flat,
    };
    let mut topics: Vec<GroupTopic> = topics.into_values().collect();
    topics.sort_by(|a, b| b.lag.cmp(&a.lag).then_with(|| a.name.cmp(&b.name)));
    topics.truncate(MAX_TOPICS);
    (lag, topics)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position_of(start: i64, end: i64, committed: Option<i64>) -> Position {
        Position { start, end, committed, has_only_markers: false, queue_lag: None, jobs: None }
    }

    #[test]
    fn lag_counts_only_retained_records() {
        assert_eq!(position_of(0, 10, Some(4)).lag(), Some(6));
        assert_eq!(position_of(8, 10, Some(4)).lag(), Some(2), "retention deleted 4 to 7");
        assert_eq!(position_of(0, 10, Some(12)).lag(), Some(0), "the log was truncated");
        assert_eq!(position_of(0, 10, None).lag(), None);
    }

    #[test]
    fn summary_names_the_worst_partition_and_counts_uncommitted_ones() {
        let positions = BTreeMap::from([
            (TopicPartition::new("a", 0), position_of(0, 10, Some(10))),
            (TopicPartition::new("a", 1), position_of(0, 10, Some(3))),
            (TopicPartition::new("b", 0), position_of(0, 5, None)),
        ]);
        let (lag, topics) = summarize_lag(&positions, Some(20));
        assert_eq!((lag.total, lag.max, lag.uncommitted), (7, 7, 1));
        assert_eq!(lag.max_partition.as_deref(), Some("a-1"));
        assert_eq!(lag.trend, Trend::Draining);
        assert_eq!(topics[0].name, "a");
        assert_eq!((topics[0].partitions, topics[0].committed_partitions), (2, 2));
    }

    #[test]
    fn a_queue_is_stalled_only_if_due_jobs_are_not_finished() {
        let mut progress = Progress::default();
        for (ready, accepted, now_ms, expected) in
            [(0, 0, 1, 1), (0, 0, 2, 2), (3, 0, 3, 2), (3, 1, 4, 4)]
        {
            let mut jobs = client::admin::JobCounts { ready, retrying: 1, ..Default::default() };
            jobs.totals.accepted = accepted;
            let position = Position { jobs: Some(jobs), ..position_of(0, 10, Some(0)) };
            assert_eq!(
                progress.update(&[(TopicPartition::new("a", 0), position)].into(), now_ms),
                expected
            );
        }
    }

    #[test]
    fn progress_time_is_the_last_commit_or_zero_lag() {
        let mut progress = Progress::default();
        let positions = |committed, end| {
            BTreeMap::from([(TopicPartition::new("a", 0), position_of(0, end, Some(committed)))])
        };
        assert_eq!(progress.update(&positions(1, 10), 100), 100);
        assert_eq!(progress.update(&positions(1, 20), 200), 100, "the log grew without a commit");
        assert_eq!(progress.update(&positions(2, 20), 300), 300);
        assert_eq!(progress.update(&positions(20, 20), 400), 400);
        assert_eq!(progress.update(&positions(20, 20), 500), 500, "zero lag is not a stall");
        let mut restarted = Progress::new(100);
        assert_eq!(
            restarted.update(&positions(1, 10), 900),
            100,
            "a restart does not reset the stall time"
        );
    }
}
