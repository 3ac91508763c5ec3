//! JSON objects: one on each line, indented over several lines, or in an array.

use std::borrow::Cow;
use std::collections::VecDeque;

use bytes::Bytes;
use error_report::ErrorReport;

use super::{Buffer, Format, InputError, Item, Result, line_breaks};
use crate::json::{self, DEPTH_MAX};
use crate::record_json::{self, Embedding};
use crate::writer::Draft;
use crate::{Problem, invalid};

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
const RECORD_HINT: &str = "with --json, each line looks like {\"key\":\"k\",\"value\":\"v\"}, and a tombstone has \
                           \"value\":null; to send each object as a value, use --input json instead";
const LISTED_FIELDS_MAX: usize = 20;

/// How far the object at the start of the buffer has been scanned.
#[derive(Default)]
struct Scan {
    length: usize,
    depth: usize,
    is_in_string: bool,
}

/// Splits objects off the input.
#[derive(Default)]
struct Splitter {
    scan: Scan,
    is_in_array: bool,
}

impl Splitter {
    /// Returns a valid object and its line.
    fn next(&mut self, buffer: &mut Buffer) -> Result<Option<(u64, Bytes)>> {
        if self.scan.length == 0 && !self.find_object(buffer)? {
            return Ok(None);
        }
        let is_closed = self.scan(buffer)?;
        if !is_closed && !buffer.is_complete && !buffer.is_oversized() {
            return Ok(None);
        }
        let length = std::mem::take(&mut self.scan).length.min(buffer.data.len());
        let text = &buffer.data[..length];
        match json::validate(text) {
            Err(error) if error.is_eof() && buffer.is_oversized() => {
                return Err(buffer.oversized(
                    "if it holds an array of records, extract that first, for example with jq",
                ));
            }
            Err(error) => return Err(syntax_error(buffer, &error)),
            Ok(()) if str::from_utf8(text).is_err() => {
                return Err(buffer
                    .error("the text is not UTF-8")
                    .with_hint("save the file as UTF-8"));
            }
            Ok(()) => {}
        }
        let line = buffer.line;
        buffer.line += line_breaks(text);
        Ok(Some((line, buffer.data.split_to(length).freeze())))
    }

    /// Drops what may be between objects. Returns whether the buffer now starts with one.
    fn find_object(&mut self, buffer: &mut Buffer) -> Result<bool> {
        loop {
            let length = match buffer.data[..] {
                [b'{', ..] => return Ok(true),
                [] if buffer.is_complete && self.is_in_array => {
                    return Err(buffer
                        .error("the array has no closing bracket")
                        .with_hint("the file may be cut off"));
                }
                [] => return Ok(false),
                [b'\r'] | [0xef] | [0xef, 0xbb] if !buffer.is_complete => return Ok(false),
                [b'\r', b'\n', ..] => 2,
                [b' ' | b'\t' | b'\r' | b'\n' | b',', ..] => 1,
                // Files that were concatenated have one each. Decoding removes only the first.
                _ if buffer.data.starts_with(BYTE_ORDER_MARK) => BYTE_ORDER_MARK.len(),
                [bracket @ (b'[' | b']'), ..] if self.is_in_array == (bracket == b']') => {
                    self.is_in_array = !self.is_in_array;
                    1
                }
                _ => return Err(buffer.error("expected a JSON object, which starts with `{`")),
            };
            buffer.advance(length);
        }
    }

    /// Returns whether the object has ended. A line break in a string ends it too, because it is malformed.
    fn scan(&mut self, buffer: &Buffer) -> Result<bool> {
        let scan = &mut self.scan;
        while let Some(rest) = buffer.data.get(scan.length..).filter(|it| !it.is_empty()) {
            let skipped =
                if scan.is_in_string { memchr::memchr3(b'"', b'\\', b'\n', rest) } else { Some(0) };
            let Some(skipped) = skipped else {
                scan.length = buffer.data.len();
                break;
            };
            scan.length += skipped + 1;
            match (rest[skipped], scan.is_in_string) {
                (b'"', _) => scan.is_in_string = !scan.is_in_string,
                (b'\\', true) => scan.length += 1,
                (b'\n', true) => return Ok(true),
                (b'{' | b'[', _) if scan.depth == DEPTH_MAX => {
                    return Err(buffer.error(format_args!(
                        "the JSON is nested more than {DEPTH_MAX} levels deep"
                    )));
                }
                (b'{' | b'[', _) => scan.depth += 1,
                (b'}' | b']', _) if scan.depth == 1 => return Ok(true),
                (b'}' | b']', _) => scan.depth -= 1,
                _ => {}
            }
        }
        Ok(false)
    }
}

/// Replaces the position within the object by one within the input.
fn syntax_error(buffer: &Buffer, error: &serde_json::Error) -> InputError {
    let text = error.to_string();
    let cause = text.rsplit_once(" at line ").map_or(&*text, |(cause, _)| cause);
    match (error.line(), error.column()) {
        _ if error.is_eof() => buffer.error("the object that starts here is not closed"),
        (1, _) if cause.starts_with("control character") => buffer.error(
            "invalid JSON: a string is not closed, or has a tab or line break without an escape",
        ),
        (1, column) => {
            buffer.error(format_args!("invalid JSON at byte {column} of the object: {cause}"))
        }
        (line, _) => buffer.error(format_args!(
            "the object that starts here has invalid JSON on line {}: {cause}",
            buffer.line + line as u64 - 1
        )),
    }
}

/// Objects that describe records. It warns once about unknown fields and once about missing values.
#[derive(Default)]
pub(super) struct Records {
    splitter: Splitter,
    has_warned_of_field: bool,
    has_warned_of_tombstone: bool,
}

impl Format for Records {
    fn next(&mut self, buffer: &mut Buffer) -> Result<Option<Item>> {
        let Some((line, object)) = self.splitter.next(buffer)? else { return Ok(None) };
        let error = |cause: ErrorReport| InputError {
            line,
            problem: invalid(cause).context("invalid record").or_hint(RECORD_HINT),
        };
        let parsed = record_json::parse(&object, Embedding::Record).map_err(error)?;
        match parsed.unknown_field {
            // This is more likely a plain value that happens to have a field with such a name.
            Some(name) if !parsed.has_value || parsed.is_value_nested => {
                return Err(error(
                    format!("it has the unknown field {name:?} and no \"value\" that is a string")
                        .into(),
                ));
            }
            Some(name) if !std::mem::replace(&mut self.has_warned_of_field, true) => {
                buffer.warn(line, format_args!("ignoring unknown JSON fields such as {name:?}"));
            }
            None if !parsed.has_value
                && !std::mem::replace(&mut self.has_warned_of_tombstone, true) =>
            {
                buffer.warn(line, "lines without a \"value\" are sent as tombstones");
            }
            _ => {}
        }
        Ok(Some(Item { line, draft: parsed.draft }))
    }
}

/// What the user says about JSON objects that are values. Dots in a field lead into nested objects.
#[derive(Clone, Debug, Default)]
pub struct ObjectOptions {
    pub key_field: Option<String>,
    /// The field with the array of values, if each object of the input only wraps one.
    pub items_field: Option<String>,
}

/// Objects that are values.
pub(super) struct Objects {
    splitter: Splitter,
    options: ObjectOptions,
    /// The remaining items of the current wrapper, with their lines.
    items: VecDeque<(u64, Bytes)>,
    count: u64,
    /// The field of the first object that holds an array of objects, while there is no second object.
    wrapped_array: Option<String>,
}

impl Objects {
    pub(super) fn new(options: ObjectOptions) -> Self {
        Self {
            splitter: Splitter::default(),
            options,
            items: VecDeque::new(),
            count: 0,
            wrapped_array: None,
        }
    }

    fn next_object(&mut self, buffer: &mut Buffer) -> Result<Option<(u64, Bytes)>> {
        let Some(field) = &self.options.items_field else { return self.splitter.next(buffer) };
        while self.items.is_empty()
            && let Some((line, wrapper)) = self.splitter.next(buffer)?
        {
            self.items = items_of(&wrapper, field, line)?;
        }
        Ok(self.items.pop_front())
    }
}

/// Returns the objects of an array in `wrapper`, which starts on `line`.
fn items_of(wrapper: &Bytes, field: &str, mut line: u64) -> Result<VecDeque<(u64, Bytes)>> {
    let array = field_of(wrapper, field).map_err(|problem| InputError { line, problem })?;
    if !array.starts_with(b"[") {
        return Err(InputError::new(line, format_args!("the field {field:?} is not an array")));
    }
    let mut items = VecDeque::new();
    let mut counted = 0;
    for item in json::elements(array) {
        let start = item.as_ptr().addr() - wrapper.as_ptr().addr();
        line += line_breaks(&wrapper[counted..start]);
        counted = start;
        if !item.starts_with(b"{") {
            return Err(InputError::new(
                line,
                format_args!("an item of {field:?} is not an object"),
            ));
        }
        items.push_back((line, wrapper.slice_ref(item)));
    }
    Ok(items)
}

impl Format for Objects {
    fn next(&mut self, buffer: &mut Buffer) -> Result<Option<Item>> {
        let Some((line, object)) = self.next_object(buffer)? else {
            if let Some(name) = self.wrapped_array.take_if(|_| buffer.is_complete) {
                buffer.warn(
                    1,
                    format_args!(
                        "the input is one record; to send the items of {name:?}, add --items-field"
                    ),
                );
            }
            return Ok(None);
        };
        self.count += 1;
        let is_alone = self.count == 1 && !self.splitter.is_in_array;
        self.wrapped_array = if is_alone && self.options.items_field.is_none() {
            array_of_objects(&object)
        } else {
            None
        };
        let key = self.options.key_field.as_ref().map(|field| key_of(&object, field));
        let key = key.transpose().map_err(|problem| InputError { line, problem })?;
        let value = match json::on_one_line(
            str::from_utf8(&object).expect("the splitter has checked it"),
        ) {
            Cow::Owned(joined) => joined.into(),
            Cow::Borrowed(_) => object.clone(),
        };
        Ok(Some(Item { line, draft: Draft { key, value: Some(value), ..Draft::default() } }))
    }
}

fn array_of_objects(object: &[u8]) -> Option<String> {
    let has_objects = |value| json::elements(value).nth(1).is_some_and(|it| it.starts_with(b"{"));
    json::members(object)
        .find(|(_, value)| has_objects(value))
        .map(|(name, _)| String::from_utf8_lossy(&name).into_owned())
}

fn field_of<'a>(object: &'a [u8], field: &str) -> std::result::Result<&'a [u8], Problem> {
    let nested = || field.trim_start_matches('.').split('.').try_fold(object, json::member);
    json::member(object, field).or_else(nested).ok_or_else(|| {
        let names = json::members(object)
            .take(LISTED_FIELDS_MAX)
            .map(|(name, _)| format!("{:.100?}", String::from_utf8_lossy(&name)));
        let advice = match array_of_objects(object) {
            Some(name) => format!("; --items-field sends the items of {name:.100?}"),
            None => String::new(),
        };
        invalid(format_args!("the object has no field {field:?}"))
            .with_hint(format!("its fields are {}{advice}", Vec::from_iter(names).join(", ")))
    })
}

/// Returns a string without its quotes, and any other value as JSON.
fn key_of(object: &Bytes, field: &str) -> std::result::Result<Bytes, Problem> {
    match field_of(object, field)? {
        b"null" | b"\"\"" => Err(invalid(format_args!("the key field {field:?} is null or empty"))),
        value => Ok(match json::string(value) {
            Some(Cow::Borrowed(text)) => object.slice_ref(text),
            Some(Cow::Owned(text)) => text.into(),
            None => json::compact(&String::from_utf8_lossy(value)).into(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Layout, read};
    use super::ObjectOptions;

    fn keyed(input: &str) -> Result<Vec<String>, String> {
        read(
            &Layout::Objects(ObjectOptions {
                key_field: Some("a.id".to_owned()),
                items_field: None,
            }),
            input,
        )
    }

    #[test]
    fn the_items_of_wrappers_keep_their_digits_and_their_lines() {
        let layout = Layout::Objects(ObjectOptions {
            key_field: Some("id".to_owned()),
            items_field: Some("data.items".to_owned()),
        });
        let page = |items| format!("{{\"data\":{{\"items\":[\r\n{items}]}}}}\n");
        let input = page(r#"{"id":9007199254740993}"#) + &page("") + &page(r#"{"id":1},{"id":2}"#);
        assert_eq!(
            read(&layout, &input).unwrap(),
            [r#"9007199254740993={"id":9007199254740993}"#, r#"1={"id":1}"#, r#"2={"id":2}"#]
        );
        for (items, error) in
            [("{\"id\":1},\n{}", "line 3: the object has no"), ("7", "line 2: an item")]
        {
            assert!(read(&layout, &page(items)).unwrap_err().starts_with(error), "{items}");
        }
    }

    #[test]
    fn lines_arrays_and_indented_objects_give_the_same_records() {
        let [one, two] = [r#"{"a":{"id":"}\"\\"},"n":0.10}"#, r#"{"a":{"id":9007199254740993}}"#];
        let indented = |it| crate::json::indent(it).unwrap();
        for input in [
            format!("{one}\n{two}"),
            format!("\r\n{one}\r\n\r\n\u{feff}{two}\r\n"),
            format!("[{one},{two}]"),
            format!("[{one}]\n[{two}]\n[]"),
            format!("{}\n{}\n", indented(one), indented(two)),
            indented(&format!("[{one},{two}]")).replace('\n', "\r\n"),
        ] {
            assert_eq!(
                keyed(&input).unwrap(),
                [format!("}}\"\\={one}"), format!("9007199254740993={two}")],
                "{input}"
            );
        }
    }

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        let good = "{\"a\":{\"id\":1}}\r\n";
        for (bad, cause) in [
            ("{\"a\":1", "not closed"),
            ("{\"a\":1\n{}\n", "invalid JSON on line 3"),
            ("{\"a\":\"x\n{}\n", "a string is not closed"),
            ("{'a':1}", "invalid JSON at byte 2"),
            ("[1]", "expected a JSON object"),
            ("[", "no closing bracket"),
            ("{\"b\":1}", "its fields are \"b\""),
            ("{\"a\":{\"id\":null}}", "null or empty"),
            (&"{\"a\":".repeat(200), "nested more than 128"),
        ] {
            let error = keyed(&format!("{good}{bad}")).unwrap_err();
            assert!(error.starts_with("line 2: ") && error.contains(cause), "{bad}: {error}");
        }
    }

    #[test]
    fn unrecognized_json_is_not_sent_as_a_tombstone() {
        for line in [
            r#"{"id":1}"#,
            r#"{"key":"k","Value":"v"}"#,
            r#"{"schema":1,"payload":{"a":1}}"#,
            r#"{"id":1,"value":2}"#,
        ] {
            assert!(read(&Layout::Records, line).unwrap_err().contains("--input json"), "{line}");
        }
        for line in
            [r#"{"key":"k","value":null}"#, r#"{"key":"k","payload":null}"#, r#"{"key":"k"}"#]
        {
            assert_eq!(read(&Layout::Records, line).unwrap(), ["k=null"]);
        }
        assert_eq!(
            read(&Layout::Records, r#"{"key":7,"value":{"a": 1}}"#).unwrap(),
            [r#"7={"a": 1}"#]
        );
    }
}
