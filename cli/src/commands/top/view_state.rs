//! The interactive state of `klamm top`, its key bindings and its screen layout.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use diagnostics::facts::Facts;

use super::sortable_table::{self, SortableTable};
use crate::output::{self, pluralize};
use crate::screen::{Line, LineStyle};

/// The key help, which must fit in 80 columns.
const KEY_HELP: &str = "b brokers  t topics  g groups  s sort  r reverse  ↑↓ scroll  q quit";
/// The number of rows that Page Up and Page Down scroll.
const PAGE_ROWS: usize = 10;
/// The lines above the rows: the cluster summary, a blank line and the heading.
const HEADER_LINES: usize = 3;
/// The lines below the rows: the sort order and the key help.
const FOOTER_LINES: usize = 2;

/// The table to display.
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
    /// Builds the table for this view.
    pub(super) fn table(self, facts: &Facts) -> SortableTable {
        match self {
            Self::Brokers => sortable_table::brokers(facts),
            Self::Topics => sortable_table::topics(facts),
            Self::Groups => sortable_table::groups(facts),
        }
    }
}

/// The view, sort order and scroll position that the user has selected.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ViewState {
    view: View,
    sort_column: usize,
    is_reversed: bool,
    first_row: usize,
}

impl ViewState {
    /// Returns the initial state for `view`.
    pub(super) fn new(view: View) -> Self {
        Self { view, ..Self::default() }
    }

    /// Applies a key press. Returns `false` if the key quits.
    pub(super) fn handle_key(&mut self, key: KeyEvent, facts: &Facts) -> bool {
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
                self.sort_column = (self.sort_column + 1) % self.view.table(facts).heading().len();
                self.first_row = 0;
            }
            KeyCode::Char('r') => self.is_reversed = !self.is_reversed,
            KeyCode::Up => self.first_row = self.first_row.saturating_sub(1),
            KeyCode::Down => self.first_row += 1,
            KeyCode::PageUp => self.first_row = self.first_row.saturating_sub(PAGE_ROWS),
            KeyCode::PageDown => self.first_row += PAGE_ROWS,
            KeyCode::Home => self.first_row = 0,
            _ => {}
        }
        self.first_row = self.first_row.min(self.view.table(facts).len().saturating_sub(1));
        true
    }

    /// Lays out a screen of the given size. `failure` is the error of the last sample, if it
    /// failed.
    pub(super) fn lines(
        &self,
        facts: &Facts,
        failure: Option<&str>,
        (columns, lines): (usize, usize),
    ) -> Vec<Line> {
        let mut sortable = self.view.table(facts);
        sortable.sort(self.sort_column, self.is_reversed);
        let warnings = failure.into_iter().chain(facts.unknown.iter().map(String::as_str)).take(1);
        let warnings: Vec<Line> =
            warnings.map(|it| Line::new(LineStyle::Alert, format!("warning: {it}"))).collect();
        let visible_rows =
            lines.saturating_sub(HEADER_LINES + FOOTER_LINES + warnings.len()).max(1);
        let (table, alerts) = sortable.slice(self.first_row, visible_rows);
        let mut screen = vec![Line::from(summary_line(facts)), Line::from(String::new())];
        screen.extend(Line::from_table(table.lines_within(columns)));
        for (line, is_alert) in screen.iter_mut().skip(HEADER_LINES).zip(alerts) {
            if is_alert {
                line.style = LineStyle::Alert;
            }
        }
        let sorted_by = sortable.heading().get(self.sort_column).copied().unwrap_or_default();
        let rest = sortable.len().saturating_sub(self.first_row + visible_rows);
        let rest = if rest > 0 { format!(", {rest} more below") } else { String::new() };
        screen.push(Line::from(format!("sorted by {sorted_by}{rest}")));
        screen.extend(warnings);
        screen.push(Line::from(KEY_HELP.to_owned()));
        screen
    }
}

/// Returns a one-line summary of the cluster.
pub(super) fn summary_line(facts: &Facts) -> String {
    let up = facts.brokers.values().filter(|broker| broker.is_up).count();
    let time = output::time(facts.collected_at_ms);
    // Keep only the time of day of 2026-11-21T09:00:00.123Z.
    let time = time.get(11..19).unwrap_or(&time);
    let (brokers, cluster) = (facts.brokers.len(), &facts.cluster_id);
    let topics = facts.topics.values().filter(|topic| !topic.is_internal).count();
    let (topics, groups) = (pluralize(topics, "topic"), pluralize(facts.groups.len(), "group"));
    format!("{time}  {cluster}  {up} of {brokers} brokers up, {topics}, {groups}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use diagnostics::facts::{BrokerFacts, GroupFacts, TopicFacts};

    fn facts(topics: usize) -> Facts {
        let up = BrokerFacts { is_up: true, is_serving: true, ..Default::default() };
        let name = |index| format!("a-topic-with-a-name-that-is-rather-long-{index:03}");
        Facts {
            cluster_id: "c3Rvcm0tb2YtYnJva2Vycw".to_owned(),
            brokers: [(1, up.clone()), (2, up), (3, BrokerFacts::default())].into(),
            topics: (0..topics).map(|index| (name(index), TopicFacts::default())).collect(),
            groups: [("shop".to_owned(), GroupFacts::default())].into(),
            ..Default::default()
        }
    }

    fn press(state: &mut ViewState, facts: &Facts, keys: &str) -> bool {
        keys.chars().all(|key| {
            let code = match key {
                'v' => KeyCode::Down,
                '^' => KeyCode::Up,
                '>' => KeyCode::Tab,
                key => KeyCode::Char(key),
            };
            state.handle_key(KeyEvent::new(code, KeyModifiers::NONE), facts)
        })
    }

    #[test]
    fn keys_select_view_sort_order_and_scroll_position() {
        let facts = facts(3);
        for (keys, view, sort_column, first_row) in [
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
            let mut state = ViewState::default();
            assert!(press(&mut state, &facts, keys));
            assert_eq!(
                (state.view, state.sort_column, state.first_row),
                (view, sort_column, first_row),
                "{keys}"
            );
        }
        assert!(!press(&mut ViewState::default(), &facts, "tq"));
        let stop = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert!(
            !ViewState::default().handle_key(stop, &facts),
            "in raw mode, Ctrl-C sends no signal"
        );
    }

    #[test]
    fn all_columns_and_the_key_help_fit_in_80_columns() {
        let (facts, size) = (facts(100), (79, 23));
        for view in [View::Brokers, View::Topics, View::Groups] {
            let lines = ViewState::new(view).lines(&facts, Some("no broker responds"), size);
            assert!(lines.len() <= size.1, "{view:?}: {} lines", lines.len());
            let table = &lines[2..lines.len() - 2];
            assert!(table.iter().all(|line| line.text.chars().count() <= size.0), "{table:#?}");
            assert!(lines.iter().any(|line| line.text == "warning: no broker responds"));
            assert!(lines.last().is_some_and(|line| line.text.contains("q quit")));
        }
        let topics = ViewState::new(View::Topics).lines(&facts, None, size);
        assert_eq!(topics[topics.len() - 2].text, "sorted by TOPIC, 82 more below");
    }

    #[test]
    fn problem_rows_are_highlighted() {
        let lines = ViewState::default().lines(&facts(0), None, (79, 23));
        let alerts: Vec<&str> = lines
            .iter()
            .filter(|line| line.style == LineStyle::Alert)
            .filter_map(|line| line.text.split(' ').next())
            .collect();
        assert_eq!(alerts, ["3"], "broker 3 is down");
        assert!(lines[0].text.contains("2 of 3 brokers up, 0 topics, 1 group"));
    }
}
