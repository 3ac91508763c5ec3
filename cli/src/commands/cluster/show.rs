//! `klamm cluster status`, `brokers` and `restart-check`.

use client::Admin;
use client::admin::{BrokerDetails, DrainMode, ImpactKind, LeaseDescription, RestartImpact};
use serde::Serialize;
use wire::private::health::DegradedReason;

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::Session;

#[derive(Debug, clap::Args)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
pub(super) struct BrokersArgs {
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Exits with 1 if a restart is not safe now.")]
pub(super) struct RestartCheckArgs {
    /// Ids of brokers that would be restarted together
    #[arg(required = true)]
    brokers: Vec<i32>,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    cluster_id: String,
    controller: Option<i32>,
    brokers: usize,
    brokers_up: usize,
    /// Those that are up, but degraded.
    brokers_degraded: usize,
    partitions: usize,
    without_leader: usize,
    under_replicated: usize,
    moving: usize,
    lease: Option<Lease>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Lease {
    broker: i32,
    holder: String,
    remaining_ms: u128,
}

impl From<LeaseDescription> for Lease {
    fn from(lease: LeaseDescription) -> Self {
        let LeaseDescription { broker, holder, remaining } = lease;
        Self { broker, holder, remaining_ms: remaining.as_millis() }
    }
}

impl std::fmt::Display for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { broker, holder, remaining_ms } = self;
        let holder = output::printable(holder);
        write!(
            f,
            "held by {holder} for broker {broker}, expires in {} s",
            remaining_ms.div_ceil(1000)
        )
    }
}

pub(super) async fn status(args: &StatusArgs, session: &Session) -> Result<(), Failure> {
    let status = collect_status(&session.admin()?).await?;
    if args.output == Format::Json {
        return output::json(&status);
    }
    let mut table = Table::new(&["CLUSTER", &status.cluster_id]);
    let controller = status.controller.map_or("none".to_owned(), |id| format!("broker {id}"));
    table.row(["controller".to_owned(), controller]);
    let up = format!("{} of {} up", status.brokers_up, status.brokers);
    let brokers = match status.brokers_degraded {
        0 => up,
        degraded => format!("{up}, {degraded} degraded"),
    };
    table.row(["brokers".to_owned(), brokers]);
    table.row([
        "partitions".to_owned(),
        format!(
            "{}, {} without a leader, {} under-replicated, {} moving",
            status.partitions, status.without_leader, status.under_replicated, status.moving
        ),
    ]);
    let lease = status.lease.map_or("not held".to_owned(), |lease| lease.to_string());
    table.row(["disruption lease".to_owned(), lease]);
    table.print()
}

async fn collect_status(admin: &Admin) -> Result<Status, Failure> {
    let brokers = admin.describe_brokers().await?;
    let metadata = admin.topics(None).await?;
    let partitions = || metadata.topics.values().flat_map(|topic| topic.partitions.values());
    Ok(Status {
        controller: brokers.iter().find(|it| it.is_controller).map(|it| it.id),
        brokers: brokers.len(),
        brokers_up: brokers.iter().filter(|it| !it.is_fenced).count(),
        brokers_degraded: brokers
            .iter()
            .filter(|it| !it.is_fenced && it.degraded.is_some())
            .count(),
        partitions: partitions().count(),
        without_leader: partitions().filter(|it| it.leader.is_none()).count(),
        under_replicated: partitions().filter(|it| it.isr.len() < it.replicas.len()).count(),
        moving: admin.list_reassignments().await?.len(),
        lease: admin.lease().await?.map(Lease::from),
        cluster_id: metadata.cluster_id.unwrap_or_default(),
    })
}

/// A row of `klamm cluster brokers`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct BrokerRow {
    id: i32,
    epoch: i64,
    address: String,
    rack: Option<String>,
    state: &'static str,
    /// Why the broker is degraded, as in the metric's label.
    degraded: Option<&'static str>,
    controller: bool,
    voter: bool,
    cordoned: bool,
    drain: &'static str,
    drained: bool,
    obstacles: Vec<String>,
    leaders: i32,
    replicas: i32,
    in_sync_percent: i32,
    preferred_percent: i32,
    storage_limit_bytes: Option<i64>,
}

impl From<BrokerDetails> for BrokerRow {
    fn from(broker: BrokerDetails) -> Self {
        Self {
            in_sync_percent: broker.in_sync_percent(),
            preferred_percent: broker.preferred_percent(),
            id: broker.id,
            epoch: broker.epoch,
            address: broker.address,
            rack: broker.rack,
            state: match (broker.is_fenced, broker.is_stopping) {
                (true, _) => "down",
                (false, true) => "stopping",
                (false, false) => "up",
            },
            degraded: broker.degraded.map(DegradedReason::label),
            controller: broker.is_controller,
            voter: broker.is_voter,
            cordoned: broker.is_cordoned,
            drain: match broker.drain {
                DrainMode::None => "none",
                DrainMode::Leadership => "leadership",
                DrainMode::All => "all",
            },
            drained: broker.is_drained,
            obstacles: broker.drain_blockers,
            leaders: broker.leaders,
            replicas: broker.replicas,
            storage_limit_bytes: broker.storage_limit.filter(|limit| *limit > 0),
        }
    }
}

impl BrokerRow {
    /// Returns the NOTES column: the broker's role, cordon and drain state, and anything that
    /// blocks its drain.
    fn notes(&self) -> String {
        let mut notes = Vec::new();
        notes.extend(self.degraded.map(|reason| format!("degraded ({reason})")));
        if self.controller {
            notes.push("controller".to_owned());
        }
        if self.cordoned {
            notes.push("cordoned".to_owned());
        }
        match (self.drain, self.drained) {
            ("none", _) => {}
            (_, true) => notes.push("drained".to_owned()),
            (drain, false) => notes.push(format!("draining {drain}")),
        }
        notes.extend(self.obstacles.iter().cloned());
        notes.join("; ")
    }
}

pub(super) async fn brokers(args: &BrokersArgs, session: &Session) -> Result<(), Failure> {
    let brokers = super::internal_admin(session).await?.describe_brokers().await?;
    let rows: Vec<BrokerRow> = brokers.into_iter().map(BrokerRow::from).collect();
    if args.output == Format::Json {
        return output::json(&rows);
    }
    let mut table =
        Table::new(&["ID", "ADDRESS", "RACK", "STATE", "LEADERS", "REPLICAS", "IN SYNC", "NOTES"]);
    for row in &rows {
        table.row([
            row.id.to_string(),
            row.address.clone(),
            row.rack.clone().unwrap_or_else(|| "-".to_owned()),
            row.state.to_owned(),
            row.leaders.to_string(),
            row.replicas.to_string(),
            format!("{} %", row.in_sync_percent),
            row.notes(),
        ]);
    }
    table.print()
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct RestartCheckOutput {
    ok: bool,
    #[serde(rename = "harms")]
    impacts: Vec<ImpactRow>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ImpactRow {
    #[serde(rename = "what")]
    description: &'static str,
    accepted: bool,
    partitions: Vec<String>,
}

fn impact_row(impact: &RestartImpact) -> ImpactRow {
    ImpactRow {
        description: match impact.kind {
            ImpactKind::DataLoss => "on no other disk",
            ImpactKind::Unavailable => "without a leader",
            ImpactKind::UnderMinIsr => "under min.insync.replicas",
            ImpactKind::Quorum => "no majority in the quorum",
            ImpactKind::Unknown => "something that this klamm does not know",
        },
        accepted: impact.is_accepted,
        partitions: impact.partitions.iter().map(ToString::to_string).collect(),
    }
}

/// The maximum number of partitions listed by name in text output.
const MAX_LISTED_PARTITIONS: usize = 3;

pub(super) async fn restart_check(
    args: &RestartCheckArgs,
    session: &Session,
) -> Result<(), Failure> {
    let result = session.admin()?.restart_check(&args.brokers).await?;
    let report = RestartCheckOutput {
        ok: result.is_ok,
        impacts: result.impacts.iter().map(impact_row).collect(),
    };
    match args.output {
        Format::Json => output::json(&report)?,
        Format::Text if report.impacts.is_empty() => output::line("safe to restart")?,
        Format::Text => {
            let mut table = Table::new(&["IMPACT", "PARTITIONS", "ACCEPTED"]);
            for impact in &report.impacts {
                table.row([
                    impact.description,
                    &format_partitions(&impact.partitions),
                    accepted_label(impact.accepted),
                ]);
            }
            table.print()?;
        }
    }
    if report.ok {
        return Ok(());
    }
    Err(Failure::new("not safe to restart now")
        .hint("wait until `klamm cluster brokers` shows all brokers up, in sync and not degraded"))
}

fn accepted_label(is_accepted: bool) -> &'static str {
    if is_accepted { "yes: unavoidable in any restart" } else { "no" }
}

fn format_partitions(partitions: &[String]) -> String {
    let shown =
        partitions.iter().take(MAX_LISTED_PARTITIONS).cloned().collect::<Vec<_>>().join(", ");
    match partitions.len() {
        0 => "-".to_owned(),
        count if count <= MAX_LISTED_PARTITIONS => shown,
        count => format!("{count}: {shown}, …"),
    }
}
