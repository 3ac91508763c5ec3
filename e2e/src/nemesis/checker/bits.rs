//! A set of small integers, with one bit each.

/// A growable bit set.
#[derive(Default)]
pub(super) struct BitSet {
    words: Vec<u64>,
    count: u64,
}

impl BitSet {
    /// Inserts a number and returns whether it was new.
    pub(super) fn insert(&mut self, number: u64) -> bool {
        let (word, bit) = word_and_mask(number);
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        let is_new = self.words[word] & bit == 0;
        self.words[word] |= bit;
        self.count += u64::from(is_new);
        is_new
    }

    /// Returns the number of elements.
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    /// Returns the elements that are not in `other`.
    pub(super) fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = u64> + 'a {
        let other = other.words.iter().copied().chain(std::iter::repeat(0));
        let remaining = self.words.iter().zip(other).map(|(word_bits, other)| word_bits & !other);
        (0..).zip(remaining).flat_map(|(word, remaining)| {
            (0..64).filter(move |bit| remaining >> bit & 1 == 1).map(move |bit| word * 64 + bit)
        })
    }
}

fn word_and_mask(number: u64) -> (usize, u64) {
    (usize::try_from(number / 64).expect("records fit into memory"), 1 << (number % 64))
}

#[cfg(test)]
mod tests {
    use super::BitSet;

    #[test]
    fn difference_yields_elements_missing_from_the_other_set() {
        let (mut a, mut b) = (BitSet::default(), BitSet::default());
        assert!([0, 63, 64, 1000].map(|number| a.insert(number)).iter().all(|is_new| *is_new));
        assert!(!a.insert(64));
        assert!([64, 2000].map(|number| b.insert(number)).iter().all(|is_new| *is_new));
        assert_eq!(a.difference(&b).collect::<Vec<_>>(), [0, 63, 1000]);
        assert_eq!(b.difference(&a).collect::<Vec<_>>(), [2000]);
        assert_eq!(a.count(), 4);
    }
}
