//! Parses character classes, and applies case folding.

use std::sync::LazyLock;

use regex_syntax::hir::ClassUnicodeRange as Range;

use super::escape::Escape;
use super::properties::{self, constant};
use super::{Parser, invalid, negated_if};
use crate::Result;
use crate::syntax::{Folding, Set};

/// The characters that have a case. Folding takes time for each character, so it is applied only to
/// these.
static CASED: LazyLock<Set> = LazyLock::new(|| constant(r"\p{Cased}"));
static ASCII: LazyLock<Set> = LazyLock::new(|| constant(r"[\x00-\x7f]"));

impl Parser {
    /// Reads a class after its opening bracket.
    pub(super) fn class(&mut self) -> Result<Set> {
        let is_negated = self.rest.pop_if(|it| *it == '^').is_some();
        let (mut operands, mut members) = (Vec::new(), None::<Vec<Range>>);
        // A closing bracket is a character while the class is empty.
        while (members.is_none() && operands.is_empty()) || !self.accept("]") {
            if self.is_java() && self.accept("&&") {
                operands.extend(members.take());
            } else {
                let member = self.member()?;
                self.grow(member.ranges().len())?;
                members.get_or_insert_default().extend(member.iter());
            }
        }
        let set =
            operands.into_iter().chain(members).map(Set::new).reduce(|mut intersection, it| {
                intersection.intersect(&it);
                intersection
            });
        Ok(negated_if(is_negated, set.expect("the loop has read a member")))
    }

    fn member(&mut self) -> Result<Set> {
        if self.is_java() && self.accept("[") {
            return self.nested(Self::class);
        }
        if !self.is_java()
            && let Some(set) = self.posix_class()?
        {
            return Ok(set);
        }
        // Next to a hyphen, Java's `\v` has its legacy meaning: a vertical tab.
        let first = match self.is_java() && self.starts_with(r"\v-") && self.accept(r"\v") {
            true => 0xb,
            false => match self.element()? {
                Escape::Character(code) => code,
                Escape::Set(set) => return Ok(set),
                Escape::Other(_) => {
                    return invalid("a class contains an escape that is no character");
                }
            },
        };
        self.peek();
        if self.starts_with("-]") || (self.is_java() && self.starts_with("-[")) || !self.accept("-")
        {
            return self.range(first, first);
        }
        match if self.accept(r"\v") { Escape::Character(0xb) } else { self.element()? } {
            Escape::Character(last) if first <= last => self.range(first, last),
            _ => invalid("a range in a class is reversed, or does not end with a character"),
        }
    }

    fn element(&mut self) -> Result<Escape> {
        match self.next() {
            None => invalid("a class is not closed"),
            Some('\\') => self.escape(),
            Some(other) => Ok(Escape::Character(other.into())),
        }
    }

    /// Reads RE2's `[:name:]` or `[:^name:]`.
    fn posix_class(&mut self) -> Result<Option<Set>> {
        if !self.starts_with("[:") {
            return Ok(None);
        }
        let ahead: String = self.rest.iter().rev().skip(2).take(64).collect();
        let Some((name, _)) = ahead.split_once(":]") else { return Ok(None) };
        let Some(set) = properties::posix(name.strip_prefix('^').unwrap_or(name)) else {
            return invalid(format!("{name:?} is not a POSIX class"));
        };
        self.accept(&format!("[:{name}:]"));
        let set = self.predefined(set)?;
        Ok(Some(negated_if(name.starts_with('^'), self.fold(set)?)))
    }

    /// The characters between two code points, in both cases if the flags say so. No text contains a surrogate.
    pub(super) fn range(&mut self, first: u32, last: u32) -> Result<Set> {
        let first = char::from_u32(first).unwrap_or('\u{e000}');
        let last = char::from_u32(last).unwrap_or('\u{d7ff}');
        self.fold(Set::new((first <= last).then(|| Range::new(first, last))))
    }

    pub(super) fn fold(&mut self, mut set: Set) -> Result<Set> {
        let letters = match self.folding() {
            Folding::None => return Ok(set),
            Folding::Ascii => &ASCII,
            Folding::Unicode => &CASED,
        };
        let mut folded = set.clone();
        folded.intersect(letters);
        self.grow(folded.iter().map(Range::len).sum())?;
        // Build a new set, because the library skips one that is marked as already folded.
        let mut folded = Set::new(folded.iter().copied());
        folded.case_fold_simple();
        folded.intersect(letters);
        set.union(&folded);
        Ok(set)
    }
}
