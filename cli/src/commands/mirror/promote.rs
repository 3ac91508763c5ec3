//! `klamm mirror cutover` and `failover`. The controller promotes; these commands ask and watch.

use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use client::Admin;
use client::admin::mirrors::{
    DescribedMirror, MirrorChange, MirrorOperation, MirrorSpec, MirrorState, ProblemReason,
};
use engine::mirror::Selection;

use super::status::{self, PROBLEM_GRACE, Progress, find_problem};
use super::{Target, definition_of, describe, set_state, spec_of, state_of};
use crate::failure::Failure;
use crate::options::duration;
use crate::output::{self, Format, pluralize};
use crate::session::{self, Session};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// For how long, and how often, a failed command tries to reach the cluster to withdraw its cut-over.
const WITHDRAWAL_TIMEOUT: Duration = Duration::from_secs(30);
const WITHDRAWAL_INTERVAL: Duration = Duration::from_secs(2);

/// When a cut-over may go ahead.
#[derive(Debug, clap::Args)]
pub(super) struct Conditions {
    /// How long to wait for the source's clients to stop, instead of refusing
    #[arg(long, value_name = "TIME", value_parser = duration)]
    wait: Option<Duration>,
    /// Go ahead although this would move a group, repeat work or leave records behind; can be repeated
    #[arg(long, value_name = "HAZARD", value_delimiter = ',', value_parser = hazard())]
    accept: Vec<ProblemReason>,
}

fn hazard() -> impl TypedValueParser<Value = ProblemReason> {
    PossibleValuesParser::new(ProblemReason::HAZARDS.map(ProblemReason::name))
        .map(|name| ProblemReason::parse_hazard(&name).expect("it is one of the names"))
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Stop the source's producers and consumers first. If the cut-over fails or you press \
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
    #[command(flatten)]
    conditions: Conditions,
    #[command(flatten)]
    output: Format,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Records that were not copied yet are left behind, and open transactions are aborted. \
                        The command first reports what is known to be lost or repeated. Without --yes, it then exits with 1."
)]
pub(crate) struct FailoverArgs {
    /// Make the change
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: Format,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn cutover(args: &CutoverArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let name = &args.target.name;
    if args.topics.is_empty() && args.groups.is_empty() {
        return report(&cut_over(&admin, name, None, &args.conditions).await?, args.output);
    }
    let part = MirrorSpec {
        topics: args.topics.clone(),
        groups: args.groups.clone(),
        ..MirrorSpec::default()
    };
    let selection = Selection::new(&part).map_err(Failure::usage)?;
    let mirror = cut_over(&admin, name, Some(part), &args.conditions).await?;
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

/// Cuts over the whole mirror, or the topics and groups of `part`. If that fails for any reason, withdraws the request.
pub(super) async fn cut_over(
    admin: &Admin,
    name: &str,
    part: Option<MirrorSpec>,
    conditions: &Conditions,
) -> Result<DescribedMirror, Failure> {
    let before = describe(admin, name, false).await?;
    let is_done = if part.is_some() { is_part_done } else { is_promoted };
    if part.is_some() && !before.is_cutting_over_part {
        // Clear the previous partial cut-over: the same patterns may match more topics now.
        admin.alter_mirror(MirrorChange::new(name, MirrorOperation::CutOverPart)).await?;
    }
    let mut change = match part {
        Some(_) => MirrorChange::new(name, MirrorOperation::CutOverPart),
        None => MirrorChange {
            state: Some(MirrorState::CutOver),
            ..MirrorChange::new(name, MirrorOperation::SetState)
        },
    };
    let accepted = conditions.accept.iter().copied().collect();
    let spec = MirrorSpec { accepted, ..part.unwrap_or_default() };
    change.spec = Some(&spec);
    let attempt = async {
        match admin.alter_mirror(change).await {
            // Nothing was changed, and a pending cut-over is someone else's.
            Err(error) if !error.is_retriable() => Err(Failure::from(error)),
            Err(error) => Ok(Err(error.into())),
            Ok(()) => Ok(watch(admin, name, conditions.wait, is_done).await),
        }
    };
    let outcome = tokio::select! {
        biased;
        _ = session::shutdown_signal() => Err(Failure::new("interrupted")),
        outcome = attempt => outcome?,
    };
    let cause = match outcome {
        Ok(()) => return describe_promoted(admin, name).await,
        Err(cause) => cause,
    };
    let was_paused = state_of(&before)? == MirrorState::Paused;
    let previous = if was_paused { MirrorState::Paused } else { MirrorState::Mirroring };
    let withdrawal = tokio::select! {
        biased;
        _ = session::shutdown_signal() => Err(Failure::new("interrupted")),
        withdrawal = withdraw(admin, name, previous) => withdrawal,
    };
    match withdrawal {
        Ok(mirror) if is_done(&mirror) => describe_promoted(admin, name).await,
        Ok(_) => Err(cause.context(format!("mirror {name} was not cut over"))),
        Err(failure) => Err(Failure::new(format!(
            "{}; the cut-over may still be pending, and then happens as soon as the source is idle: {}",
            cause.message(),
            failure.message()
        ))
        .hint(format!("withdraw it with `klamm mirror resume {name}`, or repeat this command"))),
    }
}

/// Ends a pending cut-over, which the next pause in the source's traffic would complete. Returns the mirror afterwards.
async fn withdraw(
    admin: &Admin,
    name: &str,
    state: MirrorState,
) -> Result<DescribedMirror, Failure> {
    let clock = &admin.cluster().world().clock;
    let deadline = clock.tick() + WITHDRAWAL_TIMEOUT;
    while let Err(error) = admin.describe_mirrors(Some(name), false).await {
        if !error.is_retriable() || clock.tick() >= deadline {
            return Err(error.into());
        }
        output::note(format_args!("trying to withdraw the cut-over: {error}"));
        clock.sleep(WITHDRAWAL_INTERVAL).await;
    }
    let mirror = describe(admin, name, false).await?;
    if !is_pending(&mirror) {
        return Ok(mirror);
    }
    let withdrawn = set_state(admin, name, state).await;
    let mirror = describe(admin, name, false).await?;
    match withdrawn {
        Err(error) if is_pending(&mirror) => Err(error.into()),
        _ => Ok(mirror),
    }
}

async fn describe_promoted(admin: &Admin, name: &str) -> Result<DescribedMirror, Failure> {
    let described = describe(admin, name, true).await;
    described.map_err(|it| it.context("the promotion is complete, but cannot be described"))
}

fn is_pending(mirror: &DescribedMirror) -> bool {
    mirror.state == MirrorState::CuttingOver.name() || mirror.is_cutting_over_part
}

fn is_promoted(mirror: &DescribedMirror) -> bool {
    state_of(mirror).is_ok_and(MirrorState::is_promoted)
}

fn is_part_done(mirror: &DescribedMirror) -> bool {
    mirror.has_part && !mirror.is_cutting_over_part
}

/// Waits for a promotion, or fails with the reason to give up.
async fn watch(
    admin: &Admin,
    name: &str,
    wait: Option<Duration>,
    is_done: fn(&DescribedMirror) -> bool,
) -> Result<(), Failure> {
    let clock = &admin.cluster().world().clock;
    let started = clock.tick();
    let mut progress = Progress::new(started);
    let mut healthy_at = started;
    let mut last_pending = None;
    loop {
        let mirror = describe(admin, name, false).await?;
        let now = clock.tick();
        if is_done(&mirror) {
            // The promotion clears most notices, so print those from just before it.
            status::warn_of_notices(last_pending.as_ref().unwrap_or(&mirror));
            return Ok(());
        }
        if !is_pending(&mirror) && state_of(&mirror)? != MirrorState::FailingOver {
            return Err(Failure::new(format!("someone has changed its state to {}", mirror.state)));
        }
        let fault = find_problem(&mirror, |reason| !reason.is_wait());
        if fault.is_none() {
            healthy_at = now;
        }
        if is_pending(&mirror) && now >= started + wait.unwrap_or_default() {
            check_hazards(&mirror)?;
            let is_final =
                |it| matches!(it, ProblemReason::SourceInUse | ProblemReason::PartitionStopped);
            let lasting = if now >= healthy_at + PROBLEM_GRACE { fault } else { None };
            if let Some(problem) = find_problem(&mirror, is_final).or(lasting) {
                return Err(Failure::new(problem));
            }
        }
        progress.show(&mirror, now);
        last_pending = Some(mirror);
        clock.sleep(POLL_INTERVAL).await;
    }
}

/// Prints the hazards that hold up a cut-over, and fails if there are any.
fn check_hazards(mirror: &DescribedMirror) -> Result<(), Failure> {
    let mut names = definition_of(mirror)?.accepted;
    let accepted_count = names.len();
    let waits = mirror.problems.iter().filter(|it| it.reason == ProblemReason::NotAccepted.name());
    let hazard_of = |message: &str| ProblemReason::parse_hazard(message.split_once(':')?.0);
    names.extend(waits.clone().filter_map(|it| hazard_of(&it.message)));
    if names.len() == accepted_count {
        return Ok(());
    }
    for problem in waits {
        output::warning(output::printable(&problem.message));
    }
    let names = names.into_iter().map(ProblemReason::name);
    Err(Failure::new("it would move a group, repeat work or leave records behind").hint(format!(
        "follow the hints above, or add --accept {}",
        Vec::from_iter(names).join(",")
    )))
}

pub(super) fn report(mirror: &DescribedMirror, format: Format) -> Result<(), Failure> {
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
        let mut report = status::report_of(problem);
        if ProblemReason::parse_hazard(&problem.reason).is_some() {
            // A hazard's hint describes a step in the source, which may be down.
            report.hint = None;
        }
        output::warning(report);
    }
    if !mirror.unexamined.is_empty() {
        output::warning(output::printable(&format!(
            "not compared with the source: {}",
            mirror.unexamined.join(", ")
        )));
    }
    let repeated = match mirror.groups_age_ms {
        ms @ 0.. if mirror.group_count > 0 => Some(format!("their last {} s", ms / 1000 + 1)),
        _ => spec_of(mirror)
            .filter(|spec| !spec.groups.is_empty())
            .map(|_| "an unknown amount".to_owned()),
    };
    if let Some(repeated) = repeated {
        output::note(format_args!(
            "groups would repeat {repeated}, and queues also the finished jobs behind an unfinished one"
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

pub(super) async fn failover(args: &FailoverArgs, session: &Session) -> Result<(), Failure> {
    let name = &args.target.name;
    let admin = session.admin()?;
    let mirror = describe(&admin, name, false).await?;
    if !state_of(&mirror)?.is_promoted() {
        let loss = preview_loss(&mirror);
        if !args.yes {
            return Err(Failure::new(format!("nothing was changed; {loss}")).hint(
                "add --yes to accept this loss, or use `klamm mirror cutover` if the source is up",
            ));
        }
        output::warning(loss);
    }
    let in_doubt = |failure: Failure| {
        failure
            .context("the failover may have begun, and then continues")
            .hint("repeat this command to follow it; it cannot be withdrawn")
    };
    set_state(&admin, name, MirrorState::FailedOver).await.map_err(|error| {
        match error.is_retriable() {
            true => in_doubt(error.into()),
            false => error.into(),
        }
    })?;
    if let Some(owner) = mirror.owner.as_deref()
        && mirror.state != MirrorState::Detached.name()
    {
        output::note(output::printable(&format!("also set spec.state of {owner} to FailedOver")));
    }
    watch(&admin, name, None, is_promoted).await.map_err(in_doubt)?;
    report(&describe_promoted(&admin, name).await?, args.output)
}
