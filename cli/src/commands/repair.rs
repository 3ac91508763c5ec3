//! `klamm repair`: offline repairs of a stopped broker's data directory.

use std::ops::Range;
use std::path::{Path, PathBuf};

use storage::journal::ReplayReport;
use storage::repair::{Repair, logs_with_journal_damage};

use crate::failure::Failure;
use crate::output::{self, Table};
use crate::session;

/// What to repair.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum RepairCommand {
    /// Remove corrupt batches from a partition's log and keep the rest
    #[command(
        after_help = "Use this only if no other replica has the records. The broker must be stopped. The \
                      remaining records keep their offsets, and lost offsets are not reused unless the \
                      damage hides where the log ended. Groups past the new end are then moved back. Each \
                      original segment is kept as *.log.damaged. After a crash, the journal is always replayed first.\n\n\
                      Without --yes, the command reports what would be lost and exits with 1."
    )]
    Log(LogArgs),
}

/// Arguments of `klamm repair log`.
#[derive(Debug, clap::Args)]
pub(crate) struct LogArgs {
    /// The partition's directory, such as DATA_DIR/orders-0; or DATA_DIR, for all logs that a damaged journal or a file-by-file copy has left offline
    #[arg(value_name = "PARTITION_DIR")]
    dir: PathBuf,
    /// Make the changes
    #[arg(long)]
    yes: bool,
    /// Also give up all offsets before the oldest local segment, including any in the bucket
    #[arg(long)]
    advance_start: bool,
}

pub(crate) fn run(RepairCommand::Log(args): &RepairCommand) -> Result<(), Failure> {
    let world = session::world();
    let dir = std::path::absolute(&args.dir).map_err(Failure::new)?;
    let damaged = logs_with_journal_damage(&*world.disk, &dir);
    if damaged.is_empty() || args.advance_start {
        return repair_log(args, &dir);
    }
    let mut outcome = Ok(());
    for dir in damaged {
        output::line(format_args!("{}:", dir.display()))?;
        outcome = outcome.and(repair_log(args, &dir));
    }
    outcome
}

fn repair_log(args: &LogArgs, dir: &Path) -> Result<(), Failure> {
    let world = session::world();
    let repair = Repair::plan(&world.disk, dir).map_err(Failure::new)?;
    if repair.replay.bytes > 0 {
        output::note(format_args!(
            "moved {} bytes from the journal to their segments",
            repair.replay.bytes
        ));
    }
    if let Some(damage) = repair.replay.damage {
        output::note(format_args!(
            "{damage}; any partition of this broker may lack recent records, which it reports to the cluster at its next start"
        ));
    }
    let mut table = Table::new(&["SEGMENT", "POSITION", "LOST OFFSETS", "PROBLEM"]);
    let missing = offsets(&repair.missing_start);
    match (repair.missing_start.is_empty(), args.advance_start) {
        (true, _) => {}
        (false, true) => table.row(["-", "-", &missing, "no local segment"]),
        (false, false) => output::note(format_args!(
            "offsets {missing} have no local segment; that is normal for a tiered topic, otherwise \
             add --advance-start to give them up"
        )),
    }
    for damage in &repair.damage {
        table.row([
            damage.segment.to_string(),
            damage.bytes.start.to_string(),
            offsets(&damage.offsets),
            damage.problem.clone(),
        ]);
    }
    if table.is_empty() {
        return output::line("no corrupt batch found");
    }
    table.print()?;
    if let Some(end) = repair.uncertain_end {
        output::note(format_args!(
            "the damage reaches the end of the log, so records from offset {end} on may be lost too; \
             new records start at {end}, and groups past it are moved back"
        ));
    }
    if !args.yes {
        let outcome = if repair.replay == ReplayReport::default() {
            "nothing was changed"
        } else {
            "only the journal was replayed"
        };
        return Err(Failure::new(outcome).hint("add --yes to accept this loss"));
    }
    repair.remove_damage().map_err(Failure::new)?;
    if args.advance_start {
        repair.advance_start().map_err(Failure::new)?;
    }
    output::line("repaired; start the broker")
}

fn offsets(range: &Range<i64>) -> String {
    if range.is_empty() {
        "none".to_owned()
    } else {
        format!("{} to {}", range.start, range.end - 1)
    }
}
