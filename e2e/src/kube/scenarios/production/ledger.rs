//! Compares what the applications were told with what a reader finds. Performs no I/O, and uses none of Klamm's code.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde::Deserialize;

pub(super) const ORDERS: &str = "shop.orders";
pub(super) const INVOICES: &str = "shop.invoices";
pub(super) const EVENTS: &str = "shop.events";
pub(super) const JOBS: &str = "shop.jobs";
pub(super) const DEAD_LETTERS: &str = "dlq.shop";
/// A record's key is its number modulo this.
const KEYS: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Action {
    /// The record was acknowledged, and its transaction has committed.
    Written,
    Done,
    Failed,
    Read,
}

/// A line of `shop.py`. Only a reader reports positions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct Entry {
    action: Action,
    topic: String,
    number: u64,
    partition: i32,
    offset: i64,
}

#[derive(Default)]
pub(super) struct Ledger {
    written: BTreeMap<String, BTreeSet<u64>>,
    done: BTreeSet<u64>,
    failed_at: BTreeMap<u64, Instant>,
    /// A queue delivers at least once.
    pub(super) repeated_jobs: usize,
    /// The times from a job's failure to its success.
    pub(super) retry_waits: Vec<Duration>,
}

fn always_fails(job: u64) -> bool {
    job.is_multiple_of(100)
}

fn compare(subject: &str, expected: &BTreeSet<u64>, found: &BTreeSet<u64>) -> Result<()> {
    for (problem, numbers) in [("missing", expected - found), ("unexpected", found - expected)] {
        let first = Vec::from_iter(numbers.iter().take(10));
        ensure!(
            numbers.is_empty(),
            "{subject}: {} are {problem}, such as {first:?}",
            numbers.len()
        );
    }
    Ok(())
}

impl Ledger {
    pub(super) fn add(&mut self, entry: Entry, at: Instant) {
        match entry.action {
            Action::Written => {
                self.written.entry(entry.topic).or_default().insert(entry.number);
            }
            Action::Done => {
                self.repeated_jobs += usize::from(!self.done.insert(entry.number));
                if let Some(failed_at) = self.failed_at.remove(&entry.number) {
                    self.retry_waits.push(at - failed_at);
                }
            }
            Action::Failed => {
                self.failed_at.insert(entry.number, at);
            }
            Action::Read => unreachable!("a reader's records are checked, not added"),
        }
    }

    pub(super) fn count(&self, topic: &str) -> usize {
        self.written.get(topic).map_or(0, BTreeSet::len)
    }

    pub(super) fn done_jobs(&self) -> usize {
        self.done.len()
    }

    fn numbers(&self, topic: &str) -> BTreeSet<u64> {
        self.written.get(topic).cloned().unwrap_or_default()
    }

    /// Checks that each order has its invoice, and that each job that can succeed has.
    pub(super) fn check_processed(&self) -> Result<()> {
        compare("invoices", &self.numbers(ORDERS), &self.numbers(INVOICES))?;
        let mut jobs = self.numbers(JOBS);
        jobs.retain(|job| !always_fails(*job));
        compare("finished jobs", &jobs, &self.done)
    }

    /// Checks that `records` are exactly the written ones, in order for each key, and the dead letters of the other jobs.
    pub(super) fn check_stored(&self, records: &[Entry]) -> Result<()> {
        let mut found: BTreeMap<&str, BTreeSet<u64>> = BTreeMap::new();
        let mut latest = BTreeMap::new();
        for record in records {
            found.entry(&record.topic).or_default().insert(record.number);
            let previous = latest.insert((&record.topic, record.number % KEYS), record.number);
            // Dead letters are written at least once.
            ensure!(
                previous < Some(record.number) || record.topic == DEAD_LETTERS,
                "{record:?} follows {previous:?}"
            );
        }
        let mut dead = self.numbers(JOBS);
        dead.retain(|job| always_fails(*job));
        compare(DEAD_LETTERS, &dead, &found.remove(DEAD_LETTERS).unwrap_or_default())?;
        for (topic, written) in &self.written {
            compare(topic, written, &found.remove(topic.as_str()).unwrap_or_default())?;
        }
        ensure!(found.is_empty(), "nobody wrote to {:?}", found.keys());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(action: Action, topic: &str, number: u64) -> Entry {
        Entry { action, topic: topic.to_owned(), number, partition: 0, offset: 0 }
    }

    #[test]
    fn lost_repeated_reordered_and_aborted_records_are_found() {
        let mut ledger = Ledger::default();
        for number in [1, 1001] {
            ledger.add(entry(Action::Written, ORDERS, number), Instant::now());
        }
        let check = |numbers: &[u64]| {
            ledger.check_stored(&Vec::from_iter(
                numbers.iter().map(|number| entry(Action::Read, ORDERS, *number)),
            ))
        };
        check(&[1, 1001]).unwrap();
        for numbers in [&[][..], &[1], &[1, 1, 1001], &[1001, 1], &[1, 2, 1001]] {
            assert!(check(numbers).is_err(), "{numbers:?}");
        }
        assert!(ledger.check_processed().is_err());
    }

    #[test]
    fn each_job_is_done_or_dead() {
        let mut ledger = Ledger::default();
        let mut records = Vec::new();
        for number in [1, 100] {
            ledger.add(entry(Action::Written, JOBS, number), Instant::now());
            records.push(entry(Action::Read, JOBS, number));
        }
        assert!(ledger.check_processed().is_err() && ledger.check_stored(&records).is_err());
        ledger.add(entry(Action::Done, JOBS, 1), Instant::now());
        records.push(entry(Action::Read, DEAD_LETTERS, 100));
        ledger.check_processed().and(ledger.check_stored(&records)).unwrap();
    }
}
