//! Which dead letters of a topic have been redriven, and where to.
//!
//! The committed offset of the group `klamm-redrive:DEAD_LETTER_TOPIC:TOPIC` is a partition's first
//! pending letter. Earlier ones went back to the topic. The offset's metadata lists the exceptions:
//!
//! ```text
//! v1 OFFSET PAGES LEADER_EPOCH TIME TOPIC_ID DESTINATION=RANGES ... @RECEIPT ...
//! ```
//!
//! When that list grows long, it moves to a page: the same partition's offset in the group whose
//! name ends in `:1`, `:2` and so on. A page counts once the main group's commit includes it.

use std::collections::BTreeMap;
use std::ops::Range;

use client::admin::CommittedOffset;
use client::group_lock::GroupLock;
use client::{Admin, TopicPartition};
use wire::queue::REDRIVE_PREFIX;

use super::ranges::Ranges;
use super::receipts::{self, RECEIPT_PREFIX, Receipt};
use crate::{Error, ProblemKind};

/// The destination of letters that were given up. No topic has this name.
pub(super) const SKIPPED: &str = "!";
/// Leaves room for one more step and the receipts within the default `offset.metadata.max.bytes` of 4,096.
const RECENT_BYTES: usize = 1400;
const PAGE_BYTES: usize = 3500;

/// The offsets that went to each destination.
type Exceptions = BTreeMap<String, Ranges>;

/// What has become of a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterState<'a> {
    /// The next redrive considers it.
    Pending,
    /// Its record was sent to this topic.
    Sent(&'a str),
    /// It could not be sent, and was given up.
    Skipped,
}

#[derive(Debug, Default)]
struct PartitionProgress {
    first_pending: i64,
    pages: usize,
    /// The highest leader epoch of the letters that runs have looked at.
    leader_epoch: i32,
    /// Their highest timestamp.
    timestamp: i64,
    /// The dead-letter topic that has that epoch. A mirror's copy has another id, and other epochs.
    topic_id: String,
    /// Whether the stored epoch was another topic's.
    has_moved: bool,
    paged: Exceptions,
    recent: Exceptions,
    receipts: Vec<Receipt>,
}

impl PartitionProgress {
    fn exceptions(&self) -> impl Iterator<Item = (&String, &Ranges)> {
        self.recent.iter().chain(&self.paged)
    }

    fn add_page(&mut self, page: Exceptions) {
        for (destination, ranges) in page {
            self.paged.entry(destination).or_default().extend(&ranges);
        }
    }

    /// Removes the exceptions for a new page, unless they are few.
    fn take_page(&mut self) -> Option<Exceptions> {
        let size = |(name, ranges): (&String, &Ranges)| name.len() + ranges.encode().len() + 2;
        if self.recent.iter().map(size).sum::<usize>() <= RECENT_BYTES {
            return None;
        }
        let mut page = Exceptions::new();
        for (destination, ranges) in &mut self.recent {
            let used = page.iter().map(size).sum::<usize>() + destination.len();
            let taken = ranges.take_first(PAGE_BYTES.saturating_sub(used));
            if !taken.is_empty() {
                page.insert(destination.clone(), taken);
            }
        }
        self.recent.retain(|_, ranges| !ranges.is_empty());
        (!page.is_empty()).then_some(page)
    }

    fn clear_exceptions(&mut self) {
        self.pages = 0;
        self.paged.clear();
        self.recent.clear();
    }

    /// Advances the first pending offset, and forgets what it or the log start implies.
    fn compact(&mut self, topic: &str, log_start: i64) {
        let mut first = self.first_pending.max(log_start);
        while let Some(end) = self.exceptions().find_map(|(_, it)| it.end_around(first)) {
            first = end;
        }
        self.first_pending = first;
        for exceptions in [&mut self.paged, &mut self.recent] {
            exceptions.retain(|destination, ranges| {
                ranges.drop_below(if destination == topic { first } else { log_start });
                !ranges.is_empty()
            });
        }
        if self.paged.is_empty() {
            self.pages = 0;
        }
    }

    fn encode(&self) -> CommittedOffset {
        let mut words = vec![format!(
            "v1 {} {} {} {} {}",
            self.first_pending, self.pages, self.leader_epoch, self.timestamp, self.topic_id
        )];
        words.extend(
            self.recent.iter().map(|(destination, it)| format!("{destination}={}", it.encode())),
        );
        words.extend(self.receipts.iter().map(Receipt::encode));
        CommittedOffset { offset: self.first_pending, leader_epoch: -1, metadata: words.join(" ") }
    }

    /// Returns `None` if the metadata is malformed.
    fn decode(committed: &CommittedOffset) -> Option<Self> {
        let mut progress = Self { first_pending: committed.offset, ..Self::default() };
        if committed.metadata.is_empty() {
            return Some(progress);
        }
        let (receipts, words): (Vec<_>, Vec<_>) = committed
            .metadata
            .strip_prefix("v1 ")?
            .split(' ')
            .partition(|word| word.starts_with(RECEIPT_PREFIX));
        progress.receipts = receipts.into_iter().map(Receipt::decode).collect::<Option<_>>()?;
        let mut words = words.into_iter();
        // After a reset, or a correction for lost records, the exceptions no longer apply.
        if words.next()? != committed.offset.to_string() {
            progress.receipts.retain_mut(|receipt| {
                receipt.letters.remove(committed.offset..i64::MAX);
                !receipt.letters.is_empty()
            });
            return Some(progress);
        }
        let Ok(pages) = words.next()?.parse() else { return None };
        let Ok(leader_epoch) = words.next()?.parse() else { return None };
        let Ok(timestamp) = words.next()?.parse() else { return None };
        progress.timestamp = timestamp;
        progress.pages = pages;
        progress.leader_epoch = leader_epoch;
        words.next()?.clone_into(&mut progress.topic_id);
        for word in words {
            let (destination, ranges) = word.split_once('=')?;
            progress.recent.insert(destination.to_owned(), Ranges::decode(ranges)?);
        }
        Some(progress)
    }
}

/// The progress of all redrives of one topic's letters from one dead-letter topic.
#[derive(Debug)]
pub struct Progress {
    pub(super) group: String,
    pub(super) topic: String,
    partitions: BTreeMap<i32, PartitionProgress>,
}

impl Progress {
    /// Reads the stored progress.
    pub async fn load(admin: &Admin, dead_letter_topic: &str, topic: &str) -> Result<Self, Error> {
        Self::load_former(admin, dead_letter_topic, dead_letter_topic, topic).await
    }

    /// Reads the progress from when the dead-letter topic was called `former_name`.
    pub(super) async fn load_former(
        admin: &Admin,
        dead_letter_topic: &str,
        former_name: &str,
        topic: &str,
    ) -> Result<Self, Error> {
        let group = format!("{REDRIVE_PREFIX}{former_name}:{topic}");
        Self::load_group(admin, dead_letter_topic, group, topic).await
    }

    /// Reads the stored progress again.
    pub(super) async fn reload(
        &mut self,
        admin: &Admin,
        dead_letter_topic: &str,
    ) -> Result<(), Error> {
        *self = Self::load_group(admin, dead_letter_topic, self.group.clone(), &self.topic).await?;
        Ok(())
    }

    /// Keeps other runs from changing the progress.
    pub(super) async fn lock(&self, admin: &Admin) -> Result<GroupLock, Error> {
        GroupLock::acquire(admin.cluster(), &self.group).await?.ok_or_else(|| {
            Error::with_hint(
                ProblemKind::Refused,
                "another redrive of these letters is running",
                "wait until it ends",
            )
        })
    }

    async fn load_group(
        admin: &Admin,
        dead_letter_topic: &str,
        group: String,
        topic: &str,
    ) -> Result<Self, Error> {
        let unreadable = |name: &str| {
            Error::with_hint(
                ProblemKind::Unreadable,
                format!("the progress in group {name} is missing or malformed"),
                format!(
                    "reset group {group} to the offset from which letters should be sent, even if they were before"
                ),
            )
        };
        let mut partitions = BTreeMap::new();
        let mut offsets = admin.fetch_offsets(&group).await?;
        offsets.retain(|partition, _| partition.topic == dead_letter_topic);
        for (partition, committed) in offsets {
            let mut progress =
                PartitionProgress::decode(&committed).ok_or_else(|| unreadable(&group))?;
            for name in (1..=progress.pages).map(|page| format!("{group}:{page}")) {
                let page = admin
                    .fetch_offsets(&name)
                    .await?
                    .get(&partition)
                    .and_then(PartitionProgress::decode);
                progress.add_page(page.ok_or_else(|| unreadable(&name))?.recent);
            }
            partitions.insert(partition.partition, progress);
        }
        Ok(Self { group, topic: topic.to_owned(), partitions })
    }

    /// The state of the letter at this position of the dead-letter topic.
    pub fn state(&self, partition: i32, offset: i64) -> LetterState<'_> {
        let Some(progress) = self.partitions.get(&partition) else { return LetterState::Pending };
        match progress.exceptions().find(|(_, it)| it.end_around(offset).is_some()) {
            Some((destination, _)) if destination == SKIPPED => LetterState::Skipped,
            Some((destination, _)) => LetterState::Sent(destination),
            None if offset < progress.first_pending => LetterState::Sent(&self.topic),
            None => LetterState::Pending,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(super) fn first_pending(&self, partition: i32) -> i64 {
        self.partitions.get(&partition).map_or(0, |it| it.first_pending)
    }

    /// The offset from which all letters are pending.
    pub(super) fn end(&self, partition: i32) -> i64 {
        let exceptions =
            self.partitions.get(&partition).into_iter().flat_map(PartitionProgress::exceptions);
        exceptions.map(|(_, it)| it.end()).fold(self.first_pending(partition), i64::max)
    }

    /// Counts the pending offsets below `end`.
    pub(super) fn pending_before(&self, partition: i32, end: i64) -> i64 {
        let mut done = Ranges::default();
        done.insert(0..self.first_pending(partition));
        for (_, ranges) in
            self.partitions.get(&partition).into_iter().flat_map(PartitionProgress::exceptions)
        {
            done.extend(ranges);
        }
        end - done.count_below(end)
    }

    /// Names the topic whose letters are about to be observed.
    pub(super) fn set_topic_id(&mut self, partition: i32, topic_id: wire::Uuid) {
        let progress = self.partitions.entry(partition).or_default();
        if progress.topic_id != topic_id.to_string() {
            progress.topic_id = topic_id.to_string();
            progress.leader_epoch = 0;
            progress.has_moved = true;
        }
    }

    /// Notes a letter that is about to be looked at. If the dead-letter topic has lost records and
    /// reused their offsets, this drops the exceptions, which would hide the new letters.
    pub(super) fn observe(
        &mut self,
        partition: i32,
        offset: i64,
        leader_epoch: i32,
        timestamp: i64,
    ) {
        let end = self.end(partition);
        let progress = self.partitions.entry(partition).or_default();
        let is_unseen = timestamp > progress.timestamp
            || (leader_epoch > progress.leader_epoch && !progress.has_moved);
        if is_unseen && (progress.first_pending..end).contains(&offset) {
            progress.clear_exceptions();
        }
        progress.leader_epoch = progress.leader_epoch.max(leader_epoch);
        progress.timestamp = progress.timestamp.max(timestamp);
    }

    /// Does the same if the lost offsets have not been reused yet.
    pub(super) fn observe_end(&mut self, partition: i32, log_end: i64) {
        if self.end(partition) > log_end {
            let progress = self.partitions.entry(partition).or_default();
            progress.first_pending = progress.first_pending.min(log_end);
            progress.clear_exceptions();
        }
    }

    pub(super) fn mark(&mut self, partition: i32, offsets: Range<i64>, destination: &str) {
        let recent = &mut self.partitions.entry(partition).or_default().recent;
        recent.entry(destination.to_owned()).or_default().insert(offsets);
    }

    /// Makes those of the letters pending again that went to this destination.
    pub(super) fn unmark(&mut self, partition: i32, letters: Range<i64>, destination: &str) {
        let progress = self.partitions.entry(partition).or_default();
        let mut implied = Ranges::default();
        implied.insert(letters.start..progress.first_pending);
        if !implied.is_empty() {
            progress.exceptions().for_each(|(_, ranges)| implied.subtract(ranges));
        }
        progress.first_pending = progress.first_pending.min(letters.start);
        // The pages are written anew.
        progress.pages = 0;
        let paged = std::mem::take(&mut progress.paged);
        for (destination, ranges) in paged.into_iter().chain([(self.topic.clone(), implied)]) {
            progress.recent.entry(destination).or_default().extend(&ranges);
        }
        if let Some(sent) = progress.recent.get_mut(destination) {
            sent.remove(letters);
        }
    }

    /// All receipts, with their partition of the dead-letter topic.
    pub(super) fn receipts(&self) -> Vec<(i32, Receipt)> {
        let partitions = self.partitions.iter();
        partitions
            .flat_map(|(index, progress)| progress.receipts.iter().map(|it| (*index, it.clone())))
            .collect()
    }

    pub(super) fn add_receipt(&mut self, partition: i32, new: Receipt) {
        let receipts = &mut self.partitions.entry(partition).or_default().receipts;
        match receipts.last_mut() {
            Some(last) if last.started_ms == new.started_ms && last.can_extend(&new) => {
                last.extend(new);
            }
            _ => receipts.push(new),
        }
    }

    pub(super) fn drop_receipt(&mut self, partition: i32, receipt: &Receipt) {
        self.partitions.entry(partition).or_default().receipts.retain(|it| it != receipt);
    }

    /// Stores a partition's progress.
    pub(super) async fn store(
        &mut self,
        lock: &GroupLock,
        partition: &TopicPartition,
        log_start: i64,
    ) -> Result<(), Error> {
        let progress = self.partitions.entry(partition.partition).or_default();
        progress.compact(&self.topic, log_start);
        receipts::trim(&mut progress.receipts);
        Ok(lock.commit(&[(partition.clone(), progress.encode())].into()).await?)
    }

    /// Moves a long list of exceptions to new pages, so that those of the next step fit.
    pub(super) async fn make_room(
        &mut self,
        admin: &Admin,
        partition: &TopicPartition,
    ) -> Result<(), Error> {
        let progress = self.partitions.entry(partition.partition).or_default();
        while let Some(recent) = progress.take_page() {
            let page = PartitionProgress {
                first_pending: progress.first_pending,
                topic_id: progress.topic_id.clone(),
                recent,
                ..PartitionProgress::default()
            };
            let group = format!("{}:{}", self.group, progress.pages + 1);
            let offsets = [(partition.clone(), page.encode())].into();
            admin.commit_non_expiring_offsets(&group, &offsets).await?;
            progress.pages += 1;
            progress.add_page(page.recent);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_letters_of_a_lost_run_become_pending_and_all_pages_fit() {
        let mut progress =
            Progress { group: String::new(), topic: "jobs".into(), partitions: BTreeMap::new() };
        let destination = |offset: i64| ["jobs", "retries", SKIPPED][(offset % 7 % 3) as usize];
        let store = |progress: &mut Progress| {
            let stored = progress.partitions.get_mut(&0).unwrap();
            while let Some(recent) = stored.take_page() {
                let page = PartitionProgress { recent, ..PartitionProgress::default() };
                assert!(page.encode().metadata.len() < 4000);
                stored.add_page(page.recent);
            }
            stored.compact("jobs", 0);
        };
        (0..9000).for_each(|offset| progress.mark(0, offset..offset + 1, destination(offset)));
        store(&mut progress);
        progress.unmark(0, 70..700, "jobs");
        store(&mut progress);
        for offset in 0..9000 {
            let expected = match destination(offset) {
                "jobs" if (70..700).contains(&offset) => LetterState::Pending,
                SKIPPED => LetterState::Skipped,
                topic => LetterState::Sent(topic),
            };
            assert_eq!(progress.state(0, offset), expected, "{offset}");
        }
    }

    #[test]
    fn a_letter_that_reuses_the_offset_of_a_sent_one_is_pending() {
        let mut progress =
            Progress { group: String::new(), topic: "jobs".into(), partitions: BTreeMap::new() };
        progress.observe(0, 5, 2, 100);
        progress.mark(0, 5..6, "jobs");
        let stored = progress.partitions[&0].encode();
        for (offset, epoch, state) in [
            (5, 2, LetterState::Sent("jobs")),
            (6, 3, LetterState::Sent("jobs")),
            (4, 3, LetterState::Pending),
        ] {
            progress.partitions.insert(0, PartitionProgress::decode(&stored).unwrap());
            progress.observe(0, offset, epoch, 100);
            assert_eq!(progress.state(0, 5), state);
        }
        progress.partitions.insert(0, PartitionProgress::decode(&stored).unwrap());
        progress.set_topic_id(0, wire::Uuid([1; 16]));
        progress.observe(0, 4, 3, 100);
        assert_eq!(progress.pending_before(0, 8), 7, "a mirror's epochs show no loss");
        progress.observe(0, 5, 3, 101);
        assert_eq!(progress.state(0, 5), LetterState::Pending, "its timestamps do");
        progress.partitions.insert(0, PartitionProgress::decode(&stored).unwrap());
        progress.observe_end(0, 5);
        assert_eq!(progress.state(0, 5), LetterState::Pending);
    }
}
