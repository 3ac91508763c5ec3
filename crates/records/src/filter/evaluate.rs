//! Applies a filter to one record.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;

use client::ConsumedRecord;
use memchr::memmem::Finder;

use super::{Doubt, Expression, Field, Literal, Number, Step, Test};
use crate::codec::Part;
use crate::time::parse_date_time;
use crate::{binary_integer, json, shown};

pub(super) const DAY_MS: i64 = 24 * 60 * 60 * 1000;
const YEARS: Range<i64> = 1900..2200;
const DATE_LENGTH: usize = 10;
const UUID_LENGTH: usize = 36;
/// Binary data up to this size is also searched in hexadecimal.
const HEX_BYTES_MAX: usize = 64;

pub(super) struct Evaluation<'a> {
    pub(super) record: &'a ConsumedRecord,
    /// The first test that could not be applied.
    pub(super) doubt: Option<Doubt>,
}

impl<'a> Evaluation<'a> {
    pub(super) fn matches(&mut self, expression: &Expression) -> bool {
        let record = self.record;
        match expression {
            Expression::All(all) => all.iter().all(|it| self.matches(it)),
            Expression::Any(all) => all.iter().any(|it| self.matches(it)),
            Expression::Not(inner) => {
                let earlier = self.doubt.take();
                // A value without fields matches neither a test of a field nor the negation of that test.
                let holds = !self.matches(inner)
                    && !matches!(self.doubt, Some(Doubt::Encoded(_) | Doubt::NotJson(_)));
                self.doubt = earlier.or(self.doubt);
                holds
            }
            Expression::Anywhere(text) => {
                let headers = record
                    .headers
                    .iter()
                    .flat_map(|(name, value)| [Some(&name[..]), value.as_deref()]);
                let parts = Part::ALL.map(|part| self.content(part));
                parts.into_iter().chain(headers).flatten().any(|it| mentions(it, text))
            }
            Expression::Test(Field::Part(part, path), test) => match self.content(*part) {
                None => self.holds(test, None),
                Some(data) if path.is_empty() => {
                    let is_string = data.starts_with(b"\"") && json::validate(data).is_ok();
                    let unquoted = if is_string { json::string(data) } else { None };
                    self.holds(test, Some(unquoted.as_deref().unwrap_or(data)))
                }
                Some(data) => self.holds_in_json(*part, data, path, test),
            },
            Expression::Test(Field::Header(name), test) => {
                let found = record.headers.iter().filter(|(it, _)| it == name.as_bytes());
                let results = found.map(|(_, value)| self.holds(test, value.as_deref()));
                results.max().unwrap_or_else(|| self.holds(test, None))
            }
            Expression::Test(Field::Timestamp, Test::Compare(accepted, Literal::Time(_, time))) => {
                compares_in_time(record.timestamp, accepted, time)
            }
            Expression::Test(Field::Partition, test) => {
                self.holds_for_number(test, record.partition.into())
            }
            Expression::Test(Field::Offset, test) => self.holds_for_number(test, record.offset),
            Expression::Test(Field::Timestamp, test) => {
                self.holds_for_number(test, record.timestamp)
            }
        }
    }

    fn content(&mut self, part: Part) -> Option<&'a [u8]> {
        let data = part.of(self.record)?;
        // A schema that is named in a header stays there after the decoding.
        if part.seems_encoded(self.record)
            && binary_integer(data).is_none()
            && json::validate(data).is_err()
        {
            self.doubt.get_or_insert(Doubt::Encoded(part));
        }
        Some(data)
    }

    fn holds_for_number(&mut self, test: &Test, number: i64) -> bool {
        self.holds_for_value(test, number.to_string().as_bytes())
    }

    fn holds_in_json(&mut self, part: Part, data: &[u8], path: &[Step], test: &Test) -> bool {
        let mut result = self.holds_at(data, path, test);
        if result.is_none() && json::validate(data).is_err() {
            match str::from_utf8(data).map(json::repair) {
                Ok(repaired) if json::validate(repaired.as_bytes()).is_ok() => {
                    result = self.holds_at(repaired.as_bytes(), path, test);
                }
                _ if part.seems_encoded(self.record) => {
                    self.doubt = Some(Doubt::Encoded(part));
                    return false;
                }
                _ => _ = self.doubt.get_or_insert(Doubt::NotJson(part)),
            }
        }
        result.unwrap_or_else(|| self.holds(test, None))
    }

    /// Returns `None` if nothing is at the path. An array stands for any of its elements.
    fn holds_at(&mut self, value: &[u8], path: &[Step], test: &Test) -> Option<bool> {
        let Some((step, rest)) = path.split_first() else {
            return Some(self.holds_for_field(test, value));
        };
        if let Some(embedded) =
            json::string(value).filter(|it| matches!(it.first(), Some(b'{' | b'[')))
        {
            return self.holds_at(&embedded, path, test);
        }
        match step {
            Step::Member(name) if value.trim_ascii_start().starts_with(b"[") => {
                let results = json::elements(value)
                    .filter_map(|it| self.holds_at(json::member(it, name)?, rest, test));
                let result = results.max();
                if result.is_none() && ["length", "size"].contains(&&**name) {
                    self.doubt.get_or_insert(Doubt::ArrayLength);
                }
                result
            }
            Step::Member(name) => {
                if let Some(member) = json::member(value, name) {
                    return self.holds_at(member, rest, test);
                }
                if self.holds_at(json::member(only_member(value)?, name)?, rest, test)? {
                    self.doubt.get_or_insert(Doubt::Wrapped);
                }
                None
            }
            Step::Element(index) => self.holds_at(json::elements(value).nth(*index)?, rest, test),
            Step::AnyElement => {
                json::elements(value).filter_map(|it| self.holds_at(it, rest, test)).max()
            }
        }
    }

    fn holds_for_field(&mut self, test: &Test, value: &[u8]) -> bool {
        if let Test::AnyOf(tests) = test {
            return tests.iter().any(|test| self.holds_for_field(test, value));
        }
        if value.starts_with(b"[") && !matches!(test, Test::Compare(_, Literal::Null)) {
            let is_about_text =
                !matches!(test, Test::Compare(_, Literal::Number(_) | Literal::Time(..)));
            return json::elements(value).any(|it| self.holds_for_value(test, it))
                || (is_about_text && self.holds_for_value(test, value));
        }
        let holds = self.holds_for_value(test, value);
        if !holds && only_member(value).is_some_and(|it| self.holds_for_value(test, it)) {
            self.doubt.get_or_insert(Doubt::Wrapped);
        }
        holds
    }

    /// Tests a string without its quotes, and any other JSON value as it is written.
    fn holds_for_value(&mut self, test: &Test, value: &[u8]) -> bool {
        if let Test::Compare(accepted, Literal::Text(text)) = test
            && *accepted != [Ordering::Equal]
            && let [Some(found), Some(wanted)] = [value, text.as_bytes()].map(Number::parse)
        {
            return accepted.contains(&found.compare(&wanted));
        }
        let string = json::string(value);
        // Users also paste a string with its escapes.
        let may_be_pasted = matches!(string, Some(Cow::Owned(_)))
            && match test {
                Test::Compare([Ordering::Equal], Literal::Text(_)) => true,
                Test::Contains(text) => text.needle().contains(&b'\\'),
                _ => false,
            };
        self.holds(test, string.as_deref().or((value != b"null").then_some(value)))
            || (may_be_pasted && self.holds(test, Some(&value[1..value.len() - 1])))
    }

    /// `content` is `None` for a field that is null or missing.
    fn holds(&mut self, test: &Test, content: Option<&[u8]>) -> bool {
        let Some(content) = content else { return test.accepts_null() };
        match test {
            Test::Exists => true,
            Test::AnyOf(tests) => tests.iter().any(|test| self.holds(test, Some(content))),
            Test::Compare(_, Literal::Null) => false,
            Test::Compare(accepted, Literal::Text(text)) => {
                let is_uuid = text.len() == UUID_LENGTH
                    && shown::uuid(content).is_some_and(|it| it.eq_ignore_ascii_case(text));
                accepted.contains(&if is_uuid {
                    Ordering::Equal
                } else {
                    content.cmp(text.as_bytes())
                })
            }
            Test::Compare(accepted, Literal::Number(number)) => {
                // Short text has the size of an integer too, but hardly the value that is asked for.
                let may_be_integer = || *accepted == [Ordering::Equal] || is_binary(content);
                let binary = || {
                    let integer = big_endian(content)?;
                    if may_be_integer() {
                        Number::parse(integer.to_string().as_bytes())
                    } else {
                        None
                    }
                };
                match Number::parse(content).or_else(binary) {
                    Some(found) => accepted.contains(&found.compare(number)),
                    None => self.other_type(accepted, "number"),
                }
            }
            Test::Compare(accepted, Literal::Time(text, time)) => {
                let content = String::from_utf8_lossy(content);
                // Two exact times can differ by less than a millisecond.
                if let [Ok(found), Ok(wanted)] =
                    [&*content, text].map(str::parse::<jiff::Timestamp>)
                {
                    return accepted.contains(&found.cmp(&wanted));
                }
                let has_date = content
                    .get(..DATE_LENGTH)
                    .is_some_and(|it| it.contains('-') && parse_date_time(it).is_some());
                match time_of(&content) {
                    _ if has_date && text.len() == DATE_LENGTH => {
                        accepted.contains(&content[..DATE_LENGTH].cmp(text))
                    }
                    None if has_date => accepted.contains(&(*content).cmp(text)),
                    Some(ms) => compares_in_time(ms, accepted, time),
                    None if Number::parse(content.as_bytes()).is_some() => {
                        self.doubt.get_or_insert(Doubt::OtherType("time"));
                        false
                    }
                    None => self.other_type(accepted, "time"),
                }
            }
            Test::Contains(text) => {
                text.find(content).is_some()
                    || unescaped(content).is_some_and(|it| text.find(&it).is_some())
            }
            Test::Matches(pattern) => {
                let matches = |it: &[u8]| pattern.matches(&String::from_utf8_lossy(it));
                matches(content) || unescaped(content).is_some_and(|it| matches(&it))
            }
        }
    }

    /// Values of different types are unequal, but have no order.
    fn other_type(&mut self, accepted: &[Ordering], expected: &'static str) -> bool {
        if accepted != [Ordering::Equal] {
            self.doubt.get_or_insert(Doubt::OtherType(expected));
        }
        false
    }
}

/// The value of an object's one member, which is how a branch of an Avro union is written.
fn only_member(object: &[u8]) -> Option<&[u8]> {
    let mut members = json::members(object);
    let (_, value) = members.next()?;
    members.next().is_none().then_some(value)
}

fn is_binary(content: &[u8]) -> bool {
    str::from_utf8(content).is_err() || content.iter().any(u8::is_ascii_control)
}

/// Reads four or eight bytes as Kafka's `Integer` or `Long`.
fn big_endian(content: &[u8]) -> Option<i64> {
    let integer = |_| content.try_into().map(|it| i32::from_be_bytes(it).into());
    content.try_into().map(i64::from_be_bytes).or_else(integer).ok()
}

fn compares_in_time(ms: i64, accepted: &[Ordering], time: &Range<i64>) -> bool {
    accepted.contains(&if time.contains(&ms) { Ordering::Equal } else { ms.cmp(&time.start) })
}

/// Reads a date, or a number whose size tells its unit: days, seconds or their fractions since 1970, or YYYYMMDD.
fn time_of(content: &str) -> Option<i64> {
    let whole = content.split_once('.').map_or(content, |(whole, _)| whole);
    let Ok(number) = whole.parse::<i64>() else { return parse_date_time(content) };
    Some(match number.unsigned_abs().checked_ilog10().unwrap_or(0) {
        // These could also be a year, a month or a time of day.
        3 if YEARS.contains(&number) => return None,
        5 | 6 => return None,
        0..5 => number * DAY_MS,
        7 => return parse_date_time(&format!("{}-{}-{}", &whole[..4], &whole[4..6], &whole[6..])),
        8 | 9 => number * 1000,
        10..14 => number,
        14..17 => number / 1000,
        _ => number / 1_000_000,
    })
}

/// Resolves the escapes in JSON's strings. Returns `None` if there are none.
fn unescaped(content: &[u8]) -> Option<Vec<u8>> {
    memchr::memchr(b'\\', content)?;
    let mut out = Vec::with_capacity(content.len());
    for token in json::tokens(&String::from_utf8_lossy(content)).map(str::as_bytes) {
        match json::string(token) {
            Some(Cow::Owned(text)) => out.extend([b"\"", &text[..], b"\""].concat()),
            _ => out.extend_from_slice(token),
        }
    }
    Some(out)
}

fn mentions(content: &[u8], text: &Finder<'_>) -> bool {
    let is_in = |content: &[u8]| match text.needle().is_ascii() {
        true => text.find(&content.to_ascii_lowercase()).is_some(),
        false => text.find(String::from_utf8_lossy(content).to_lowercase().as_bytes()).is_some(),
    };
    let is_spaced = |separator| {
        text.needle().contains(&separator)
            && text.needle().iter().all(|it| it.is_ascii_hexdigit() || *it == separator)
    };
    is_in(content)
        || (content.contains(&0x1b)
            && is_in(shown::without_colors(&String::from_utf8_lossy(content)).as_bytes()))
        || (is_spaced(b' ')
            && content.len() <= HEX_BYTES_MAX
            && is_binary(content)
            && is_in(shown::hex(content, " ").as_bytes()))
        || (text.needle().len() == UUID_LENGTH
            && is_spaced(b'-')
            && shown::uuid(content).is_some_and(|it| is_in(it.as_bytes())))
        || unescaped(content).is_some_and(|it| is_in(&it))
        || binary_integer(content).is_some_and(|it| is_in(it.to_string().as_bytes()))
        || big_endian(content).is_some_and(|it| it.to_string().as_bytes() == text.needle())
}
