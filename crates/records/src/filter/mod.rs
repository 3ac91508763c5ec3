//! Record filters: comparisons of fields, joined by `and`, `or` and `not`. A filter runs no code, and
//! its time is linear in the size of the record.

mod number;
mod parse;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

use client::ConsumedRecord;
use memchr::memmem::Finder;
use patterns::Re2;

use self::number::Number;
use crate::codec::Part;
use crate::json;

/// A parsed filter.
#[derive(Clone, Debug)]
pub struct Filter(Arc<Expression>);

#[derive(Debug)]
enum Expression {
    All(Vec<Expression>),
    Any(Vec<Expression>),
    Not(Box<Expression>),
    Test(Field, Test),
}

#[derive(Debug)]
enum Field {
    /// A key or value, or with a path a part of its JSON.
    Part(Part, Vec<Step>),
    Header(String),
    Partition,
    Offset,
    Timestamp,
}

#[derive(Debug)]
enum Step {
    Member(String),
    Element(usize),
}

#[derive(Debug)]
enum Test {
    Exists,
    /// The field compares to the literal in one of these ways.
    Compare(&'static [Ordering], Literal),
    Contains(Box<Finder<'static>>),
    Matches(Box<Re2>),
}

#[derive(Debug)]
enum Literal {
    Null,
    Text(String),
    Number(Number),
}

impl Filter {
    /// Parses a filter. The error names the position and what was expected.
    pub fn parse(text: &str) -> Result<Self, String> {
        parse::parse(text).map(|it| Self(Arc::new(it)))
    }

    /// Whether a record matches. A key or value with a schema must have been decoded.
    pub fn matches(&self, record: &ConsumedRecord) -> bool {
        self.0.matches(record)
    }
}

impl Expression {
    fn matches(&self, record: &ConsumedRecord) -> bool {
        let number = |test: &Test, value: i64| test.holds(Some(value.to_string().as_bytes()));
        match self {
            Self::All(all) => all.iter().all(|it| it.matches(record)),
            Self::Any(all) => all.iter().any(|it| it.matches(record)),
            Self::Not(inner) => !inner.matches(record),
            Self::Test(Field::Part(part, path), test) => {
                test.holds(find(part.of(record), path).as_deref())
            }
            Self::Test(Field::Header(name), test) => {
                let mut found =
                    record.headers.iter().filter(|(it, _)| it == name.as_bytes()).peekable();
                if found.peek().is_none() {
                    test.holds(None)
                } else {
                    found.any(|(_, value)| test.holds(value.as_deref()))
                }
            }
            Self::Test(Field::Partition, test) => number(test, record.partition.into()),
            Self::Test(Field::Offset, test) => number(test, record.offset),
            Self::Test(Field::Timestamp, test) => number(test, record.timestamp),
        }
    }
}

/// Returns the content at `path`: a string without its quotes, or any other value as it is written.
fn find<'a>(data: Option<&'a [u8]>, path: &[Step]) -> Option<Cow<'a, [u8]>> {
    if path.is_empty() {
        let is_json_string = |it: &&[u8]| it.starts_with(b"\"") && json::validate(it).is_ok();
        return data.filter(is_json_string).and_then(json::string).or(data.map(Cow::Borrowed));
    }
    let value = path.iter().try_fold(data?, |value, step| match step {
        Step::Member(name) => json::member(value, name),
        Step::Element(index) => json::elements(value).nth(*index),
    })?;
    json::string(value).or((value != b"null").then_some(Cow::Borrowed(value)))
}

impl Test {
    /// `content` is `None` for a field that is null or missing.
    fn holds(&self, content: Option<&[u8]>) -> bool {
        let Some(content) = content else { return matches!(self, Self::Compare(_, Literal::Null)) };
        match self {
            Self::Exists => true,
            Self::Compare(_, Literal::Null) => false,
            Self::Compare(accepted, Literal::Text(text)) => {
                accepted.contains(&content.cmp(text.as_bytes()))
            }
            Self::Compare(accepted, Literal::Number(number)) => {
                Number::parse(content).is_some_and(|it| accepted.contains(&it.compare(number)))
            }
            Self::Contains(finder) => finder.find(content).is_some(),
            Self::Matches(pattern) => pattern.matches(&String::from_utf8_lossy(content)),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn order() -> ConsumedRecord {
        let value = r#"{"id":9007199254740993,"total":"12.50","paid":true,"note":null,"a b":"Stra\u00dfe","items":[{"sku":"x-1"}]}"#;
        let header = |value: &'static str| (Bytes::from("trace-id"), Some(Bytes::from(value)));
        ConsumedRecord {
            topic: "orders".to_owned(),
            partition: 2,
            offset: 40,
            leader_epoch: 0,
            timestamp: 86_400_000,
            key: Some("order-7".into()),
            value: Some(value.into()),
            headers: vec![header("one"), header("two")],
        }
    }

    #[test]
    fn fields_are_compared_exactly() {
        for (filter, expected) in [
            ("value.id = 9007199254740993", true),
            ("value.id = 9007199254740992", false),
            ("value.total = 12.5 and value.total > 9 and value.total < 1.3e1", true),
            ("value.total > '9'", false),
            ("value.paid = true AND value.note = null and value.absent = null", true),
            ("value.note exists or value.absent exists or value.absent < 1", false),
            ("value.absent != 1 and value.paid != null", true),
            (r#"value["a b"] = "Straße" and value.items[0].sku matches "x-\d""#, true),
            ("value.items[1] exists or key.id exists", false),
            ("key = 'order-7' and key contains 'der' and not key matches 'order'", true),
            ("header.trace-id = 'one' and header.trace-id = 'two' and header.other = null", true),
            ("partition = 2 and offset >= 40 and timestamp = '1970-01-02T00:00:00Z'", true),
            ("partition = 2 or partition = 1 and offset = 0", true),
            ("(partition = 2 or partition = 1) and offset = 0", false),
        ] {
            assert_eq!(Filter::parse(filter).unwrap().matches(&order()), expected, "{filter}");
        }
    }

    #[test]
    fn a_key_that_is_a_json_string_is_compared_without_its_quotes() {
        let matches = |key: &'static str| {
            Filter::parse("key = 'a'")
                .unwrap()
                .matches(&ConsumedRecord { key: Some(key.into()), ..order() })
        };
        assert_eq!(["a", r#""a""#, r#""a" b"#, r#""a"#].map(matches), [true, true, false, false]);
    }

    #[test]
    fn errors_name_the_position_and_the_cause() {
        for (filter, cause) in [
            ("", "at the end: expected a field"),
            ("total > 1", "at character 1: expected a field"),
            ("key = order", "at character 7: expected a quoted string"),
            ("key = 'a", "the closing quote"),
            ("key = 'a' key", "at character 11: expected `and`"),
            ("value.a > null", "only = and !="),
            ("key matches '('", "regular expression"),
            ("timestamp > 'yesterday'", "invalid time"),
            (&"(".repeat(100), "nested"),
            (&"a".repeat(5000), "4096"),
        ] {
            let error = Filter::parse(filter).unwrap_err();
            assert!(error.contains(cause), "{filter}: {error}");
        }
    }
}
