//! `klamm doctor log`: verifies and dumps a partition directory without modifying it.

use std::io::{self, BufWriter, Write};
use std::path::PathBuf;

use diagnostics::shell;
use storage::dump::{self, DumpEntry};
use storage::journal::{JournalDamage, JournalView};
use wire::record::TimestampType;

use crate::failure::Failure;
use crate::{output, session};

const DIRECTORY_HINT: &str = "specify a partition directory, such as .klamm/demo/orders-0";

#[derive(Debug, clap::Args)]
pub(super) struct LogArgs {
    /// Partition directory, for example .klamm/demo/orders-0
    dir: PathBuf,
    /// Print only problems
    #[arg(long)]
    problems: bool,
}

/// Prints the contents of the partition directory. Fails if it has problems or holds no log.
pub(super) fn run(args: &LogArgs) -> Result<(), Failure> {
    let world = session::world();
    let mut out = BufWriter::new(io::stdout().lock());
    let (mut problem_count, mut has_log) = (0usize, false);
    let mut write_result = Ok(());
    let unreadable = |error| Failure::new(format!("cannot read {error}")).hint(DIRECTORY_HINT);
    // The journal is in the parent directory, which a path such as `.` does not name.
    let dir = match args.dir.file_name() {
        Some(_) => args.dir.clone(),
        None => args.dir.canonicalize().map_err(unreadable)?,
    };
    let journal = JournalView::read(&world.disk, &dir).map_err(unreadable)?;
    if let Some(segment) = journal.missing_segments.first() {
        return Err(Failure::new(format!(
            "cannot check {}, which is only in the journal",
            segment.display()
        ))
        .hint(
            "start the broker, or run `klamm repair log` without --yes; both replay the journal",
        ));
    }
    if journal.bytes > 0 {
        output::note(format_args!(
            "{} bytes of this log are read from {}",
            journal.bytes,
            journal.path.display()
        ));
    }
    let mut print = |entry| {
        has_log = true;
        let has_problem = is_problem(&entry);
        problem_count += usize::from(has_problem);
        if write_result.is_ok() && (has_problem || !args.problems) {
            write_result = writeln!(out, "{}", format_entry(&entry));
        }
    };
    let is_missing = dir.parent().is_some_and(|root| broker::lacks_journal(&*world.disk, root));
    if let Some(damage) = journal.damage.or(is_missing.then_some(JournalDamage::Missing)) {
        print(DumpEntry::Problem { path: journal.path.clone(), problem: damage.to_string() });
    }
    dump::dump(&*journal.disk, &dir, &mut print).map_err(unreadable)?;
    write_result?;
    out.flush()?;
    drop(out);
    if problem_count > 0 {
        let (problems, dir) =
            (output::pluralize(problem_count, "problem"), args.dir.display().to_string());
        return Err(Failure::new(format!("{problems} in {dir}")).hint(format!(
            "stop the broker and run `klamm repair log {}`, which shows what a repair would discard",
            shell::operand(&dir)
        )));
    }
    if !has_log {
        return Err(Failure::new(format!("no log in {}", args.dir.display())).hint(DIRECTORY_HINT));
    }
    if args.problems {
        output::line("no problems")?;
    }
    Ok(())
}

fn is_problem(entry: &DumpEntry) -> bool {
    matches!(entry, DumpEntry::Problem { .. } | DumpEntry::Batch { is_valid: false, .. })
}

fn format_entry(entry: &DumpEntry) -> String {
    match entry {
        DumpEntry::TopicId(id) => format!("topic id {id}"),
        DumpEntry::Epochs(epochs) => {
            let epochs: Vec<_> = epochs
                .iter()
                .map(|start| format!("{} from offset {}", start.epoch, start.start))
                .collect();
            format!("leader epochs: {}", epochs.join(", "))
        }
        DumpEntry::Segment { path, base, size } => {
            format!("segment {} baseOffset: {base} size: {size}", path.display())
        }
        DumpEntry::Batch { position, header, is_valid, marker } => {
            let mut text = format!(
                "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} \
                 producerId: {} producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} \
                 isControl: {} deleteHorizonMs: {} position: {position} {}: {} size: {} magic: 2 \
                 compresscodec: {} crc: {} isvalid: {is_valid}",
                header.base_offset,
                header.last_offset(),
                header.record_count,
                header.base_sequence,
                header.last_sequence(),
                header.producer_id,
                header.producer_epoch,
                header.leader_epoch,
                header.is_transactional(),
                header.is_control(),
                header.delete_horizon_ms().map_or("none".to_owned(), |ms| ms.to_string()),
                match header.timestamp_type() {
                    TimestampType::CreateTime => "CreateTime",
                    TimestampType::LogAppendTime => "LogAppendTime",
                },
                header.max_timestamp,
                header.size,
                header.codec().map_or("unknown".to_owned(), |codec| codec.to_string()),
                header.crc,
            );
            if let Some(marker) = marker {
                text.push_str(&format!(
                    " endTxnMarker: {:?} coordinatorEpoch: {}",
                    marker.kind, marker.coordinator_epoch
                ));
            }
            text
        }
        DumpEntry::Aborted { producer_id, first_offset, last_offset, last_stable_offset } => {
            format!(
                "aborted transaction producerId: {producer_id} firstOffset: {first_offset} lastOffset: \
             {last_offset} lastStableOffset: {last_stable_offset}"
            )
        }
        DumpEntry::Producer {
            snapshot,
            id,
            epoch,
            last,
            coordinator_epoch,
            transaction_first_offset,
        } => {
            let last = last.map_or("none".to_owned(), |last| {
                format!(
                    "lastSequence: {} lastOffset: {} offsetDelta: {} lastTimestamp: {}",
                    last.last_sequence, last.last_offset, last.offset_delta, last.timestamp
                )
            });
            format!(
                "producer snapshot: {snapshot} producerId: {id} producerEpoch: {epoch} \
                 coordinatorEpoch: {coordinator_epoch} currentTxnFirstOffset: {} {last}",
                transaction_first_offset.map_or("none".to_owned(), |offset| offset.to_string()),
            )
        }
        DumpEntry::Problem { path, problem } => format!("PROBLEM {}: {problem}", path.display()),
    }
}
