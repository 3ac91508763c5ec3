//! `klamm txn`: lists, describes and aborts transactions.

use client::admin::TransactionListing;
use client::{Admin, TopicPartition, TransactionOptions, TransactionalProducer};
use diagnostics::shell;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Format, Table, printable};
use crate::session::{Connected, Session};

const STATES: [&str; 6] =
    ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];

#[derive(Debug, clap::Subcommand)]
pub(crate) enum TxnCommand {
    /// List transactional ids with their state
    #[command(visible_alias = "ls")]
    List(Connected<ListArgs>),
    /// Show the producer, timeout and partitions of a transactional id
    Describe(Connected<DescribeArgs>),
    /// Abort an open transaction and fence its producer, or abort a hanging transaction
    Abort(Connected<AbortArgs>),
}

#[derive(Debug, clap::Args)]
pub(crate) struct ListArgs {
    /// Only ids in this state
    #[arg(long, ignore_case = true, value_parser = STATES)]
    state: Option<String>,
    /// Only the id that has this producer id
    #[arg(long, value_name = "ID")]
    producer_id: Option<i64>,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DescribeArgs {
    /// Transactional id
    id: String,
    #[command(flatten)]
    output: Format,
}

#[derive(Debug, clap::Args)]
#[command(
    after_help = "A hanging transaction is open in a partition but unknown to its coordinator. \
                  `klamm doctor` finds these and prints the command that aborts them."
)]
pub(crate) struct AbortArgs {
    /// Transactional id
    #[arg(required_unless_present = "topic", conflicts_with_all = ["topic", "partition", "producer_id"])]
    id: Option<String>,
    /// Topic of a hanging transaction
    #[arg(long, requires_all = ["partition", "producer_id"])]
    topic: Option<String>,
    /// Partition of a hanging transaction
    #[arg(long, value_name = "INDEX")]
    partition: Option<i32>,
    /// Producer id of a hanging transaction
    #[arg(long, value_name = "ID")]
    producer_id: Option<i64>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    transactional_id: String,
    state: String,
    producer_id: i64,
    coordinator: i32,
}

impl From<TransactionListing> for Row {
    fn from(listing: TransactionListing) -> Self {
        let TransactionListing { id, state, producer_id, coordinator } = listing;
        Self { transactional_id: id, state, producer_id, coordinator }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Description {
    #[serde(flatten)]
    row: Row,
    producer_epoch: i16,
    timeout_ms: i32,
    started_at: Option<String>,
    partitions: Vec<String>,
}

pub(crate) fn run(command: &TxnCommand) -> Result<(), Failure> {
    match command {
        TxnCommand::List(args) => args.run(list),
        TxnCommand::Describe(args) => args.run(describe),
        TxnCommand::Abort(args) => args.run(abort),
    }
}

async fn list(args: &ListArgs, session: &Session) -> Result<(), Failure> {
    let mut transactions = session.admin()?.list_transactions(args.producer_id.as_slice()).await?;
    transactions
        .retain(|it| args.state.as_ref().is_none_or(|state| state.eq_ignore_ascii_case(&it.state)));
    if args.output == Format::Json {
        return output::json(&transactions.into_iter().map(Row::from).collect::<Vec<_>>());
    }
    let mut table = Table::new(&["TRANSACTIONAL ID", "STATE", "PRODUCER", "COORDINATOR"]);
    for it in transactions {
        table.row([
            diagnostics::names::visible(&it.id),
            it.state,
            it.producer_id.to_string(),
            it.coordinator.to_string(),
        ]);
    }
    table.print()
}

async fn describe(args: &DescribeArgs, session: &Session) -> Result<(), Failure> {
    let transaction = session.admin()?.describe_transaction(&args.id).await?;
    let transaction = Description {
        row: transaction.listing.into(),
        producer_epoch: transaction.producer_epoch,
        timeout_ms: transaction.timeout_ms,
        started_at: transaction.started_ms.map(output::time),
        partitions: transaction.partitions.iter().map(ToString::to_string).collect(),
    };
    if args.output == Format::Json {
        return output::json(&transaction);
    }
    let mut table = Table::new(&["transactional id:", &printable(&args.id)]);
    table.row(["state:", &transaction.row.state]);
    table.row(["producer id:", &transaction.row.producer_id.to_string()]);
    table.row(["producer epoch:", &transaction.producer_epoch.to_string()]);
    table.row(["coordinator:", &transaction.row.coordinator.to_string()]);
    table.row(["timeout:", &format!("{} ms", transaction.timeout_ms)]);
    table.row(["started:", transaction.started_at.as_deref().unwrap_or("never")]);
    table.row(["partitions:", &transaction.partitions.join(" ")]);
    table.print()
}

async fn abort(args: &AbortArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    match (&args.id, &args.topic, args.partition.zip(args.producer_id)) {
        (Some(id), ..) => abort_by_id(&admin, id).await,
        (None, Some(topic), Some((index, producer_id))) => {
            abort_hanging(&admin, &TopicPartition::new(topic, index), producer_id).await
        }
        _ => unreachable!("the parser requires an id or all three options"),
    }
}

async fn abort_by_id(admin: &Admin, id: &str) -> Result<(), Failure> {
    let transaction = admin.describe_transaction(id).await?;
    let (name, state) = (printable(id), &transaction.listing.state);
    if state != "Ongoing" {
        return Err(Failure::new(format!("{name} has no open transaction: its state is {state}")));
    }
    let options =
        TransactionOptions { id: id.to_owned(), timeout_ms: transaction.timeout_ms, is_v2: false };
    TransactionalProducer::init(admin.cluster().clone(), options).await?;
    output::line(format_args!("fenced the producer of {name} and aborted its uncommitted writes"))
}

async fn abort_hanging(
    admin: &Admin,
    partition: &TopicPartition,
    producer_id: i64,
) -> Result<(), Failure> {
    let not_open =
        || Failure::new(format!("producer {producer_id} has no open transaction in {partition}"));
    let transactions = admin.open_transactions(partition).await?;
    let open = transactions.iter().find(|it| it.producer_id == producer_id).ok_or_else(not_open)?;
    if let Some(owner) = admin.owner_of(open).await? {
        let id = shell::operand(&owner.listing.id);
        let problem = "the transaction is not hanging, so it cannot be aborted in one partition";
        return Err(
            Failure::new(problem).hint(format!("abort all of it with `klamm txn abort {id}`"))
        );
    }
    if !admin.open_transactions(partition).await?.contains(open) {
        return Err(not_open());
    }
    admin.abort_hanging_transaction(open).await?;
    output::line(format_args!(
        "aborted the transaction at offset {} of {partition}",
        open.first_offset
    ))
}
