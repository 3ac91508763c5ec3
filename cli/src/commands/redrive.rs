//! `klamm redrive`: sends dead letters back to their topic.

use records::redrive::{self, Options, Summary};

use crate::failure::Failure;
use crate::options::Connect;
use crate::output::{self, Format, FormatParser};
use crate::session;

/// Send dead letters back to the topic that they came from.
#[derive(Debug, clap::Args)]
#[command(after_help = "The records are appended to the topic, so every group that reads it sees \
                        them again. Progress is stored in the consumer group \
                        klamm-redrive:DEAD_LETTER_TOPIC:TOPIC, and the next run continues from \
                        there.")]
pub(crate) struct RedriveArgs {
    /// Topic that holds the dead letters
    dead_letter_topic: String,
    /// Topic whose dead letters are sent back; those of other topics are left alone
    topic: String,
    /// Stop after this many records
    #[arg(short, long, value_name = "RECORDS")]
    count: Option<usize>,
    /// Skip dead letters that have no content and whose original record has been deleted
    #[arg(long)]
    skip_missing: bool,
    /// Count the records without sending them
    #[arg(long)]
    dry_run: bool,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text", value_parser = FormatParser)]
    output: Format,
    #[command(flatten)]
    connect: Connect,
}

pub(crate) fn run(args: &RedriveArgs) -> Result<(), Failure> {
    if args.topic == args.dead_letter_topic {
        return Err(Failure::usage("the two topics must differ"));
    }
    let options = Options {
        dead_letter_topic: args.dead_letter_topic.clone(),
        topic: args.topic.clone(),
        count: args.count,
        skip_missing: args.skip_missing,
        dry_run: args.dry_run,
    };
    let mut summary = Summary::default();
    let result = session::run(async {
        Ok(redrive::run(session::cluster(&args.connect)?, &options, &mut summary).await?)
    });
    if summary.may_repeat {
        let sent = output::pluralize(summary.sent, "record");
        output::note(format_args!("sent {sent}; the next run repeats the last of them"));
    }
    result?;
    if args.output == Format::Json {
        return output::json(&summary);
    }
    let Summary { sent, missing, unrelated, .. } = summary;
    let (verb, sent) =
        (if args.dry_run { "would send" } else { "sent" }, output::pluralize(sent, "record"));
    output::line(format_args!(
        "{verb} {sent} to {}; skipped {missing} missing and {unrelated} unrelated",
        args.topic
    ))
}
