//! Version ranges in the syntax of the specifications: `none`, `3`, `0-4`, `7+`.

use anyhow::Context;

/// An inclusive range of versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Versions {
    pub(super) first: i16,
    pub(super) last: i16,
}

impl Versions {
    /// The empty range.
    pub(super) const NONE: Self = Self { first: 0, last: -1 };

    /// Parses a range in the syntax of the specifications.
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let number = |digits: &str| {
            digits.parse::<i16>().with_context(|| format!("not a range of versions: {text}"))
        };
        if text == "none" {
            return Ok(Self::NONE);
        }
        if let Some(first) = text.strip_suffix('+') {
            return Ok(Self { first: number(first)?, last: i16::MAX });
        }
        match text.split_once('-') {
            Some((first, last)) => Ok(Self { first: number(first)?, last: number(last)? }),
            None => Ok(Self { first: number(text)?, last: number(text)? }),
        }
    }

    pub(super) fn is_empty(self) -> bool {
        self.first > self.last
    }

    pub(super) fn contains(self, version: i16) -> bool {
        (self.first..=self.last).contains(&version)
    }

    /// Returns the versions that are in both ranges.
    pub(super) fn intersect(self, other: Self) -> Self {
        let both = Self { first: self.first.max(other.first), last: self.last.min(other.last) };
        if both.is_empty() { Self::NONE } else { both }
    }

    /// Returns the versions that are not in `other`. An overlap must include one end of this range.
    pub(super) fn minus(self, other: Self) -> Self {
        let overlap = self.intersect(other);
        if overlap.is_empty() {
            return self;
        }
        let remainder = if overlap.first == self.first {
            if overlap.last == self.last {
                return Self::NONE;
            }
            Self { first: overlap.last + 1, last: self.last }
        } else {
            assert!(overlap.last == self.last, "{other:?} would split {self:?} in two");
            Self { first: self.first, last: overlap.first - 1 }
        };
        if remainder.is_empty() { Self::NONE } else { remainder }
    }

    /// Returns the simplest condition for `v` being in this range, given that it is in `known`.
    pub(super) fn condition(self, known: Self) -> Condition {
        let overlap = self.intersect(known);
        if overlap.is_empty() {
            return Condition::Never;
        }
        match (overlap.first > known.first, overlap.last < known.last) {
            (false, false) => Condition::Always,
            (true, true) if overlap.first == overlap.last => {
                Condition::When(format!("v == {}", overlap.first))
            }
            (true, true) => {
                Condition::When(format!("({}..={}).contains(&v)", overlap.first, overlap.last))
            }
            (true, false) => Condition::When(format!("v >= {}", overlap.first)),
            (false, true) => Condition::When(format!("v <= {}", overlap.last)),
        }
    }
}

/// A condition on the version, simplified at generation time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Condition {
    Always,
    Never,
    When(String),
}

#[cfg(test)]
mod tests {
    use super::{Condition, Versions};

    #[test]
    fn version_ranges_are_parsed() {
        let parse = |text| Versions::parse(text).unwrap();
        assert_eq!(parse("none"), Versions::NONE);
        assert_eq!(parse("3"), Versions { first: 3, last: 3 });
        assert_eq!(parse("0-4"), Versions { first: 0, last: 4 });
        assert_eq!(parse("7+"), Versions { first: 7, last: i16::MAX });
        assert!(Versions::parse("x").is_err());
    }

    #[test]
    fn conditions_omit_redundant_bounds() {
        let known = Versions { first: 4, last: 18 };
        let condition = |text| Versions::parse(text).unwrap().condition(known);
        assert_eq!(condition("0+"), Condition::Always);
        assert_eq!(condition("0-3"), Condition::Never);
        assert_eq!(condition("13+"), Condition::When("v >= 13".to_owned()));
        assert_eq!(condition("0-12"), Condition::When("v <= 12".to_owned()));
        assert_eq!(condition("7"), Condition::When("v == 7".to_owned()));
        assert_eq!(condition("7-9"), Condition::When("(7..=9).contains(&v)".to_owned()));
    }
}
