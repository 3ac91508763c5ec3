//! The output of `klamm up`: a live screen on a terminal, and otherwise one line per event.

use std::io::{self, Write};
use std::time::Duration;

use crds::{Key, Kind, Resource};
use operator::platform::Event;
use world::World;

use super::platform::Snapshot;
use super::stats::Stats;
use crate::failure::Failure;
use crate::output::{self, Table};
use crate::screen::{Line, LineStyle, Screen};
use crate::status_file;

/// How often the screen is redrawn.
const DRAW_INTERVAL: Duration = Duration::from_millis(500);
/// The number of recent events on the screen.
const MAX_EVENTS_SHOWN: usize = 5;

/// Displays the state of the local cluster.
pub(super) struct View {
    /// `None` if the output is not a terminal.
    screen: Option<Screen>,
    console_url: Option<String>,
    started: Duration,
    due: Duration,
    printed_events: u64,
    printed_bootstrap: String,
    printed_problems: Vec<String>,
    printed_unmanaged: Vec<Key>,
}

impl View {
    /// Creates the view for a run that began at `started`.
    pub(super) fn new(started: Duration, console_url: Option<String>) -> Self {
        Self {
            screen: Screen::is_terminal().then(Screen::default),
            console_url,
            started,
            due: Duration::ZERO,
            printed_events: 0,
            printed_bootstrap: String::new(),
            printed_problems: Vec::new(),
            printed_unmanaged: Vec::new(),
        }
    }

    /// Redraws the screen if that is due or, without a terminal, prints what has changed.
    pub(super) fn show(
        &mut self,
        snapshot: &Snapshot,
        stats: &Stats,
        world: &World,
    ) -> Result<(), Failure> {
        let Some(screen) = &mut self.screen else { return self.print_changes(snapshot) };
        let now = world.clock.tick();
        if now < self.due {
            return Ok(());
        }
        self.due = now + DRAW_INTERVAL;
        let mut lines = lines(snapshot, stats, now.saturating_sub(self.started));
        if let Some(address) = snapshot.registry {
            lines.insert(1, Line::from(format!("schema registry on {address}")));
        }
        if let Some(url) = &self.console_url {
            lines.insert(1, Line::from(format!("console on {url}")));
        }
        screen.draw(&lines, "`klamm get` shows them")
    }

    fn print_changes(&mut self, snapshot: &Snapshot) -> Result<(), Failure> {
        if snapshot.bootstrap != self.printed_bootstrap {
            self.printed_bootstrap.clone_from(&snapshot.bootstrap);
            if !snapshot.bootstrap.is_empty() {
                let (bootstrap, dir) = (&snapshot.bootstrap, snapshot.dir.display());
                output::line(format_args!("listening on {bootstrap}, data in {dir}"))?;
                self.console_url
                    .iter()
                    .try_for_each(|url| output::line(format_args!("console on {url}")))?;
                if let Some(address) = snapshot.registry {
                    output::line(format_args!("schema registry on {address}"))?;
                }
            }
        }
        let new = usize::try_from(snapshot.event_count - self.printed_events).unwrap_or(usize::MAX);
        let skip = snapshot.events.len().saturating_sub(new);
        for (time_ms, event) in &snapshot.events[skip..] {
            output::line(event_line(*time_ms, event))?;
        }
        self.printed_events = snapshot.event_count;
        for key in snapshot.unmanaged.iter().filter(|it| !self.printed_unmanaged.contains(it)) {
            output::line(format_args!(
                "{key} is not declared in any file, and stays as it is; `klamm delete` deletes it"
            ))?;
        }
        self.printed_unmanaged.clone_from(&snapshot.unmanaged);
        if snapshot.problems != self.printed_problems {
            for problem in snapshot.problems.iter().filter(|it| !self.printed_problems.contains(it))
            {
                output::line(format_args!("warning: {problem}"))?;
            }
            if snapshot.problems.is_empty() {
                output::line("the problems above are resolved")?;
            }
            self.printed_problems.clone_from(&snapshot.problems);
        }
        io::stdout().lock().flush()?;
        Ok(())
    }
}

fn event_line(time_ms: i64, event: &Event) -> String {
    let sign = if event.is_warning { "!" } else { " " };
    let time = output::time(time_ms);
    // Keep only the time of day of 2026-11-21T09:00:00.123Z.
    let time = time.get(11..19).unwrap_or(&time);
    let message = event.message.lines().next().unwrap_or_default();
    let message = if message.is_empty() { String::new() } else { format!(": {message}") };
    format!("{time} {sign} {} {}{message}", event.regarding, event.reason)
}

/// Lays out the screen.
fn lines(snapshot: &Snapshot, stats: &Stats, uptime: Duration) -> Vec<Line> {
    let size = output::bytes(i64::try_from(snapshot.storage_bytes).unwrap_or(i64::MAX));
    let bootstrap =
        if snapshot.bootstrap.is_empty() { "not listening" } else { &snapshot.bootstrap };
    let dir = snapshot.dir.display();
    let header = format!("klamm  {bootstrap}  {dir}  {size}  up {} s", uptime.as_secs());
    let mut lines = vec![Line::from(header)];
    let of_kind = |kind: Kind| snapshot.resources.iter().filter(move |it| it.kind() == kind);
    let mut clusters = Table::new(&["CLUSTER", "READY", "BROKERS", "STATUS", ""]);
    for resource in of_kind(Kind::Cluster) {
        let Resource::Cluster(it) = resource else { continue };
        let (ready, reason, message) = ready_columns(snapshot, resource);
        let brokers = it.status.as_ref().map_or(0, |status| status.ready_replicas);
        let brokers = format!("{brokers}/{}", it.spec.node_count());
        clusters.row([resource.key().name, ready, brokers, reason, message]);
    }
    let others = [
        (Kind::User, "USER"),
        (Kind::Schema, "SCHEMA"),
        (Kind::Mirror, "MIRROR"),
        (Kind::Connect, "CONNECT"),
        (Kind::Connector, "CONNECTOR"),
    ]
    .map(|(kind, heading)| {
        let mut table = Table::new(&[heading, "READY", "STATUS", ""]);
        for resource in of_kind(kind) {
            let (ready, reason, message) = ready_columns(snapshot, resource);
            table.row([resource.key().name, ready, reason, message]);
        }
        table
    });
    let others = others.into_iter().filter(|table| !table.is_empty());
    for table in
        [clusters, topics(snapshot, stats), groups(snapshot, stats)].into_iter().chain(others)
    {
        lines.push(Line::from(String::new()));
        lines.extend(Line::from_table(table.lines()));
    }
    let problems = snapshot.problems.iter().chain(&stats.failure);
    let problems: Vec<_> =
        problems.map(|it| Line::new(LineStyle::Alert, format!("warning: {it}"))).collect();
    if !problems.is_empty() {
        lines.push(Line::from(String::new()));
        lines.extend(problems);
    }
    if !snapshot.events.is_empty() {
        lines.push(Line::from(String::new()));
        let skip = snapshot.events.len().saturating_sub(MAX_EVENTS_SHOWN);
        let events = snapshot.events[skip..].iter();
        lines.extend(events.map(|(time_ms, event)| Line::from(event_line(*time_ms, event))));
    }
    lines.push(Line::from(String::new()));
    lines.push(Line::from("Press Ctrl-C to stop; the data is kept".to_owned()));
    lines
}

/// Builds the topic table: declared topics first, then those that clients created.
fn topics(snapshot: &Snapshot, stats: &Stats) -> Table {
    let mut table =
        Table::new(&["TOPIC", "PARTITIONS", "SIZE", "RECORDS/S", "READY", "STATUS", ""]);
    let mut declared = Vec::new();
    let cells = |name: &str| {
        let stats = stats.topics.get(name).cloned().unwrap_or_default();
        let rate = stats.records_in_per_second;
        let rate = rate.map_or(String::new(), |rate| format!("{rate:.0}"));
        [name.to_owned(), stats.partitions.to_string(), output::bytes(stats.bytes), rate]
    };
    for resource in &snapshot.resources {
        let Resource::Topic(it) = resource else { continue };
        let (ready, reason, message) = ready_columns(snapshot, resource);
        table.row(cells(&it.topic_name()).into_iter().chain([ready, reason, message]));
        declared.push(it.topic_name());
    }
    for name in stats.topics.keys().filter(|name| !declared.contains(name)) {
        table.row(cells(name).into_iter().chain(["".to_owned(), "not declared".to_owned()]));
    }
    table
}

fn groups(snapshot: &Snapshot, stats: &Stats) -> Table {
    let mut table = Table::new(&["GROUP", "STATE", "MEMBERS", "LAG", "READY", "STATUS", ""]);
    let mut declared = Vec::new();
    let cells = |name: &str| match stats.groups.get(name) {
        Some(it) => [name.to_owned(), it.state.clone(), it.members.to_string(), it.lag.to_string()],
        None => [name.to_owned(), "none yet".to_owned(), String::new(), String::new()],
    };
    for resource in &snapshot.resources {
        let Resource::ConsumerGroup(it) = resource else { continue };
        let (ready, reason, message) = ready_columns(snapshot, resource);
        table.row(cells(&it.group_id()).into_iter().chain([ready, reason, message]));
        declared.push(it.group_id());
    }
    for name in stats.groups.keys().filter(|name| !declared.contains(name)) {
        table.row(cells(name).into_iter().chain(["".to_owned(), "not declared".to_owned()]));
    }
    table
}

/// Returns the status, reason and message of `Ready`, or marks the resource as unmanaged.
fn ready_columns(snapshot: &Snapshot, resource: &Resource) -> (String, String, String) {
    if snapshot.unmanaged.contains(&resource.key()) {
        return (String::new(), "unmanaged".to_owned(), "not declared in any file".to_owned());
    }
    status_file::ready_columns(resource)
}

#[cfg(test)]
mod tests {
    use crds::{Key, Kind};
    use operator::platform::Event;

    use super::event_line;

    #[test]
    fn event_without_a_message_ends_with_its_reason() {
        let key =
            Key { kind: Kind::Topic, namespace: "default".to_owned(), name: "orders".to_owned() };
        let line = |message: &str| {
            let (reason, message) = ("Created".to_owned(), message.to_owned());
            event_line(0, &Event { regarding: key.clone(), is_warning: false, reason, message })
        };
        assert_eq!(line("it is there"), "00:00:00   Topic default/orders Created: it is there");
        assert_eq!(line(""), "00:00:00   Topic default/orders Created");
    }
}
