//! A set of offsets, with a text form that is short enough for the metadata of a committed offset.

use std::collections::BTreeMap;
use std::ops::Range;

/// Each stands for five bits of a number. Those of the second half say that more follow.
const DIGITS: &[u8; 64] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz-_";

/// The end of each range, by its start. No two ranges touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(BTreeMap<i64, i64>);

impl Ranges {
    pub(super) fn insert(&mut self, Range { mut start, mut end }: Range<i64>) {
        if start >= end {
            return;
        }
        while let Some((&from, &to)) =
            self.0.range(..=end).next_back().filter(|(_, to)| **to >= start)
        {
            self.0.remove(&from);
            start = start.min(from);
            end = end.max(to);
        }
        self.0.insert(start, end);
    }

    pub(super) fn extend(&mut self, other: &Self) {
        other.0.iter().for_each(|(start, end)| self.insert(*start..*end));
    }

    /// The end of the range that contains the offset.
    pub(super) fn end_around(&self, offset: i64) -> Option<i64> {
        self.0.range(..=offset).next_back().map(|(_, end)| *end).filter(|end| *end > offset)
    }

    pub(super) fn end(&self) -> i64 {
        self.0.last_key_value().map_or(0, |(_, end)| *end)
    }

    pub(super) fn count_below(&self, offset: i64) -> i64 {
        self.0.range(..offset).map(|(start, end)| offset.min(*end) - start).sum()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Drops the ranges that lie entirely below the offset.
    pub(super) fn drop_below(&mut self, offset: i64) {
        self.0.retain(|_, end| *end > offset);
    }

    /// Writes the distance of each bound from the previous one.
    pub(super) fn encode(&self) -> String {
        let mut text = String::new();
        let mut previous = 0;
        for bound in self.0.iter().flat_map(|(start, end)| [*start, *end]) {
            let mut distance = bound.abs_diff(previous);
            while distance >= 32 {
                text.push(DIGITS[32 + (distance % 32) as usize].into());
                distance /= 32;
            }
            text.push(DIGITS[distance as usize].into());
            previous = bound;
        }
        text
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let mut ranges = Self::default();
        let mut start = None;
        let (mut bound, mut weight) = (0i64, 1i64);
        for byte in text.bytes() {
            let digit = DIGITS.iter().position(|it| *it == byte)? as i64;
            bound = bound.checked_add(weight.checked_mul(digit % 32)?)?;
            if digit >= 32 {
                weight = weight.checked_mul(32)?;
                continue;
            }
            weight = 1;
            match start.take() {
                Some(start) => ranges.insert(start..bound),
                None => start = Some(bound),
            }
        }
        (weight == 1 && start.is_none()).then_some(ranges)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_behave_like_a_set_and_survive_their_encoding() {
        let mut ranges = Ranges::default();
        let mut model = std::collections::BTreeSet::new();
        for step in 0..300 {
            let start = step * step * 7919 % 1009;
            ranges.insert(start..start + step % 7);
            model.extend(start..start + step % 7);
            assert!((0..1020).all(|it| ranges.end_around(it).is_some() == model.contains(&it)));
            assert_eq!(Ranges::decode(&ranges.encode()).as_ref(), Some(&ranges));
        }
        ranges.insert(1 << 60..i64::MAX);
        assert_eq!(Ranges::decode(&ranges.encode()), Some(ranges));
        for malformed in ["1", "11z", "1!", "zzzzzzzzzzzzzzz11"] {
            assert_eq!(Ranges::decode(malformed), None, "{malformed}");
        }
    }
}
