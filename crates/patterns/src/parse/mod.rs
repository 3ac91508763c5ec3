//! Parses the structure of a pattern: alternatives, repetitions, groups and flags.

mod class;
mod escape;
mod properties;

use std::collections::BTreeMap;

use error_report::{ErrorReport, hinted};

use self::escape::Escape;
use self::properties::constant;
use crate::syntax::{Assertion, Folding, Node, Repeat, Set, Tree, UNBOUNDED};
use crate::{Error, Result};

/// The maximum nesting depth of groups and classes.
pub(crate) const DEPTH_MAX: u32 = 50;
/// The maximum number of characters and ranges that a pattern may expand to. `\p{L}` has about 700.
const SIZE_MAX: usize = 200_000;
/// Added to the size for each predefined class, because looking it up is slow.
const PREDEFINED_SIZE: usize = 50;
const RE2_COUNT_MAX: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Java,
    Re2,
}

#[derive(Clone, Copy, Default)]
struct Flags {
    ignores_case: bool,
    is_multiline: bool,
    dot_matches_all: bool,
    has_unix_lines: bool,
    has_unicode_case: bool,
    has_unicode_classes: bool,
    has_comments: bool,
}

struct Parser {
    dialect: Dialect,
    /// The unread characters, in reverse order.
    rest: Vec<char>,
    flags: Flags,
    depth: u32,
    size: usize,
    group_count: usize,
    group_names: BTreeMap<String, usize>,
}

pub(crate) fn parse(pattern: &str, dialect: Dialect) -> Result<Tree> {
    let is_re2 = dialect == Dialect::Re2;
    let mut parser = Parser {
        dialect,
        rest: pattern.chars().rev().collect(),
        flags: Flags { has_unix_lines: is_re2, has_unicode_case: is_re2, ..Flags::default() },
        depth: 0,
        size: 0,
        group_count: 0,
        group_names: BTreeMap::new(),
    };
    if !is_re2 {
        parser.expand_all_quotations();
    }
    let root = parser.alternatives()?;
    if parser.peek().is_some() {
        return invalid("a closing parenthesis has no opening one");
    }
    Ok(Tree { root, group_count: parser.group_count, group_names: parser.group_names })
}

fn invalid<T>(cause: impl Into<ErrorReport>) -> Result<T> {
    Err(Error::Invalid(cause.into()))
}

fn unsupported<T>(feature: impl Into<String>) -> Result<T> {
    Err(Error::Unsupported(feature.into()))
}

impl Parser {
    fn is_java(&self) -> bool {
        self.dialect == Dialect::Java
    }

    /// The next character that is not whitespace or a comment under `(?x)`.
    fn peek(&mut self) -> Option<char> {
        while self.flags.has_comments {
            match self.rest.last()? {
                ' ' | '\t'..='\r' => _ = self.rest.pop(),
                '#' => while self.rest.pop().is_some_and(|it| !matches!(it, '\n' | '\r')) {},
                _ => break,
            }
        }
        self.rest.last().copied()
    }

    fn next(&mut self) -> Option<char> {
        self.peek().and_then(|_| self.rest.pop())
    }

    fn starts_with(&self, text: &str) -> bool {
        self.rest.iter().rev().take(text.len()).copied().eq(text.chars())
    }

    /// Skips ASCII text if it is next.
    fn accept(&mut self, text: &str) -> bool {
        let is_next = self.peek().is_some() && self.starts_with(text);
        if is_next {
            self.rest.truncate(self.rest.len() - text.len());
        }
        is_next
    }

    fn take_while(&mut self, count_max: usize, predicate: impl Fn(char) -> bool) -> String {
        std::iter::from_fn(|| self.rest.pop_if(|it| predicate(*it))).take(count_max).collect()
    }

    fn folding(&self) -> Folding {
        match (self.flags.ignores_case, self.flags.has_unicode_case) {
            (false, _) => Folding::None,
            (true, false) => Folding::Ascii,
            (true, true) => Folding::Unicode,
        }
    }

    fn grow(&mut self, size: usize) -> Result<()> {
        self.size += size;
        if self.size > SIZE_MAX { unsupported("so large a pattern") } else { Ok(()) }
    }

    fn predefined(&mut self, set: Set) -> Result<Set> {
        self.grow(PREDEFINED_SIZE + set.ranges().len()).map(|()| set)
    }

    fn nested<T>(&mut self, parse: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth == DEPTH_MAX {
            return unsupported(format!("nesting of more than {DEPTH_MAX} levels"));
        }
        self.depth += 1;
        let result = parse(self);
        self.depth -= 1;
        result
    }

    fn alternatives(&mut self) -> Result<Node> {
        let mut branches = vec![self.sequence()?];
        while self.accept("|") {
            self.grow(1)?;
            branches.push(self.sequence()?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Alternatives(branches) })
    }

    fn sequence(&mut self) -> Result<Node> {
        let mut parts = Vec::new();
        // Whether the last token was a quantifier, or a group that only sets flags.
        let (mut follows_quantifier, mut follows_flags) = (false, false);
        while let Some(first) = self.peek().filter(|it| !matches!(it, '|' | ')')) {
            self.grow(1)?;
            if !self.is_java() && self.accept(r"\Q") {
                let quoted = self.quotation();
                self.rest.extend(quoted.chars().rev());
                follows_quantifier = false;
                continue;
            }
            let Some((repeat, is_possessive)) = self.quantifier()? else {
                let atom = self.atom()?;
                // RE2/J does not repeat a literal brace.
                (follows_quantifier, follows_flags) = (first == '{', atom.is_none());
                parts.extend(atom);
                continue;
            };
            let has_operand = !(follows_quantifier || follows_flags && self.is_java());
            match parts.pop_if(|_| has_operand) {
                // RE2 allows this if flags are set in between, but no parentheses would limit its depth.
                Some(Node::Repeat(..)) if follows_flags => {
                    return unsupported("a repetition of a repetition");
                }
                Some(body) if is_possessive => {
                    let body = Box::new(Node::Atomic(Box::new(body)));
                    parts.push(Node::Atomic(Box::new(Node::Repeat(repeat, body))));
                }
                Some(body) => parts.push(Node::Repeat(repeat, Box::new(body))),
                // Java repeats the empty string.
                None if first == '{' && self.is_java() => {}
                None => return invalid(format!("'{first}' has nothing to repeat")),
            }
            follows_quantifier = true;
        }
        Ok(Node::Sequence(parts))
    }

    /// Reads a quantifier, and returns it with whether it is possessive.
    fn quantifier(&mut self) -> Result<Option<(Repeat, bool)>> {
        let (min, max) = if self.accept("?") {
            (0, 1)
        } else if self.accept("*") {
            (0, UNBOUNDED)
        } else if self.accept("+") {
            (1, UNBOUNDED)
        } else if let Some(counts) = self.counts()? {
            counts
        } else {
            return Ok(None);
        };
        let is_lazy = self.accept("?");
        Ok(Some((Repeat { min, max, is_lazy }, !is_lazy && self.is_java() && self.accept("+"))))
    }

    /// Reads `{N}`, `{N,}` or `{N,M}`. In RE2, any other opening brace is a character.
    fn counts(&mut self) -> Result<Option<(usize, usize)>> {
        if self.peek() != Some('{') {
            return Ok(None);
        }
        let is_java = self.is_java();
        let after = self.rest.iter().rev().skip(1);
        let text: String = after.take_while(|it| matches!(it, '0'..='9' | ',')).collect();
        let number = |digits: &str| {
            let is_padded = digits.len() > 1 && digits.starts_with('0');
            let is_number = !digits.is_empty() && !digits.contains(',') && (is_java || !is_padded);
            is_number.then(|| digits.parse().unwrap_or(UNBOUNDED - 1))
        };
        let counts = match text.split_once(',').unwrap_or((&text, &text)) {
            (min, "") => number(min).zip(Some(UNBOUNDED)),
            (min, max) => number(min).zip(number(max)),
        };
        let count_max = if is_java { i32::MAX as usize } else { RE2_COUNT_MAX };
        let is_repetition = counts.is_some() && self.accept(&format!("{{{text}}}"));
        let counts = if is_repetition { counts } else { None };
        match counts {
            None if is_java => invalid(hinted("'{' starts no repetition", r"write \{")),
            Some((min, max))
                if min > max.min(count_max) || (max > count_max && max != UNBOUNDED) =>
            {
                invalid(format!("the repetition {{{text}}} is reversed or above {count_max}"))
            }
            counts => Ok(counts),
        }
    }

    /// Reads an atom. Returns `None` for a group that only sets flags.
    fn atom(&mut self) -> Result<Option<Node>> {
        let Flags { is_multiline, has_unix_lines: is_unix, .. } = self.flags;
        let is_java = self.is_java();
        Ok(Some(match self.next().expect("the caller has seen it") {
            '(' => return self.nested(Self::group),
            '[' => Node::Set(self.nested(Self::class)?),
            '.' if self.flags.dot_matches_all => Node::Set(self.predefined(constant("(?s:.)"))?),
            '.' if is_unix => Node::Set(self.predefined(constant(r"[^\n]"))?),
            '.' => Node::Set(self.predefined(constant(r"[^\n\r\x85\u2028\u2029]"))?),
            '^' if !is_multiline => Node::Assertion(Assertion::TextStart),
            '^' if is_java => Node::Assertion(Assertion::LineStart { is_unix }),
            '^' => Node::Assertion(Assertion::Re2LineStart),
            '$' if is_multiline => Node::Assertion(Assertion::LineEnd { is_unix }),
            '$' if is_java => Node::Assertion(Assertion::LastLineEnd { is_unix }),
            '$' => Node::Assertion(Assertion::TextEnd),
            '\\' => match self.escape()? {
                Escape::Character(code) => Node::Set(self.range(code, code)?),
                Escape::Set(set) => Node::Set(set),
                Escape::Other(node) => node,
            },
            other => Node::Set(self.range(other.into(), other.into())?),
        }))
    }

    fn group(&mut self) -> Result<Option<Node>> {
        let outer = self.flags;
        let lookaround = [("?=", false), ("?!", false), ("?<=", true), ("?<!", true)]
            .into_iter()
            .find(|(prefix, _)| self.accept(prefix));
        let node = if let Some((prefix, is_behind)) = lookaround {
            if !self.is_java() {
                return invalid("RE2 has no lookahead or lookbehind");
            }
            let body = Box::new(self.alternatives()?);
            Node::Lookaround { is_behind, is_negated: prefix.ends_with('!'), body }
        } else if self.is_java() && self.accept("?>") {
            Node::Atomic(Box::new(self.alternatives()?))
        } else if self.accept("?<") || (!self.is_java() && self.accept("?P<")) {
            let name = self.group_name()?;
            if self.group_names.insert(name.clone(), self.group_count + 1).is_some() {
                return invalid(format!("two groups have the name {name}"));
            }
            self.capturing_group()?
        } else if !self.accept("?") {
            self.capturing_group()?
        } else if self.set_flags()? == ')' {
            return Ok(None);
        } else {
            self.alternatives()?
        };
        if !self.accept(")") {
            return invalid("a group is not closed");
        }
        self.flags = outer;
        Ok(Some(node))
    }

    fn capturing_group(&mut self) -> Result<Node> {
        self.group_count += 1;
        Ok(Node::Group(self.group_count, Box::new(self.alternatives()?)))
    }

    /// Reads a name and the `>` after it.
    fn group_name(&mut self) -> Result<String> {
        let is_java = self.is_java();
        let name =
            self.take_while(UNBOUNDED, |it| it.is_ascii_alphanumeric() || (it == '_' && !is_java));
        if name.starts_with(|it: char| it.is_ascii_alphabetic() || !is_java) && self.accept(">") {
            return Ok(name);
        }
        invalid("a group's name must be letters and digits, followed by '>'")
    }

    /// Returns the `)` or `:` that ends the flags.
    fn set_flags(&mut self) -> Result<char> {
        let (is_java, mut value, mut previous) = (self.is_java(), true, '?');
        loop {
            let Some(letter) = self.next() else { return invalid("a group is not closed") };
            let flags = &mut self.flags;
            match letter {
                ')' | ':' if is_java || previous != '-' => return Ok(letter),
                '-' if value => value = false,
                'i' => flags.ignores_case = value,
                'm' => flags.is_multiline = value,
                's' => flags.dot_matches_all = value,
                // In RE2, this flag swaps greedy and lazy repetitions, which does not change
                // whether a text matches.
                'U' if !is_java => {}
                'U' => (flags.has_unicode_classes, flags.has_unicode_case) = (value, value),
                'd' if is_java => flags.has_unix_lines = value,
                'u' if is_java => flags.has_unicode_case = value,
                'x' if is_java => flags.has_comments = value,
                'c' if is_java => return unsupported("the flag c"),
                _ => return invalid(format!("{letter:?} is not a flag")),
            }
            previous = letter;
        }
    }
}

fn negated_if(is_negated: bool, mut set: Set) -> Set {
    if is_negated {
        set.negate();
    }
    set
}
