//! The flags that say how the input of `klamm produce` is divided into records.

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use error_report::hinted;
use records::input::{CsvOptions, Layout, LineOptions, ObjectOptions};

use super::source::BomPolicy;
use crate::commands::consume::delimiter;
use crate::failure::Failure;
use crate::output;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum InputFormat {
    /// Each line is a value
    Lines,
    /// Each object is a value, in JSON Lines or in an array
    #[value(aliases = ["jsonl", "ndjson"])]
    Json,
    /// Each row becomes a JSON object, with the header's names
    #[value(alias = "tsv")]
    Csv,
}

impl InputFormat {
    fn of_file(path: &Path) -> Option<Self> {
        match path.extension()?.to_ascii_lowercase().to_str()? {
            "gz" => Self::of_file(path.file_stem()?.as_ref()),
            "csv" | "tsv" => Some(Self::Csv),
            "json" | "jsonl" | "ndjson" => Some(Self::Json),
            _ => None,
        }
    }
}

const TEXT_FLAGS: [&str; 3] = ["key_delimiter", "delimiter", "null"];
const FIELD_FLAGS: [&str; 7] = [
    "input",
    "key_field",
    "items_field",
    "csv_delimiter",
    "header_line",
    "columns",
    "typed_columns",
];

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Input")]
pub(super) struct LayoutArgs {
    /// Read from this file instead of standard input; may be repeated. Text may be compressed with gzip
    #[arg(short, long, value_name = "FILE")]
    pub(super) file: Vec<PathBuf>,
    /// Format of the input [default: lines; with --key-field, by the file's extension, or else json]
    #[arg(short, long, value_name = "FORMAT")]
    input: Option<InputFormat>,
    /// Take the key from this JSON field, such as id or customer.id, or from this CSV column
    #[arg(long, value_name = "NAME", conflicts_with = "key")]
    key_field: Option<String>,
    /// Send the items of the array in this JSON field, as in {"items": [...]}
    #[arg(long, value_name = "NAME")]
    items_field: Option<String>,
    /// Separator between key and value, for example : or \t
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = parse_delimiter, conflicts_with = "key")]
    key_delimiter: Option<Delimiter>,
    /// Separator between records [default: \n]
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = parse_delimiter)]
    delimiter: Option<Delimiter>,
    /// Send empty keys and values as null; a null value is a tombstone in a compacted topic
    #[arg(short = 'Z', long)]
    null: bool,
    /// Read whole records with key, value, headers and timestamp, as written by `klamm consume -o json`, the console or `kcat -J`. Binary data
    /// goes in keyBase64 and valueBase64
    #[arg(long, conflicts_with = "key", conflicts_with_all = TEXT_FLAGS, conflicts_with_all = FIELD_FLAGS)]
    json: bool,
    /// Send each file, or all of standard input, unchanged as one record
    #[arg(long, conflicts_with = "json", conflicts_with_all = TEXT_FLAGS, conflicts_with_all = FIELD_FLAGS)]
    whole: bool,
    /// Keep a leading byte-order mark, and do not convert UTF-16 or decompress gzip
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// CSV columns that hold numbers, booleans or JSON, separated by commas. The others are strings
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    typed_columns: Vec<String>,
    /// Names of the columns of a CSV file without a header, separated by commas
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = clap::builder::NonEmptyStringValueParser::new())]
    columns: Vec<String>,
    /// Line of the CSV header [default: the first with several cells]
    #[arg(long, value_name = "LINE", conflicts_with = "columns", value_parser = clap::value_parser!(u64).range(1..))]
    header_line: Option<u64>,
    /// Separator between CSV cells [default: whichever of , ; \t | fits]
    #[arg(long, value_name = "CHARACTER", value_parser = csv_delimiter)]
    csv_delimiter: Option<u8>,
}

/// A separator between records, or between a key and a value.
#[derive(Clone, Debug)]
struct Delimiter(Vec<u8>);

fn parse_delimiter(text: &str) -> Result<Delimiter, String> {
    delimiter(text).map(Delimiter)
}

fn csv_delimiter(text: &str) -> Result<u8, String> {
    match delimiter(text)?[..] {
        [byte] if byte.is_ascii() && !b"\"\r\n".contains(&byte) => Ok(byte),
        _ => Err("expected one ASCII character other than a quote or a line break".to_owned()),
    }
}

impl LayoutArgs {
    /// Whether the input is JSON or CSV, by the flags or by the file's name, and no field is its key.
    pub(super) fn lacks_key_field(&self, layout: &Layout) -> bool {
        let is_named_so = self.input.is_none()
            && !self.has_text_flags()
            && self.file.iter().any(|it| InputFormat::of_file(it).is_some());
        self.key_field.is_none() && (is_named_so || !matches!(layout, Layout::Lines(_)))
    }

    fn has_text_flags(&self) -> bool {
        self.key_delimiter.is_some() || self.delimiter.is_some() || self.null
    }

    fn has_csv_flags(&self) -> bool {
        self.csv_delimiter.is_some()
            || self.header_line.is_some()
            || !self.columns.is_empty()
            || !self.typed_columns.is_empty()
    }

    fn format(&self) -> Result<InputFormat, Failure> {
        let by_extension = self.file.first().and_then(|it| InputFormat::of_file(it));
        let format = match self.input {
            Some(format) => format,
            None if self.items_field.is_some() => InputFormat::Json,
            None if self.has_csv_flags() => InputFormat::Csv,
            None if self.key_field.is_some() => by_extension.unwrap_or(InputFormat::Json),
            None => InputFormat::Lines,
        };
        if self.input.is_none()
            && format == InputFormat::Lines
            && by_extension == Some(InputFormat::Csv)
            && self.delimiter.is_none()
        {
            output::warning(hinted(
                "each line is sent as it is, also the header",
                "--input csv sends each row as a JSON object",
            ));
        }
        let conflict = match format {
            InputFormat::Json | InputFormat::Csv if self.has_text_flags() => {
                "-K, -D and -Z apply only to --input lines"
            }
            InputFormat::Lines | InputFormat::Json if self.has_csv_flags() => {
                "the flags for CSV apply only to --input csv"
            }
            InputFormat::Lines if self.key_field.is_some() => {
                "--key-field needs --input json or csv"
            }
            InputFormat::Lines | InputFormat::Csv if self.items_field.is_some() => {
                "--items-field needs --input json"
            }
            _ => return Ok(format),
        };
        Err(Failure::usage(conflict))
    }

    pub(super) fn layout(&self) -> Result<Layout, Failure> {
        if self.json {
            return Ok(Layout::Records);
        } else if self.whole {
            return Ok(Layout::Whole);
        }
        Ok(match self.format()? {
            InputFormat::Lines => Layout::Lines(LineOptions {
                delimiter: self.delimiter.clone().map_or(b"\n".to_vec(), |it| it.0),
                key_delimiter: self.key_delimiter.clone().map(|it| it.0),
                is_empty_null: self.null,
            }),
            InputFormat::Json => Layout::Objects(ObjectOptions {
                key_field: self.key_field.clone(),
                items_field: self.items_field.clone(),
            }),
            InputFormat::Csv => Layout::Csv(CsvOptions {
                delimiter: self.csv_delimiter,
                header_line: self.header_line,
                columns: self.columns.clone(),
                typed_columns: self.typed_columns.clone(),
                key_field: self.key_field.clone(),
            }),
        })
    }

    pub(super) fn bom_policy(&self, layout: &Layout) -> BomPolicy {
        match layout {
            _ if self.raw => BomPolicy::Keep,
            Layout::Whole => BomPolicy::Keep,
            Layout::Lines(it) if !matches!(&it.delimiter[..], b"\n" | b"\r" | b"\r\n") => {
                BomPolicy::Warn
            }
            Layout::Lines(_) | Layout::Records | Layout::Objects(_) | Layout::Csv(_) => {
                BomPolicy::Decode
            }
        }
    }

    /// Whether the user may have meant `--input json`, so that a first line which only starts some JSON deserves a warning.
    pub(super) fn may_be_json(&self) -> bool {
        self.input.is_none()
            && self.key_field.is_none()
            && self.items_field.is_none()
            && !self.has_text_flags()
            && !self.has_csv_flags()
            && !self.json
            && !self.whole
    }
}
