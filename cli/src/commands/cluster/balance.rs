//! `klamm cluster balance`: shows the balancer's plan, and starts or stops balancing.

use std::time::Duration;

use client::Admin;
use client::admin::{BalancePlan, PlannedChange, PlannedLoad};
use serde::Serialize;

use crate::failure::Failure;
use crate::options;
use crate::output::{self, Format, Table};
use crate::session::Session;

/// How often to poll for progress. Each poll makes the controller compute a new plan.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
#[command(after_help = "The balancer first spreads replicas across racks, then evens out replica \
                  counts, each topic's replicas, disk usage, write traffic and leaders. It pauses while a broker is draining, replicas \
                  are moving or out of sync, or the disruption lease is held. Balancing continues \
                  after this command exits. Set klamm.balance.enable=true to balance \
                  automatically.")]
pub(super) struct BalanceArgs {
    /// Apply the plan and wait for it to finish
    #[arg(long, conflicts_with = "stop")]
    apply: bool,
    /// Stop balancing; moves in progress still finish
    #[arg(long)]
    stop: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = options::duration)]
    within: Duration,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Plan {
    running: bool,
    #[serde(rename = "hold")]
    paused_reason: Option<String>,
    incomplete_reason: Option<String>,
    moving: i32,
    moves: Vec<Change>,
    leaders: Vec<Change>,
    brokers: Vec<BrokerLoad>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Change {
    partition: String,
    from: i32,
    to: i32,
    bytes: i64,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct BrokerLoad {
    broker: i32,
    replicas: (i32, i32),
    bytes: (i64, i64),
    preferred: (i32, i32),
    bytes_per_second: (i64, i64),
}

impl From<PlannedChange> for Change {
    fn from(change: PlannedChange) -> Self {
        let PlannedChange { partition, from, to, bytes } = change;
        Self { partition: partition.to_string(), from, to, bytes }
    }
}

impl From<PlannedLoad> for BrokerLoad {
    fn from(load: PlannedLoad) -> Self {
        let PlannedLoad { broker, replicas, bytes, preferred, bytes_per_second } = load;
        Self { broker, replicas, bytes, preferred, bytes_per_second }
    }
}

impl From<BalancePlan> for Plan {
    fn from(plan: BalancePlan) -> Self {
        Self {
            running: plan.is_running,
            paused_reason: plan.paused_reason,
            incomplete_reason: plan.incomplete_reason,
            moving: plan.moving,
            moves: plan.moves.into_iter().map(Change::from).collect(),
            leaders: plan.leaders.into_iter().map(Change::from).collect(),
            brokers: plan.loads.into_iter().map(BrokerLoad::from).collect(),
        }
    }
}

pub(super) async fn run(args: &BalanceArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    if args.stop {
        admin.balance(false).await?;
        return output::line("balancing stopped; moves in progress will finish");
    }
    let plan = if args.apply { admin.balance(true).await? } else { admin.balance_plan().await? };
    let remaining = plan.remaining();
    show(plan, args.output)?;
    match args.apply {
        true => wait(&admin, args, remaining).await,
        false => Ok(()),
    }
}

fn show(plan: BalancePlan, format: Format) -> Result<(), Failure> {
    let plan = Plan::from(plan);
    if format == Format::Json {
        return output::json(&plan);
    }
    let mut brokers = Table::new(&["BROKER", "REPLICAS", "BYTES", "PREFERRED", "WRITES/S"]);
    for BrokerLoad { broker, replicas, bytes, preferred, bytes_per_second } in &plan.brokers {
        let bytes = (output::bytes(bytes.0), output::bytes(bytes.1));
        brokers.row([
            broker.to_string(),
            format_change(replicas),
            format_change(&bytes),
            format_change(preferred),
            format_change(&(output::bytes(bytes_per_second.0), output::bytes(bytes_per_second.1))),
        ]);
    }
    brokers.print()?;
    if let Some(paused_reason) = &plan.paused_reason {
        output::line(format_args!("\nbalancing is paused: {paused_reason}"))?;
    }
    if let Some(reason) = &plan.incomplete_reason {
        output::line(format_args!("\nthe plan is incomplete: {reason}"))?;
    }
    if plan.moves.is_empty() && plan.leaders.is_empty() {
        return match plan.incomplete_reason {
            Some(_) => Ok(()),
            None => output::line("\nnothing to do"),
        };
    }
    output::line("")?;
    let mut changes = Table::new(&["WHAT", "PARTITION", "FROM", "TO", "BYTES"]);
    let moves = plan.moves.iter().map(|it| ("replica", it, output::bytes(it.bytes)));
    let leaders = plan.leaders.iter().map(|it| {
        (if it.from == it.to { "preferred leader" } else { "leader" }, it, "-".to_owned())
    });
    for (kind, Change { partition, from, to, .. }, bytes) in moves.chain(leaders) {
        changes.row([kind, partition, &from.to_string(), &to.to_string(), &bytes]);
    }
    changes.print()
}

/// Formats a current value, followed by the planned value if that differs.
fn format_change<T: PartialEq + std::fmt::Display>((current, planned): &(T, T)) -> String {
    if current == planned { current.to_string() } else { format!("{current} -> {planned}") }
}

async fn wait(admin: &Admin, args: &BalanceArgs, total: usize) -> Result<(), Failure> {
    let clock = &admin.cluster().world().clock;
    let deadline = clock.tick() + args.within;
    let bar = output::progress(total as u64, "replicas and leaders");
    loop {
        let plan = admin.balance_plan().await?;
        let remaining = plan.remaining();
        bar.set_position(total.saturating_sub(remaining) as u64);
        if remaining == 0 {
            bar.finish_and_clear();
            if let Some(reason) = plan.incomplete_reason {
                return Err(Failure::new(format!("cannot balance further: {reason}")).hint(
                    "balancing fills no broker beyond 85%; expand the volumes or add a broker",
                ));
            }
            output::note("balanced");
            return Ok(());
        }
        if !plan.is_running {
            return Err(Failure::new("balancing was stopped by `klamm cluster balance --stop`"));
        }
        let paused_reason = plan.paused_reason.unwrap_or_default();
        if clock.tick() >= deadline {
            let failure = Failure::new(format!(
                "timed out with {remaining} replica and leader moves remaining: {paused_reason}"
            ));
            return Err(failure.hint(
                "balancing continues in the background; stop it with `klamm cluster balance \
                 --stop`",
            ));
        }
        bar.set_message(paused_reason);
        clock.sleep(POLL_INTERVAL).await;
    }
}
