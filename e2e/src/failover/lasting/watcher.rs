//! A client that writes to, reads and commits every partition of its topic, and its pauses.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::event::Event;
use crate::library::{Library, Program};
use crate::process::{Process, TimedEvent, wait_until_every};

/// A client is steady if it has had no longer pause for `STEADY_TIME`.
const STEADY_PAUSE_MAX: Duration = Duration::from_secs(1);
const STEADY_TIME: Duration = Duration::from_secs(3);
/// The timeout for a client to start, and to catch up after a repair.
const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The longest pauses on any partition, in seconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Pauses {
    /// Between two acknowledgements.
    pub write: f64,
    /// Between two consumed records.
    pub read: f64,
    /// Between two successful commits.
    pub commit: f64,
    /// Whether a pause of over ten seconds still lasted when the fault was repaired.
    pub until_repaired: bool,
}

impl Pauses {
    /// Returns the longest pause of any kind.
    pub fn longest(self) -> f64 {
        self.write.max(self.read).max(self.commit)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Write,
    Read,
    Commit,
}

pub(super) struct Watcher {
    library: Library,
    process: Process,
    partitions: i32,
}

impl Watcher {
    /// Starts the client on the topic that has its library's name.
    pub(super) fn start(
        program: &Program,
        bootstrap: &str,
        partitions: i32,
        group: &str,
    ) -> Result<Self> {
        let library = program.library();
        let process = program.watch(bootstrap, library.name(), partitions, group)?;
        Ok(Self { library, process, partitions })
    }

    pub(super) fn name(&self) -> String {
        self.library.name().to_owned()
    }

    pub(super) fn wait_until_steady(&self) -> Result<()> {
        let description = format!("{} writes, reads and commits", self.name());
        let result = wait_until_every(POLL_INTERVAL, &description, TIMEOUT, || {
            let now = Instant::now();
            let longest = self.pauses(now - STEADY_TIME, now).longest();
            Ok((longest < STEADY_PAUSE_MAX.as_secs_f64()).then_some(()))
        });
        result.with_context(|| self.process.recent_output())
    }

    pub(super) fn pauses(&self, from: Instant, to: Instant) -> Pauses {
        self.process.with_events(|events| pauses(events, self.partitions, from, to))
    }

    /// Waits until every record that was acknowledged before `until` has been read at its offset.
    pub(super) fn wait_until_all_read(&self, until: Instant) -> Result<()> {
        let description = format!("{} has read every acknowledged record", self.name());
        let result = wait_until_every(POLL_INTERVAL, &description, TIMEOUT, || {
            let unread = self.process.with_events(|events| unread(events, until));
            Ok(unread.is_empty().then_some(()))
        });
        result.with_context(|| self.process.recent_output())
    }
}

fn progress(event: &Event) -> Option<(Progress, i32)> {
    match event {
        Event::Acked { partition, .. } => Some((Progress::Write, *partition)),
        Event::Record(record) => Some((Progress::Read, record.partition)),
        Event::Committed { partition, .. } => Some((Progress::Commit, *partition)),
        _ => None,
    }
}

/// Returns the longest pauses between `from` and `to`, including those that have not ended.
fn pauses(events: &[TimedEvent<Event>], partitions: i32, from: Instant, to: Instant) -> Pauses {
    let mut until_repaired = false;
    let [write, read, commit] = [Progress::Write, Progress::Read, Progress::Commit].map(|kind| {
        let mut longest = Duration::ZERO;
        for partition in 0..partitions {
            let mut last = from;
            for timed in events.iter().filter(|timed| (from..to).contains(&timed.at)) {
                if progress(&timed.event) == Some((kind, partition)) {
                    longest = longest.max(timed.at - last);
                    last = timed.at;
                }
            }
            longest = longest.max(to - last);
            until_repaired |= to - last > Duration::from_secs(10);
        }
        longest.as_secs_f64()
    });
    Pauses { write, read, commit, until_repaired }
}

/// Returns the partition, offset and value of each unread record that was acknowledged in time.
fn unread(events: &[TimedEvent<Event>], until: Instant) -> BTreeSet<(i32, i64, String)> {
    let mut unread = BTreeSet::new();
    for timed in events.iter().filter(|timed| timed.at < until) {
        if let Event::Acked { n: Some(n), partition, offset } = timed.event {
            unread.insert((partition, offset, n.to_string()));
        }
    }
    for timed in events {
        if let Event::Record(record) = &timed.event {
            unread.remove(&(record.partition, record.offset, record.value.clone()));
        }
    }
    unread
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_that_never_ends_counts_until_the_repair() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let acked = |seconds, partition| TimedEvent {
            at: at(seconds),
            event: Event::Acked { n: Some(seconds), partition, offset: 0 },
        };
        let events = [acked(1, 0), acked(2, 1), acked(8, 0), acked(9, 1)];
        let pauses_until = |seconds| pauses(&events, 2, start, at(seconds));
        assert_eq!((pauses_until(10).write, pauses_until(10).until_repaired), (7.0, false));
        assert_eq!((pauses_until(30).write, pauses_until(30).until_repaired), (22.0, true));
        assert_eq!(pauses_until(10).read, 10.0);
        assert_eq!(unread(&events, at(5)).len(), 2);
    }
}
