//! `klamm topic reassign`, `set-replicas` and `elect-leaders`: who holds partitions, and who leads them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::admin::placement;
use client::{Admin, TopicPartition};

use crate::commands::consume::start;
use crate::failure::Failure;
use crate::options::{Connect, Wait};
use crate::{output, session};

/// How often it is asked how far moves are.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Move replicas to other brokers.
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
    #[command(flatten)]
    connect: Connect,
}

/// Change a topic's replication factor.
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
    #[command(flatten)]
    connect: Connect,
}

/// Elect preferred leaders, or force an unclean election.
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
    #[command(flatten)]
    connect: Connect,
}

type Moves = BTreeMap<TopicPartition, Option<Vec<i32>>>;

pub(super) fn reassign(args: &ReassignArgs) -> Result<(), Failure> {
    session::run(async {
        let admin = session::admin(&args.connect)?;
        let mut of = start::partitions(&admin, &args.topic, &args.partition).await?;
        if args.cancel && args.partition.is_empty() {
            let moving = admin.list_moves().await?;
            of.retain(|partition| moving.contains_key(partition));
        }
        let to = (!args.cancel).then(|| args.to.clone());
        let moves: Moves = of.into_iter().map(|partition| (partition, to.clone())).collect();
        if moves.is_empty() {
            return output::line(format_args!("no reassignment of {} is in progress", args.topic));
        }
        begin(&admin, &moves, &args.wait).await
    })
}

pub(super) fn set_replicas(args: &SetReplicasArgs) -> Result<(), Failure> {
    session::run(async {
        let admin = session::admin(&args.connect)?;
        let topic = &super::select::find(&admin, &args.topic).await?;
        let brokers = admin.describe_brokers().await?;
        let moves = admin.list_moves().await?;
        let to = usize::from(args.to);
        let placed = placement::place(&args.topic, topic, &moves, &brokers, to);
        let placed = placed.map_err(|error| {
            Failure::new(error.to_string())
                .hint("request fewer replicas, or check `klamm cluster brokers`")
        })?;
        let moves: Moves =
            placed.into_iter().map(|(partition, to)| (partition, Some(to))).collect();
        if moves.is_empty() {
            return output::line(format_args!("{} already has {} replicas", args.topic, args.to));
        }
        if args.dry_run {
            return moves.iter().try_for_each(|(partition, to)| line(partition, to.as_deref()));
        }
        begin(&admin, &moves, &args.wait).await
    })
}

async fn begin(admin: &Admin, moves: &Moves, wait: &Wait) -> Result<(), Failure> {
    let results = admin.move_replicas(moves).await?;
    told(&results, |partition| line(partition, moves.get(partition).and_then(Option::as_deref)))?;
    if wait.is_wanted { done(admin, moves, wait.within).await } else { Ok(()) }
}

fn line(partition: &TopicPartition, to: Option<&[i32]>) -> Result<(), Failure> {
    match to {
        None => output::line(format_args!("cancelled the reassignment of {partition}")),
        Some(to) => {
            let to = to.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
            output::line(format_args!("{partition} moves to {to}"))
        }
    }
}

/// Tells what was done, then the first failure.
fn told<T>(
    results: &BTreeMap<TopicPartition, Result<T, client::Error>>,
    line: impl Fn(&TopicPartition) -> Result<(), Failure>,
) -> Result<(), Failure> {
    for (partition, _) in results.iter().filter(|(_, result)| result.is_ok()) {
        line(partition)?;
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

async fn done(admin: &Admin, moves: &Moves, within: Duration) -> Result<(), Failure> {
    let clock = &admin.cluster().world().clock;
    let until = clock.tick() + within;
    loop {
        let moving: BTreeSet<TopicPartition> = admin.list_moves().await?.into_keys().collect();
        let left = moves.keys().filter(|partition| moving.contains(partition)).count();
        if left == 0 {
            return output::line(format_args!("reassigned {} partitions", moves.len()));
        }
        if clock.tick() >= until {
            return Err(Failure::new(format!("timed out with {left} partitions still moving"))
                .hint(
                    "the reassignment continues in the background; cancel it with `klamm topic \
                     reassign TOPIC --cancel`",
                ));
        }
        clock.sleep(LOOK_EVERY).await;
    }
}

pub(super) fn elect_leaders(args: &ElectLeadersArgs) -> Result<(), Failure> {
    session::run(async {
        let admin = session::admin(&args.connect)?;
        let of: Option<Vec<TopicPartition>> = match &args.topic {
            None => None,
            Some(topic) => {
                let of = start::partitions(&admin, topic, &args.partition).await?;
                Some(of.into_iter().collect())
            }
        };
        let mut results = match args.dry_run {
            true => admin.preview_unclean_election(of.as_deref()).await?,
            false => admin.elect_leaders(args.unclean, of.as_deref()).await?,
        };
        // Whoever leads already need not be elected.
        let is_needless =
            |error: &client::Error| error.code() == Some(wire::ErrorCode::ElectionNotNeeded);
        results.retain(|_, result| !result.as_ref().is_err_and(is_needless));
        if results.is_empty() {
            return output::line("no election is needed");
        }
        let verb = if args.dry_run { "would get" } else { "has" };
        told(&results, |partition| match &results[partition] {
            Ok(Some(outcome)) => {
                output::line(format_args!("{partition} {verb} a new leader: {outcome}"))
            }
            _ if args.unclean => output::line(format_args!(
                "{partition} {verb} a new leader: the first running replica, because a broker is too old to report its log"
            )),
            _ => output::line(format_args!("{partition} has a new leader")),
        })
    })
}
