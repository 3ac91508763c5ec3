//! The backtracking matcher. It tries alternatives in Java's order, and counts each instruction and character.

use std::ops::Range;

use crate::program::{GROUP_REGISTERS, Instruction, Isolation, Matcher};
use crate::syntax::{Assertion, Folding, Repeat, Set};
use crate::{Error, Result};

/// Limits the stack to 16 MiB. Java's stack overflows much earlier.
const FRAMES_MAX: usize = 1 << 19;
const UNSET: usize = usize::MAX;

/// The byte ranges of a match, at index 0, and of its groups.
pub type Captures = Vec<Option<Range<usize>>>;

/// An entry of the backtracking stack: an action to take when matching fails.
enum Frame {
    Resume {
        address: usize,
        position: usize,
    },
    /// Resumes one character before `position`, but not before `start`.
    Shorten {
        address: usize,
        position: usize,
        start: usize,
    },
    Restore {
        register: usize,
        value: usize,
    },
}

struct Search<'a> {
    matcher: &'a Matcher,
    text: &'a str,
    steps: &'a mut usize,
    registers: Vec<usize>,
    stack: Vec<Frame>,
}

impl Matcher {
    /// Matches the whole text, as `Matcher.matches` does.
    pub fn matches(&self, text: &str, steps: &mut usize) -> Result<Option<Captures>> {
        let mut search = Search::new(self, text, steps)?;
        Ok(search.run(0, 0, Some(text.len()))?.map(|end| search.captures(0..end)))
    }

    /// Finds the first match, as `Matcher.find` does.
    pub fn find(&self, text: &str, steps: &mut usize) -> Result<Option<Captures>> {
        self.find_from(text, 0, steps)
    }

    pub(crate) fn find_from(
        &self,
        text: &str,
        from: usize,
        steps: &mut usize,
    ) -> Result<Option<Captures>> {
        let mut search = Search::new(self, text, steps)?;
        let is_anchored = matches!(self.instructions[0], Instruction::Assert(Assertion::TextStart));
        let last = if is_anchored { 0 } else { text.len() };
        for start in (from..=last).filter(|it| text.is_char_boundary(*it)) {
            if let Some(end) = search.run(0, start, None)? {
                return Ok(Some(search.captures(start..end)));
            }
        }
        Ok(None)
    }
}

impl<'a> Search<'a> {
    fn new(matcher: &'a Matcher, text: &'a str, steps: &'a mut usize) -> Result<Self> {
        let registers = vec![UNSET; matcher.register_count];
        let mut search = Self { matcher, text, steps, registers, stack: Vec::new() };
        search.spend(matcher.register_count)?;
        Ok(search)
    }

    fn spend(&mut self, steps: usize) -> Result<()> {
        *self.steps = self.steps.saturating_sub(steps);
        if *self.steps == 0 || self.stack.len() > FRAMES_MAX {
            return Err(Error::TooComplex);
        }
        Ok(())
    }

    fn captures(&self, matched: Range<usize>) -> Captures {
        let groups = (1..=self.matcher.group_count).map(|it| self.group(it));
        [Some(matched)].into_iter().chain(groups).collect()
    }

    fn group(&self, group: usize) -> Option<Range<usize>> {
        let first = GROUP_REGISTERS * group;
        let is_set = group <= self.matcher.group_count && self.registers[first] != UNSET;
        is_set.then(|| self.registers[first]..self.registers[first + 1])
    }

    fn set(&mut self, register: usize, value: usize) {
        let value = std::mem::replace(&mut self.registers[register], value);
        self.stack.push(Frame::Restore { register, value });
    }

    /// Runs the program from `address`, and returns where the match ends, which must be `end` if
    /// that is given. As in Java, captured groups stay set if the caller backtracks.
    fn run(
        &mut self,
        mut address: usize,
        mut position: usize,
        end: Option<usize>,
    ) -> Result<Option<usize>> {
        let base = self.stack.len();
        loop {
            self.spend(1)?;
            let instruction = &self.matcher.instructions[address];
            if matches!(instruction, Instruction::Accept) && end.is_none_or(|it| it == position) {
                self.stack.truncate(base);
                return Ok(Some(position));
            }
            match self.execute(instruction, address + 1, position)?.or_else(|| self.backtrack(base))
            {
                Some(next) => (address, position) = next,
                None => return Ok(None),
            }
        }
    }

    fn backtrack(&mut self, base: usize) -> Option<(usize, usize)> {
        while self.stack.len() > base {
            match self.stack.pop()? {
                Frame::Restore { register, value } => self.registers[register] = value,
                Frame::Resume { address, position } => return Some((address, position)),
                Frame::Shorten { address, position, start } => {
                    let position = self.text.floor_char_boundary(position - 1);
                    if position > start {
                        self.stack.push(Frame::Shorten { address, position, start });
                    }
                    return Some((address, position));
                }
            }
        }
        None
    }

    /// Returns the address and the position to continue at.
    fn execute(
        &mut self,
        instruction: &Instruction,
        next: usize,
        position: usize,
    ) -> Result<Option<(usize, usize)>> {
        let continue_at = |end: Option<usize>| Ok(end.map(|it| (next, it)));
        match *instruction {
            Instruction::Accept => return Ok(None),
            Instruction::Jump(address) => return Ok(Some((address, position))),
            Instruction::Character(ref set) => return continue_at(self.advance(set, position)),
            Instruction::Run(ref set, repeat) => {
                return continue_at(self.advance_greedily(set, repeat, next, position)?);
            }
            Instruction::Assert(assertion) => {
                let (before, after) = self.text.split_at(position);
                return continue_at(assertion_holds(assertion, before, after).then_some(position));
            }
            Instruction::Backreference(group, folding) => {
                return continue_at(self.advance_by_group(group, folding, position)?);
            }
            Instruction::Isolated { kind, exit } => {
                return Ok(self.run_isolated(kind, next, position)?.map(|it| (exit, it)));
            }
            Instruction::Fork(address) => self.stack.push(Frame::Resume { address, position }),
            Instruction::StartGroup(group) => self.set(GROUP_REGISTERS * group + 2, position),
            Instruction::EndGroup(group) => {
                let first = GROUP_REGISTERS * group;
                self.set(first, self.registers[first + 2]);
                self.set(first + 1, position);
            }
            Instruction::ResetLoop(register) => {
                self.set(register, 0);
                self.set(register + 1, UNSET);
            }
            Instruction::CountIteration(register) => {
                self.set(register, self.registers[register] + 1);
                self.set(register + 1, position);
            }
            Instruction::Loop { register, repeat, exit } => {
                let count = self.registers[register];
                if count == repeat.max || self.registers[register + 1] == position {
                    return Ok(Some((exit, position)));
                }
                if count >= repeat.min {
                    let (first, address) = if repeat.is_lazy { (exit, next) } else { (next, exit) };
                    self.stack.push(Frame::Resume { address, position });
                    return Ok(Some((first, position)));
                }
            }
        }
        continue_at(Some(position))
    }

    fn advance(&self, set: &Set, position: usize) -> Option<usize> {
        let character = self.text[position..].chars().next()?;
        let range = set.ranges().get(set.ranges().partition_point(|it| it.end() < character))?;
        (range.start() <= character).then(|| position + character.len_utf8())
    }

    fn advance_greedily(
        &mut self,
        set: &Set,
        repeat: Repeat,
        address: usize,
        mut position: usize,
    ) -> Result<Option<usize>> {
        let (mut count, mut start) = (0, position);
        while count < repeat.max
            && let Some(next) = self.advance(set, position)
        {
            self.spend(1)?;
            (count, position) = (count + 1, next);
            if count == repeat.min {
                start = position;
            }
        }
        if count > repeat.min {
            self.stack.push(Frame::Shorten { address, position, start });
        }
        Ok((count >= repeat.min).then_some(position))
    }

    fn advance_by_group(
        &mut self,
        group: usize,
        folding: Folding,
        position: usize,
    ) -> Result<Option<usize>> {
        let Some(range) = self.group(group) else { return Ok(None) };
        let mut rest = self.text[position..].chars();
        for expected in self.text[range].chars() {
            self.spend(1)?;
            let is_equal = rest.next().is_some_and(|it| match folding {
                Folding::None => it == expected,
                Folding::Ascii => it.eq_ignore_ascii_case(&expected),
                Folding::Unicode => {
                    it.to_lowercase().eq(expected.to_lowercase())
                        || it.to_uppercase().eq(expected.to_uppercase())
                }
            });
            if !is_equal {
                return Ok(None);
            }
        }
        Ok(Some(self.text.len() - rest.as_str().len()))
    }

    fn run_isolated(
        &mut self,
        kind: Isolation,
        address: usize,
        position: usize,
    ) -> Result<Option<usize>> {
        let (is_found, is_negated) = match kind {
            Isolation::Atomic => return self.run(address, position, None),
            Isolation::Lookahead { is_negated } => {
                (self.run(address, position, None)?.is_some(), is_negated)
            }
            Isolation::Lookbehind { is_negated, length_max } => {
                let earlier = self.text[..position].char_indices().rev().take(length_max);
                let mut is_found = false;
                for start in [position].into_iter().chain(earlier.map(|it| it.0)) {
                    is_found = self.run(address, start, Some(position))?.is_some();
                    if is_found {
                        break;
                    }
                }
                (is_found, is_negated)
            }
        };
        Ok((is_found != is_negated).then_some(position))
    }
}

fn assertion_holds(assertion: Assertion, before: &str, after: &str) -> bool {
    let terminators = |is_unix| match is_unix {
        true => &['\n'][..],
        false => &['\n', '\r', '\u{85}', '\u{2028}', '\u{2029}'][..],
    };
    let splits_pair = |is_unix: bool| !is_unix && before.ends_with('\r') && after.starts_with('\n');
    match assertion {
        Assertion::TextStart => before.is_empty(),
        Assertion::TextEnd => after.is_empty(),
        Assertion::Re2LineStart => before.is_empty() || before.ends_with('\n'),
        Assertion::LineStart { is_unix } => {
            let starts_line = before.is_empty() || before.ends_with(terminators(is_unix));
            starts_line && !after.is_empty() && !splits_pair(is_unix)
        }
        Assertion::LineEnd { is_unix } => {
            after.is_empty() || (after.starts_with(terminators(is_unix)) && !splits_pair(is_unix))
        }
        Assertion::LastLineEnd { is_unix } => {
            let is_last = after.strip_prefix(terminators(is_unix)) == Some("");
            after.is_empty() || (is_last && !splits_pair(is_unix)) || (!is_unix && after == "\r\n")
        }
        Assertion::WordBoundary { is_unicode, is_negated } => {
            let is_word =
                |it: char| (is_unicode || it.is_ascii()) && regex_syntax::is_word_character(it);
            (before.ends_with(is_word) != after.starts_with(is_word)) != is_negated
        }
    }
}
