//! Translates a syntax tree to the syntax of a regex library. The result matches the same texts,
//! but its matches may have other bounds.

use crate::syntax::{Assertion, Folding, Node, Repeat, Set, UNBOUNDED};

/// Java's line terminators other than `\n` and `\r`.
const OTHER_TERMINATORS: &str = r"\x85\x{2028}\x{2029}";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    /// `regex-lite`, for RE2's dialect.
    Lite,
    /// `regex`, for a search.
    Linear,
    /// `fancy-regex`.
    Fancy,
}

/// Translates a tree. Returns `None` if the target cannot express it.
pub(crate) fn translate(root: &Node, target: Target) -> Option<String> {
    let mut printer = Printer { target, out: String::new() };
    printer.node(root, true)?;
    Some(printer.out)
}

struct Printer {
    target: Target,
    out: String,
}

impl Printer {
    /// Prints a node. `is_last` is whether nothing needs to match after it.
    fn node(&mut self, node: &Node, is_last: bool) -> Option<()> {
        let is_fancy = self.target == Target::Fancy;
        match node {
            Node::Set(set) => self.set(set),
            Node::Assertion(assertion) => self.out += &self.assertion(*assertion, is_last)?,
            Node::Sequence(parts) => {
                for (count, part) in (1..).zip(parts) {
                    self.node(part, is_last && count == parts.len())?;
                }
            }
            Node::Alternatives(parts) => {
                for (index, part) in parts.iter().enumerate() {
                    self.out += if index == 0 { "(?:" } else { "|" };
                    self.node(part, is_last)?;
                }
                self.out.push(')');
            }
            Node::Group(_, body) if is_fancy => self.enclosed("(", body, is_last)?,
            Node::Group(_, body) => self.node(body, is_last)?,
            Node::Repeat(repeat, body) => self.repeat(*repeat, body, is_last)?,
            Node::Atomic(body) if is_fancy => self.enclosed("(?>", body, false)?,
            Node::Lookaround { is_behind, is_negated, body } if is_fancy => {
                let prefixes = [["(?=", "(?!"], ["(?<=", "(?<!"]];
                let prefix = prefixes[usize::from(*is_behind)][usize::from(*is_negated)];
                self.enclosed(prefix, body, false)?;
            }
            Node::Backreference(group, Folding::None) if is_fancy => {
                self.out += &format!(r"(?:\{group})");
            }
            Node::Atomic(_) | Node::Lookaround { .. } | Node::Backreference(..) => return None,
        }
        Some(())
    }

    fn enclosed(&mut self, prefix: &str, body: &Node, is_last: bool) -> Option<()> {
        self.out += prefix;
        self.node(body, is_last)?;
        self.out.push(')');
        Some(())
    }

    fn repeat(&mut self, repeat: Repeat, body: &Node, is_last: bool) -> Option<()> {
        let Repeat { min, max, is_lazy } = repeat;
        // Java ends a repetition at an empty match, even before the minimum is reached.
        if self.target != Target::Lite && min > 1 && body.lengths().0 == 0 {
            return None;
        }
        match body {
            Node::Set(set) => self.set(set),
            _ => self.enclosed("(?:", body, is_last && max == 1)?,
        }
        self.out += &match max {
            UNBOUNDED => format!("{{{min},}}"),
            _ => format!("{{{min},{max}}}"),
        };
        if is_lazy {
            self.out.push('?');
        }
        Some(())
    }

    fn set(&mut self, set: &Set) {
        let literal = |it: char| match it.is_ascii_alphanumeric() {
            true => it.to_string(),
            false => format!(r"\x{{{:x}}}", u32::from(it)),
        };
        match set.ranges() {
            [] => self.out += r"[^\x00-\x{10ffff}]",
            [only] if only.len() == 1 => self.out += &literal(only.start()),
            ranges => {
                let ranges = ranges.iter().map(|it| match it.len() {
                    1 => literal(it.start()),
                    _ => format!("{}-{}", literal(it.start()), literal(it.end())),
                });
                self.out += &format!("[{}]", ranges.collect::<String>());
            }
        }
    }

    fn assertion(&self, assertion: Assertion, is_last: bool) -> Option<String> {
        let others = OTHER_TERMINATORS;
        Some(match (assertion, self.target) {
            (Assertion::TextStart, _) => r"\A".into(),
            (Assertion::TextEnd, _) => r"\z".into(),
            (Assertion::Re2LineStart, _) => "(?m:^)".into(),
            (Assertion::LineEnd { is_unix: true }, _) => "(?m:$)".into(),
            (Assertion::LineEnd { .. }, Target::Fancy) => {
                format!(r"(?=\z|(?<!\r)\n|[\r{others}])")
            }
            (Assertion::LineStart { is_unix: true }, Target::Fancy) => r"(?m:^)(?!\z)".into(),
            (Assertion::LineStart { .. }, Target::Fancy) => {
                format!(r"(?:\A|(?<=[\n{others}])|(?<=\r)(?!\n))(?!\z)")
            }
            (Assertion::LastLineEnd { is_unix: true }, Target::Fancy) => r"(?=\n?\z)".into(),
            (Assertion::LastLineEnd { .. }, Target::Fancy) => {
                format!(r"(?=(?:\r\n|(?<!\r)\n|[\r{others}])?\z)")
            }
            // Since nothing follows, the terminator may be consumed.
            (Assertion::LastLineEnd { is_unix: true }, _) if is_last => r"\n?\z".into(),
            (Assertion::LastLineEnd { .. }, _) if is_last => {
                format!(r"(?:(?mR:$)\r?\n?|[{others}])\z")
            }
            (Assertion::WordBoundary { is_unicode, is_negated }, target) => {
                let (boundary, word) = (if is_negated { r"\B" } else { r"\b" }, "[0-9A-Za-z_]");
                let (after_word, otherwise) = if is_negated { ('=', '!') } else { ('!', '=') };
                match target {
                    Target::Linear if !is_unicode => format!("(?-u:{boundary})"),
                    Target::Fancy if !is_unicode => format!(
                        "(?:(?<={word})(?{after_word}{word})|(?<!{word})(?{otherwise}{word}))"
                    ),
                    _ => boundary.into(),
                }
            }
            _ => return None,
        })
    }
}
