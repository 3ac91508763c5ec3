//! `klamm cluster recover`: on the machine of a stopped broker.

use std::path::PathBuf;

use broker::{Found, Recovery};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Format, FormatParser, Table};
use crate::session;

/// Rebuild the metadata quorum from one stopped broker after most voters have lost their disks.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "If a majority of the voters lose their disks, the latest metadata changes may \
                  be lost and the remaining brokers refuse to serve. This command makes the \
                  broker in --data-dir the only voter. The others then join it and become voters \
                  again automatically. Run it on one broker only: the one with the highest \
                  metadata offset. Later changes to topics, settings and leaders are lost, as are \
                  records whose in-sync replicas were all on the lost disks.\n\nWithout \
                  --accept-data-loss, the command shows what it found and asks for confirmation. \
                  It exits with 1 if nothing was changed."
)]
pub(super) struct RecoverArgs {
    /// Data directory of a stopped broker
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Recover without confirmation, accepting the loss of recent metadata changes
    #[arg(long)]
    accept_data_loss: bool,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    cluster_id: String,
    broker: i32,
    metadata_offset: u64,
    term: u64,
    written_ms: i64,
    recoveries: u32,
    voters: Vec<i32>,
    brokers: Vec<i32>,
    partitions: usize,
    partitions_not_whole_here: usize,
}

impl From<&Found> for Row {
    fn from(found: &Found) -> Self {
        Self {
            cluster_id: found.cluster_id.clone(),
            broker: found.node,
            metadata_offset: found.version,
            term: found.term,
            written_ms: found.changed_ms,
            recoveries: found.recoveries,
            voters: found.voters.clone(),
            brokers: found.brokers.iter().map(|(id, _)| *id).collect(),
            partitions: found.partitions,
            partitions_not_whole_here: found.not_whole_here,
        }
    }
}

pub(super) fn run(args: &RecoverArgs) -> Result<(), Failure> {
    let world = session::world();
    let recovery = Recovery::open(&world, &args.data_dir).map_err(Failure::new)?;
    let found = recovery.found();
    match args.output {
        Format::Json => output::json(&Row::from(found))?,
        Format::Text => show(found, world.clock.wall_ms())?,
    }
    if found.is_log_damaged {
        output::note(
            "warning: the metadata log is damaged. Changes after the offset shown will be lost, and the \
             directories of topics created since will be renamed to *-stray",
        );
    }
    if !args.accept_data_loss && !is_accepted(found)? {
        return Err(Failure::new("nothing was changed").hint(
            "restore the lost disks if you can; otherwise use --accept-data-loss on the broker \
             with the highest metadata offset",
        ));
    }
    let node = found.node;
    recovery.carry_out().map_err(Failure::new)?;
    output::note(format_args!(
        "broker {node} is now the only voter; start it first, then the others. The previous \
         metadata is kept in *.before-recovery-* files"
    ));
    Ok(())
}

fn show(found: &Found, now_ms: i64) -> Result<(), Failure> {
    let mut table = Table::new(&["CLUSTER", &found.cluster_id]);
    table.row(["broker".to_owned(), found.node.to_string()]);
    let offset = format!("{}, in term {}", found.version, found.term);
    table.row(["metadata offset".to_owned(), offset]);
    let (at, age) = (output::time(found.changed_ms), output::age(now_ms - found.changed_ms));
    table.row(["last written".to_owned(), format!("{at}, {age} ago")]);
    table.row(["voters".to_owned(), listed(&found.voters)]);
    let brokers = found.brokers.iter().map(|(id, is_up)| match is_up {
        true => id.to_string(),
        false => format!("{id} (down)"),
    });
    table.row(["brokers".to_owned(), brokers.collect::<Vec<_>>().join(", ")]);
    let missing = match found.not_whole_here {
        0 => ", all complete on this broker".to_owned(),
        count => format!(", {count} incomplete or missing on this broker"),
    };
    table.row(["partitions".to_owned(), format!("{}{missing}", found.partitions)]);
    table.row(["recovered before".to_owned(), format!("{} times", found.recoveries)]);
    table.print()
}

fn listed(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ")
}

/// Asks a person, if there is one.
fn is_accepted(found: &Found) -> Result<bool, Failure> {
    let answer = output::prompt(format_args!(
        "\nMetadata changes after offset {} will be lost, and so will records that were only on the \
         lost disks.\nType the cluster id to recover from this broker alone: ",
        found.version
    ))?;
    Ok(answer.is_some_and(|answer| answer == found.cluster_id))
}
