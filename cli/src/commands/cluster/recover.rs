//! `klamm cluster recover`: rebuilds the metadata quorum from the data directory of a stopped
//! broker.

use std::path::PathBuf;

use broker::{Recovery, RecoveryInfo, RecoveryKind};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session;

/// Rebuild the metadata quorum from one stopped broker, after lost disks or a restore of snapshots.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "If a majority of the voters lose their disks, the latest metadata changes may \
                  be lost and the remaining brokers refuse to serve. This command makes the \
                  broker in --data-dir the only voter. The others then join it and become voters \
                  again automatically. Run it on one broker only: the one with the highest term \
                  or, if several have it, the highest metadata offset among those. Later changes to topics, settings and leaders are lost, as are \
                  records whose in-sync replicas were all on the lost disks.\n\nUse \
                  --from-snapshot if the other disks are not lost, but restored from snapshots, and \
                  choose the voter with the highest metadata offset. Each partition then continues \
                  from its longest log, or from the bucket if that has later or other records.\n\nWithout \
                  --accept-data-loss, the command shows what it found and asks for confirmation. \
                  It exits with 1 if nothing was changed."
)]
pub(super) struct RecoverArgs {
    /// Data directory of a stopped broker
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// The disks were restored from snapshots, and all nodes are stopped
    #[arg(long)]
    from_snapshot: bool,
    /// Recover without confirmation, accepting the loss of recent metadata changes
    #[arg(long)]
    accept_data_loss: bool,
    #[command(flatten)]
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
    #[serde(rename = "partitionsNotWholeHere")]
    partitions_without_local_copy: usize,
}

impl From<&RecoveryInfo> for Row {
    fn from(info: &RecoveryInfo) -> Self {
        Self {
            cluster_id: info.cluster_id.clone(),
            broker: info.node,
            metadata_offset: info.version,
            term: info.term,
            written_ms: info.changed_ms,
            recoveries: info.recoveries,
            voters: info.voters.clone(),
            brokers: info.brokers.iter().map(|(id, _)| *id).collect(),
            partitions: info.partitions,
            partitions_without_local_copy: info.without_local_copy,
        }
    }
}

pub(super) fn run(args: &RecoverArgs) -> Result<(), Failure> {
    let world = session::world();
    let recovery = Recovery::open(&world, &args.data_dir).map_err(Failure::new)?;
    let info = recovery.info();
    match args.output {
        Format::Json => output::json(&Row::from(info))?,
        Format::Text => show(info, world.clock.wall_ms())?,
    }
    if info.is_log_damaged {
        output::note(
            "warning: the metadata log is damaged. Changes after the offset shown will be lost, and the \
             directories of topics created since will be renamed to *-stray",
        );
    }
    if !args.accept_data_loss && !confirm(info)? {
        let hint = if args.from_snapshot {
            "use --accept-data-loss on only one voter: the one with the highest metadata offset"
        } else {
            "restore the lost disks if you can; otherwise use --accept-data-loss on the broker \
             with the highest term, then the highest metadata offset"
        };
        return Err(Failure::new("nothing was changed").hint(hint));
    }
    let node = info.node;
    let kind =
        if args.from_snapshot { RecoveryKind::Snapshots } else { RecoveryKind::LostMajority };
    recovery.execute(kind).map_err(Failure::new)?;
    output::note(format_args!(
        "broker {node} is now the only voter; start it first, then the others. The previous \
         metadata is kept in *.before-recovery-* files"
    ));
    Ok(())
}

fn show(info: &RecoveryInfo, now_ms: i64) -> Result<(), Failure> {
    let mut table = Table::new(&["CLUSTER", &info.cluster_id]);
    table.row(["broker".to_owned(), info.node.to_string()]);
    let offset = format!("{}, in term {}", info.version, info.term);
    table.row(["metadata offset".to_owned(), offset]);
    let (time, age) = (output::time(info.changed_ms), output::age(now_ms - info.changed_ms));
    table.row(["last written".to_owned(), format!("{time}, {age} ago")]);
    table.row(["voters".to_owned(), join_ids(&info.voters)]);
    let brokers = info.brokers.iter().map(|(id, is_up)| match is_up {
        true => id.to_string(),
        false => format!("{id} (down)"),
    });
    table.row(["brokers".to_owned(), brokers.collect::<Vec<_>>().join(", ")]);
    let missing = match info.without_local_copy {
        0 => ", all complete on this broker".to_owned(),
        count => format!(", {count} incomplete or missing on this broker"),
    };
    table.row(["partitions".to_owned(), format!("{}{missing}", info.partitions)]);
    table.row(["recovered before".to_owned(), format!("{} times", info.recoveries)]);
    table.print()
}

fn join_ids(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", ")
}

/// Prompts the user for confirmation. Returns `false` if there is no terminal.
fn confirm(info: &RecoveryInfo) -> Result<bool, Failure> {
    let answer = output::prompt(format_args!(
        "\nMetadata changes after offset {} will be lost, and so will records that were only on the \
         lost disks.\nType the cluster id to recover from this broker alone: ",
        info.version
    ))?;
    Ok(answer.is_some_and(|answer| answer == info.cluster_id))
}
