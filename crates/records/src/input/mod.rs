//! Divides a file or a pipe into records. Performs no I/O, and holds one record at a time.

mod csv;
mod json;
mod lines;

use bytes::{Buf, BytesMut};
use error_report::ToReport;

pub use self::csv::CsvOptions;
pub use self::json::ObjectOptions;
pub use self::lines::LineOptions;
use crate::writer::Draft;
use crate::{Problem, invalid};

/// How an input is divided into records.
#[derive(Clone, Debug)]
pub enum Layout {
    /// Text with a delimiter between records.
    Lines(LineOptions),
    /// All of it is one value.
    Whole,
    /// JSON objects that describe records, as in [`crate::record_json`].
    Records,
    /// JSON objects that are values.
    Objects(ObjectOptions),
    /// CSV with a header. Each row becomes a JSON object.
    Csv(CsvOptions),
}

/// A record, and the line on which it starts.
#[derive(Debug)]
pub struct Item {
    /// Counts from 1.
    pub line: u64,
    /// The record.
    pub draft: Draft,
}

/// Input that cannot be read.
#[derive(Debug)]
pub struct InputError {
    /// The line on which the record starts.
    pub line: u64,
    /// The cause.
    pub problem: Problem,
}

impl InputError {
    fn new(line: u64, cause: impl ToReport) -> Self {
        Self { line, problem: invalid(cause) }
    }

    fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { problem: self.problem.with_hint(hint), ..self }
    }
}

type Result<T> = std::result::Result<T, InputError>;

/// The input that has arrived and has not become a record yet.
struct Buffer {
    data: BytesMut,
    /// The line on which `data` starts.
    line: u64,
    /// Whether the input has ended.
    is_complete: bool,
    record_bytes_max: usize,
    warnings: Vec<String>,
}

impl Buffer {
    fn error(&self, cause: impl ToReport) -> InputError {
        InputError::new(self.line, cause)
    }

    fn warn(&mut self, line: u64, text: impl std::fmt::Display) {
        self.warnings.push(format!("line {line}: {text}"));
    }

    /// Drops bytes, which must not end between a CR and its LF.
    fn advance(&mut self, length: usize) {
        self.line += line_breaks(&self.data[..length]);
        self.data.advance(length);
    }

    fn is_oversized(&self) -> bool {
        self.data.len() > self.record_bytes_max
    }

    fn oversized(&self, hint: &str) -> InputError {
        self.error(format_args!("the record is longer than {} MiB", self.record_bytes_max >> 20))
            .with_hint(hint)
    }
}

fn line_breaks(text: &[u8]) -> u64 {
    let is_break = |at: &usize| text[*at] == b'\n' || text.get(at + 1) != Some(&b'\n');
    memchr::memchr2_iter(b'\n', b'\r', text).filter(is_break).count() as u64
}

trait Format {
    /// Takes the next record out of the buffer, if all of it has arrived.
    fn next(&mut self, buffer: &mut Buffer) -> Result<Option<Item>>;
}

/// The parser of one input.
pub struct Parser {
    buffer: Buffer,
    format: Box<dyn Format>,
}

impl Parser {
    /// Creates a parser that refuses longer records.
    pub fn new(layout: &Layout, record_bytes_max: usize) -> Self {
        let format: Box<dyn Format> = match layout.clone() {
            Layout::Lines(options) => Box::new(lines::Lines::new(options)),
            Layout::Whole => Box::new(lines::Whole::default()),
            Layout::Records => Box::new(json::Records::default()),
            Layout::Objects(options) => Box::new(json::Objects::new(options)),
            Layout::Csv(options) => Box::new(csv::Csv::new(options)),
        };
        let buffer = Buffer {
            data: BytesMut::new(),
            line: 1,
            is_complete: false,
            record_bytes_max,
            warnings: Vec::new(),
        };
        Self { buffer, format }
    }

    /// Adds the next bytes of the input.
    pub fn push(&mut self, chunk: &[u8]) {
        assert!(!self.buffer.is_complete, "the input has ended");
        self.buffer.data.extend_from_slice(chunk);
    }

    /// Marks the end of the input.
    pub fn finish(&mut self) {
        self.buffer.is_complete = true;
    }

    /// Returns the next record, or `None` if the bytes so far have no more.
    pub fn next_item(&mut self) -> Result<Option<Item>> {
        self.format.next(&mut self.buffer)
    }

    /// Returns the new warnings. Each starts with its line.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.buffer.warnings)
    }

    /// Parses a whole input in pieces of this size. The error has the line and the cause.
    #[cfg(test)]
    pub(crate) fn read_all(
        &mut self,
        input: &[u8],
        chunk_bytes: usize,
    ) -> std::result::Result<Vec<Draft>, String> {
        let mut drafts = Vec::new();
        for chunk in input.chunks(chunk_bytes).map(Some).chain([None]) {
            match chunk {
                Some(chunk) => self.push(chunk),
                None => self.finish(),
            }
            while let Some(item) =
                self.next_item().map_err(|it| format!("line {}: {}", it.line, it.problem))?
            {
                drafts.push(item.draft);
            }
        }
        Ok(drafts)
    }
}

/// Returns `KEY=VALUE` for each record, and checks that the size of the pieces makes no difference.
#[cfg(test)]
fn read(layout: &Layout, input: &str) -> std::result::Result<Vec<String>, String> {
    let [whole, bytewise] =
        [usize::MAX, 1].map(|size| Parser::new(layout, 1 << 20).read_all(input.as_bytes(), size));
    assert_eq!(whole, bytewise, "{input}");
    let text = |part: Option<bytes::Bytes>| {
        part.map_or("null".to_owned(), |it| String::from_utf8_lossy(&it).into_owned())
    };
    Ok(whole?.into_iter().map(|it| format!("{}={}", text(it.key), text(it.value))).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn layouts() -> [Layout; 5] {
        [
            Layout::Lines(LineOptions::default()),
            Layout::Whole,
            Layout::Records,
            Layout::Objects(ObjectOptions { key_field: Some("a".to_owned()), items_field: None }),
            Layout::Csv(CsvOptions::default()),
        ]
    }

    #[test]
    fn an_endless_record_is_refused_at_the_limit() {
        for layout in layouts() {
            let mut parser = Parser::new(&layout, 1 << 20);
            parser.push(b"{\"a\":\"");
            let mut results = (0..40).map(|_| {
                parser.push(&vec![b'x'; 64 << 10]);
                parser.next_item()
            });
            let error = results.find_map(Result::err).unwrap();
            assert!(error.problem.message.contains("longer than 1 MiB"), "{layout:?}: {error:?}");
        }
    }

    proptest! {
        #[test]
        fn the_result_does_not_depend_on_how_the_input_arrives(
            pieces in proptest::collection::vec(
                proptest::sample::select(vec!["{", "}", "[", "]", "\"", "\\", ",", ";", ":", "\r", "\n", " ", "a", "1", "\u{feff}", "{\"a\":1}", "a,b\n"]),
                0..16,
            )
        ) {
            for layout in layouts() {
                let _ = read(&layout, &pieces.concat());
            }
        }
    }
}
