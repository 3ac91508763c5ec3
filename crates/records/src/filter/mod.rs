//! Record filters: text to search for, or comparisons of fields, joined by `and`, `or` and `not`. A filter
//! runs no code, and its time is linear in the size of the record.

mod column;
mod evaluate;
mod number;
mod parse;

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use client::ConsumedRecord;
use memchr::memmem::Finder;
use patterns::Re2;

pub use self::column::Column;
use self::evaluate::{DAY_MS, Evaluation};
use self::number::Number;
use crate::codec::Part;

/// What a filter says of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Match,
    /// It does not.
    NoMatch,
    /// It does not match, but a part of the filter could not be applied.
    Unsure(Doubt),
}

/// Why a filter could not be applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Doubt {
    /// This part still has its schema's encoding.
    #[error("the {} has a schema, and was not decoded", .0.name())]
    Encoded(Part),
    /// The filter names a field of this part.
    #[error("the {} is not JSON, so it has no fields", .0.name())]
    NotJson(Part),
    /// The filter orders it against a number or a time.
    #[error("a field is not a {0}")]
    OtherType(&'static str),
    /// The path lacks one step.
    #[error("a field matches one level deeper, as in an Avro union; add that level to the path")]
    Wrapped,
    /// The path treats an array as an object.
    #[error(
        "an array has no field with its length; test an element, as in `value.items[0] exists`"
    )]
    ArrayLength,
}

/// A parsed filter.
#[derive(Clone, Debug)]
pub struct Filter(Arc<Expression>);

#[derive(Debug)]
enum Expression {
    All(Vec<Expression>),
    Any(Vec<Expression>),
    Not(Box<Expression>),
    Test(Field, Test),
    /// Lowercase text in the key, the value or a header.
    Anywhere(Box<Finder<'static>>),
}

#[derive(Clone, Debug)]
enum Field {
    /// A key or value, or with a path a part of its JSON.
    Part(Part, Vec<Step>),
    Header(String),
    Partition,
    Offset,
    Timestamp,
}

impl Field {
    /// The name of a header or a JSON field, which a user can misspell.
    fn name(&self) -> Option<String> {
        let step = |step: &Step| match step {
            Step::Member(name) => format!(".{name}"),
            Step::Element(index) => format!("[{index}]"),
            Step::AnyElement => "[*]".to_owned(),
        };
        match self {
            Self::Part(part, path) if !path.is_empty() => {
                Some(part.name().to_owned() + &String::from_iter(path.iter().map(step)))
            }
            Self::Header(name) => Some(format!("header.{name}")),
            Self::Part(..) | Self::Partition | Self::Offset | Self::Timestamp => None,
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Member(String),
    Element(usize),
    AnyElement,
}

#[derive(Debug)]
enum Test {
    Exists,
    /// The field compares to the literal in one of these ways.
    Compare(&'static [Ordering], Literal),
    Contains(Box<Finder<'static>>),
    Matches(Box<Re2>),
    /// A list of comparisons, for which a field in JSON is looked up once.
    AnyOf(Vec<Test>),
}

impl Test {
    fn accepts_null(&self) -> bool {
        match self {
            Self::AnyOf(tests) => tests.iter().any(Self::accepts_null),
            test => matches!(test, Self::Compare(_, Literal::Null)),
        }
    }
}

#[derive(Debug)]
enum Literal {
    Null,
    Text(String),
    Number(Number),
    /// The text, and the milliseconds that equal it: one, or a whole day's.
    Time(String, Range<i64>),
}

impl Filter {
    /// Parses a filter. The error names the position and what was expected.
    pub fn parse(text: &str) -> Result<Self, crate::Problem> {
        parse::parse(text).map(|it| Self(Arc::new(it)))
    }

    /// Applies the filter. A key or value with a schema should have been decoded.
    pub fn judge(&self, record: &ConsumedRecord) -> Verdict {
        let mut evaluation = Evaluation { record, doubt: None };
        match evaluation.matches(&self.0) {
            true => Verdict::Match,
            false => evaluation.doubt.map_or(Verdict::NoMatch, Verdict::Unsure),
        }
    }

    /// Whether a record matches.
    pub fn matches(&self, record: &ConsumedRecord) -> bool {
        self.judge(record) == Verdict::Match
    }

    /// Returns the name of each header and JSON field that the filter tests, and a filter for the records that have it.
    pub fn fields(&self) -> BTreeMap<String, Self> {
        let named = |(field, _): (&Field, &Test)| {
            let exists = Self(Arc::new(Expression::Test(field.clone(), Test::Exists)));
            field.name().map(|name| (name, exists))
        };
        self.tests().into_iter().filter_map(named).collect()
    }

    /// Returns a warning if `>` or `<=` has a date, which could be mistaken for its midnight.
    pub fn warning(&self) -> Option<String> {
        self.tests().into_iter().find_map(|(_, test)| {
            let Test::Compare(accepted, Literal::Time(date, time)) = test else { return None };
            let (effect, other) = match accepted {
                _ if time.end - time.start != DAY_MS => return None,
                [Ordering::Greater] => ("leaves out", ">="),
                [Ordering::Less, Ordering::Equal] => ("includes", "<"),
                _ => return None,
            };
            Some(format!(
                "the filter {effect} the whole day {date}, whereas {other} compares with its start"
            ))
        })
    }

    fn tests(&self) -> Vec<(&Field, &Test)> {
        let mut tests = Vec::new();
        let mut pending = vec![&*self.0];
        while let Some(expression) = pending.pop() {
            match expression {
                Expression::All(all) | Expression::Any(all) => pending.extend(all),
                Expression::Not(inner) => pending.push(inner),
                Expression::Test(field, test) => tests.push((field, test)),
                Expression::Anywhere(_) => {}
            }
        }
        tests
    }

    /// Whether the filter looks at this part of a record.
    pub fn reads(&self, part: Part) -> bool {
        self.0.reads(part)
    }
}

impl Expression {
    fn reads(&self, part: Part) -> bool {
        match self {
            Self::All(all) | Self::Any(all) => all.iter().any(|it| it.reads(part)),
            Self::Not(inner) => inner.reads(part),
            Self::Anywhere(_) => true,
            Self::Test(field, _) => matches!(field, Field::Part(it, _) if *it == part),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn date_that_could_be_taken_for_its_midnight_gets_a_warning() {
        let cases = [
            ("value.at > '2026-11-21'", Some("leaves out the whole day 2026-11-21, whereas >= ")),
            (
                "key = 'a' or not value.at <= 2026-11-21",
                Some("includes the whole day 2026-11-21, whereas < "),
            ),
            ("value.at >= '2026-11-21'", None),
            ("value.at < '2026-11-21'", None),
            ("value.at > '2026-11-21T00:00:00Z'", None),
        ];
        for (filter, expected) in cases {
            let warning = Filter::parse(filter).unwrap().warning();
            assert_eq!(warning.is_some(), expected.is_some(), "{filter}");
            assert!(warning.unwrap_or_default().contains(expected.unwrap_or_default()), "{filter}");
        }
    }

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
            ("ORDER-7", true),
            ("straße", true),
            ("two", true),
            ("order-8", false),
            ("not found", false),
            (r#""sku":"x-1""#, true),
            ("'der-7' && !(partition = 1 || 'three')", true),
            (
                "value contains 'Straße' and value.items.sku = 'x-1' and value.items[*].sku exists",
                true,
            ),
            ("partition in (1, 2) and key not in ['a', 'b']", true),
            ("timestamp = 1970-01-02 and timestamp < '1970-01-02 00:00:00.001'", true),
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
    fn untidy_values_match_or_leave_a_doubt() {
        use Verdict::{Match, NoMatch, Unsure};
        const THAT_DAY: &str =
            "value.at = 2020-01-01 and value.at <= 2020-01-01 and not value.at > 2020-01-01";
        const LATER: &str = "value.at > '2020-01-01T00:00:00Z'";
        for (value, filter, expected) in [
            (r#"{"at":1790000000000}"#, LATER, Match),
            (r#"{"at":1790000000.5}"#, LATER, Match),
            (r#"{"at":1500000000000000}"#, LATER, NoMatch),
            (r#"{"at":"2020-01-01T00:30:00+01:00"}"#, LATER, NoMatch),
            (r#"{"at":"soon"}"#, LATER, Unsure(Doubt::OtherType("time"))),
            (
                r#"{"at":"2020-01-01T00:00:00.0005Z"}"#,
                "value.at = '2020-01-01T00:00:00.0007Z'",
                NoMatch,
            ),
            ("\u{feff}{\"a\":NaN,\"b\":[1,2]}", "value.b = 2", Match),
            (r#"{"at":"2020-01-01T10:00:00Z"}"#, THAT_DAY, Match),
            (r#"{"at":1577872800000}"#, THAT_DAY, Match),
            ("\x11\0\0\0\0\0\0\0", "value = 1224979098644774912 and '1224979098644774912'", Match),
            (r#"{"pay":{"Cash":{"n":8}}}"#, "value.pay.n = 8", Unsure(Doubt::Wrapped)),
            (r#"{"n":{"long":2}}"#, "value.n in (1, 2)", Unsure(Doubt::Wrapped)),
            (r#"{"n":99}"#, "value.n < '100' and offset < '100' and value.m in (1, null)", Match),
            (r#"{"after":"{\"id\":5}"}"#, "value.after.id = 5", Match),
            (r#"{"tags":["a"]}"#, "value.tags.length > 0", Unsure(Doubt::ArrayLength)),
            (r#"{"m":"a\nb"}"#, r"value.m = 'a\nb'", Match),
            (r#"{"at":20000}"#, LATER, Match),
            (r#"{"at":2026}"#, LATER, Unsure(Doubt::OtherType("time"))),
            (r#"{"at":201911}"#, LATER, Unsure(Doubt::OtherType("time"))),
            (r#"{"at":20261122}"#, LATER, Match),
            (r#"{"at":63072000000}"#, LATER, NoMatch),
            (r#"{"at":"2026-11-21 09:00:00 UTC"}"#, LATER, Match),
            (r#"{"a":"b c"}"#, r#""a": "b c""#, Match),
            ("\x1b[31mERROR\x1b[0m payment", "error payment", Match),
            (
                "\0abcdefghijklmno",
                "value = '00616263-6465-6667-6869-6a6b6c6d6e6f' and '61 62'",
                Match,
            ),
            ("\0abcdefghijklmno", "other", NoMatch),
            (
                "\0\0\0\0\x2a\x0e",
                "value.b != 2 or value.b = null",
                Unsure(Doubt::Encoded(Part::Value)),
            ),
            ("a log line", "value.b = 2", Unsure(Doubt::NotJson(Part::Value))),
            ("a log line", "value.b != 2", Unsure(Doubt::NotJson(Part::Value))),
            ("from Smith and Sons", "Smith and Sons", Match),
            ("\0\0\0\0\x2a\x0e", "value.b = 2", Unsure(Doubt::Encoded(Part::Value))),
            ("\0\0\0\0\0\0\0\x2a", "value = 42 and '42'", Match),
        ] {
            let record = ConsumedRecord { value: Some(value.into()), ..order() };
            assert_eq!(Filter::parse(filter).unwrap().judge(&record), expected, "{value:?}");
        }
    }

    #[test]
    fn errors_name_the_position_and_the_cause() {
        for (filter, cause) in [
            ("", "at the end: expected a field"),
            ("total > 1", "at character 1: expected a field"),
            ("status=failed", "put it in quotes"),
            ("A-1 or A-2", "put it in quotes"),
            ("vaule.a in (1)", "put it in quotes"),
            ("lower(key) = 1", "put it in quotes"),
            ("key = order", "at character 7: expected a quoted string"),
            ("key = 'a", "the closing quote"),
            ("key = 'a' key", "at character 11: expected `and`"),
            ("value.a > null", "only = and !="),
            ("key matches '('", "regular expression"),
            ("timestamp > 1790000000", "milliseconds"),
            ("timestamp > 'yesterday'", "invalid time"),
            (&"(".repeat(100), "nested"),
            (&"a".repeat(5000), "4096"),
        ] {
            let error = Filter::parse(filter).unwrap_err().to_string();
            assert!(error.contains(cause), "{filter}: {error}");
        }
    }
}
