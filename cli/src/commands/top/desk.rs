//! What a person has chosen to see, and what the keys do.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use diagnostics::facts::Facts;

use super::sheet::{self, Sheet};
use crate::output::{self, counted};
use crate::screen::{Line, Tone};

/// What the keys do, in less than eighty columns.
const KEYS: &str = "b brokers  t topics  g groups  s sort  r reverse  ↑↓ scroll  q quit";
/// Rows that a page key goes on by.
const PAGE: usize = 10;
/// Lines above the rows: the cluster, a blank one, the heading.
const ABOVE: usize = 3;
/// Lines below them: the order, and the keys.
const BELOW: usize = 2;

/// What is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum View {
    /// Load and disk usage per broker
    #[default]
    Brokers,
    /// Throughput and size per topic
    Topics,
    /// Throughput and lag per consumer group
    Groups,
}

impl View {
    /// Its table.
    pub(super) fn sheet(self, facts: &Facts) -> Sheet {
        match self {
            Self::Brokers => sheet::brokers(facts),
            Self::Topics => sheet::topics(facts),
            Self::Groups => sheet::groups(facts),
        }
    }
}

/// What a person has chosen.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Desk {
    view: View,
    column: usize,
    is_reversed: bool,
    first: usize,
}

impl Desk {
    /// Begins with a view.
    pub(super) fn new(view: View) -> Self {
        Self { view, ..Self::default() }
    }

    /// Does what a key says. False if it says to end.
    pub(super) fn press(&mut self, key: KeyEvent, facts: &Facts) -> bool {
        let is_control = key.modifiers.contains(KeyModifiers::CONTROL);
        match key.code {
            KeyCode::Char('c') if is_control => return false,
            KeyCode::Char('q') | KeyCode::Esc => return false,
            KeyCode::Char('b') => *self = Self::new(View::Brokers),
            KeyCode::Char('t') => *self = Self::new(View::Topics),
            KeyCode::Char('g') => *self = Self::new(View::Groups),
            KeyCode::Tab => {
                *self = Self::new(match self.view {
                    View::Brokers => View::Topics,
                    View::Topics => View::Groups,
                    View::Groups => View::Brokers,
                });
            }
            KeyCode::Char('s') => {
                self.column = (self.column + 1) % self.view.sheet(facts).heading().len();
                self.first = 0;
            }
            KeyCode::Char('r') => self.is_reversed = !self.is_reversed,
            KeyCode::Up => self.first = self.first.saturating_sub(1),
            KeyCode::Down => self.first += 1,
            KeyCode::PageUp => self.first = self.first.saturating_sub(PAGE),
            KeyCode::PageDown => self.first += PAGE,
            KeyCode::Home => self.first = 0,
            _ => {}
        }
        self.first = self.first.min(self.view.sheet(facts).len().saturating_sub(1));
        true
    }

    /// The lines of a screen of this size. `failure` is why the last look failed.
    pub(super) fn lines(
        &self,
        facts: &Facts,
        failure: Option<&str>,
        (columns, lines): (usize, usize),
    ) -> Vec<Line> {
        let mut sheet = self.view.sheet(facts);
        sheet.sort(self.column, self.is_reversed);
        let troubles = failure.into_iter().chain(facts.unknown.iter().map(String::as_str)).take(1);
        let troubles: Vec<Line> =
            troubles.map(|it| Line::new(Tone::Alarm, format!("warning: {it}"))).collect();
        let room = lines.saturating_sub(ABOVE + BELOW + troubles.len()).max(1);
        let (table, alarms) = sheet.part(self.first, room);
        let mut shown = vec![Line::from(head(facts)), Line::from(String::new())];
        shown.extend(Line::of_table(table.lines_within(columns)));
        for (line, is_alarming) in shown.iter_mut().skip(ABOVE).zip(alarms) {
            if is_alarming {
                line.tone = Tone::Alarm;
            }
        }
        let by = sheet.heading().get(self.column).copied().unwrap_or_default();
        let rest = sheet.len().saturating_sub(self.first + room);
        let rest = if rest > 0 { format!(", {rest} more below") } else { String::new() };
        shown.push(Line::from(format!("sorted by {by}{rest}")));
        shown.extend(troubles);
        shown.push(Line::from(KEYS.to_owned()));
        shown
    }
}

/// The cluster in a line.
pub(super) fn head(facts: &Facts) -> String {
    let up = facts.brokers.values().filter(|broker| broker.is_up).count();
    let time = output::time(facts.at_ms);
    // Of 2026-11-21T09:00:00.123Z the part that changes while one looks.
    let time = time.get(11..19).unwrap_or(&time);
    let (brokers, cluster) = (facts.brokers.len(), &facts.cluster_id);
    let topics = facts.topics.values().filter(|topic| !topic.is_internal).count();
    let (topics, groups) = (counted(topics, "topic"), counted(facts.groups.len(), "group"));
    format!("{time}  {cluster}  {up} of {brokers} brokers up, {topics}, {groups}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnostics::facts::{BrokerFacts, GroupFacts, TopicFacts};

    fn facts(topics: usize) -> Facts {
        let up = BrokerFacts { is_up: true, is_serving: true, ..Default::default() };
        let name = |at| format!("a-topic-with-a-name-that-is-rather-long-{at:03}");
        Facts {
            cluster_id: "c3Rvcm0tb2YtYnJva2Vycw".to_owned(),
            brokers: [(1, up.clone()), (2, up), (3, BrokerFacts::default())].into(),
            topics: (0..topics).map(|at| (name(at), TopicFacts::default())).collect(),
            groups: [("shop".to_owned(), GroupFacts::default())].into(),
            ..Default::default()
        }
    }

    fn press(desk: &mut Desk, facts: &Facts, keys: &str) -> bool {
        keys.chars().all(|key| {
            let code = match key {
                'v' => KeyCode::Down,
                '^' => KeyCode::Up,
                '>' => KeyCode::Tab,
                key => KeyCode::Char(key),
            };
            desk.press(KeyEvent::new(code, KeyModifiers::NONE), facts)
        })
    }

    #[test]
    fn keys_choose_what_is_seen() {
        let facts = facts(3);
        for (keys, view, column, first) in [
            ("", View::Brokers, 0, 0),
            ("t", View::Topics, 0, 0),
            (">>", View::Groups, 0, 0),
            (">>>", View::Brokers, 0, 0),
            ("tss", View::Topics, 2, 0),
            ("tsssssss", View::Topics, 0, 0),
            ("tvvvvvv", View::Topics, 0, 2),
            ("tvv^", View::Topics, 0, 1),
            ("tssvg", View::Groups, 0, 0),
        ] {
            let mut desk = Desk::default();
            assert!(press(&mut desk, &facts, keys));
            assert_eq!((desk.view, desk.column, desk.first), (view, column, first), "{keys}");
        }
        assert!(!press(&mut Desk::default(), &facts, "tq"));
        let stop = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert!(!Desk::default().press(stop, &facts), "the terminal itself ends nobody then");
    }

    #[test]
    fn a_screen_of_eighty_columns_shows_all_figures_and_the_keys() {
        let (facts, size) = (facts(100), (79, 23));
        for view in [View::Brokers, View::Topics, View::Groups] {
            let lines = Desk::new(view).lines(&facts, Some("nobody answers"), size);
            assert!(lines.len() <= size.1, "{view:?}: {} lines", lines.len());
            let table = &lines[2..lines.len() - 2];
            assert!(table.iter().all(|line| line.text.chars().count() <= size.0), "{table:#?}");
            assert!(lines.iter().any(|line| line.text == "warning: nobody answers"));
            assert!(lines.last().is_some_and(|line| line.text.contains("q quit")));
        }
        let topics = Desk::new(View::Topics).lines(&facts, None, size);
        assert_eq!(topics[topics.len() - 2].text, "sorted by TOPIC, 82 more below");
    }

    #[test]
    fn what_is_wrong_stands_out() {
        let lines = Desk::default().lines(&facts(0), None, (79, 23));
        let alarms: Vec<&str> = lines
            .iter()
            .filter(|line| line.tone == Tone::Alarm)
            .filter_map(|line| line.text.split(' ').next())
            .collect();
        assert_eq!(alarms, ["3"], "it is down");
        assert!(lines[0].text.contains("2 of 3 brokers up, 0 topics, 1 group"));
    }
}
