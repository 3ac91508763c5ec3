//! A set of offsets, with a text form that is short enough for the metadata of a committed offset.

use std::collections::BTreeMap;
use std::ops::Range;

/// Each stands for five bits of a number. Those of the second half say that more follow.
const DIGITS: &[u8; 64] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz-_";

/// The end of each range, by its start. No two ranges touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(BTreeMap<i64, i64>);

impl From<Range<i64>> for Ranges {
    fn from(range: Range<i64>) -> Self {
        let mut ranges = Self::default();
        ranges.insert(range);
        ranges
    }
}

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

    pub(super) fn start(&self) -> i64 {
        self.0.first_key_value().map_or(0, |(start, _)| *start)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Range<i64>> {
        self.0.iter().map(|(start, end)| *start..*end)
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

    pub(super) fn remove(&mut self, Range { start, end }: Range<i64>) {
        if start >= end {
            return;
        }
        while let Some((&from, &to)) =
            self.0.range(..end).next_back().filter(|(_, to)| **to > start)
        {
            self.0.remove(&from);
            self.insert(from..start);
            self.insert(end..to);
        }
    }

    pub(super) fn subtract(&mut self, other: &Self) {
        other.0.iter().for_each(|(start, end)| self.remove(*start..*end));
    }

    /// Removes and returns the first ranges, as many as fit into a text of this length.
    pub(super) fn take_first(&mut self, bytes: usize) -> Self {
        let mut taken = Self::default();
        let mut length = 0;
        while let Some((&start, &end)) = self.0.first_key_value() {
            length += encode_numbers([start - taken.end(), end - start]).len();
            if length > bytes {
                break;
            }
            self.0.remove(&start);
            taken.insert(start..end);
        }
        taken
    }

    /// Writes the distance of each bound from the previous one.
    pub(super) fn encode(&self) -> String {
        let mut previous = 0;
        let bounds = self.0.iter().flat_map(|(start, end)| [*start, *end]);
        encode_numbers(bounds.map(|bound| bound - std::mem::replace(&mut previous, bound)))
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let mut ranges = Self::default();
        let mut end = 0i64;
        for pair in decode_numbers(text)?.chunks(2) {
            let &[gap, length] = pair else { return None };
            let start = end.checked_add(gap)?;
            end = start.checked_add(length)?;
            ranges.insert(start..end);
        }
        Some(ranges)
    }
}

/// Writes numbers that are not negative.
pub(super) fn encode_numbers(numbers: impl IntoIterator<Item = i64>) -> String {
    let mut text = String::new();
    for mut number in numbers.into_iter().map(i64::unsigned_abs) {
        while number >= 32 {
            text.push(DIGITS[32 + (number % 32) as usize].into());
            number /= 32;
        }
        text.push(DIGITS[number as usize].into());
    }
    text
}

pub(super) fn decode_numbers(text: &str) -> Option<Vec<i64>> {
    let mut numbers = Vec::new();
    let mut number = 0i64;
    let mut weight = 1i64;
    for byte in text.bytes() {
        let digit = DIGITS.iter().position(|it| *it == byte)? as i64;
        number = number.checked_add(weight.checked_mul(digit % 32)?)?;
        if digit >= 32 {
            weight = weight.checked_mul(32)?;
        } else {
            weight = 1;
            numbers.push(std::mem::take(&mut number));
        }
    }
    (weight == 1).then_some(numbers)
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
            let removed = step * 3..step * 3 + step % 5;
            model.retain(|it| !removed.contains(it));
            ranges.remove(removed);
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
