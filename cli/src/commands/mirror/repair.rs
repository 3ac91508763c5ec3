//! `klamm mirror repair`.

use serde_json::json;

use super::Target;
use crate::failure::Failure;
use crate::output::{self, Format, pluralize, printable};
use crate::session::Session;

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Without --yes, the command lists what it would do and exits with 1. Until then, `klamm consume` \
                        reads the records. Afterwards, each broker keeps them for a week in a stray directory."
)]
pub(crate) struct RepairArgs {
    /// Only this topic [default: all with stopped partitions]
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Only this partition; it is copied again if it has not stopped
    #[arg(long, value_name = "INDEX", requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Make the change
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: Format,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn run(args: &RepairArgs, session: &Session) -> Result<(), Failure> {
    let admin = session.admin()?;
    let report = admin
        .repair_mirror(&args.target.name, args.topic.as_deref(), args.partition, !args.yes)
        .await?;
    let repairs: Vec<&str> = report.repairs.iter().map(|text| &**text).collect();
    let refused: Vec<&str> = report.refused_repairs.iter().map(|text| &**text).collect();
    if args.output == Format::Json {
        output::json(&json!({"applied": args.yes, "repairs": repairs, "refused": refused}))?;
    } else if repairs.is_empty() && refused.is_empty() {
        output::line("no partition has stopped")?;
    } else {
        repairs.iter().try_for_each(|repair| output::line(printable(repair)))?;
        refused.iter().for_each(|cause| output::warning(printable(cause)));
    }
    if !args.yes && !repairs.is_empty() {
        return Err(Failure::new("nothing was changed")
            .hint("read what you need with `klamm consume`, and then add --yes"));
    }
    match refused.len() {
        0 => Ok(()),
        count => Err(Failure::new(format!("{} cannot be repaired", pluralize(count, "partition")))),
    }
}
