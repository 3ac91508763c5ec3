//! Paces the flushes of logs whose records are already durable in the journal.
//!
//! Each log is flushed within one cycle of being queued, and the flushes are spread evenly, so that they leave the disk
//! free for the journal. A cycle is shorter if the journal or the buffers would otherwise fill up.

use std::collections::VecDeque;
use std::time::Duration;

/// The length of a cycle at most.
pub const CYCLE: Duration = Duration::from_secs(30);
/// Without pressure, a log waits at least this share of a cycle.
const WAIT_MIN: f64 = 1.0 / 30.0;
/// How many times as fast a cycle runs when the buffers are full.
const FULL_BUFFERS_SPEED: f64 = 4.0;

/// What has happened since the last step.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The time.
    pub elapsed: Duration,
    /// The bytes appended to the journal, as a share of its maximum size.
    pub journaled: f64,
    /// The share of the buffers' memory that is now in use.
    pub buffered: f64,
}

impl Progress {
    fn cycles(self) -> f64 {
        let pressure = (2.0 * self.buffered - 1.0).clamp(0.0, 1.0);
        let by_time =
            self.elapsed.div_duration_f64(CYCLE) * (1.0 + pressure * (FULL_BUFFERS_SPEED - 1.0));
        by_time.max(2.0 * self.journaled)
    }
}

/// The logs that wait for their flush, oldest first.
#[derive(Debug)]
pub struct WritebackQueue<T> {
    /// Each log with the value of `cycles` when it was queued.
    logs: VecDeque<(f64, T)>,
    cycles: f64,
    /// The flushes that are due, of which a fraction carries over.
    credit: f64,
    /// The rate that any disk can afford. With few logs, it keeps their segments current.
    per_second_min: f64,
}

impl<T> WritebackQueue<T> {
    /// Creates an empty queue.
    pub fn new(per_second_min: f64) -> Self {
        Self { logs: VecDeque::new(), cycles: 0.0, credit: 0.0, per_second_min }
    }

    /// Adds a log.
    pub fn push(&mut self, log: T) {
        self.logs.push_back((self.cycles, log));
    }

    /// Whether no log waits.
    pub fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    /// Removes the logs to flush now.
    pub fn take_due(&mut self, progress: Progress) -> Vec<T> {
        let step = progress.cycles();
        // The lowest steady rate at which no log is late.
        let needed = (1_u32..).zip(&self.logs).map(|(count, (queued_at, _))| {
            f64::from(count) * step / (queued_at + 1.0 - self.cycles).max(step)
        });
        self.credit += needed.fold(self.per_second_min * progress.elapsed.as_secs_f64(), f64::max);
        self.cycles += step;
        let mut due = Vec::new();
        while self.credit >= 1.0
            && let Some((_, log)) =
                self.logs.pop_front_if(|(queued_at, _)| *queued_at + WAIT_MIN <= self.cycles)
        {
            self.credit -= 1.0;
            due.push(log);
        }
        self.credit = self.credit.min(1.0);
        due
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn logs_that_are_queued_together_are_flushed_evenly_and_in_time(count in 1..1000_u32, steps in 10..300_u32) {
            let mut queue = WritebackQueue::new(8.0);
            (0..count).for_each(|_| queue.push(0));
            let progress = Progress { elapsed: STEP, journaled: 0.5 / f64::from(steps), buffered: 0.0 };
            for now in 1..3 * steps {
                let due = queue.take_due(progress);
                prop_assert!(due.len() <= (count * 5 / 4 / steps + 2) as usize, "{} at once", due.len());
                due.iter().for_each(|_| queue.push(now));
                prop_assert!(queue.logs.iter().all(|(_, queued_at)| now - queued_at <= steps));
            }
        }
    }

    #[test]
    fn single_log_waits_a_second_and_less_if_memory_is_short() {
        for (buffered, expected) in [(0.5, 10..=11), (1.0, 3..=3)] {
            let mut queue = WritebackQueue::new(8.0);
            queue.push(());
            let progress = Progress { elapsed: STEP, journaled: 0.0, buffered };
            assert!(
                expected.contains(&(1..99).find(|_| !queue.take_due(progress).is_empty()).unwrap())
            );
        }
    }
}
