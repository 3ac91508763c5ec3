//! Parses escape sequences.

use super::properties::{self, constant};
use super::{Parser, invalid, negated_if, unsupported};
use crate::Result;
use crate::syntax::{Assertion, Node, Set, UNBOUNDED};

const VERTICAL_SPACE: &str = r"[\n-\r\x85\u2028\u2029]";
const HORIZONTAL_SPACE: &str = r"[ \t\xa0\u1680\u180e\u2000-\u200a\u202f\u205f\u3000]";

pub(super) enum Escape {
    /// A code point.
    Character(u32),
    Set(Set),
    /// Not allowed in a class.
    Other(Node),
}

impl Parser {
    /// Reads up to `\E`, and returns the characters as escapes.
    pub(super) fn quotation(&mut self) -> String {
        let mut escaped = String::new();
        while !self.accept(r"\E")
            && let Some(character) = self.rest.pop()
        {
            escaped += &format!(r"\x{{{:x}}}", u32::from(character));
        }
        escaped
    }

    /// Java replaces `\Q...\E` before it parses anything else.
    pub(super) fn expand_all_quotations(&mut self) {
        let mut expanded = String::new();
        while !self.rest.is_empty() {
            if self.accept(r"\Q") {
                expanded += &self.quotation();
            } else {
                let count = if self.starts_with(r"\") { 2 } else { 1 };
                expanded += &self.take_while(count, |_| true);
            }
        }
        self.rest = expanded.chars().rev().collect();
    }

    pub(super) fn escape(&mut self) -> Result<Escape> {
        let Some(letter) = self.rest.pop() else {
            return invalid("the pattern ends with a backslash");
        };
        if let Some(set) = self.predefined_class(letter) {
            let set = self.predefined(set)?;
            let set = if self.is_java() { set } else { self.fold(set)? };
            return Ok(Escape::Set(negated_if(letter.is_ascii_uppercase(), set)));
        }
        let is_java = self.is_java();
        let assertion = |it| Ok(Escape::Other(Node::Assertion(it)));
        Ok(Escape::Character(match letter {
            'a' => 0x7,
            't' => 0x9,
            'n' => 0xa,
            'v' => 0xb,
            'f' => 0xc,
            'r' => 0xd,
            'x' => self.hexadecimal()?,
            'p' | 'P' => return self.property(letter == 'P').map(Escape::Set),
            'A' => return assertion(Assertion::TextStart),
            'z' => return assertion(Assertion::TextEnd),
            'b' if is_java && self.starts_with("{g}") => return unsupported(r"\b{g}"),
            'b' | 'B' => {
                let is_unicode = self.flags.has_unicode_classes;
                return assertion(Assertion::WordBoundary {
                    is_unicode,
                    is_negated: letter == 'B',
                });
            }
            _ if !letter.is_ascii_alphanumeric() => letter.into(),
            _ if is_java => return self.java_escape(letter),
            '0'..='7' => {
                let digits = format!("{letter}{}", self.take_while(2, |it| it.is_digit(8)));
                if digits.len() == 1 && letter != '0' {
                    return invalid("RE2 has no backreferences");
                }
                u32::from_str_radix(&digits, 8).expect("they are octal")
            }
            _ => return invalid(format!(r"\{letter} is not an escape")),
        }))
    }

    fn java_escape(&mut self, letter: char) -> Result<Escape> {
        let node = match letter {
            'e' => return Ok(Escape::Character(0x1b)),
            'u' => return self.utf16().map(Escape::Character),
            'c' => {
                let code = self.next().map(|it| Escape::Character(u32::from(it) ^ 0x40));
                return code.map_or_else(|| invalid(r"\c needs a character"), Ok);
            }
            '0' => {
                let count = if self.rest.last().is_some_and(|it| *it < '4') { 3 } else { 2 };
                let code = u32::from_str_radix(&self.take_while(count, |it| it.is_digit(8)), 8);
                return code.map(Escape::Character).or_else(|_| invalid(r"\0 needs octal digits"));
            }
            '1'..='9' => {
                let mut group = letter as usize - '0' as usize;
                while let Some(digit) = self.peek().and_then(|it| it.to_digit(10))
                    && group * 10 + digit as usize <= self.group_count
                {
                    group = group * 10 + digit as usize;
                    self.next();
                }
                Node::Backreference(group, self.folding())
            }
            'k' if self.accept("<") => {
                let name = self.group_name()?;
                let Some(group) = self.group_names.get(&name) else {
                    return invalid(format!("no earlier group has the name {name}"));
                };
                Node::Backreference(*group, self.folding())
            }
            'Z' => Node::Assertion(Assertion::LastLineEnd { is_unix: self.flags.has_unix_lines }),
            'R' => {
                let pair = [self.range(0xd, 0xd)?, self.range(0xa, 0xa)?].map(Node::Set);
                let single = Node::Set(self.predefined(constant(VERTICAL_SPACE))?);
                Node::Alternatives(vec![Node::Sequence(pair.into()), single])
            }
            'G' | 'N' | 'X' => return unsupported(format!(r"\{letter}")),
            _ => return invalid(format!(r"\{letter} is not an escape")),
        };
        Ok(Escape::Other(node))
    }

    /// Returns the class of an escape letter such as `d`. The caller negates it for an uppercase
    /// letter.
    fn predefined_class(&self, letter: char) -> Option<Set> {
        let (is_java, is_unicode) = (self.is_java(), self.flags.has_unicode_classes);
        Some(constant(match letter.to_ascii_lowercase() {
            'd' if is_unicode => r"\d",
            's' if is_unicode => r"\s",
            'w' if is_unicode => r"\w",
            'd' => "[0-9]",
            's' if is_java => r"[ \t-\r]",
            's' => r"[ \t\n\f\r]",
            'w' => "[0-9A-Za-z_]",
            'h' if is_java => HORIZONTAL_SPACE,
            'v' if is_java => VERTICAL_SPACE,
            _ => return None,
        }))
    }

    fn property(&mut self, mut is_negated: bool) -> Result<Set> {
        let is_braced = self.accept("{");
        if is_braced && !self.is_java() && self.accept("^") {
            is_negated = !is_negated;
        }
        let name = self.take_while(if is_braced { UNBOUNDED } else { 1 }, |it| it != '}');
        if is_braced && !self.accept("}") {
            return invalid(r"\p{ is not closed");
        }
        let set = if self.is_java() {
            properties::java(&name, self.flags)?
        } else {
            self.fold(properties::re2(&name)?)?
        };
        Ok(negated_if(is_negated, self.predefined(set)?))
    }

    /// Reads `HH` or `{H...}`.
    fn hexadecimal(&mut self) -> Result<u32> {
        if !self.accept("{") {
            return self.hex_digits(2);
        }
        let code =
            u32::from_str_radix(&self.take_while(UNBOUNDED, |it| it.is_ascii_hexdigit()), 16);
        match code {
            Ok(code @ ..=0x10_ffff) if self.accept("}") => Ok(code),
            _ => invalid(r"\x{ needs a code point and a closing brace"),
        }
    }

    fn hex_digits(&mut self, count: usize) -> Result<u32> {
        let digits = self.take_while(count, |it| it.is_ascii_hexdigit());
        match u32::from_str_radix(&digits, 16) {
            Ok(code) if digits.len() == count => Ok(code),
            _ => invalid(format!("an escape needs {count} hexadecimal digits")),
        }
    }

    /// Reads `HHHH`, and a second escape if the two are a surrogate pair.
    fn utf16(&mut self) -> Result<u32> {
        let high = self.hex_digits(4)?;
        if !(0xd800..0xdc00).contains(&high) || !self.accept(r"\u") {
            return Ok(high);
        }
        let low = self.hex_digits(4)?;
        if (0xdc00..0xe000).contains(&low) {
            return Ok(0x1_0000 + ((high - 0xd800) << 10) + (low - 0xdc00));
        }
        self.rest.extend(format!(r"\u{low:04x}").chars().rev());
        Ok(high)
    }
}
