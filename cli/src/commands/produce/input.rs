//! Reads records from files or standard input, one chunk at a time on a blocking thread.

use std::collections::VecDeque;
use std::path::PathBuf;

use bytes::Bytes;
use world::World;
use world::tasks::{Pool, blocking};

use super::json::JsonLines;
use super::source::{BomPolicy, Source};
use crate::failure::Failure;
use crate::{output, user_file};

/// The maximum size of an input record, far above the default `max.message.bytes`.
const MAX_RECORD_BYTES: usize = 256 << 20;

/// How the input is divided into records.
#[derive(Clone, Debug)]
pub(super) enum Layout {
    /// Records separated by a delimiter.
    Lines {
        /// The separator between records.
        delimiter: Vec<u8>,
        /// The separator between key and value.
        key_delimiter: Option<Vec<u8>>,
        /// Whether an empty key or value is sent as null.
        null: bool,
    },
    /// One JSON object per line.
    Json(JsonLines),
    /// One record per source.
    Whole,
}

/// A record parsed from the input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<(Bytes, Option<Bytes>)>,
    pub(super) timestamp: Option<i64>,
}

/// A reader of records from a sequence of sources.
pub(super) struct Input {
    world: World,
    layout: Layout,
    sources: VecDeque<Source>,
    buffer: Vec<u8>,
    /// The position in `buffer` of the next record. There is no delimiter between it and
    /// `search_start`.
    record_start: usize,
    search_start: usize,
    bytes_consumed: u64,
    total_bytes: Option<u64>,
    /// The source and line number of the last record, for errors.
    position: (String, u64),
    warned_of_keyless: bool,
}

impl Input {
    /// Opens `files`, or standard input if there are none.
    pub(super) fn open(
        world: World,
        files: &[PathBuf],
        layout: Layout,
        is_raw: bool,
    ) -> Result<Self, Failure> {
        let stdin = [PathBuf::from(user_file::STDIN)];
        let files = if files.is_empty() { &stdin } else { files };
        let mark = match &layout {
            _ if is_raw => BomPolicy::Keep,
            Layout::Whole => BomPolicy::Keep,
            Layout::Lines { delimiter, .. }
                if !matches!(&delimiter[..], b"\n" | b"\r" | b"\r\n") =>
            {
                BomPolicy::Warn
            }
            Layout::Lines { .. } | Layout::Json(_) => BomPolicy::Decode,
        };
        let sources = files.iter().map(|path| Source::open(path, mark).map_err(Failure::new));
        let sources = sources.collect::<Result<_, _>>()?;
        let total_bytes = files.iter().map(|path| user_file::length(path)).sum();
        Ok(Self {
            world,
            layout,
            sources,
            buffer: Vec::new(),
            record_start: 0,
            search_start: 0,
            bytes_consumed: 0,
            total_bytes,
            position: Default::default(),
            warned_of_keyless: false,
        })
    }

    /// Returns the total size of the files, if known.
    pub(super) fn total_bytes(&self) -> Option<u64> {
        self.total_bytes
    }

    /// Returns the number of input bytes consumed by the records so far.
    pub(super) fn bytes_consumed(&self) -> u64 {
        self.bytes_consumed
    }

    /// Returns the next record, or `None` at the end of the input.
    pub(super) async fn next(&mut self) -> Result<Option<Record>, Failure> {
        if matches!(self.layout, Layout::Whole) {
            return self.next_source().await;
        }
        loop {
            if let Some(line) = self.split_next() {
                let (name, number) = &mut self.position;
                *number += 1;
                let record = parse(&mut self.layout, &line)
                    .map_err(|error| Failure::new(format!("{name}, line {number}: {error}")))?;
                if let Layout::Lines { key_delimiter: Some(delimiter), .. } = &self.layout
                    && !self.warned_of_keyless
                    && find(&line, delimiter).is_none()
                {
                    self.warned_of_keyless = true;
                    output::warning(format_args!(
                        "{name}, line {number}: no key delimiter; such lines are sent without a key"
                    ));
                }
                if let Some(record) = record {
                    return Ok(Some(record));
                }
            } else if self.sources.is_empty() {
                return Ok(None);
            } else {
                self.read_more().await?;
            }
        }
    }

    /// The whole of the next source as one record.
    async fn next_source(&mut self) -> Result<Option<Record>, Failure> {
        let count = self.sources.len();
        if count == 0 {
            return Ok(None);
        }
        while self.sources.len() == count {
            self.read_more().await?;
        }
        self.bytes_consumed += self.buffer.len() as u64;
        Ok(Some(Record {
            value: Some(std::mem::take(&mut self.buffer).into()),
            ..Record::default()
        }))
    }

    fn delimiter(&self) -> &[u8] {
        match &self.layout {
            Layout::Lines { delimiter, .. } => delimiter,
            Layout::Json(_) => b"\n",
            Layout::Whole => b"",
        }
    }

    /// Splits the next complete record off the buffer.
    fn split_next(&mut self) -> Option<Vec<u8>> {
        let delimiter = self.delimiter().to_vec();
        let rest = &self.buffer[self.search_start..];
        if let Some(index) = find(rest, &delimiter) {
            let line = self.buffer[self.record_start..self.search_start + index].to_vec();
            self.record_start = self.search_start + index + delimiter.len();
            self.search_start = self.record_start;
            self.bytes_consumed += (line.len() + delimiter.len()) as u64;
            return Some(line);
        }
        // The buffer may end in the middle of a delimiter.
        self.search_start =
            self.buffer.len().saturating_sub(delimiter.len() - 1).max(self.record_start);
        None
    }

    async fn read_more(&mut self) -> Result<(), Failure> {
        self.buffer.drain(..self.record_start);
        (self.search_start, self.record_start) = (self.search_start - self.record_start, 0);
        if self.buffer.len() > MAX_RECORD_BYTES {
            return Err(Failure::new(format!("a record is longer than {MAX_RECORD_BYTES} bytes"))
                .hint("set the record delimiter with -D"));
        }
        let Some(mut source) = self.sources.pop_front() else { return Ok(()) };
        if source.is_at_start() {
            self.position = (source.name.clone(), 0);
        }
        let (chunk, source) =
            blocking(&*self.world.tasks, Pool::Files, move || (source.next_chunk(), source)).await;
        let chunk =
            chunk.map_err(|error| Failure::new(format!("cannot read {}: {error}", source.name)))?;
        if let Some(chunk) = chunk {
            self.buffer.extend_from_slice(&chunk);
            self.sources.push_front(source);
        } else if self.buffer.len() > self.record_start {
            // The last record of a file needs no delimiter after it.
            let delimiter = self.delimiter().to_vec();
            self.buffer.extend_from_slice(&delimiter);
        }
        Ok(())
    }
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    match needle {
        [byte] => haystack.iter().position(|other| other == byte),
        _ => haystack.windows(needle.len()).position(|window| window == needle),
    }
}

/// Parses a line. Returns `None` if it holds no record.
fn parse(layout: &mut Layout, line: &[u8]) -> Result<Option<Record>, String> {
    match layout {
        Layout::Json(json) => json.parse(line),
        Layout::Whole => unreachable!("it has no lines"),
        Layout::Lines { key_delimiter, null, delimiter } => {
            // Windows files end lines with CRLF.
            let line = match line.strip_suffix(b"\r") {
                Some(line) if delimiter == b"\n" => line,
                _ => line,
            };
            let part = |bytes: &[u8]| {
                let is_null = *null && bytes.is_empty();
                (!is_null).then(|| Bytes::copy_from_slice(bytes))
            };
            let key_and_value = key_delimiter.as_ref().and_then(|delimiter| {
                find(line, delimiter)
                    .map(|index| (&line[..index], &line[index + delimiter.len()..]))
            });
            let (key, value) = match key_and_value {
                Some((key, value)) => (part(key), part(value)),
                None => (None, part(line)),
            };
            Ok(Some(Record { key, value, headers: Vec::new(), timestamp: None }))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(key: Option<&str>, null: bool) -> Layout {
        let key_delimiter = key.map(|key| key.as_bytes().to_vec());
        Layout::Lines { delimiter: b"\n".to_vec(), key_delimiter, null }
    }

    fn parsed(layout: &Layout, line: &str) -> (Option<Bytes>, Option<Bytes>) {
        let record = parse(&mut layout.clone(), line.as_bytes()).unwrap().unwrap();
        (record.key, record.value)
    }

    #[test]
    fn line_is_split_at_the_first_key_delimiter() {
        let with_key = lines(Some("::"), false);
        assert_eq!(parsed(&with_key, "k::a::b"), (Some("k".into()), Some("a::b".into())));
        assert_eq!(parsed(&with_key, "only value"), (None, Some("only value".into())));
        assert_eq!(parsed(&with_key, "::v\r"), (Some("".into()), Some("v".into())));
        assert_eq!(parsed(&lines(Some(":"), true), "k:"), (Some("k".into()), None));
    }

    #[test]
    fn records_are_split_regardless_of_chunk_boundaries() {
        let mut input = Input {
            world: crate::session::world(),
            layout: Layout::Lines { delimiter: b"--".to_vec(), key_delimiter: None, null: false },
            sources: VecDeque::new(),
            buffer: Vec::new(),
            record_start: 0,
            search_start: 0,
            bytes_consumed: 0,
            total_bytes: None,
            position: Default::default(),
            warned_of_keyless: false,
        };
        let mut records = Vec::new();
        for byte in b"a--bc-d----e--" {
            input.buffer.push(*byte);
            records.extend(input.split_next());
        }
        assert_eq!(records, [&b"a"[..], b"bc-d", b"", b"e"]);
    }
}
