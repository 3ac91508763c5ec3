//! Parses a filter. What does not look like one is text to search for.
//!
//! ```text
//! any     = all ("or" all)*          field = ("key" | "value") step* | "header" step
//! all     = single ("and" single)*         | "partition" | "offset" | "timestamp"
//! single  = "not" single | "(" any ")" | field test | string
//! test    = "exists" | ("contains" | "matches") string | operator literal | "not"? "in" list
//! step    = "." name | "[" (string | index | "*") "]"
//! ```

use std::cmp::Ordering::{self, Equal, Greater, Less};

use memchr::memmem::Finder;
use patterns::Re2;

use super::evaluate::DAY_MS;
use super::{Expression, Field, Literal, Number, Step, Test};
use crate::codec::Part;
use crate::time::{check_milliseconds, parse_absolute, parse_date_time};
use crate::{Problem, invalid};

const BYTES_MAX: usize = 4096;
const DEPTH_MAX: usize = 16;
const STEPS_MAX: usize = 128;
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

/// The error says what the parser expected.
type Result<T> = std::result::Result<T, String>;

pub(super) fn parse(text: &str) -> std::result::Result<Expression, Problem> {
    if text.len() > BYTES_MAX {
        return Err(invalid(format!("a filter may have {BYTES_MAX} bytes")));
    }
    let mut parser = Parser { text, rest: text };
    let error = match parser.any(0) {
        Ok(expression) if parser.rest.trim().is_empty() => return Ok(expression),
        Ok(_) => parser.expected("`and` or `or`"),
        Err(error) => error,
    };
    match (Parser { text, rest: text }).starts_with_condition() || has_condition(text) {
        true => Err(invalid(error).with_hint("a condition looks like value.status = \"paid\", with the value in quotes; to search for all this text instead, put it in quotes")),
        // The console indents JSON that may be stored without spaces.
        false if text.contains("\": ") => {
            Ok(Expression::Any(vec![anywhere(text.trim()), anywhere(&crate::json::compact(text))]))
        }
        false => Ok(anywhere(text.trim())),
    }
}

/// Parses a field by itself.
pub(super) fn field(text: &str) -> Result<Field> {
    let mut parser = Parser { text, rest: text };
    let field = parser.field()?;
    if parser.rest.trim().is_empty() {
        Ok(field)
    } else {
        Err(parser.expected("the end of the field"))
    }
}

/// Whether text that does not start like a condition has the parts of one.
fn has_condition(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let words: Vec<_> = text.split_whitespace().collect();
    let is_operator = |word: &&str| {
        OPERATORS.iter().any(|(symbol, _)| symbol == word) || ["&&", "||"].contains(word)
    };
    let is_path = |word: &&str| {
        word.split_once(['.', '[']).is_some_and(|(field, rest)| {
            ["key", "value", "header"].contains(&field) && !rest.is_empty()
        })
    };
    match words[..] {
        [_, "contains" | "matches", _, ..] => true,
        // Unlike `Smith and Sons`, `error or warning` asks for two texts.
        [_, "or", _, ..] => true,
        [_, "in", list, ..] | [_, "not", "in", list, ..] if list.starts_with(['(', '[']) => true,
        [field, "exists"] => field.contains(['.', '[']),
        _ => words.iter().any(|word| is_operator(word) || is_path(word)),
    }
}

fn anywhere(text: &str) -> Expression {
    Expression::Anywhere(Box::new(Finder::new(&text.to_lowercase()).into_owned()))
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

    /// Whether the text was meant as a condition. A mistake in one must not become a search that finds nothing.
    fn starts_with_condition(&mut self) -> bool {
        while self.symbol("(") || self.symbol("!") || self.keyword("not") {}
        if self.rest.trim_start().starts_with(['"', '\'']) {
            return self.string("").is_ok()
                && (["and", "or"].iter().any(|it| self.keyword(it))
                    || ["&&", "||", "=", "!=", "<", ">"].iter().any(|it| self.symbol(it)));
        }
        let (first, after) = self.peek_name("");
        let is_field = ["key", "value", "header", "headers", "partition", "offset", "timestamp"]
            .iter()
            .any(|it| first.eq_ignore_ascii_case(it));
        if self.rest.trim().is_empty()
            || (is_field && (after.trim().is_empty() || after.starts_with(['.', '['])))
        {
            return true;
        }
        let (name, rest) = self.peek_name("$.[]*");
        self.rest = rest;
        // Base64 ends in equals signs.
        let has_operand = is_field || !rest.trim().trim_matches('=').is_empty();
        let has_test = OPERATORS.iter().any(|(symbol, _)| self.symbol(symbol))
            || (rest.contains(['"', '\''])
                && (is_field || self.keyword("contains") || self.keyword("matches")))
            || (is_field
                && ["contains", "matches", "exists", "in", "is"].iter().any(|it| self.keyword(it)));
        !name.is_empty() && has_test && has_operand
    }

    fn any(&mut self, depth: usize) -> Result<Expression> {
        let mut alternatives = vec![self.all(depth)?];
        while self.keyword("or") || self.symbol("||") {
            alternatives.push(self.all(depth)?);
        }
        Ok(Expression::Any(alternatives))
    }

    fn all(&mut self, depth: usize) -> Result<Expression> {
        let mut conditions = vec![self.single(depth)?];
        while self.keyword("and") || self.symbol("&&") {
            conditions.push(self.single(depth)?);
        }
        Ok(Expression::All(conditions))
    }

    fn single(&mut self, depth: usize) -> Result<Expression> {
        if depth > DEPTH_MAX {
            return Err(format!("a filter may be nested {DEPTH_MAX} levels deep"));
        }
        if self.keyword("not") || self.symbol("!") {
            return Ok(Expression::Not(Box::new(self.single(depth + 1)?)));
        }
        if self.symbol("(") {
            let inner = self.any(depth + 1)?;
            return if self.symbol(")") { Ok(inner) } else { Err(self.expected("`)`")) };
        }
        if self.rest.trim_start().starts_with(['"', '\'']) {
            return Ok(anywhere(&self.string("a quoted string")?));
        }
        let field = self.field()?;
        let is_negated = self.keyword("not") != self.rest.trim_start().starts_with("!=");
        let test = match self.keyword("in") {
            true => self.list(&field)?,
            false => Expression::Test(field.clone(), self.test(&field)?),
        };
        Ok(if is_negated { Expression::Not(Box::new(test)) } else { test })
    }

    fn list(&mut self, field: &Field) -> Result<Expression> {
        let brackets = [("(", ")"), ("[", "]")].into_iter().find(|(open, _)| self.symbol(open));
        let (_, close) = brackets.ok_or_else(|| self.expected("a list, as in (1, 2)"))?;
        let mut tests = Vec::new();
        while tests.is_empty() || self.symbol(",") {
            tests.push(self.comparison(&[Equal], field)?);
        }
        if !self.symbol(close) {
            return Err(self.expected(&format!("`,` or `{close}`")));
        }
        let expression = |test| Expression::Test(field.clone(), test);
        Ok(match field {
            Field::Part(..) => expression(Test::AnyOf(tests)),
            _ => Expression::Any(tests.into_iter().map(expression).collect()),
        })
    }

    fn field(&mut self) -> Result<Field> {
        if let Some(part) = Part::ALL.into_iter().find(|it| self.keyword(it.name())) {
            let path = std::iter::from_fn(|| self.step("").transpose());
            let path = path.collect::<Result<Vec<_>>>()?;
            if path.len() > STEPS_MAX {
                return Err(format!("a path may have {STEPS_MAX} steps"));
            }
            return Ok(Field::Part(part, path));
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
            Err(_) if self.symbol("*") => Step::AnyElement,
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
            return Err(self.expected("=, !=, <, <=, >, >=, in, contains, matches or exists"));
        };
        self.comparison(accepted, field)
    }

    fn comparison(&mut self, accepted: &'static [Ordering], field: &Field) -> Result<Test> {
        if let (Field::Timestamp, Ok(number @ 0..)) = (field, self.peek_name("").0.parse()) {
            check_milliseconds(number).map_err(|problem| problem.message)?;
        }
        match (self.literal()?, field) {
            (Literal::Null, _) if accepted != [Equal] => {
                Err("only = and != compare with null".to_owned())
            }
            (Literal::Text(time), Field::Timestamp) => {
                let number = Number::parse(
                    parse_absolute(&time)
                        .map_err(|problem| problem.message)?
                        .to_string()
                        .as_bytes(),
                );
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
        let time = |text: &str| {
            let start = parse_date_time(text)?;
            let length = if text.len() == "2026-11-21".len() { DAY_MS } else { 1 };
            Some(Literal::Time(text.to_owned(), start..start + length))
        };
        let (name, rest) = self.peek_name(".+:");
        if let Some(literal) =
            Number::parse(name.as_bytes()).map(Literal::Number).or_else(|| time(name))
        {
            self.rest = rest;
            return Ok(literal);
        }
        let text = self.string("a quoted string, a number, true, false or null")?;
        Ok(time(&text).unwrap_or(Literal::Text(text)))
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
