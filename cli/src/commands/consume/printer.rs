//! Decodes, filters and prints the records of `klamm consume`.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, IsTerminal, Write};

use client::{Admin, ConsumedRecord};
use error_report::{ErrorReport, hinted};
use indicatif::ProgressBar;
use records::codec::Part;
use records::filter::{Column, Doubt, Filter, Verdict};
use records::record_json::{self, Spelling};

use super::ConsumeArgs;
use super::format::RecordFormat;
use crate::commands::schema::Decoder;
use crate::failure::Failure;
use crate::output::{self, Format};

const BUFFER_BYTES: usize = 64 << 10;

enum Style {
    Template(RecordFormat),
    /// With a buffer for one line.
    Json(Spelling, Vec<u8>),
    /// With whether each column has had a value.
    Csv(Vec<(Column, bool)>),
}

/// Writes records to standard output and counts them.
pub(super) struct Printer {
    out: BufWriter<io::Stdout>,
    style: Style,
    pub(super) decoder: Decoder,
    filter: Option<Filter>,
    /// The fields of the filter that no record has had, or `None` before the first record.
    unseen_fields: Option<BTreeMap<String, Filter>>,
    /// How many records the filter could not be applied to.
    unsure: u64,
    printed: u64,
    count: Option<u64>,
    progress: Option<ProgressBar>,
    /// Whether to point out the next value that has a schema id.
    suggests_decoding: bool,
}

impl Printer {
    pub(super) fn new(args: &ConsumeArgs, admin: &Admin) -> Result<Self, Failure> {
        // A progress bar would be interleaved with the records if both went to the terminal.
        let is_shown = io::stderr().is_terminal() && !io::stdout().is_terminal();
        let progress = is_shown.then(|| match args.count {
            Some(count) => ProgressBar::new(count),
            None => ProgressBar::new_spinner(),
        });
        let decoder = Decoder::new(&args.decoding, admin)?;
        if let Some(warning) = args.filter.as_ref().and_then(Filter::warning) {
            output::warning(warning);
        }
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, io::stdout());
        if !args.csv.is_empty() {
            let names: Vec<_> = args.csv.iter().map(|it| records::csv::field(&it.name)).collect();
            writeln!(out, "{}", names.join(","))?;
        }
        Ok(Self {
            out,
            style: match args.output {
                _ if !args.csv.is_empty() => {
                    Style::Csv(args.csv.iter().map(|it| (it.clone(), false)).collect())
                }
                _ if args.nested => Style::Json(Spelling::Nested, Vec::new()),
                Format::Json => Style::Json(Spelling::Command, Vec::new()),
                Format::Text => Style::Template(args.format.clone()),
            },
            suggests_decoding: io::stdout().is_terminal() && !decoder.decodes(Part::Value),
            decoder,
            filter: args.filter.clone(),
            unseen_fields: None,
            unsure: 0,
            printed: 0,
            count: args.count,
            progress,
        })
    }

    /// Whether `--count` has been reached.
    pub(super) fn is_done(&self) -> bool {
        self.count.is_some_and(|count| self.printed >= count)
    }

    /// Prints a record if it matches the filter.
    pub(super) async fn offer(&mut self, record: ConsumedRecord) -> Result<(), Failure> {
        match self.select(record).await? {
            Some(record) => self.print(record),
            None => Ok(()),
        }
    }

    /// Decodes a record, and returns it if it matches the filter.
    pub(super) async fn select(
        &mut self,
        record: ConsumedRecord,
    ) -> Result<Option<ConsumedRecord>, Failure> {
        let record = self.decoder.decode(record).await?;
        if let Some(filter) = &self.filter {
            self.unseen_fields
                .get_or_insert_with(|| filter.fields())
                .retain(|_, exists| !exists.matches(&record));
        }
        match self.filter.as_ref().map_or(Verdict::Match, |it| it.judge(&record)) {
            Verdict::Match => return Ok(Some(record)),
            Verdict::NoMatch => {}
            Verdict::Unsure(doubt) => {
                if self.unsure == 0 {
                    let ConsumedRecord { topic, partition, offset, .. } = record;
                    let message = format!(
                        "cannot apply --where to {topic}-{partition} offset {offset}: {doubt}"
                    );
                    let hint =
                        matches!(doubt, Doubt::Encoded(_)).then(|| "add --decode".to_owned());
                    output::warning(ErrorReport { kind: (), message, hint });
                }
                self.unsure += 1;
            }
        }
        Ok(None)
    }

    /// Prints a record that [`Self::select`] has returned, unless `--count` has been reached.
    pub(super) fn print(&mut self, record: ConsumedRecord) -> Result<(), Failure> {
        if self.is_done() {
            return Ok(());
        }
        if self.suggests_decoding && Part::Value.seems_encoded(&record) {
            self.suggests_decoding = false;
            output::note("values have a schema id; --decode prints them as JSON");
        }
        match &mut self.style {
            Style::Template(format) => format.write(&record, &mut self.out)?,
            Style::Csv(columns) => {
                let mut cells = Vec::new();
                for (column, has_value) in columns {
                    let value = column.of(&record);
                    *has_value |= value.is_some();
                    cells.push(value.as_deref().map(records::csv::data).unwrap_or_default());
                }
                writeln!(self.out, "{}", cells.join(","))?;
            }
            Style::Json(spelling, line) => {
                line.clear();
                record_json::write(&record.into(), *spelling, line);
                line.push(b'\n');
                self.out.write_all(line)?;
            }
        }
        self.printed += 1;
        Ok(())
    }

    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        if let Some(progress) = &self.progress {
            progress.set_position(self.printed);
        }
        Ok(self.out.flush()?)
    }

    pub(super) fn finish(mut self) -> Result<(), Failure> {
        let flushed = self.flush();
        if let Some(progress) = &self.progress {
            progress.finish_and_clear();
            output::note(format_args!("{} records", self.printed));
        }
        let mut unseen = Vec::new();
        if self.unsure == 0
            && let Some(fields) = self.unseen_fields
        {
            unseen.extend(fields.into_keys());
        }
        if let (Style::Csv(columns), 1..) = (self.style, self.printed) {
            let empty = columns.into_iter().filter(|(_, has_value)| !has_value);
            unseen
                .extend(empty.map(|(column, _)| column.name).filter(|it| it.contains(['.', '['])));
        }
        for name in unseen {
            output::warning(hinted(
                format!("no record has {name}"),
                "check its spelling, and add --decode for records with a schema",
            ));
        }
        if self.unsure > 1 {
            output::warning(format_args!(
                "--where could not be applied to {} records",
                self.unsure
            ));
        }
        flushed
    }
}
