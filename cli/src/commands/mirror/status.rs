//! `klamm mirror status`.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use client::admin::mirrors::{DescribedMirror, MirrorProblem, MirrorState, ProblemReason};
use error_report::{ErrorReport, hinted};
use serde_json::{Value, json};

use super::{describe, state_of};
use crate::failure::Failure;
use crate::output::{self, Format, Table, pluralize, printable};
use crate::session::Session;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a wait tolerates a problem.
pub(super) const PROBLEM_GRACE: Duration = Duration::from_secs(15);
/// How long new partitions may take to get their leaders.
const LEADER_GRACE: Duration = Duration::from_secs(60);
/// How often progress is printed if there is no terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A mirror that is at most this far behind has caught up.
const CAUGHT_UP_MS: i64 = 3000;

#[derive(Debug, clap::Args)]
pub(crate) struct StatusArgs {
    /// Name of the mirror [default: all]
    name: Option<String>,
    /// List each partition instead of each topic
    #[arg(long, requires = "name")]
    partitions: bool,
    /// First show the progress until the mirror has caught up
    #[arg(long, requires = "name")]
    wait: bool,
    #[command(flatten)]
    output: Format,
}

pub(super) async fn run(args: &StatusArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let Some(name) = &args.name else {
        let mirrors = admin.describe_mirrors(None, false).await?;
        return match args.output {
            Format::Json => output::json(&mirrors.iter().map(to_json).collect::<Vec<_>>()),
            Format::Text if mirrors.is_empty() => output::line("no mirrors"),
            Format::Text => summary(&mirrors).print(),
        };
    };
    if args.wait {
        wait_until_caught_up(&admin, name).await?;
    }
    let mirror = describe(&admin, name, true).await?;
    if args.output == Format::Json {
        return output::json(&to_json(&mirror));
    }
    summary(std::slice::from_ref(&mirror)).print()?;
    let mut problems = Table::new(&["PROBLEM", "CAUSE"]);
    mirror.problems.iter().for_each(|it| problems.row([&*it.reason, &*it.message]));
    if !mirror.unexamined.is_empty() && state_of(&mirror)?.is_copying() {
        output::note(printable(&format!(
            "not compared with the source yet: {}",
            mirror.unexamined.join(", ")
        )));
    }
    let topics = if args.partitions { partitions(&mirror) } else { topics(&mirror) };
    for table in [topics, moved(&mirror), aborted(&mirror), possibly_torn(&mirror), problems]
        .into_iter()
        .filter(|it| !it.is_empty())
    {
        output::line("")?;
        table.print()?;
    }
    Ok(())
}

fn known(number: i64) -> Option<i64> {
    (number >= 0).then_some(number)
}

fn number(value: i64) -> String {
    known(value).map_or("-".to_owned(), |it| it.to_string())
}

fn duration(ms: i64) -> String {
    match ms / 1000 {
        _ if ms < 0 => "-".to_owned(),
        0..10 => format!("{:.1}s", ms as f64 / 1000.0),
        seconds @ 10..120 => format!("{seconds}s"),
        seconds @ 120..7200 => format!("{}m", seconds / 60),
        seconds => format!("{}h{:02}m", seconds / 3600, seconds % 3600 / 60),
    }
}

fn source(mirror: &DescribedMirror) -> String {
    let servers = mirror.settings.iter().filter(|it| it.key == "bootstrap");
    servers.map(|it| &*it.value).collect::<Vec<_>>().join(",")
}

fn summary(mirrors: &[DescribedMirror]) -> Table {
    let mut table = Table::new(&[
        "MIRROR",
        "STATE",
        "SOURCE",
        "TOPICS",
        "GROUPS",
        "LAG",
        "BEHIND",
        "TIME LEFT",
        "PROBLEMS",
    ]);
    for mirror in mirrors {
        let mut reasons: Vec<&str> = mirror.problems.iter().map(|it| &*it.reason).collect();
        reasons.dedup();
        table.row([
            mirror.name.to_string(),
            mirror.state.to_string(),
            source(mirror),
            mirror.topic_count.to_string(),
            mirror.group_count.to_string(),
            number(mirror.lag_records),
            format!(
                "{}{}",
                if mirror.is_lag_unbounded && mirror.lag_ms >= 0 { ">" } else { "" },
                duration(mirror.lag_ms)
            ),
            duration(mirror.remaining_ms),
            reasons.join(","),
        ]);
    }
    table
}

fn lag(end: i64, source_end: i64) -> Option<i64> {
    Some((known(source_end)? - known(end)?).max(0))
}

fn topics(mirror: &DescribedMirror) -> Table {
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "STOPPED", "LAG", "BEHIND"]);
    for topic in &mirror.topics {
        let partitions = || topic.partitions.iter();
        let lag = partitions()
            .filter_map(|it| lag(it.end_offset, it.source_end_offset))
            .reduce(|a, b| a + b);
        table.row([
            topic.name.to_string(),
            partitions().count().to_string(),
            partitions().filter(|it| it.stop_reason.is_some()).count().to_string(),
            number(lag.unwrap_or(-1)),
            duration(partitions().map(|it| it.lag_ms).max().unwrap_or(-1)),
        ]);
    }
    table
}

fn partitions(mirror: &DescribedMirror) -> Table {
    let mut table =
        Table::new(&["TOPIC", "PARTITION", "COPIED UP TO", "SOURCE END", "BEHIND", "STOPPED"]);
    for topic in &mirror.topics {
        for it in &topic.partitions {
            let (name, reason) =
                (topic.name.to_string(), it.stop_reason.as_deref().unwrap_or_default().to_owned());
            table.row([
                name,
                it.index.to_string(),
                number(it.end_offset),
                number(it.source_end_offset),
                duration(it.lag_ms),
                reason,
            ]);
        }
    }
    table
}

pub(super) fn aborted(mirror: &DescribedMirror) -> Table {
    let mut table = Table::new(&["ABORTED IN TOPIC", "PARTITION", "PRODUCER ID", "FIRST OFFSET"]);
    for it in &mirror.aborted {
        table.row([
            it.topic.to_string(),
            it.index.to_string(),
            it.producer_id.to_string(),
            it.first_offset.to_string(),
        ]);
    }
    table
}

/// The topics and groups that were cut over while the rest go on.
fn moved(mirror: &DescribedMirror) -> Table {
    let mut table = Table::new(&["CUT OVER", "NAME"]);
    if !state_of(mirror).is_ok_and(MirrorState::is_promoted) {
        promoted_topics(mirror).into_iter().for_each(|name| table.row(["topic", name]));
        mirror.moved_groups.iter().for_each(|id| table.row(["group", id]));
        for id in mirror.released_groups.iter().filter(|id| !mirror.moved_groups.contains(id)) {
            table.row(["settings and ACLs of group", id]);
        }
    }
    table
}

pub(super) fn promoted_topics(mirror: &DescribedMirror) -> Vec<&str> {
    mirror.topics.iter().filter(|topic| topic.is_promoted).map(|topic| &*topic.name).collect()
}

/// The producers whose last transactions a failover may have torn, each with its topics.
fn recent_producers(mirror: &DescribedMirror) -> BTreeMap<i64, Vec<&str>> {
    let mut producers: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for topic in &mirror.topics {
        for id in &topic.recent_producers {
            producers.entry(*id).or_default().push(&*topic.name);
        }
    }
    producers
}

pub(super) fn possibly_torn(mirror: &DescribedMirror) -> Table {
    let mut table = Table::new(&["POSSIBLY TORN: PRODUCER ID", "TOPICS"]);
    for (id, topics) in recent_producers(mirror) {
        table.row([id.to_string(), topics.join(",")]);
    }
    table
}

/// Prints the problems that hold nothing up.
pub(super) fn warn_of_notices(mirror: &DescribedMirror) {
    for problem in &mirror.problems {
        if ProblemReason::parse(&problem.reason)
            .is_some_and(|reason| reason.is_notice() || reason == ProblemReason::LateWrites)
        {
            output::warning(printable(&format!("{}: {}", problem.reason, problem.message)));
        }
    }
}

pub(super) fn to_json(mirror: &DescribedMirror) -> Value {
    let seconds = |ms: i64| known(ms).map(|it| it as f64 / 1000.0);
    let partitions = mirror.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            json!({
                "topic": &*topic.name, "partition": it.index, "endOffset": known(it.end_offset),
                "sourceEndOffset": known(it.source_end_offset), "lagSeconds": seconds(it.lag_ms),
                "stopReason": it.stop_reason.as_deref(),
            })
        })
    });
    let aborted = mirror.aborted.iter().map(|it| {
        json!({"topic": &*it.topic, "partition": it.index, "producerId": it.producer_id, "firstOffset": it.first_offset})
    });
    let problems =
        mirror.problems.iter().map(|it| json!({"reason": &*it.reason, "message": &*it.message}));
    let torn = recent_producers(mirror)
        .into_iter()
        .map(|(id, topics)| json!({"producerId": id, "topics": topics}));
    json!({
        "name": &*mirror.name,
        "state": &*mirror.state,
        "stateSince": output::time(mirror.state_since_ms),
        "owner": mirror.owner.as_deref(),
        "source": source(mirror),
        "sourceClusterId": mirror.source_cluster_id.as_deref(),
        "topicCount": mirror.topic_count,
        "partitionCount": mirror.partition_count,
        "stoppedPartitions": mirror.stopped_partitions,
        "groupCount": mirror.group_count,
        "groupOffsetsAgeSeconds": seconds(mirror.groups_age_ms),
        "lagRecords": known(mirror.lag_records),
        "lagSeconds": seconds(mirror.lag_ms),
        "secondsRemaining": seconds(mirror.remaining_ms),
        "lateRecords": mirror.late_records,
        "problems": problems.collect::<Vec<_>>(),
        "partitions": partitions.collect::<Vec<_>>(),
        "aborted": aborted.collect::<Vec<_>>(),
        "possiblyTorn": torn.collect::<Vec<_>>(),
        "promotedTopics": promoted_topics(mirror),
        "movedGroups": mirror.moved_groups.iter().map(|id| &**id).collect::<Vec<_>>(),
        "releasedGroups": mirror.released_groups.iter().map(|id| &**id).collect::<Vec<_>>(),
        "unexamined": mirror.unexamined.iter().map(|name| &**name).collect::<Vec<_>>(),
        "lagIsLowerBound": mirror.is_lag_unbounded,
    })
}

/// Returns the first problem for which `is_wanted` holds, with its reason. Notices do not count, nor does what a
/// pending cut-over ignores.
pub(super) fn find_problem(
    mirror: &DescribedMirror,
    is_wanted: impl Fn(ProblemReason) -> bool,
) -> Option<ErrorReport> {
    let counts = |reason: &str| {
        ProblemReason::parse(reason).is_some_and(|it| !it.is_notice() && is_wanted(it))
    };
    mirror.problems.iter().find(|it| counts(&it.reason) && !it.is_unrelated).map(report_of)
}

/// Returns a problem's reason, message and hint.
pub(super) fn report_of(problem: &MirrorProblem) -> ErrorReport {
    ErrorReport::from_wire(&problem.message).context(&problem.reason)
}

/// Shows how much is left to copy: on a terminal as a bar, and otherwise as a line now and then.
pub(super) struct Progress {
    bar: indicatif::ProgressBar,
    initial_lag: i64,
    logged_at: Duration,
}

impl Progress {
    pub(super) fn new(now: Duration) -> Self {
        let style = indicatif::ProgressStyle::with_template("{bar:30} {percent:>3}% {msg}");
        let bar = indicatif::ProgressBar::new(1).with_style(style.expect("the template is valid"));
        Self {
            bar: bar.with_finish(indicatif::ProgressFinish::AndClear),
            initial_lag: 0,
            logged_at: now,
        }
    }

    pub(super) fn show(&mut self, mirror: &DescribedMirror, now: Duration) {
        let lag = mirror.lag_records.max(0);
        let mut text = format!(
            "{} left, time left {}",
            pluralize(lag as usize, "record"),
            duration(mirror.remaining_ms)
        );
        text.extend(
            find_problem(mirror, |_| true).map(|it| format!("; {}", printable(&it.to_string()))),
        );
        text.extend(
            mirror
                .unexamined
                .first()
                .map(|name| format!("; not compared yet: {}", printable(name))),
        );
        self.initial_lag = self.initial_lag.max(lag);
        self.bar.set_length(self.initial_lag.unsigned_abs());
        self.bar.set_position(self.initial_lag.abs_diff(lag));
        if self.bar.is_hidden() && now >= self.logged_at + LOG_INTERVAL {
            self.logged_at = now;
            output::note(&text);
        }
        self.bar.set_message(text);
    }
}

pub(super) async fn wait_until_caught_up(admin: &Admin, name: &str) -> Result<(), Failure> {
    let clock = &admin.cluster().world().clock;
    let started = clock.tick();
    let mut progress = Progress::new(started);
    let mut healthy_at = started;
    loop {
        let mirror = describe(admin, name, true).await?;
        if !state_of(&mirror)?.is_copying() {
            return Err(Failure::new(format!(
                "mirror {name} is not copying: its state is {}",
                mirror.state
            )));
        }
        let mut problem =
            find_problem(&mirror, |it| !it.is_wait() && it != ProblemReason::LateWrites);
        if problem.is_none() && clock.tick() >= started + LEADER_GRACE {
            problem = unreported_topic(&mirror);
        }
        match problem {
            Some(problem) if clock.tick() >= healthy_at + PROBLEM_GRACE => {
                return Err(Failure::new(problem));
            }
            Some(_) => {}
            None if is_caught_up(&mirror, clock.tick() - started) => {
                warn_of_notices(&mirror);
                return Ok(());
            }
            None => healthy_at = clock.tick(),
        }
        progress.show(&mirror, clock.tick());
        clock.sleep(POLL_INTERVAL).await;
    }
}

fn unreported_topic(mirror: &DescribedMirror) -> Option<ErrorReport> {
    let mut read_only = mirror.topics.iter().filter(|topic| !topic.is_promoted);
    let topic = read_only
        .find(|topic| topic.partitions.iter().any(|partition| partition.end_offset < 0))?;
    Some(hinted(
        format!("no leader on this cluster reports topic {}", topic.name),
        "run `klamm doctor`, and check that the brokers are super users",
    ))
}

/// The lag in seconds starts at zero, so a mirror with records left must have been watched for longer.
fn is_caught_up(mirror: &DescribedMirror, waited: Duration) -> bool {
    let mut partitions =
        mirror.topics.iter().filter(|it| !it.is_promoted).flat_map(|it| &it.partitions);
    let is_recent = mirror.lag_ms <= CAUGHT_UP_MS && waited.as_millis() as i64 > 2 * CAUGHT_UP_MS;
    mirror.topic_count > 0
        && mirror.unexamined.is_empty()
        && !mirror.is_lag_unbounded
        && mirror.groups_age_ms <= waited.as_millis() as i64
        && partitions.all(|it| lag(it.end_offset, it.source_end_offset).is_some())
        && (is_recent || (mirror.lag_records == 0 && waited >= 2 * POLL_INTERVAL))
}
