//! Parses a filter.
//!
//! ```text
//! any     = all ("or" all)*          field = ("key" | "value") step* | "header" step
//! all     = single ("and" single)*         | "partition" | "offset" | "timestamp"
//! single  = "not" single | "(" any ")" | field test
//! test    = "exists" | ("contains" | "matches") string | operator literal
//! step    = "." name | "[" (string | index) "]"
//! ```

use std::cmp::Ordering::{self, Equal, Greater, Less};

use memchr::memmem::Finder;
use patterns::Re2;

use super::{Expression, Field, Literal, Number, Step, Test};
use crate::codec::Part;
use crate::position::parse_time;

const BYTES_MAX: usize = 4096;
const DEPTH_MAX: usize = 16;
const PATTERN_SIZE_LIMITS: [usize; 1] = [64 << 10];
/// Longer operators come before their prefixes. `!=` is the negation of `=`.
const OPERATORS: [(&str, &[Ordering]); 7] = [
    ("==", &[Equal]),
    ("=", &[Equal]),
    ("!=", &[Equal]),
    ("<=", &[Less, Equal]),
    ("<", &[Less]),
    (">=", &[Greater, Equal]),
    (">", &[Greater]),
];

type Result<T> = std::result::Result<T, String>;

pub(super) fn parse(text: &str) -> Result<Expression> {
    if text.len() > BYTES_MAX {
        return Err(format!("a filter may have {BYTES_MAX} bytes"));
    }
    let mut parser = Parser { text, rest: text };
    let expression = parser.any(0)?;
    if parser.rest.trim().is_empty() {
        Ok(expression)
    } else {
        Err(parser.expected("`and` or `or`"))
    }
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn expected(&self, what: &str) -> String {
        match self.rest.trim_start() {
            "" => format!("at the end: expected {what}"),
            rest => format!(
                "at character {}: expected {what}",
                self.text.chars().count() - rest.chars().count() + 1
            ),
        }
    }

    fn symbol(&mut self, symbol: &str) -> bool {
        self.rest.trim_start().strip_prefix(symbol).inspect(|rest| self.rest = rest).is_some()
    }

    /// Splits off the next name, which also may have the characters in `extra`.
    fn peek_name(&self, extra: &str) -> (&'a str, &'a str) {
        let rest = self.rest.trim_start();
        let is_part = |it: char| it.is_alphanumeric() || "_-".contains(it) || extra.contains(it);
        rest.split_at(rest.find(|it| !is_part(it)).unwrap_or(rest.len()))
    }

    fn keyword(&mut self, keyword: &str) -> bool {
        let (name, rest) = self.peek_name("");
        name.eq_ignore_ascii_case(keyword).then(|| self.rest = rest).is_some()
    }

    fn any(&mut self, depth: usize) -> Result<Expression> {
        let mut alternatives = vec![self.all(depth)?];
        while self.keyword("or") {
            alternatives.push(self.all(depth)?);
        }
        Ok(Expression::Any(alternatives))
    }

    fn all(&mut self, depth: usize) -> Result<Expression> {
        let mut conditions = vec![self.single(depth)?];
        while self.keyword("and") {
            conditions.push(self.single(depth)?);
        }
        Ok(Expression::All(conditions))
    }

    fn single(&mut self, depth: usize) -> Result<Expression> {
        if depth > DEPTH_MAX {
            return Err(format!("a filter may be nested {DEPTH_MAX} levels deep"));
        }
        if self.keyword("not") {
            return Ok(Expression::Not(Box::new(self.single(depth + 1)?)));
        }
        if self.symbol("(") {
            let inner = self.any(depth + 1)?;
            return if self.symbol(")") { Ok(inner) } else { Err(self.expected("`)`")) };
        }
        let field = self.field()?;
        let is_negated = self.rest.trim_start().starts_with("!=");
        let test = self.test(&field)?;
        let test = Expression::Test(field, test);
        Ok(if is_negated { Expression::Not(Box::new(test)) } else { test })
    }

    fn field(&mut self) -> Result<Field> {
        if let Some(part) = Part::ALL.into_iter().find(|it| self.keyword(it.name())) {
            let path = std::iter::from_fn(|| self.step("").transpose());
            return Ok(Field::Part(part, path.collect::<Result<_>>()?));
        }
        if self.keyword("header") || self.keyword("headers") {
            return match self.step(".")? {
                Some(Step::Member(name)) => Ok(Field::Header(name)),
                _ => Err(self.expected("a header's name, as in header.source")),
            };
        }
        let others = [
            ("partition", Field::Partition),
            ("offset", Field::Offset),
            ("timestamp", Field::Timestamp),
        ];
        let found = others.into_iter().find(|(name, _)| self.keyword(name));
        found.map(|(_, field)| field).ok_or_else(|| {
            self.expected(
                "a field: key, value, value.NAME, header.NAME, partition, offset or timestamp",
            )
        })
    }

    fn step(&mut self, extra: &str) -> Result<Option<Step>> {
        if self.symbol(".") {
            let (name, rest) = self.peek_name(extra);
            if name.is_empty() {
                return Err(self.expected("a name; write others as [\"NAME\"]"));
            }
            self.rest = rest;
            return Ok(Some(Step::Member(name.to_owned())));
        }
        if !self.symbol("[") {
            return Ok(None);
        }
        let (name, rest) = self.peek_name("");
        let step = match name.parse() {
            Ok(index) => {
                self.rest = rest;
                Step::Element(index)
            }
            Err(_) => Step::Member(self.string("an index or a quoted name")?),
        };
        if self.symbol("]") { Ok(Some(step)) } else { Err(self.expected("`]`")) }
    }

    fn test(&mut self, field: &Field) -> Result<Test> {
        if self.keyword("exists") {
            return Ok(Test::Exists);
        }
        if self.keyword("contains") {
            let text = self.string("a quoted string")?;
            return Ok(Test::Contains(Box::new(Finder::new(&text).into_owned())));
        }
        if self.keyword("matches") {
            let pattern = Re2::new(&self.string("a quoted pattern")?, &PATTERN_SIZE_LIMITS);
            let pattern =
                pattern.map_err(|error| format!("invalid regular expression: {error}"))?;
            return Ok(Test::Matches(Box::new(pattern)));
        }
        let Some((_, accepted)) = OPERATORS.into_iter().find(|(symbol, _)| self.symbol(symbol))
        else {
            return Err(self.expected("=, !=, <, <=, >, >=, contains, matches or exists"));
        };
        match (self.literal()?, field) {
            (Literal::Null, _) if accepted != [Equal] => {
                Err("only = and != compare with null".to_owned())
            }
            (Literal::Text(time), Field::Timestamp) => {
                let number = Number::parse(parse_time(&time)?.to_string().as_bytes());
                Ok(Test::Compare(accepted, Literal::Number(number.expect("it is an integer"))))
            }
            (literal, _) => Ok(Test::Compare(accepted, literal)),
        }
    }

    fn literal(&mut self) -> Result<Literal> {
        if self.keyword("null") {
            return Ok(Literal::Null);
        }
        if let Some(word) = ["true", "false"].into_iter().find(|it| self.keyword(it)) {
            return Ok(Literal::Text(word.to_owned()));
        }
        let (name, rest) = self.peek_name(".+");
        let Some(number) = Number::parse(name.as_bytes()) else {
            return self
                .string("a quoted string, a number, true, false or null")
                .map(Literal::Text);
        };
        self.rest = rest;
        Ok(Literal::Number(number))
    }

    /// Reads text in single or double quotes. A backslash escapes only that quote and itself.
    fn string(&mut self, description: &str) -> Result<String> {
        let Some(quote) = ['"', '\''].into_iter().find(|it| self.symbol(&it.to_string())) else {
            return Err(self.expected(description));
        };
        let (mut text, mut characters) = (String::new(), self.rest.chars());
        while let Some(character) = characters.next() {
            if character == quote {
                self.rest = characters.as_str();
                return Ok(text);
            }
            let is_escape = character == '\\' && characters.as_str().starts_with([quote, '\\']);
            text.extend(if is_escape { characters.next() } else { Some(character) });
        }
        Err("at the end: expected the closing quote".to_owned())
    }
}
