//! The event trace of a simulation, as a running hash and optionally as text.

use std::fmt::{self, Write};
use std::time::Duration;

use super::random::digest;

/// The observable events of a run, each with its time: disk and network operations, faults and
/// driver messages.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trace {
    hash: u64,
    events: u64,
    lines_max: usize,
    lines: Vec<String>,
    line: String,
}

impl Trace {
    /// Creates a trace that keeps its first `lines_max` lines as text.
    pub(super) fn new(lines_max: usize) -> Self {
        Self { lines_max, ..Self::default() }
    }

    /// Adds an event.
    pub(super) fn record(&mut self, time: Duration, source: &str, event: fmt::Arguments<'_>) {
        self.line.clear();
        write!(self.line, "{:>5}.{:06} {source} {event}", time.as_secs(), time.subsec_micros())
            .expect("writing to a string cannot fail");
        self.hash = self.hash.rotate_left(5) ^ digest(self.line.as_bytes());
        self.hash = self.hash.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.events += 1;
        if self.lines.len() < self.lines_max {
            self.lines.push(self.line.clone());
        }
    }

    /// Returns the order-dependent hash of all events so far.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// Returns the number of events.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Returns the events that were kept as text.
    pub fn lines(&self) -> &[String] {
        &self.lines
    }

    /// Returns the index of the first differing event and its line in each trace, as far as the
    /// lines were kept. Returns `None` if the traces are equal.
    pub fn first_difference<'a>(&'a self, other: &'a Self) -> Option<(usize, &'a str, &'a str)> {
        if self.hash == other.hash && self.events == other.events {
            return None;
        }
        let line_count = self.lines.len().max(other.lines.len());
        let line =
            |trace: &'a Self, index: usize| trace.lines.get(index).map_or("(none)", String::as_str);
        let index = (0..line_count)
            .find(|index| line(self, *index) != line(other, *index))
            .unwrap_or(line_count);
        Some((index, line(self, index), line(other, index)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trace(events: &[&str]) -> Trace {
        let mut trace = Trace::new(10);
        for event in events {
            trace.record(Duration::from_millis(1), "a", format_args!("{event}"));
        }
        trace
    }

    #[test]
    fn hash_depends_on_event_order() {
        assert_eq!(trace(&["x", "y"]).hash(), trace(&["x", "y"]).hash());
        assert_ne!(trace(&["x", "y"]).hash(), trace(&["y", "x"]).hash());
    }

    #[test]
    fn first_difference_finds_where_traces_diverge() {
        let (first, second) = (trace(&["x", "y"]), trace(&["x", "z"]));
        let (index, left, right) = first.first_difference(&second).unwrap();
        assert_eq!((index, left.ends_with('y'), right.ends_with('z')), (1, true, true));
        assert_eq!(first.first_difference(&first), None);
        assert_eq!(first.first_difference(&trace(&["x"])).unwrap().2, "(none)");
    }
}
