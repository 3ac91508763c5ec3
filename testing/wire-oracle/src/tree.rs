//! Compares Rust's `Debug` output with Kafka's JSON, field by field.
//!
//! Names are compared ignoring case and underscores (`sessionId` matches `session_id`). A field
//! that the JSON omits is either not in the version or has its default value; the byte comparison
//! covers it.

use anyhow::{Context, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;

/// A value parsed from `{:?}` output.
#[derive(Clone, Debug, PartialEq)]
pub enum Tree {
    /// A number, a bool, a unit variant or an id.
    Atom(String),
    /// A string.
    Text(String),
    /// A byte string.
    Bytes(Vec<u8>),
    /// `None`.
    Null,
    /// `[…]`.
    List(Vec<Self>),
    /// `Name { … }`.
    Struct(Vec<(String, Self)>),
}

impl Tree {
    /// Parses `Debug` output.
    pub fn parse(text: &str) -> anyhow::Result<Self> {
        let mut parser = Parser { rest: text };
        let tree = parser.value()?;
        ensure!(parser.rest.is_empty(), "trailing input: {}", parser.rest);
        Ok(tree)
    }

    /// Checks that every value in `json` equals the corresponding one in this tree. The error names
    /// the path of the mismatch.
    pub fn check_matches(&self, json: &Value) -> anyhow::Result<()> {
        match (self, json) {
            (Self::Struct(fields), Value::Object(object)) => {
                for (name, value) in object {
                    // For records, Kafka prints the size instead of the bytes.
                    if name.ends_with("SizeInBytes") {
                        continue;
                    }
                    let (_, actual) = fields
                        .iter()
                        .find(|(actual, _)| actual.replace('_', "") == name.to_lowercase())
                        .with_context(|| format!("no field {name}"))?;
                    actual.check_matches(value).with_context(|| name.clone())?;
                }
                Ok(())
            }
            (Self::List(actual), Value::Array(expected)) => {
                ensure!(
                    actual.len() == expected.len(),
                    "{} != {} elements",
                    actual.len(),
                    expected.len()
                );
                for (index, (actual, expected)) in actual.iter().zip(expected).enumerate() {
                    actual.check_matches(expected).with_context(|| format!("[{index}]"))?;
                }
                Ok(())
            }
            (Self::Null, Value::Null) => Ok(()),
            (Self::Text(actual), Value::String(expected)) if actual == expected => Ok(()),
            (Self::Atom(actual), Value::String(expected)) if actual == expected => Ok(()),
            (Self::Bytes(actual), Value::String(expected)) if base64(actual) == *expected => Ok(()),
            (Self::Atom(actual), Value::Bool(expected)) if *actual == expected.to_string() => {
                Ok(())
            }
            (Self::Atom(actual), Value::Number(expected)) if same_number(actual, expected) => {
                Ok(())
            }
            _ => bail!("{self:?} is not {json}"),
        }
    }
}

/// Whether two numbers are equal. Floats are compared approximately, because Java prints some with
/// a different last digit; their bytes are compared separately.
fn same_number(actual: &str, expected: &serde_json::Number) -> bool {
    if let (Ok(actual), Some(expected)) = (actual.parse::<i64>(), expected.as_i64()) {
        return actual == expected;
    }
    match (actual.parse::<f64>(), expected.as_f64()) {
        (Ok(actual), Some(expected)) => (actual - expected).abs() <= expected.abs() * 1e-12,
        _ => false,
    }
}

fn base64(bytes: &[u8]) -> String {
    BASE64_STANDARD.encode(bytes)
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn eat(&mut self, token: &str) -> bool {
        match self.rest.strip_prefix(token) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    fn expect(&mut self, token: &str) -> anyhow::Result<()> {
        ensure!(self.eat(token), "{token} expected at: {:.40}", self.rest);
        Ok(())
    }

    fn word(&mut self) -> &'a str {
        let end = self
            .rest
            .find(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '-' | '.' | '+' | '#'))
            .unwrap_or(self.rest.len());
        let (word, rest) = self.rest.split_at(end);
        self.rest = rest;
        word
    }

    fn value(&mut self) -> anyhow::Result<Tree> {
        if self.eat("[") {
            return self.list();
        }
        if self.eat("b\"") {
            return Ok(Tree::Bytes(self.quoted(true)?));
        }
        if self.eat("\"") {
            return Ok(Tree::Text(String::from_utf8(self.quoted(false)?)?));
        }
        let word = self.word();
        ensure!(!word.is_empty(), "no value at: {:.40}", self.rest);
        if word == "None" {
            return Ok(Tree::Null);
        }
        if self.eat("(") {
            // `Some(x)`, or a tuple struct with one field.
            let inner = self.value()?;
            self.expect(")")?;
            return Ok(inner);
        }
        if self.eat(" { ") {
            return self.fields();
        }
        Ok(Tree::Atom(word.to_owned()))
    }

    fn list(&mut self) -> anyhow::Result<Tree> {
        let mut values = Vec::new();
        while !self.eat("]") {
            values.push(self.value()?);
            self.eat(", ");
        }
        Ok(Tree::List(values))
    }

    fn fields(&mut self) -> anyhow::Result<Tree> {
        let mut fields = Vec::new();
        while !self.eat(" }") {
            let name = self.word().trim_start_matches("r#").to_owned();
            self.expect(": ")?;
            fields.push((name, self.value()?));
            self.eat(", ");
        }
        Ok(Tree::Struct(fields))
    }

    /// Parses the rest of a quoted string and resolves its escapes. In a byte string, each char is
    /// one byte.
    fn quoted(&mut self, bytes: bool) -> anyhow::Result<Vec<u8>> {
        let mut out = Vec::new();
        let mut chars = self.rest.char_indices();
        while let Some((position, c)) = chars.next() {
            let c = match c {
                '"' => {
                    self.rest = &self.rest[position + 1..];
                    return Ok(out);
                }
                '\\' => escape(&mut chars)?,
                plain => plain,
            };
            if bytes {
                out.push(u8::try_from(c)?);
            } else {
                out.extend(c.encode_utf8(&mut [0; 4]).bytes());
            }
        }
        bail!("unterminated string")
    }
}

/// Parses an escape sequence after its backslash.
fn escape(chars: &mut std::str::CharIndices<'_>) -> anyhow::Result<char> {
    let mut next = || chars.next().map(|(_, c)| c).context("truncated escape sequence");
    Ok(match next()? {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        '0' => '\0',
        'x' => {
            let digits: String = [next()?, next()?].into_iter().collect();
            char::from(u8::from_str_radix(&digits, 16)?)
        }
        'u' => {
            ensure!(next()? == '{', "unicode escape without braces");
            let mut code = 0;
            loop {
                match next()? {
                    '}' => break,
                    digit => code = code * 16 + digit.to_digit(16).context("invalid hex digit")?,
                }
            }
            char::from_u32(code).context("invalid code point")?
        }
        plain => plain,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    #[expect(dead_code, reason = "only read through its Debug output")]
    struct Sample {
        session_id: i32,
        name: Option<&'static str>,
        nothing: Option<i32>,
        data: bytes::Bytes,
        list: Vec<f64>,
    }

    #[test]
    fn debug_output_matches_the_json_of_the_same_value() {
        let sample = Sample {
            session_id: -7,
            name: Some("a\"ß\0\u{1b}"),
            nothing: None,
            data: bytes::Bytes::from_static(b"\x00\"xyz\xff"),
            list: vec![1e300, 0.5],
        };
        let tree = Tree::parse(&format!("{sample:?}")).unwrap();
        let json = |id| {
            serde_json::json!({
                "sessionId": id, "name": "a\"ß\0\u{1b}", "nothing": null,
                "data": "ACJ4eXr/", "list": [1e300, 0.5]
            })
        };
        tree.check_matches(&json(-7)).unwrap();
        let error = tree.check_matches(&json(-8)).unwrap_err();
        assert!(format!("{error:#}").starts_with("sessionId: "), "{error:#}");
    }
}
