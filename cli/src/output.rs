//! Command output: human-readable tables and machine-readable JSON.

use std::io::{self, IsTerminal, Write};

use clap::ValueEnum;
use clap::builder::{PossibleValue, TypedValueParser};
use comfy_table::{ColumnConstraint, Width, presets};
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;

use crate::failure::Failure;

pub(crate) use diagnostics::text::{age, bytes, pluralize, printable};
pub(crate) use records::time::show as time;

/// How results are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable text.
    #[default]
    Text,
    /// Machine-readable JSON.
    Json,
}

impl Format {
    /// Writes `result` as JSON, or lets `text` write it for people.
    pub(crate) fn print<T: Serialize>(
        self,
        result: &T,
        text: impl FnOnce(&T) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        match self {
            Self::Json => json(result),
            Self::Text => text(result),
        }
    }
}

/// A command gets `--output` from a field of this type with `#[command(flatten)]`.
impl clap::Args for Format {
    fn augment_args(command: clap::Command) -> clap::Command {
        let arg = clap::Arg::new("output").short('o').long("output").value_name("FORMAT");
        command.arg(arg.help("Output format").default_value("text").value_parser(FormatParser))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for Format {
    fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
        Ok(*matches.get_one("output").expect("it has a default"))
    }

    fn update_from_arg_matches(&mut self, matches: &clap::ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|format| *self = format)
    }
}

/// Parses [`Format`], with a hint for users of kcat and rpk, where `-o` is an offset.
#[derive(Clone, Copy)]
struct FormatParser;

impl TypedValueParser for FormatParser {
    type Value = Format;

    fn parse_ref(
        &self,
        command: &clap::Command,
        _: Option<&clap::Arg>,
        value: &std::ffi::OsStr,
    ) -> Result<Format, clap::Error> {
        match value.to_str() {
            Some("text") => Ok(Format::Text),
            Some("json") => Ok(Format::Json),
            _ => {
                let value = value.to_string_lossy();
                let mut message =
                    format!("unknown output format {value:?}: expected text or json\n");
                if command.get_name() == "consume" && value == "csv" {
                    message.push_str(
                        "  hint: name the fields with --csv, for example --csv key,value.id\n",
                    );
                } else if command.get_name() == "consume" {
                    message.push_str("  hint: set the start position with --from, for example --from beginning\n");
                }
                Err(clap::Error::raw(clap::error::ErrorKind::InvalidValue, message)
                    .with_cmd(command))
            }
        }
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(Format::value_variants().iter().filter_map(ValueEnum::to_possible_value)))
    }
}

/// Writes `value` as indented JSON.
pub(crate) fn json(value: &impl Serialize) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    serde_json::to_writer_pretty(&mut out, value).map_err(io::Error::from)?;
    writeln!(out)?;
    Ok(())
}

/// Writes one line to standard output.
pub(crate) fn line(text: impl std::fmt::Display) -> Result<(), Failure> {
    writeln!(io::stdout().lock(), "{}", printable_lines(text))?;
    Ok(())
}

/// Like [`line()`], for a message that may suggest a command.
pub(crate) fn advice(text: impl std::fmt::Display) -> Result<(), Failure> {
    line(crate::suggestions::adapt(&text.to_string()))
}

/// Writes one line to standard error, for messages that are not part of the result.
pub(crate) fn note(text: impl std::fmt::Display) {
    let text = crate::suggestions::adapt(&text.to_string());
    // If standard error is closed, there is nowhere to report that.
    let _ = writeln!(io::stderr().lock(), "{}", printable_lines(text));
}

/// Writes a warning to standard error.
pub(crate) fn warning(text: impl std::fmt::Display) {
    note(format_args!("warning: {}", printable(&text.to_string())));
}

/// As [`printable`], but keeps line breaks.
pub(crate) fn printable_lines(text: impl std::fmt::Display) -> String {
    text.to_string().replace(|c: char| c.is_control() && c != '\n', " ")
}

/// Returns a progress bar for `count` items, with a message. It is hidden unless standard error is
/// a terminal.
pub(crate) fn progress(count: u64, unit: &str) -> ProgressBar {
    if !io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let style =
        ProgressStyle::with_template(&format!("{{wide_bar}} {{pos}}/{{len}} {unit} {{msg}}"));
    ProgressBar::new(count).with_style(style.expect("the template is a constant"))
}

/// Asks the user a question; `None` if there is no terminal.
pub(crate) fn prompt(question: impl std::fmt::Display) -> Result<Option<String>, Failure> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(None);
    }
    write!(io::stderr(), "{question}")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(Some(answer.trim().to_owned()))
}

/// The minimum width to which a long name is truncated.
const MIN_NAME_WIDTH: u16 = 12;
/// The spaces between two columns.
const GAP: u16 = 3;

/// A table with a header and aligned columns, in the style of `kubectl get`.
pub(crate) struct Table(comfy_table::Table);

impl Table {
    pub(crate) fn new(heading: &[&str]) -> Self {
        let mut table = comfy_table::Table::new();
        table.load_style(presets::NOTHING).set_header(heading.iter().map(|cell| printable(cell)));
        Self(table)
    }

    pub(crate) fn row<C: ToString>(&mut self, cells: impl IntoIterator<Item = C>) {
        self.0.add_row(cells.into_iter().map(|cell| printable(&cell.to_string())));
    }

    /// Whether the table has no rows besides the header.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the formatted lines, without trailing spaces.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut table = self.0.clone();
        for column in table.column_iter_mut() {
            column.set_padding((0, GAP));
        }
        table.lines().map(|line| line.trim_end().to_owned()).collect()
    }

    /// Like [`Table::lines`], but truncates the first column if the lines would be wider than
    /// `columns`.
    pub(crate) fn lines_within(&self, columns: usize) -> Vec<String> {
        let widths = self.0.column_max_content_widths();
        let others: usize =
            widths.iter().skip(1).map(|it| usize::from(GAP) + usize::from(*it)).sum();
        let room = u16::try_from(columns.saturating_sub(others)).unwrap_or(u16::MAX);
        let limit = Width::Fixed(room.max(MIN_NAME_WIDTH).saturating_add(GAP));
        let mut table = self.0.clone();
        table.set_constraints([ColumnConstraint::UpperBoundary(limit)]);
        // No cell has a line break, so a name is cut at the limit and not after a word.
        table.set_delimiter('\n').set_truncation_indicator("…");
        for row in table.row_iter_mut() {
            row.max_height(1);
        }
        Self(table).lines()
    }

    /// Writes the table to standard output.
    pub(crate) fn print(&self) -> Result<(), Failure> {
        let mut out = io::stdout().lock();
        for text in self.lines() {
            writeln!(out, "{text}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_without_trailing_spaces() {
        let mut table = Table::new(&["NAME", "LAG"]);
        table.row(["a-long-name", "7"]);
        table.row(["b", ""]);
        assert_eq!(table.lines(), ["NAME          LAG", "a-long-name   7", "b"]);
    }

    #[test]
    fn columns_are_aligned_by_display_width() {
        let mut table = Table::new(&["NAME", "LAG"]);
        table.row(["注文処理", "7"]);
        table.row(["cafe\u{301}", "8", "a cell without a heading"]);
        let expected =
            ["NAME       LAG", "注文処理   7", "cafe\u{301}       8     a cell without a heading"];
        assert_eq!(table.lines(), expected);
    }

    #[test]
    fn terminal_escapes_in_cells_are_replaced() {
        let mut table = Table::new(&["NAME"]);
        table.row(["\x1b[2Jshop\n"]);
        assert_eq!(table.lines(), ["NAME", " [2Jshop"]);
    }

    #[test]
    fn long_names_are_truncated_to_fit() {
        let mut table = Table::new(&["NAME", "LAG"]);
        table.row(["a-name-that-is-far-too-long", "7"]);
        assert_eq!(table.lines_within(20), ["NAME             LAG", "a-name-that-i…   7"]);
        assert_eq!(table.lines_within(5)[1], "a-name-that…   7", "a minimum width is kept");
        assert_eq!(table.lines_within(80), table.lines());
    }

    #[test]
    fn bytes_are_readable() {
        let formatted: Vec<_> = [0, 1023, 1024, 1536, 10 << 30, i64::MAX].map(bytes).into();
        assert_eq!(formatted, ["0 B", "1023 B", "1.0 KiB", "1.5 KiB", "10.0 GiB", "8.0 EiB"]);
    }

    #[test]
    fn age_uses_the_largest_unit_with_a_value_of_two_or_more() {
        let (minute, hour) = (60_000, 3_600_000);
        for (ms, expected) in [
            (-5, "0 seconds"),
            (90_000, "90 seconds"),
            (2 * minute, "2 minutes"),
            (hour, "60 minutes"),
            (3 * hour, "3 hours"),
            (49 * hour, "2 days"),
        ] {
            assert_eq!(age(ms), expected);
        }
    }
}
