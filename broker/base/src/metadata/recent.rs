//! A buffer of the latest metadata changes, from which `FetchMetadata` serves observers. Each entry
//! holds the records of one change, and the state version that they produced.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

/// The size of the buffer. An observer that is further behind gets a snapshot.
const BYTES_MAX: usize = 1 << 20;

/// Consecutive metadata changes, oldest first.
#[derive(Default)]
pub struct RecentChanges(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    entries: VecDeque<(u64, Bytes)>,
    bytes: usize,
}

impl RecentChanges {
    /// Adds the records that produced `version`. Ignores a version that is already present.
    pub fn push(&self, version: u64, records: &[u8]) {
        let mut inner = self.lock();
        match inner.entries.back() {
            Some((last, _)) if version <= *last => return,
            Some((last, _)) if version > last + 1 => *inner = Inner::default(),
            _ => {}
        }
        // Copy the records, because a slice would keep the whole incoming message in memory.
        inner.entries.push_back((version, Bytes::copy_from_slice(records)));
        inner.bytes += records.len();
        while inner.bytes > BYTES_MAX
            && let Some((_, oldest)) = inner.entries.pop_front()
        {
            inner.bytes -= oldest.len();
        }
    }

    /// Returns the changes after `version`: at least one, and more up to `bytes_max`. Returns
    /// `None` if the next one has been evicted or does not exist yet.
    pub fn entries_after(&self, version: u64, bytes_max: usize) -> Option<Vec<(u64, Bytes)>> {
        let inner = self.lock();
        let (oldest, _) = inner.entries.front()?;
        let skipped = usize::try_from((version + 1).checked_sub(*oldest)?).ok()?;
        let mut remaining = bytes_max;
        let mut entries = Vec::new();
        for (version, records) in inner.entries.iter().skip(skipped) {
            if !entries.is_empty() && records.len() > remaining {
                break;
            }
            remaining = remaining.saturating_sub(records.len());
            entries.push((*version, records.clone()));
        }
        (!entries.is_empty()).then_some(entries)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A panic cannot leave invalid entries, so poisoning is ignored.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, RecentChanges};

    fn versions(recent: &RecentChanges, after: u64, bytes_max: usize) -> Option<Vec<u64>> {
        let entries = recent.entries_after(after, bytes_max)?;
        Some(entries.into_iter().map(|(version, _)| version).collect())
    }

    #[test]
    fn returns_the_entries_after_a_version() {
        let recent = RecentChanges::default();
        assert_eq!(versions(&recent, 0, 100), None);
        (5..9).for_each(|version| recent.push(version, &[0; 10]));
        assert_eq!(versions(&recent, 3, 100), None, "version 4 is not retained");
        assert_eq!(versions(&recent, 4, 100), Some(vec![5, 6, 7, 8]));
        assert_eq!(versions(&recent, 6, 100), Some(vec![7, 8]));
        assert_eq!(versions(&recent, 8, 100), None, "version 9 does not exist yet");
        assert_eq!(versions(&recent, 100, 100), None);
        assert_eq!(versions(&recent, 4, 25), Some(vec![5, 6]));
        assert_eq!(versions(&recent, 4, 0), Some(vec![5]), "at least one entry is returned");
    }

    #[test]
    fn duplicates_are_ignored_and_a_gap_resets_the_buffer() {
        let recent = RecentChanges::default();
        (1..5).for_each(|version| recent.push(version, &[0; 10]));
        recent.push(2, &[0; 10]);
        assert_eq!(versions(&recent, 0, 100), Some(vec![1, 2, 3, 4]));
        recent.push(9, &[0; 10]);
        assert_eq!(versions(&recent, 4, 100), None);
        assert_eq!(versions(&recent, 8, 100), Some(vec![9]));
    }

    #[test]
    fn buffer_stays_within_its_size_limit() {
        let recent = RecentChanges::default();
        (1..11).for_each(|version| recent.push(version, &vec![0; BYTES_MAX / 4]));
        assert_eq!(versions(&recent, 6, BYTES_MAX), Some(vec![7, 8, 9, 10]));
        assert_eq!(versions(&recent, 5, BYTES_MAX), None);
        recent.push(11, &vec![0; BYTES_MAX + 1]);
        assert_eq!(versions(&recent, 10, BYTES_MAX), None, "the entry is larger than the buffer");
        recent.push(12, &[0]);
        assert_eq!(versions(&recent, 11, BYTES_MAX), Some(vec![12]));
    }
}
