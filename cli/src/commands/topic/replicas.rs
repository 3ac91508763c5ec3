//! `klamm topic reassign`, `set-replicas` and `elect-leaders`: change the replicas and leaders of
//! partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::admin::placement;
use client::{Admin, TopicPartition};

use crate::failure::Failure;
use crate::options::Wait;
use crate::output;
use crate::session::Session;
use records::position;

/// How often to poll the progress of reassignments.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
#[command(after_help = "The reassignment continues after this command exits. Clients can keep \
                        running.")]
pub(super) struct ReassignArgs {
    /// Topic name
    topic: String,
    /// Broker ids for each partition's replicas, separated by commas, preferred leader first
    #[arg(long, value_name = "IDS", value_delimiter = ',', required_unless_present = "cancel")]
    to: Vec<i32>,
    /// Cancel reassignments in progress and restore the previous replicas
    #[arg(long, conflicts_with = "to")]
    cancel: bool,
    /// Only these partitions, separated by commas
    #[arg(short, long, value_name = "PARTITIONS", value_delimiter = ',')]
    partition: Vec<i32>,
    #[command(flatten)]
    wait: Wait,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "New replicas go to the running brokers with the fewest replicas, in other racks \
                  where possible. Out-of-sync replicas are removed first, then those on the \
                  fullest brokers."
)]
pub(super) struct SetReplicasArgs {
    /// Topic name
    topic: String,
    /// New replication factor
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    to: u16,
    /// Show the changes without applying them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: Wait,
}

#[derive(Debug, clap::Args)]
pub(super) struct ElectLeadersArgs {
    /// Topic name [default: all topics]
    topic: Option<String>,
    /// Only these partitions, separated by commas
    #[arg(short, long, value_name = "PARTITIONS", value_delimiter = ',', requires = "topic")]
    partition: Vec<i32>,
    /// For partitions without a leader, elect the running replica with the best log. Records that it
    /// does not have are lost
    #[arg(long, requires = "topic")]
    unclean: bool,
    /// With --unclean, show the replicas' logs and what would be lost, without electing
    #[arg(long, requires = "unclean")]
    dry_run: bool,
}

type Reassignments = BTreeMap<TopicPartition, Option<Vec<i32>>>;

pub(super) async fn reassign(args: &ReassignArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let mut partitions = position::partitions(&admin, &args.topic, &args.partition).await?;
    if args.cancel && args.partition.is_empty() {
        let moving = admin.list_reassignments().await?;
        partitions.retain(|partition| moving.contains_key(partition));
    }
    let to = (!args.cancel).then(|| args.to.clone());
    let moves: Reassignments =
        partitions.into_iter().map(|partition| (partition, to.clone())).collect();
    if moves.is_empty() {
        return output::line(format_args!("no reassignment of {} is in progress", args.topic));
    }
    start_reassignments(&admin, &moves, &args.wait).await
}

pub(super) async fn set_replicas(args: &SetReplicasArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let topic = &position::find_topic(&admin, &args.topic).await?;
    let brokers =
        operator::kafka::scale_down::without_controllers(&admin, admin.describe_brokers().await?)
            .await?;
    let moves = admin.list_reassignments().await?;
    let to = usize::from(args.to);
    let plan = placement::plan_replication_factor(&args.topic, topic, &moves, &brokers, to);
    let plan = plan.map_err(|error| {
        Failure::new(error.to_string())
            .hint("request fewer replicas, or check `klamm cluster brokers`")
    })?;
    let moves: Reassignments =
        plan.into_iter().map(|(partition, to)| (partition, Some(to))).collect();
    if moves.is_empty() {
        return output::line(format_args!("{} already has {} replicas", args.topic, args.to));
    }
    if args.dry_run {
        return moves
            .iter()
            .try_for_each(|(partition, to)| print_reassignment(partition, to.as_deref()));
    }
    start_reassignments(&admin, &moves, &args.wait).await
}

async fn start_reassignments(
    admin: &Admin,
    moves: &Reassignments,
    wait: &Wait,
) -> Result<(), Failure> {
    let results = admin.alter_reassignments(moves).await?;
    print_results(&results, |partition| {
        print_reassignment(partition, moves.get(partition).and_then(Option::as_deref))
    })?;
    if wait.is_wanted { wait_for_reassignments(admin, moves, wait.within).await } else { Ok(()) }
}

fn print_reassignment(partition: &TopicPartition, to: Option<&[i32]>) -> Result<(), Failure> {
    match to {
        None => output::line(format_args!("cancelled the reassignment of {partition}")),
        Some(to) => {
            let to = to.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
            output::line(format_args!("{partition} moves to {to}"))
        }
    }
}

/// Prints each successful result, then returns the first error.
fn print_results<T>(
    results: &BTreeMap<TopicPartition, Result<T, client::Error>>,
    print_success: impl Fn(&TopicPartition) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for (partition, _) in results.iter().filter(|(_, result)| result.is_ok()) {
        print_success(partition)?;
    }
    let mut failures = results.values().filter_map(|result| result.as_ref().err());
    let Some(first) = failures.next() else { return Ok(()) };
    let more = failures.count();
    let failure = Failure::from(first.clone());
    Err(if more > 0 {
        failure.hint(format!("{more} more partitions also failed"))
    } else {
        failure
    })
}

async fn wait_for_reassignments(
    admin: &Admin,
    moves: &Reassignments,
    timeout: Duration,
) -> Result<(), Failure> {
    let clock = &admin.cluster().world().clock;
    let deadline = clock.tick() + timeout;
    loop {
        let moving: BTreeSet<TopicPartition> =
            admin.list_reassignments().await?.into_keys().collect();
        let remaining = moves.keys().filter(|partition| moving.contains(partition)).count();
        if remaining == 0 {
            return output::line(format_args!("reassigned {} partitions", moves.len()));
        }
        if clock.tick() >= deadline {
            return Err(Failure::new(format!(
                "timed out with {remaining} partitions still moving"
            ))
            .hint(
                "the reassignment continues in the background; cancel it with `klamm topic \
                     reassign TOPIC --cancel`",
            ));
        }
        clock.sleep(POLL_INTERVAL).await;
    }
}

pub(super) async fn elect_leaders(
    args: &ElectLeadersArgs,
    session: &Session,
) -> Result<(), Failure> {
    let admin = session.admin()?;
    let partitions: Option<Vec<TopicPartition>> = match &args.topic {
        None => None,
        Some(topic) => {
            let partitions = position::partitions(&admin, topic, &args.partition).await?;
            Some(partitions.into_iter().collect())
        }
    };
    let mut results = match args.dry_run {
        true => admin.preview_unclean_election(partitions.as_deref()).await?,
        false => admin.elect_leaders(args.unclean, partitions.as_deref()).await?,
    };
    // Omit partitions that need no election.
    let is_not_needed =
        |error: &client::Error| error.code() == Some(wire::ErrorCode::ElectionNotNeeded);
    results.retain(|_, result| !result.as_ref().is_err_and(is_not_needed));
    if results.is_empty() {
        return output::line("no election is needed");
    }
    let verb = if args.dry_run { "would get" } else { "has" };
    print_results(&results, |partition| match &results[partition] {
        Ok(Some(outcome)) => {
            output::line(format_args!("{partition} {verb} a new leader: {outcome}"))
        }
        _ => output::line(format_args!("{partition} {verb} a new leader")),
    })
}
