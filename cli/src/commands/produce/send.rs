//! Feeds the inputs of `klamm produce` to a load, and reports what was stored.

use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::pin::pin;

use client::Delivered;
use error_report::hinted;
use indicatif::{ProgressBar, ProgressStyle};
use records::codec::Part;
use records::input::{InputError, Item, Layout, Parser};
use records::writer::{Draft, Load, LoadFailure, Outcome, Place, Warning};
use serde::Serialize;
use world::World;
use world::tasks::{Pool, blocking};

use super::ProduceArgs;
use super::source::Source;
use crate::failure::Failure;
use crate::{output, user_file};

/// The limits of an input record. Within them, it may be this many times the topic's limit, because escapes and
/// Base64 make it longer.
const RECORD_BYTES: std::ops::RangeInclusive<usize> = 16 << 20..=256 << 20;
/// How many records are parsed before they are sent.
const STEP_RECORDS: usize = 256;
const EXPANSION_MAX: usize = 8;

#[derive(Serialize)]
struct DeliveryReport<'a> {
    topic: &'a str,
    partition: i32,
    offset: Option<i64>,
    timestamp: i64,
}

pub(super) struct Sender<'a> {
    args: &'a ProduceArgs,
    layout: Layout,
    load: Load,
    /// The names of the sources.
    names: Vec<String>,
    /// The number of records that were read, with the skipped ones.
    records: u64,
    progress: ProgressBar,
}

impl<'a> Sender<'a> {
    pub(super) fn new(args: &'a ProduceArgs, layout: Layout, load: Load) -> Self {
        Self {
            args,
            layout,
            load,
            names: Vec::new(),
            records: 0,
            progress: progress(&args.layout.file),
        }
    }

    /// Reads the sources to their end, or to the first record that fails.
    pub(super) async fn send_all(&mut self, world: &World) -> Result<(), Failure> {
        if let Some(key) = &self.args.key
            && self.args.tombstone
        {
            self.names.push("--key".to_owned());
            let draft = Draft { value: Some(key.clone().into()), ..Draft::default() };
            let drafts = self.complete(0, Item { line: 1, draft });
            self.send(Vec::from_iter(drafts)).await;
            return Ok(());
        }
        let stdin = [PathBuf::from(user_file::STDIN)];
        let files =
            if self.args.layout.file.is_empty() { &stdin[..] } else { &self.args.layout.file };
        let bom_policy = self.args.layout.bom_policy(&self.layout);
        let sources = files
            .iter()
            .map(|path| Source::open(path, bom_policy, &self.progress).map_err(Failure::new));
        let sources = sources.collect::<Result<Vec<_>, _>>()?;
        self.names = sources.iter().map(|it| it.name.clone()).collect();
        let limit = match self.load.writer.message_bytes_max().await {
            Some(topic_limit) if !self.args.is_compressed() => {
                topic_limit.saturating_mul(EXPANSION_MAX)
            }
            _ => *RECORD_BYTES.end(),
        };
        for (index, source) in sources.into_iter().enumerate() {
            let parser =
                Parser::new(&self.layout, limit.clamp(*RECORD_BYTES.start(), *RECORD_BYTES.end()));
            self.send_source(world, index, source, parser).await?;
        }
        Ok(())
    }

    async fn send_source(
        &mut self,
        world: &World,
        index: usize,
        mut source: Source,
        mut parser: Parser,
    ) -> Result<(), Failure> {
        let mut is_at_end = false;
        while !is_at_end && !self.load.has_failed() {
            let mut read =
                pin!(blocking(&*world.tasks, Pool::Files, move || (source.next_chunk(), source)));
            let chunk;
            // While the input is slow, acknowledgements and failures are reported at once.
            (chunk, source) = tokio::select! {
                biased;
                result = &mut read => result,
                () = self.load.settle() => {
                    self.print_receipts()?;
                    if self.load.has_failed() {
                        break;
                    }
                    read.await
                }
            };
            match chunk.map_err(|error| {
                Failure::new(error).context(format_args!("cannot read {}", source.name))
            })? {
                Some(chunk) => parser.push(&chunk),
                None => {
                    is_at_end = true;
                    parser.finish();
                }
            }
            self.send_parsed(index, &mut parser).await;
            self.print_receipts()?;
        }
        Ok(())
    }

    async fn send_parsed(&mut self, source: usize, parser: &mut Parser) {
        let mut is_drained = false;
        while !is_drained && !self.load.has_failed() {
            let mut drafts = Vec::with_capacity(STEP_RECORDS);
            let mut error = None;
            while !is_drained && drafts.len() < STEP_RECORDS {
                match parser.next_item() {
                    Ok(Some(item)) => drafts.extend(self.complete(source, item)),
                    end => {
                        is_drained = true;
                        error = end.err();
                    }
                }
            }
            for warning in parser.take_warnings() {
                self.warn(format_args!("{}, {warning}", self.names[source]));
            }
            self.send(drafts).await;
            if let Some(InputError { line, problem }) = error
                && !self.load.has_failed()
            {
                self.load
                    .fail(Place { source, line, record: self.records + 1 }, problem.into())
                    .await;
            }
        }
    }

    async fn send(&mut self, drafts: Vec<(Place, Draft)>) {
        for (place, warning) in self.load.send_all(drafts).await {
            self.report(place, &warning);
        }
    }

    /// Numbers a record and applies the flags to it. Returns `None` if it is not to be sent.
    fn complete(
        &mut self,
        source: usize,
        Item { line, mut draft }: Item,
    ) -> Option<(Place, Draft)> {
        let args = self.args;
        let is_blank = draft.key.is_none()
            && draft.value.as_ref().is_some_and(|it| it.trim_ascii().is_empty());
        let needs_content = args.tombstone || self.load.writer.encoder().encodes(Part::Value);
        if is_blank && needs_content && !matches!(self.layout, Layout::Records) {
            return None;
        }
        self.records += 1;
        if self.records <= args.skip {
            return None;
        }
        if self.records == 1
            && args.layout.may_be_json()
            && draft.value.as_deref().is_some_and(is_start_of_json)
        {
            self.warn(hinted(
                "each line is sent as a record",
                "--input json sends each JSON object, and --whole each file",
            ));
        }
        if args.tombstone {
            draft.key = draft.key.or(draft.value.take());
            draft.value = None;
        }
        draft.key = draft.key.or_else(|| args.key.clone().map(Into::into));
        draft.headers.extend(
            args.header
                .iter()
                .map(|(name, value)| (name.clone().into(), Some(value.clone().into()))),
        );
        if let Some(time) = args.timestamp {
            draft.timestamp = Some(time.resolve(self.load.writer.now_ms()));
        }
        Some((Place { source, line, record: self.records }, draft))
    }

    fn report(&self, place: Place, warning: &Warning) {
        let hint = match warning {
            Warning::Created => {
                let outcome = if self.args.dry_run {
                    "does not exist"
                } else {
                    "did not exist and was created"
                };
                return self.warn(format_args!("topic {} {outcome}", self.args.topic));
            }
            Warning::Moved(_) => "add --keep-partitions".to_owned(),
            Warning::OtherPartitioner(it) => format!("add --partitioner {}", it.name()),
            Warning::Expired { .. } => "raise it first, or add --timestamp now".to_owned(),
            Warning::NotEncoded(_) => "add --encode".to_owned(),
            Warning::UncheckedSchema(_) => {
                "register the topic's schema, and add --encode".to_owned()
            }
        };
        self.warn(hinted(format!("{}: {warning}", describe(&self.names, place)), hint));
    }

    fn warn(&self, text: impl std::fmt::Display) {
        self.progress.suspend(|| output::warning(text));
    }

    fn print_receipts(&mut self) -> Result<(), Failure> {
        for Delivered { partition, offset, timestamp } in self.load.take_receipts() {
            let report = DeliveryReport { topic: &self.args.topic, partition, offset, timestamp };
            output::line(serde_json::to_string(&report).map_err(io::Error::from)?)?;
        }
        Ok(())
    }

    /// Waits for the records that were sent.
    pub(super) async fn settle(&mut self) -> Result<(), Failure> {
        self.load.settle().await;
        self.print_receipts()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.load.has_failed()
    }

    /// Returns the number of stored records. After `ended` or a record has failed, says how to resume instead.
    pub(super) fn finish(self, ended: Result<(), Failure>) -> Result<u64, Failure> {
        self.progress.finish_and_clear();
        let outcome = self.load.finish();
        let failure = match outcome.failures.first() {
            Some(LoadFailure { place, error }) => {
                Failure::from(error.clone()).context(describe(&self.names, *place))
            }
            None => match ended {
                Ok(()) if self.records < self.args.skip => {
                    return Err(Failure::new(format!(
                        "the input has only {} records, fewer than --skip",
                        self.records
                    )));
                }
                Ok(()) => return Ok(outcome.stored),
                Err(failure) => failure,
            },
        };
        if outcome.failures.first().is_some_and(|it| it.place.record <= self.args.skip) {
            output::note(
                "--skip cannot pass a record that cannot be read, so correct or remove it first",
            );
        } else if self.args.transactional_id.is_none() && !self.args.dry_run && !failure.is_silent()
        {
            explain(&outcome, self.args.skip, &self.names).iter().for_each(output::note);
            if self.args.layout.file.is_empty() && outcome.stored > 0 {
                output::note(
                    "--skip needs the same records in the same order, which a second `klamm consume` may not give; copy through a file",
                );
            }
        }
        Err(failure)
    }
}

/// Whether a line opens an array, or an object that it does not close.
fn is_start_of_json(line: &[u8]) -> bool {
    let line = line.trim_ascii();
    matches!(line, b"{" | b"[") || line.starts_with(b"[{")
}

fn describe(names: &[String], Place { source, line, record }: Place) -> String {
    // An array may be on one line.
    let number = if record > line { format!(" (record {record})") } else { String::new() };
    format!("{}, line {line}{number}", names[source])
}

/// Says what a failed load has stored, and how to go on.
fn explain(outcome: &Outcome, skipped: u64, names: &[String]) -> Vec<String> {
    let Outcome { stored, stored_later, failed, .. } = *outcome;
    let mut lines = Vec::new();
    let resume = format!("run the command again with --skip {}", skipped + stored);
    if stored_later > 0 {
        let places: Vec<_> = outcome.failures.iter().map(|it| describe(names, it.place)).collect();
        let more = if failed > places.len() as u64 { "; ..." } else { "" };
        lines.push(format!(
            "{} records were stored, and {failed} were not: {}{more}",
            stored + stored_later,
            places.join("; ")
        ));
        let read = skipped + stored + stored_later + failed;
        lines.push(format!(
            "to resume at the first of those, {resume}, which repeats {stored_later} records; --skip {read} leaves the failed ones out"
        ));
    } else if skipped + stored > 0 {
        lines.push(format!("records sent before the error: {stored}; to resume, {resume}"));
    } else if !outcome.is_uncertain {
        lines.push("no record was stored".to_owned());
    }
    if outcome.is_uncertain {
        lines.push("records that were not acknowledged may be stored all the same".to_owned());
    }
    lines
}

/// Returns a progress bar over the bytes of the input files. It is hidden for standard input, and
/// if stderr is not a terminal.
fn progress(files: &[PathBuf]) -> ProgressBar {
    if files.is_empty() || !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let bytes: Option<u64> = files.iter().map(|path| user_file::length(path)).sum();
    let Some(bytes) = bytes else { return ProgressBar::hidden() };
    let style =
        ProgressStyle::with_template("{wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}");
    ProgressBar::new(bytes).with_style(style.expect("the template is a constant"))
}
