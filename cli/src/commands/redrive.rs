//! `klamm redrive`: sends dead letters back to their topic.

use std::cell::Cell;

use records::filter::Filter;
use records::redrive::{self, OnLoss, Options, Summary, Unsent};

use crate::failure::Failure;
use crate::output::{self, Format, Table};
use crate::session::{self, Session};

#[derive(Debug, clap::Args)]
#[command(after_help = "The records are appended to the topic, so every group that reads it sees \
                        them again. Progress is stored in the consumer group \
                        klamm-redrive:DEAD_LETTER_TOPIC:TOPIC, so the next run sends only what is \
                        left. A record with several dead letters is sent once.\n\nIt sends only the dead letters of queues, which name their \
                        original record. Those of Spring, Kafka Connect or your own code are copies; to send them back, run\n  \
                        klamm consume DEAD_LETTER_TOPIC -e -o json | klamm produce TOPIC --json --partitioner NAME\nwith the partitioner of the topic's producers.")]
pub(crate) struct RedriveArgs {
    /// Topic that holds the dead letters
    dead_letter_topic: String,
    /// Topic whose dead letters are sent back; those of other topics are left alone
    topic: String,
    /// Write to this topic instead, such as one that only the failed group reads
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Only the dead letters of this group
    #[arg(short, long)]
    group: Option<String>,
    /// Only the dead letters that match, such as 'value.total > 100'. Records with a schema are decoded
    #[arg(short = 'w', long = "where", value_name = "FILTER", value_parser = Filter::parse)]
    filter: Option<Filter>,
    /// Stop after this many records
    #[arg(short, long, value_name = "RECORDS")]
    count: Option<usize>,
    /// Skip dead letters that have no content and whose original record has been deleted
    #[arg(long)]
    skip_missing: bool,
    /// Skip dead letters that the topic refuses for their size or content
    #[arg(long)]
    skip_refused: bool,
    /// Send letters again whose redriven records were lost, as in a restore
    #[arg(long, conflicts_with = "skip_lost")]
    resend_lost: bool,
    /// Count letters as sent although their redriven records were lost
    #[arg(long)]
    skip_lost: bool,
    /// Write to a compacted topic, where old records replace newer values and bring back deleted keys
    #[arg(long)]
    allow_compacted: bool,
    /// Keep each record's partition number, even if its key now belongs to another partition
    #[arg(long)]
    keep_partitions: bool,
    /// Keep the original timestamps. Retention may then delete the records before they are processed
    #[arg(long)]
    keep_timestamps: bool,
    /// List and count the records without sending them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    output: Format,
}

pub(crate) async fn run(args: &RedriveArgs, session: &Session) -> Result<(), Failure> {
    if args.topic == args.dead_letter_topic || args.to.as_ref() == Some(&args.dead_letter_topic) {
        return Err(Failure::usage("the two topics must differ"));
    }
    if let Some(warning) = args.filter.as_ref().and_then(Filter::warning) {
        output::warning(warning);
    }
    let options = Options {
        dead_letter_topic: args.dead_letter_topic.clone(),
        topic: args.topic.clone(),
        count: args.count,
        skip_missing: args.skip_missing,
        to: args.to.clone(),
        group: args.group.clone(),
        filter: args.filter.clone(),
        skip_refused: args.skip_refused,
        on_loss: match (args.resend_lost, args.skip_lost) {
            (true, _) => OnLoss::Resend,
            (false, true) => OnLoss::Skip,
            (false, false) => OnLoss::Report,
        },
        allow_compacted: args.allow_compacted,
        keep_partitions: args.keep_partitions,
        keep_timestamps: args.keep_timestamps,
        dry_run: args.dry_run,
    };
    let mut summary = Summary::default();
    let is_stopping = Cell::new(false);
    let work = Box::pin(async {
        let cluster = session.cluster()?;
        Ok(redrive::run(cluster, &options, &is_stopping, &mut summary).await?)
    });
    let result = session::stop_gracefully(&is_stopping, work).await;
    for Unsent { letter, reason } in &summary.unsent {
        let position =
            format!("{}-{} offset {}", args.dead_letter_topic, letter.partition, letter.offset);
        output::warning(format_args!("{position}: {}", output::printable(reason)));
    }
    summary.gaps(&args.dead_letter_topic).iter().for_each(output::warning);
    if result.is_ok() || summary.sent > 0 {
        match args.output {
            Format::Json => output::json(&summary)?,
            Format::Text => print(&options, &summary)?,
        }
    }
    if summary.may_repeat {
        output::note(
            "some records may have been written without their progress; the next run repeats them",
        );
    }
    result?;
    if is_stopping.get() {
        return Err(Failure::new("interrupted").hint("run it again for the remaining letters"));
    }
    if !summary.offline.is_empty() {
        return Err(Failure::new("cannot read all dead letters")
            .hint("run it again when all partitions have a leader"));
    }
    if summary.failed > 0 {
        let letters = output::pluralize(summary.failed, "dead letter");
        return Err(Failure::new(format!("cannot send {letters}")).hint(
            "fix the cause and run it again, or use --to; --skip-missing and --skip-refused give letters up",
        ));
    }
    if !summary.lost.is_empty() {
        let verb = if summary.lost.iter().any(|it| it.is_certain) { "were" } else { "may be" };
        return Err(Failure::new(format!("records of an earlier redrive {verb} lost")).hint(
            "with the same destination, --resend-lost sends those letters again, even if some of their jobs were done; --skip-lost accepts the loss",
        ));
    }
    if options.on_loss != OnLoss::Report && summary.unchecked.contains_key(options.destination()) {
        return Err(Failure::new("cannot look for all lost records")
            .hint("run it again when all partitions can be read"));
    }
    Ok(())
}

fn print(options: &Options, summary: &Summary) -> Result<(), Failure> {
    let Summary { sent, missing, unrelated, .. } = *summary;
    if options.dry_run && sent > 0 {
        let mut table = Table::new(&["DEAD LETTER", "ORIGINAL", "GROUP"]);
        for it in &summary.letters {
            table.row([
                format!("{}-{} at {}", options.dead_letter_topic, it.partition, it.offset),
                format!("{}-{} at {}", options.topic, it.source_partition, it.source_offset),
                output::printable(it.group.as_deref().unwrap_or("-")),
            ]);
        }
        table.print()?;
    }
    let verb = if options.dry_run { "would send" } else { "sent" };
    let mut parts = vec![
        format!("{verb} {} to {}", output::pluralize(sent, "record"), options.destination()),
        format!("skipped {missing} missing and {unrelated} unrelated"),
    ];
    let others = [
        (summary.refused, "refused"),
        (summary.duplicates, "sent for another letter"),
        (summary.unselected, "not selected"),
    ];
    parts.extend(
        others
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, kind)| format!("{count} {kind}")),
    );
    output::line(parts.join("; "))?;
    if sent == 0 && unrelated > 0 {
        output::note(
            "hint: unrelated records are not dead letters of a queue on that topic; `klamm redrive --help` shows how to copy them",
        );
    }
    Ok(())
}
