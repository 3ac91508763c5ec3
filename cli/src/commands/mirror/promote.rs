//! `klamm mirror cutover`, `failover` and `reverse`. The controller promotes; these commands ask and watch.

use std::time::Duration;

use client::Admin;
use client::admin::mirrors::{
    DescribedMirror, MirrorChange, MirrorOperation, MirrorSpec, MirrorState, ProblemReason,
};
use engine::mirror::Selection;

use super::status::{self, PROBLEM_GRACE, Progress, find_problem};
use super::{SourceArgs, Target, definition_of, describe, set_state, source_failure, state_of};
use crate::failure::Failure;
use crate::options::{duration, with_default_port};
use crate::output::{self, Format, FormatParser, pluralize};
use crate::session;

/// The length up to which names are joined into one pattern.
const PATTERN_BYTES: usize = 600;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Stop the source's producers and consumers first. If the cut-over is refused or you press \
                        Ctrl-C, the mirror goes on as before. If this command is killed, the brokers go on with \
                        the cut-over; run it again to follow that."
)]
pub(crate) struct CutoverArgs {
    /// Only the topics that match this regular expression, while the others go on; can be repeated
    #[arg(long, value_name = "REGEX", value_parser = super::define::pattern)]
    topics: Vec<String>,
    /// Only the groups that match this regular expression; they are no longer copied; can be repeated
    #[arg(long, value_name = "REGEX", value_parser = super::define::pattern)]
    groups: Vec<String>,
    /// How long to wait for the source's clients to stop, instead of refusing
    #[arg(long, value_name = "TIME", value_parser = duration)]
    wait: Option<Duration>,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Records that were not copied yet are left behind, and open transactions are aborted. \
                        Without --yes, the command reports what is known to be missing and exits with 1."
)]
pub(crate) struct FailoverArgs {
    /// Make the change
    #[arg(long)]
    yes: bool,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The mirror is replaced by one with the same name and patterns in the former source. \
                        The command can be repeated after a failure."
)]
pub(crate) struct ReverseArgs {
    /// Addresses at which the source's brokers reach this cluster [default: its advertised ones]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = with_default_port)]
    address: Vec<String>,
    /// The source's brokers read this cluster's TLS and SASL settings from NAME.properties in their
    /// klamm.mirror.credentials.dir
    #[arg(long, value_name = "NAME")]
    credentials: Option<String>,
    /// URL of this cluster's schema registry; required if the mirror copies schemas
    #[arg(long, value_name = "URL")]
    schema_registry: Option<String>,
    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn cutover(args: &CutoverArgs) -> Result<(), Failure> {
    let admin = session::admin(&args.target.connect)?;
    let name = &args.target.name;
    if args.topics.is_empty() && args.groups.is_empty() {
        return report(&cut_over(&admin, name, args.wait).await?, args.output);
    }
    let part = MirrorSpec {
        topics: args.topics.clone(),
        groups: args.groups.clone(),
        ..MirrorSpec::default()
    };
    let selection = Selection::new(&part).map_err(Failure::usage)?;
    let mirror = cut_over_part(&admin, name, &part, args.wait).await?;
    if args.output == Format::Json {
        return output::json(&status::to_json(&mirror));
    }
    let topics =
        status::promoted_topics(&mirror).iter().filter(|name| selection.has_topic(name)).count();
    let groups = mirror.moved_groups.iter().filter(|id| selection.has_group(id)).count();
    let rest = mirror.topics.iter().filter(|topic| !topic.is_promoted).count();
    output::line(format_args!(
        "cut over {} and {}; mirror {name} still copies {}",
        pluralize(topics, "topic"),
        pluralize(groups, "group"),
        pluralize(rest, "topic")
    ))
}

async fn cut_over_part(
    admin: &Admin,
    name: &str,
    part: &MirrorSpec,
    wait: Option<Duration>,
) -> Result<DescribedMirror, Failure> {
    let withdrawal = MirrorChange::new(name, MirrorOperation::CutOverPart);
    if !describe(admin, name, false).await?.is_cutting_over_part {
        // The same patterns may match more than they did the last time.
        admin.alter_mirror(withdrawal).await?;
    }
    admin.alter_mirror(MirrorChange { spec: Some(part), ..withdrawal }).await?;
    let is_done = |mirror: &DescribedMirror| mirror.has_part && !mirror.is_cutting_over_part;
    await_cut_over(admin, name, wait, MirrorState::Mirroring, is_done).await
}

async fn cut_over(
    admin: &Admin,
    name: &str,
    wait: Option<Duration>,
) -> Result<DescribedMirror, Failure> {
    let before = state_of(&describe(admin, name, false).await?)?;
    set_state(admin, name, MirrorState::CutOver).await?;
    let previous = if before == MirrorState::Paused { before } else { MirrorState::Mirroring };
    await_cut_over(admin, name, wait, previous, is_promoted).await
}

fn is_promoted(mirror: &DescribedMirror) -> bool {
    state_of(mirror).is_ok_and(MirrorState::is_promoted)
}

/// Follows a cut-over, and returns the mirror to the `previous` state if it is refused or interrupted.
async fn await_cut_over(
    admin: &Admin,
    name: &str,
    wait: Option<Duration>,
    previous: MirrorState,
    is_done: fn(&DescribedMirror) -> bool,
) -> Result<DescribedMirror, Failure> {
    let refusal = tokio::select! {
        biased;
        _ = session::shutdown_signal() => "interrupted".to_owned(),
        outcome = watch(admin, name, wait, is_done) => match outcome? {
            None => return describe(admin, name, true).await,
            Some(refusal) => refusal,
        },
    };
    // Otherwise the next pause in the source's traffic would promote the topics.
    let reverted = set_state(admin, name, previous).await;
    let mirror = describe(admin, name, true).await?;
    if is_done(&mirror) {
        return Ok(mirror);
    }
    reverted.map_err(|error| Failure::new(format!("the cut-over is still pending: {error}")))?;
    Err(Failure::new(format!("mirror {name} was not cut over: {refusal}")))
}

/// Waits for a promotion. Returns the reason to give up instead, if there is one.
async fn watch(
    admin: &Admin,
    name: &str,
    wait: Option<Duration>,
    is_done: fn(&DescribedMirror) -> bool,
) -> Result<Option<String>, Failure> {
    let clock = &admin.cluster().world().clock;
    let started = clock.tick();
    let mut progress = Progress::new(started);
    let mut healthy_at = started;
    let mut last_pending = None;
    loop {
        let mirror = describe(admin, name, false).await?;
        let now = clock.tick();
        let state = state_of(&mirror)?;
        if is_done(&mirror) {
            // The promotion clears most of them.
            status::warn_of_notices(last_pending.as_ref().unwrap_or(&mirror));
            return Ok(None);
        }
        if state == MirrorState::CuttingOver || mirror.is_cutting_over_part {
            let is_final = |reason| {
                matches!(reason, ProblemReason::SourceInUse | ProblemReason::PartitionStopped)
            };
            let is_late = now >= started + wait.unwrap_or_default();
            match (
                find_problem(&mirror, is_final),
                find_problem(&mirror, |reason| !reason.is_wait()),
            ) {
                (Some(problem), _) if is_late => return Ok(Some(problem)),
                (_, Some(problem)) if is_late && now >= healthy_at + PROBLEM_GRACE => {
                    return Ok(Some(problem));
                }
                (_, Some(_)) => {}
                (_, None) => healthy_at = now,
            }
        } else if state != MirrorState::FailingOver {
            return Err(Failure::new(format!(
                "someone has changed the mirror's state to {}",
                state.name()
            )));
        }
        progress.show(&mirror, now);
        last_pending = Some(mirror);
        clock.sleep(POLL_INTERVAL).await;
    }
}

fn report(mirror: &DescribedMirror, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return output::json(&status::to_json(mirror));
    }
    let verb = if state_of(mirror)? == MirrorState::CutOver { "cut" } else { "failed" };
    let topics = pluralize(mirror.topics.len(), "topic");
    output::line(format_args!("{verb} over mirror {}: {topics} can be written to", mirror.name))?;
    let unknown =
        mirror.topics.iter().flat_map(|it| &it.partitions).filter(|it| it.end_offset < 0).count();
    if unknown > 0 {
        let count = pluralize(unknown, "partition");
        output::warning(format_args!(
            "{count} had no leader; open transactions there are aborted, but not listed"
        ));
    }
    match status::aborted(mirror) {
        table if !table.is_empty() => table.print()?,
        _ if verb == "failed" => output::line("no open transaction was found")?,
        _ => {}
    }
    let torn = status::possibly_torn(mirror);
    if !torn.is_empty() {
        torn.print()?;
        output::warning(
            "the last transactions of these producers may be committed in some partitions and missing in others",
        );
    }
    Ok(())
}

/// Prints what a failover would leave behind besides the lag, and returns a description of that.
fn preview_loss(mirror: &DescribedMirror) -> String {
    for problem in mirror.problems.iter().filter(|problem| {
        !ProblemReason::parse(&problem.reason).is_some_and(ProblemReason::is_wait)
    }) {
        output::warning(output::printable(&format!("{}: {}", problem.reason, problem.message)));
    }
    if !mirror.unexamined.is_empty() {
        output::warning(output::printable(&format!(
            "not compared with the source: {}",
            mirror.unexamined.join(", ")
        )));
    }
    if mirror.group_count > 0 && mirror.groups_age_ms >= 0 {
        output::note(format_args!(
            "groups would repeat their last {} s",
            mirror.groups_age_ms / 1000 + 1
        ));
    }
    let records = pluralize(mirror.lag_records.unsigned_abs() as usize, "record");
    match (mirror.lag_records, mirror.lag_ms) {
        (..0, _) | (_, ..0) => "it is not known how many records only the source has".to_owned(),
        _ if mirror.is_lag_unbounded => format!(
            "a failover would lose at least {records}; it is not known how many more, or how old they are"
        ),
        (_, ms) => format!(
            "a failover would lose at least {records}, and at most what the source received in the last {} s",
            ms / 1000 + 1
        ),
    }
}

pub(super) async fn failover(args: &FailoverArgs) -> Result<(), Failure> {
    let name = &args.target.name;
    let admin = session::admin(&args.target.connect)?;
    let mirror = describe(&admin, name, false).await?;
    if !args.yes && !state_of(&mirror)?.is_promoted() {
        let loss = preview_loss(&mirror);
        return Err(Failure::new(format!("nothing was changed; {loss}")).hint(
            "add --yes to accept this loss, or use `klamm mirror cutover` if the source is up",
        ));
    }
    for problem in mirror
        .problems
        .iter()
        .filter(|problem| problem.reason == ProblemReason::TopicNotMirrored.name())
    {
        output::warning(output::printable(&format!("left behind: {}", problem.message)));
    }
    set_state(&admin, name, MirrorState::FailedOver).await?;
    if let Some(owner) =
        mirror.owner.as_deref().filter(|_| mirror.state != MirrorState::Detached.name())
    {
        output::note(output::printable(&format!("also set spec.state of {owner} to FailedOver")));
    }
    watch(&admin, name, None, is_promoted).await?;
    report(&describe(&admin, name, true).await?, args.output)
}

pub(super) async fn reverse(args: &ReverseArgs) -> Result<(), Failure> {
    let name = &args.target.name;
    let admin = session::admin(&args.target.connect)?;
    let mirror = describe(&admin, name, true).await?;
    if let Some(owner) = mirror.owner.as_deref() {
        return Err(Failure::new(format!("{owner} manages mirror {name}")).hint(
            "set its state to CutOver and wait, delete it, and apply a Mirror with adoptExisting to the other Cluster",
        ));
    }
    let spec = definition_of(&mirror)?;
    let source = args.source.admin(&spec.bootstrap, &args.target.connect)?;
    let reversed = reversed(args, &admin, with_all_topics(spec, &mirror)?).await?;
    let cluster_id = source.describe_cluster().await.map_err(source_failure)?.cluster_id;
    if mirror.source_cluster_id.as_deref() != Some(&cluster_id) {
        return Err(Failure::new(format!(
            "cluster {cluster_id} is not the one that mirror {name} has copied from"
        )));
    }
    if !source.supports_mirrors().await.map_err(source_failure)? {
        return Err(Failure::new(
            "the source is not Klamm, or has not finalized a version with mirrors",
        )
        .hint("use `klamm mirror cutover` to move without a way back"));
    }
    if (reversed.acls || reversed.follow_log_start)
        && !(admin.has_mirror_history().await?
            && source.has_mirror_history().await.map_err(source_failure)?)
    {
        return Err(Failure::new("an older version cannot safely reverse a mirror that copies ACLs or follows the log start").hint("upgrade both clusters, and run `klamm cluster finalize` on each"));
    }
    warn_of_new_topics(&admin, &source, &reversed).await?;
    // A paused mirror changes nothing, and shows that the source accepts the definition.
    let existing = source.describe_mirrors(Some(name), false).await.map_err(source_failure)?.pop();
    if existing.as_ref().is_some_and(|it| {
        definition_of(it)
            .is_ok_and(|it| (&it.topics, it.adopt_existing) != (&reversed.topics, true))
    }) {
        return Err(Failure::new(format!("the source has another mirror {name}"))
            .hint("delete it there first"));
    }
    let change = MirrorChange {
        spec: Some(&reversed),
        state: Some(MirrorState::Paused),
        ..MirrorChange::new(name, MirrorOperation::Apply)
    };
    source.alter_mirror(change).await.map_err(source_failure)?;
    let promoted = match cut_over(&admin, name, None).await {
        Ok(promoted) => promoted,
        Err(failure) => {
            let _ = source.alter_mirror(MirrorChange::new(name, MirrorOperation::Delete)).await;
            return Err(failure);
        }
    };
    report(&promoted, Format::Text)?;
    set_state(&source, name, MirrorState::Mirroring).await.map_err(source_failure)?;
    status::wait_until_caught_up(&source, name).await.map_err(|failure| {
        Failure::new(format!(
            "this cluster is writable, but the source does not follow it: {}",
            failure.message()
        ))
        .hint("see `mirror status` there, fix the cause or run `mirror repair` there, and repeat this command")
    })?;
    admin.alter_mirror(MirrorChange::new(name, MirrorOperation::Delete)).await?;
    output::line(format_args!(
        "mirror {name} now runs in the former source, whose topics are read-only"
    ))
}

/// Names the standby's own topics, and those that the source has deleted.
async fn warn_of_new_topics(
    admin: &Admin,
    source: &Admin,
    spec: &MirrorSpec,
) -> Result<(), Failure> {
    let selection = Selection::new(spec).map_err(Failure::new)?;
    let there = source.cluster().metadata(None).await.map_err(source_failure)?;
    for name in admin.cluster().metadata(None).await?.topics.keys() {
        if selection.has_topic(name) && !there.topics.contains_key(name) {
            output::warning(format_args!(
                "topic {name} is only here; it is copied too, and becomes read-only here at the next reversal"
            ));
        }
    }
    Ok(())
}

/// Adds the mirror's topics that no longer match, which would otherwise be writable in both clusters.
fn with_all_topics(mut spec: MirrorSpec, mirror: &DescribedMirror) -> Result<MirrorSpec, Failure> {
    let unmatched = |spec: &MirrorSpec| -> Result<Vec<&str>, Failure> {
        let selection = Selection::new(spec).map_err(Failure::new)?;
        Ok(mirror
            .topics
            .iter()
            .map(|topic| &*topic.name)
            .filter(|name| !selection.has_topic(name))
            .collect())
    };
    let included = MirrorSpec { exclude_topics: Vec::new(), ..spec.clone() };
    let mut patterns: Vec<String> = Vec::new();
    for name in unmatched(&included)?.iter().map(|name| name.replace('.', r"\.")) {
        match patterns.last_mut().filter(|pattern| pattern.len() + name.len() < PATTERN_BYTES) {
            Some(pattern) => pattern.extend(["|", &name]),
            None => patterns.push(name),
        }
    }
    spec.topics.extend(patterns);
    for name in unmatched(&spec)? {
        output::warning(format_args!(
            "topic {name} is excluded, so both clusters will accept writes to it"
        ));
    }
    Ok(spec)
}

async fn reversed(
    args: &ReverseArgs,
    admin: &Admin,
    spec: MirrorSpec,
) -> Result<MirrorSpec, Failure> {
    if spec.schema_registry.is_some() && args.schema_registry.is_none() {
        return Err(Failure::usage("the mirror copies schemas")
            .hint("give this cluster's registry with --schema-registry"));
    }
    let mut bootstrap = args.address.clone();
    if bootstrap.is_empty() && session::forwarded_bootstrap().is_some() {
        return Err(Failure::usage("the source cannot reach this cluster through a port forward")
            .hint("give a listener's address with --address; `kubectl klamm status` lists them"));
    }
    if bootstrap.is_empty() {
        bootstrap = admin
            .describe_cluster()
            .await?
            .brokers
            .into_iter()
            .map(|it| it.address)
            .take(5)
            .collect();
    }
    let (credentials, schema_registry) = (args.credentials.clone(), args.schema_registry.clone());
    Ok(MirrorSpec { bootstrap, credentials, schema_registry, adopt_existing: true, ..spec })
}
