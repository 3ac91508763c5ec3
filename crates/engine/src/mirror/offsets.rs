//! Holds back the source's group offsets until the records that were written before them are copied.
//!
//! An application writes its output and then commits its input. If the commit arrived first, a
//! failover would skip that work. Nothing tells which topics a group writes, so it waits for all.

use std::collections::{BTreeMap, VecDeque};

use crate::{Offset, TopicPartition};

/// How many readings wait. A further one replaces the newest, so that the oldest is eventually released.
const READINGS_MAX: usize = 4;

/// A partition that is being copied, or is about to be.
#[derive(Clone, Copy, Debug, Default)]
pub struct Dependency {
    /// The source's high watermark, read after the newest offsets.
    pub source_end: Option<Offset>,
    /// The copy's high watermark.
    pub copied_end: Option<Offset>,
    /// The first offset of the copy's oldest open transaction.
    pub first_unstable: Option<Offset>,
}

type Dependencies = BTreeMap<TopicPartition, Dependency>;

struct Reading<T> {
    offsets: T,
    /// The ends that the copy must reach. A later reading fills in those that are unknown.
    ends: BTreeMap<TopicPartition, Option<Offset>>,
}

impl<T> Reading<T> {
    /// Returns a partition that lacks records. One that has stopped or was promoted is no dependency.
    fn first_behind<'a>(&'a self, current: &Dependencies) -> Option<&'a TopicPartition> {
        let is_behind = |name: &TopicPartition, end: Option<Offset>| match (current.get(name), end)
        {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(dependency), Some(end)) => dependency.copied_end.unwrap_or(0) < end,
        };
        self.ends.iter().find(|(name, end)| is_behind(name, **end)).map(|(name, _)| name)
    }

    fn has_open_transaction(&self, current: &Dependencies) -> bool {
        self.ends.iter().any(|(name, end)| {
            let first = current.get(name).and_then(|dependency| dependency.first_unstable);
            first.is_some() && first < *end
        })
    }
}

/// Readings of the source's offsets, oldest first.
pub struct HeldOffsets<T> {
    readings: VecDeque<Reading<T>>,
}

impl<T> Default for HeldOffsets<T> {
    fn default() -> Self {
        Self { readings: VecDeque::new() }
    }
}

impl<T> HeldOffsets<T> {
    /// Adds offsets that were read before the source's ends in `current`.
    pub fn push(&mut self, offsets: T, current: &Dependencies) {
        for (name, end) in self.readings.iter_mut().flat_map(|reading| &mut reading.ends) {
            // A source that has lost records may never get back to its earlier end.
            let latest = current.get(name).and_then(|dependency| dependency.source_end);
            *end = [*end, latest].into_iter().flatten().min();
        }
        self.readings.truncate(READINGS_MAX - 1);
        let ends = current.iter().map(|(name, dependency)| (name.clone(), dependency.source_end));
        self.readings.push_back(Reading { offsets, ends: ends.collect() });
    }

    /// Returns the newest offsets that may be stored, and drops the older ones. `is_covered` tells
    /// whether other mirrors have what was written before them.
    pub fn release(
        &mut self,
        current: &Dependencies,
        is_covered: impl Fn(&T) -> bool,
    ) -> Option<T> {
        let mut index = self.readings.iter().rposition(|reading| {
            is_covered(&reading.offsets) && reading.first_behind(current).is_none()
        })?;
        // A transaction's offsets can appear just before its other markers, so they wait one more round.
        if self.readings[index].has_open_transaction(current) {
            index = index.checked_sub(1)?;
        }
        self.readings.drain(..=index).next_back().map(|reading| reading.offsets)
    }

    /// Returns a partition that the oldest reading waits for.
    pub fn awaited(&self, current: &Dependencies) -> Option<&TopicPartition> {
        self.readings.front()?.first_behind(current)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn output(
        source_end: Option<Offset>,
        copied_end: Offset,
        first_unstable: Option<Offset>,
    ) -> Dependencies {
        let dependency = Dependency { source_end, copied_end: Some(copied_end), first_unstable };
        [(TopicPartition::new("output", 0), dependency)].into()
    }

    #[test]
    fn offsets_never_overtake_their_output_and_keep_arriving() {
        for seed in 1..200_i64 {
            let mut held = HeldOffsets::default();
            let mut released = 0;
            let lag = seed % 20;
            for written in 1..100 {
                let is_read = (written * seed) % 7 != 1;
                let current = output(is_read.then_some(written), written - lag, None);
                held.push(written, &current);
                if let Some(committed) = held.release(&current, |_| true) {
                    assert!((released + 1..=written - lag).contains(&committed), "seed {seed}");
                    released = committed;
                }
            }
            assert!(released >= 95 - 2 * lag, "seed {seed}: {released}");
        }
    }

    #[test]
    fn an_open_transaction_delays_offsets_by_one_round_and_a_stopped_partition_not_at_all() {
        let mut held = HeldOffsets::default();
        let open = output(Some(5), 5, Some(3));
        for (reading, expected) in [(1, None), (2, Some(1))] {
            held.push(reading, &open);
            assert_eq!(held.release(&open, |_| true), expected);
        }
        held.push(3, &output(Some(9), 5, None));
        assert_eq!(held.release(&Dependencies::new(), |_| true), Some(3));
    }
}
