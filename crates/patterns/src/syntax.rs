//! The syntax tree of both dialects. Flags are already applied to it.

use std::collections::BTreeMap;

pub(crate) use regex_syntax::hir::ClassUnicode as Set;

pub(crate) const UNBOUNDED: usize = usize::MAX;

pub(crate) struct Tree {
    pub(crate) root: Node,
    pub(crate) group_count: usize,
    pub(crate) group_names: BTreeMap<String, usize>,
}

pub(crate) enum Node {
    /// One character.
    Set(Set),
    Assertion(Assertion),
    Sequence(Vec<Node>),
    Alternatives(Vec<Node>),
    /// A capturing group and its number.
    Group(usize, Box<Node>),
    Repeat(Repeat, Box<Node>),
    Atomic(Box<Node>),
    Lookaround {
        is_behind: bool,
        is_negated: bool,
        body: Box<Node>,
    },
    Backreference(usize, Folding),
}

#[derive(Clone, Copy)]
pub(crate) struct Repeat {
    pub(crate) min: usize,
    pub(crate) max: usize,
    pub(crate) is_lazy: bool,
}

/// The case folding mode: which letters match case-insensitively.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Folding {
    None,
    Ascii,
    Unicode,
}

/// A zero-width assertion. With `is_unix`, only `\n` ends a line.
#[derive(Clone, Copy)]
pub(crate) enum Assertion {
    TextStart,
    TextEnd,
    /// Java's multiline `^`, which never matches at the end of the text.
    LineStart {
        is_unix: bool,
    },
    Re2LineStart,
    LineEnd {
        is_unix: bool,
    },
    /// The end of the text, or the position before a line terminator that ends it.
    LastLineEnd {
        is_unix: bool,
    },
    WordBoundary {
        is_unicode: bool,
        is_negated: bool,
    },
}

impl Node {
    /// Returns the minimum and maximum number of characters that the node matches.
    pub(crate) fn lengths(&self) -> (usize, usize) {
        match self {
            Self::Set(_) => (1, 1),
            Self::Assertion(_) | Self::Lookaround { .. } => (0, 0),
            Self::Backreference(..) => (0, UNBOUNDED),
            Self::Group(_, body) | Self::Atomic(body) => body.lengths(),
            Self::Sequence(parts) => parts
                .iter()
                .map(Self::lengths)
                .fold((0, 0), |sum, it| (sum.0.saturating_add(it.0), sum.1.saturating_add(it.1))),
            Self::Alternatives(parts) => parts
                .iter()
                .map(Self::lengths)
                .fold((UNBOUNDED, 0), |bounds, it| (bounds.0.min(it.0), bounds.1.max(it.1))),
            Self::Repeat(repeat, body) => {
                let (min, max) = body.lengths();
                (min.saturating_mul(repeat.min), max.saturating_mul(repeat.max))
            }
        }
    }
}
