//! Where recent runs have written, so that a later run can tell whether those records still exist.
//!
//! A restore, an unclean election or a mirror's repair removes the end of a log, but can leave the
//! progress. So a run's last record in each partition stands for its other records there.
//! Where no record can be compared, the losses that the cluster has recorded decide.

use std::collections::BTreeMap;

use client::partitioner::murmur2;
use wire::Uuid;
use wire::position::{Loss, Position, Validity};
use wire::queue::Provenance;

use super::ranges::{Ranges, decode_numbers, encode_numbers};

/// Starts a receipt in the stored progress. No topic name has this character.
pub(super) const RECEIPT_PREFIX: char = '@';
/// What a [`Provenance`] has for a partition that has lost no records, or whose copy has no end yet.
const NO_OFFSET: i64 = i64::MAX;
/// The room for the receipts of one dead-letter partition.
const RECEIPTS_BYTES: usize = 1200;
/// A receipt of this age is dropped once its records have been found.
const KEEP_MS: i64 = 24 * 60 * 60 * 1000;
/// When room is short, one of this age is dropped. By default, its records were uploaded an hour earlier.
const KEEP_MIN_MS: i64 = 2 * 60 * 60 * 1000;
/// A longer list of letters becomes one range.
const LETTERS_BYTES: usize = 200;

/// What has become of redriven records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Presence {
    /// They exist, or were deleted by retention, by compaction or with their topic.
    Kept = 0,
    /// They cannot be compared, and their topic may have lost records since.
    Doubtful = 1,
    /// The log ends before one of them, or has something else at its offset.
    Lost = 2,
}

/// A record in a partition of the destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Written {
    pub(super) offset: i64,
    checksum: i64,
}

impl Written {
    pub(super) fn new(offset: i64, timestamp: i64, value: Option<&[u8]>) -> Self {
        let hash = murmur2(value.unwrap_or_default()) ^ murmur2(&timestamp.to_be_bytes());
        Self { offset, checksum: i64::from(hash >> 7) }
    }
}

/// What one or more runs have sent from one partition of the dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Receipt {
    pub(super) destination: String,
    pub(super) topic_id: Uuid,
    /// When the last run started.
    pub(super) started_ms: i64,
    /// The letters. If they are scattered, this includes those in between.
    pub(super) letters: Ranges,
    /// Whether compaction may remove the records.
    pub(super) may_be_compacted: bool,
    /// The result of the last check. Unless the records were kept, the user has yet to decide on it.
    pub(super) presence: Presence,
    /// The destination's [`Provenance::loss_mark`] before the first run.
    pub(super) loss_mark: i64,
    /// Whether partitions were left out for lack of room.
    pub(super) is_partial: bool,
    /// The last record in each partition of the destination.
    pub(super) last_records: BTreeMap<i32, Written>,
}

impl Receipt {
    pub(super) fn is_lost(&self) -> bool {
        self.presence != Presence::Kept
    }

    /// Judges a partition whose record cannot be compared, or was left out, by the history of the
    /// topic that is the destination now.
    pub(super) fn infer(&self, index: i32, topic_id: Uuid, provenance: &Provenance) -> Presence {
        let offset = self.last_records.get(&index).map(|it| it.offset);
        let lost_from = provenance.lost_from.get(index as usize).filter(|it| **it != NO_OFFSET);
        // The loss mark only shows whether some loss came after the run, so all losses are treated as one.
        let loss = lost_from.map(|end_offset| Loss { epoch: 0, end_offset: *end_offset });
        let position = Position {
            topic_id: self.topic_id,
            // Without a known last record, any loss may have hit one.
            offset: offset.map_or(i64::MAX, |it| it.saturating_add(1)),
            epoch: None,
        };
        let is_intact = position.check(self.topic_id, Some(loss)) == Validity::Valid;
        let is_kept = if topic_id == self.topic_id {
            is_intact || provenance.loss_mark == self.loss_mark
        } else {
            let copied_end =
                provenance.copied_ends.get(index as usize).filter(|it| **it != NO_OFFSET);
            // A loss after the promotion lowers that end. Without one, the records are there, because
            // a mirror copies the progress only after what was written before it.
            provenance.source_id == self.topic_id
                && offset.zip(copied_end).map_or(is_intact, |(offset, end)| offset < *end)
        };
        if is_kept { Presence::Kept } else { Presence::Doubtful }
    }

    pub(super) fn is_expired(&self, now_ms: i64) -> bool {
        now_ms.saturating_sub(self.started_ms) > KEEP_MS
    }

    pub(super) fn encode(&self) -> String {
        let mut numbers = vec![
            self.started_ms,
            self.may_be_compacted.into(),
            self.presence as i64,
            self.loss_mark,
            self.is_partial.into(),
        ];
        for (partition, record) in &self.last_records {
            numbers.extend([i64::from(*partition), record.offset, record.checksum]);
        }
        let numbers = encode_numbers(numbers);
        format!(
            "{RECEIPT_PREFIX}{}:{}={}:{numbers}",
            self.destination,
            self.topic_id,
            self.letters.encode()
        )
    }

    pub(super) fn decode(text: &str) -> Option<Self> {
        let (topic, numbers) = text.strip_prefix(RECEIPT_PREFIX)?.split_once('=')?;
        let (destination, topic_id) = topic.split_once(':')?;
        if !destination.bytes().all(|byte| byte.is_ascii_graphic()) {
            return None;
        }
        let Ok(topic_id) = topic_id.parse() else { return None };
        let (letters, numbers) = numbers.split_once(':')?;
        let numbers = decode_numbers(numbers)?;
        let (&[started_ms, may_be_compacted, presence, loss_mark, is_partial], records) =
            numbers.split_first_chunk()?;
        let mut last_records = BTreeMap::new();
        for record in records.chunks(3) {
            let &[partition, offset, checksum] = record else { return None };
            let Ok(partition) = partition.try_into() else { return None };
            last_records.insert(partition, Written { offset, checksum });
        }
        let destination = destination.to_owned();
        Some(Self {
            destination,
            topic_id,
            started_ms,
            letters: Ranges::decode(letters)?,
            may_be_compacted: may_be_compacted != 0,
            presence: [Presence::Kept, Presence::Doubtful, Presence::Lost]
                .into_iter()
                .find(|it| *it as i64 == presence)?,
            loss_mark,
            is_partial: is_partial != 0,
            last_records,
        })
    }

    pub(super) fn can_extend(&self, later: &Self) -> bool {
        self.destination == later.destination
            && self.is_lost() == later.is_lost()
            && (self.is_lost() || self.topic_id == later.topic_id)
    }

    /// Adds what was sent later to the same topic.
    pub(super) fn extend(&mut self, later: Self) {
        assert!(self.can_extend(&later), "a receipt is for one topic");
        self.started_ms = later.started_ms;
        self.may_be_compacted |= later.may_be_compacted;
        self.is_partial |= later.is_partial;
        self.presence = self.presence.max(later.presence);
        self.letters.extend(&later.letters);
        if self.letters.encode().len() > LETTERS_BYTES {
            self.letters.insert(self.letters.start()..self.letters.end());
        }
        for (partition, record) in later.last_records {
            let last = self.last_records.entry(partition).or_insert(record);
            if record.offset > last.offset {
                *last = record;
            }
        }
    }
}

/// Shortens the receipts until they fit: drops old ones, merges others, and then leaves out partitions.
pub(super) fn trim(receipts: &mut Vec<Receipt>) {
    let newest_ms = receipts.iter().map(|it| it.started_ms).max().unwrap_or(0);
    while receipts.iter().map(|it| it.encode().len() + 1).sum::<usize>() > RECEIPTS_BYTES {
        let is_old = |it: &Receipt| !it.is_lost() && newest_ms - it.started_ms > KEEP_MIN_MS;
        if let Some(old) = receipts.iter().position(is_old) {
            receipts.remove(old);
        } else if let Some((earlier, later)) = closest_pair(receipts) {
            let later = receipts.remove(later);
            receipts[earlier].extend(later);
        } else if let Some(widest) = receipts.iter_mut().max_by_key(|it| it.last_records.len())
            && widest.last_records.len() > 1
        {
            widest.last_records.pop_last();
            widest.is_partial = true;
        } else {
            let oldest = receipts.iter().position(|it| !it.is_lost()).unwrap_or(0);
            receipts.remove(oldest);
        }
    }
}

/// Returns the indexes of the two receipts that can be merged and are closest in time.
fn closest_pair(receipts: &[Receipt]) -> Option<(usize, usize)> {
    (0..receipts.len())
        .flat_map(|later| (0..later).map(move |earlier| (earlier, later)))
        .filter(|(earlier, later)| receipts[*earlier].can_extend(&receipts[*later]))
        .min_by_key(|(earlier, later)| receipts[*later].started_ms - receipts[*earlier].started_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn receipt(partitions: i32) -> Receipt {
        let records = (0..partitions).map(|it| (it, Written::new(1_000_000_000, it.into(), None)));
        Receipt {
            destination: "jobs".into(),
            topic_id: Uuid([1; 16]),
            started_ms: 1_800_000_000_000,
            letters: (5..900).into(),
            may_be_compacted: false,
            presence: Presence::Kept,
            loss_mark: 3,
            is_partial: false,
            last_records: records.collect(),
        }
    }

    #[test]
    fn a_receipt_survives_its_encoding_and_a_part_of_it_is_refused() {
        let text = receipt(3).encode();
        assert_eq!(Receipt::decode(&text), Some(receipt(3)));
        assert_eq!(Receipt::decode(&text[..text.len() - 1]), None);
    }

    #[test]
    fn trimming_forgets_neither_a_loss_nor_the_letters_of_a_recent_run() {
        let lost = Receipt { presence: Presence::Lost, started_ms: 0, ..receipt(0) };
        let later = Receipt { letters: (900..1000).into(), ..receipt(250) };
        let mut receipts = vec![lost.clone(), receipt(80), later];
        trim(&mut receipts);
        assert_eq!(receipts[0], lost);
        assert_eq!(receipts[1].letters, (5..1000).into());
        assert!((80..250).contains(&receipts[1].last_records.len()));
        assert!(receipts[1].is_partial);
    }

    #[test]
    fn a_record_that_cannot_be_compared_is_in_doubt_only_after_a_loss_that_may_include_it() {
        use Presence::{Doubtful, Kept};
        let receipt = receipt(1);
        for (id, source, loss_mark, lost_from, listed_and_left_out) in [
            (1, 0, 3, 7, [Kept, Kept]),
            (1, 0, 4, 7, [Doubtful, Doubtful]),
            (1, 0, 4, 2_000_000_000, [Kept, Doubtful]),
            (2, 1, 0, i64::MAX, [Kept, Kept]),
            (2, 1, 3, 7, [Kept, Doubtful]),
            (2, 0, 0, i64::MAX, [Doubtful, Doubtful]),
        ] {
            let provenance = Provenance {
                source_id: Uuid([source; 16]),
                copied_ends: vec![1_500_000_000; 2],
                loss_mark,
                lost_from: vec![lost_from; 2],
                ..Provenance::default()
            };
            let inferred = [0, 1].map(|index| receipt.infer(index, Uuid([id; 16]), &provenance));
            assert_eq!(inferred, listed_and_left_out, "{id} {provenance:?}");
        }
    }
}
