//! Measures how far a mirror is behind. Record timestamps are not used, because producers choose them.

use std::collections::VecDeque;
use std::time::Duration;

use crate::{LeaderEpoch, Offset};

/// How many earlier ends of a source partition are remembered.
const SAMPLES_MAX: usize = 16;
/// The period over which the speed of a copy is measured.
const ESTIMATE_WINDOW: Duration = Duration::from_secs(30);

/// The progress of one partition. Times are wall-clock milliseconds.
#[derive(Clone, Debug)]
pub struct PartitionLag {
    /// The source's ends that were not reached yet, each with the last time at which it was seen.
    samples: VecDeque<(Offset, i64)>,
    /// The source's last known high watermark.
    pub source_end: Option<Offset>,
    /// The last known local high watermark.
    pub end: Option<Offset>,
    /// Everything that the source had at this time has been copied.
    pub complete_as_of_ms: Option<i64>,
    measured_since_ms: i64,
    is_source_deleted: bool,
    /// The epoch in which the local log was last shortened.
    truncation_epoch: Option<LeaderEpoch>,
}

impl PartitionLag {
    /// Starts to measure.
    pub fn new(now_ms: i64) -> Self {
        Self {
            samples: VecDeque::new(),
            source_end: None,
            end: None,
            complete_as_of_ms: None,
            measured_since_ms: now_ms,
            is_source_deleted: false,
            truncation_epoch: None,
        }
    }

    /// Records the source's high watermark.
    pub fn on_source_end(&mut self, end: Offset, now_ms: i64) {
        if self.is_source_deleted {
            *self = Self { truncation_epoch: self.truncation_epoch, ..Self::new(now_ms) };
        }
        self.add_sample(end, now_ms);
    }

    /// Records that the source lacks the topic. Until it returns, nothing after `local_end` is waited for.
    pub fn on_source_deleted(&mut self, local_end: Offset, now_ms: i64) {
        self.is_source_deleted = true;
        self.add_sample(local_end, now_ms);
    }

    /// Records when the local log was last shortened, which may have removed what was complete.
    pub fn on_truncation_epoch(&mut self, epoch: Option<LeaderEpoch>) {
        if std::mem::replace(&mut self.truncation_epoch, epoch) != epoch {
            self.complete_as_of_ms = None;
        }
    }

    /// Like `complete_as_of_ms`, but it also holds if the source undeletes its topic.
    pub fn confirmed_as_of_ms(&self) -> Option<i64> {
        if self.is_source_deleted { None } else { self.complete_as_of_ms }
    }

    fn add_sample(&mut self, end: Offset, now_ms: i64) {
        self.source_end = Some(end);
        self.samples.pop_back_if(|(last, _)| *last == end);
        if self.samples.len() == SAMPLES_MAX {
            // Drop the sample that is closest to its neighbors, so that the rest stay spread out.
            let span = |index: &usize| self.samples[index + 1].1 - self.samples[index - 1].1;
            self.samples.remove((1..SAMPLES_MAX - 1).min_by_key(span).unwrap_or(1));
        }
        self.samples.push_back((end, now_ms));
    }

    /// Records the local high watermark. It proves nothing unless the log `matches` the source's.
    pub fn on_end(&mut self, end: Offset, matches: bool) {
        self.end = Some(end);
        while let Some((_, seen_ms)) =
            self.samples.pop_front_if(|(offset, _)| matches && *offset <= end)
        {
            self.complete_as_of_ms = Some(seen_ms);
        }
    }

    /// How long ago the source had nothing that is missing here. It is at most the time measured.
    pub fn millis(&self, now_ms: i64) -> i64 {
        (now_ms - self.complete_as_of_ms.unwrap_or(self.measured_since_ms)).max(0)
    }

    /// The offsets that only the source has.
    pub fn records(&self) -> Option<i64> {
        Some((self.source_end? - self.end?).max(0))
    }
}

/// Estimates when a mirror will have caught up.
#[derive(Clone, Debug, Default)]
pub struct CatchUpEstimate(VecDeque<(Duration, i64)>);

impl CatchUpEstimate {
    /// Records the total lag at a monotonic time. Returns the time left, if the lag is shrinking.
    pub fn update(&mut self, lag: i64, now: Duration) -> Option<Duration> {
        // A sample from before a burst says nothing about the speed.
        self.0.retain(|(at, earlier)| *at + ESTIMATE_WINDOW > now && *earlier >= lag);
        self.0.push_back((now, lag));
        let (since, earlier) = self.0[0];
        match lag {
            0 => Some(Duration::ZERO),
            _ if earlier == lag => None,
            _ => {
                let seconds = (now - since).as_secs_f64() * lag as f64 / (earlier - lag) as f64;
                Duration::try_from_secs_f64(seconds).ok()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_in_time_follows_the_source_ends_that_were_reached() {
        let mut lag = PartitionLag::new(0);
        (1..=100).for_each(|second| lag.on_source_end(second * 10, second * 1000));
        lag.on_end(505, true);
        assert!((50_000..=65_000).contains(&lag.millis(100_000)), "{lag:?}");
        assert_eq!(lag.records(), Some(495));
        lag.on_source_end(1000, 200_000);
        lag.on_end(1000, true);
        assert_eq!(lag.millis(200_500), 500);
    }

    #[test]
    fn time_left_is_known_only_while_the_lag_shrinks() {
        let mut estimate = CatchUpEstimate::default();
        let mut update =
            |lag, at| estimate.update(lag, Duration::from_secs(at)).map(|it| it.as_secs());
        assert_eq!([update(100, 0), update(90, 1), update(500, 2)], [None, Some(9), None]);
    }

    #[test]
    fn a_deleted_source_or_a_shortened_log_proves_nothing() {
        let mut lag = PartitionLag::new(0);
        lag.on_source_deleted(2, 10);
        lag.on_end(2, true);
        assert_eq!((lag.millis(10), lag.confirmed_as_of_ms()), (0, None));
        lag.on_source_end(7, 20);
        lag.on_end(2, true);
        assert_eq!(lag.confirmed_as_of_ms(), None);
        lag.on_end(7, true);
        assert_eq!(lag.confirmed_as_of_ms(), Some(20));
        lag.on_truncation_epoch(Some(LeaderEpoch(1)));
        assert_eq!(lag.confirmed_as_of_ms(), None);
    }
}
