//! The contents of Klamm's [tagged fields](crate::Tag) in the share group APIs (ADR 0046). A response
//! to a client has one only if the request asked for it.

use crate::record::Header;
use crate::{DecodeError, Reader, Uuid, Writer};

/// The group setting with the topics that a queue was declared for.
pub const TOPICS_SETTING: &str = "klamm.share.topics";
/// Starts the ids of the groups that hold a redrive's progress.
pub const REDRIVE_PREFIX: &str = "klamm-redrive:";

/// Returns the dead-letter topic, if a group holds a redrive's progress.
pub fn redriven_topic(group: &str) -> Option<&str> {
    Some(group.strip_prefix(REDRIVE_PREFIX)?.split_once(':')?.0)
}

/// Whether a group holds a page of a redrive's progress. Its offsets are no positions.
pub fn is_redrive_page(group: &str) -> bool {
    group.strip_prefix(REDRIVE_PREFIX).is_some_and(|rest| rest.split(':').count() == 3)
}

/// Jobs that ended without a result or a dead letter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Losses {
    /// Their number.
    pub count: i64,
    /// When the last one was noticed, in milliseconds since the Unix epoch.
    pub last_at_ms: Option<i64>,
}

impl Losses {
    /// Adds other losses.
    pub fn add(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.last_at_ms = self.last_at_ms.max(other.last_at_ms);
    }

    fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self { count: r.i64()?, last_at_ms: Some(r.i64()?).filter(|it| *it >= 0) })
    }
}

/// How the finished jobs of a queue have ended. The encoding is also stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobTotals {
    /// Accepted by a worker.
    pub accepted: i64,
    /// Written to the dead-letter topic.
    pub dead_lettered: i64,
    /// Failed in a group without a dead-letter topic.
    pub discarded: Losses,
    /// Removed from the log before they were finished.
    pub expired: Losses,
    /// The log's end when the queue started. Compaction of earlier records is no loss. It is 0 in [`JobCounts`].
    pub history_end: i64,
    /// The same for the last reset, of which only the time is known.
    pub reset_at_ms: i64,
}

impl JobTotals {
    /// Adds other totals.
    pub fn add(&mut self, other: Self) {
        self.accepted = self.accepted.saturating_add(other.accepted);
        self.dead_lettered = self.dead_lettered.saturating_add(other.dead_lettered);
        self.discarded.add(other.discarded);
        self.expired.add(other.expired);
    }

    /// The sum of the four outcomes.
    pub fn finished(&self) -> i64 {
        let others = [self.dead_lettered, self.discarded.count, self.expired.count];
        others.into_iter().fold(self.accepted, i64::saturating_add)
    }

    /// Encodes the totals.
    pub fn write(&self, w: &mut Writer) {
        w.i64(self.accepted);
        w.i64(self.dead_lettered);
        for losses in [self.discarded, self.expired] {
            w.i64(losses.count);
            w.i64(losses.last_at_ms.unwrap_or(-1));
        }
        w.i64(self.history_end);
        w.i64(self.reset_at_ms);
    }

    /// Decodes the totals.
    pub fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            accepted: r.i64()?,
            dead_lettered: r.i64()?,
            discarded: Losses::read(r)?,
            expired: Losses::read(r)?,
            history_end: r.i64()?,
            reset_at_ms: r.i64()?,
        })
    }
}

/// The jobs of one or more share partitions, by state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct JobCounts {
    /// Due, and not taken by a worker.
    pub ready: i64,
    /// Locked by a worker.
    pub running: i64,
    /// In the backoff after an attempt.
    pub retrying: i64,
    /// Younger than the delivery delay, or behind an open transaction.
    pub delayed: i64,
    /// Due, but the queue is paused.
    pub paused: i64,
    /// Failed, and not yet in the dead-letter topic.
    pub archiving: i64,
    /// The finished jobs.
    pub totals: JobTotals,
    /// Whether ready jobs are held up because retries fill the limit of records in flight.
    pub is_held_up: bool,
    /// Whether the group has a delay, but the topic does not use `LogAppendTime`.
    pub lacks_append_time: bool,
    /// Whether a job's delay and backoffs can outlast the topic's retention or compaction lag.
    pub outlasts_retention: bool,
    /// Whether the dead-letter topic is missing, or does not take this topic's letters.
    pub has_unusable_dead_letter_topic: bool,
    /// Whether the dead-letter topic is compacted.
    pub compacts_dead_letters: bool,
}

impl JobCounts {
    /// The jobs that are not due.
    pub fn waiting(&self) -> i64 {
        self.retrying + self.delayed + self.paused
    }

    /// The jobs that are in the dead-letter topic or on their way there.
    pub fn dead(&self) -> i64 {
        self.archiving + self.totals.dead_lettered
    }

    /// Adds the jobs of another partition.
    pub fn add(&mut self, other: Self) {
        self.ready += other.ready;
        self.running += other.running;
        self.retrying += other.retrying;
        self.delayed += other.delayed;
        self.paused += other.paused;
        self.archiving += other.archiving;
        self.totals.add(other.totals);
        self.is_held_up |= other.is_held_up;
        self.lacks_append_time |= other.lacks_append_time;
        self.outlasts_retention |= other.outlasts_retention;
        self.has_unusable_dead_letter_topic |= other.has_unusable_dead_letter_topic;
        self.compacts_dead_letters |= other.compacts_dead_letters;
    }

    /// Sums partitions. The sum is unknown if one of them is, or if there is none.
    pub fn sum(partitions: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        let mut partitions = partitions.into_iter();
        let mut sum = partitions.next()??;
        for counts in partitions {
            sum.add(counts?);
        }
        Some(sum)
    }

    /// Encodes the counts.
    pub fn write(&self, w: &mut Writer) {
        for count in
            [self.ready, self.running, self.retrying, self.delayed, self.paused, self.archiving]
        {
            w.i64(count);
        }
        self.totals.write(w);
        for flag in [
            self.is_held_up,
            self.lacks_append_time,
            self.outlasts_retention,
            self.has_unusable_dead_letter_topic,
            self.compacts_dead_letters,
        ] {
            w.i8(flag.into());
        }
    }

    /// Decodes the counts.
    pub fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            ready: r.i64()?,
            running: r.i64()?,
            retrying: r.i64()?,
            delayed: r.i64()?,
            paused: r.i64()?,
            archiving: r.i64()?,
            totals: JobTotals::read(r)?,
            is_held_up: r.i8()? != 0,
            lacks_append_time: r.i8()? != 0,
            outlasts_retention: r.i8()? != 0,
            has_unusable_dead_letter_topic: r.i8()? != 0,
            compacts_dead_letters: r.i8()? != 0,
        })
    }
}

/// The other names and ids under which dead letters can refer to a topic's records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Provenance {
    /// Whether a mirror is copying the topic.
    pub is_read_only: bool,
    /// The id of the topic that it was last copied from, or zero.
    pub source_id: Uuid,
    /// The first offset that is not that topic's, by partition.
    pub copied_ends: Vec<i64>,
    /// The names that it had before it was undeleted.
    pub former_names: Vec<String>,
    /// Grows whenever a partition may have lost records. It is 0 until the first time.
    pub loss_mark: i64,
    /// The lowest offset that may have been reused after such a loss, by partition.
    pub lost_from: Vec<i64>,
}

impl Provenance {
    /// Whether the record at this position is a copy.
    pub fn is_copy(&self, partition: i32, offset: i64) -> bool {
        self.copied_ends.get(partition as usize).is_some_and(|end| offset < *end)
    }

    /// Encodes the provenance.
    ///
    /// # Panics
    /// If a name is far too long for a topic.
    pub fn write(&self, w: &mut Writer) {
        w.i8(self.is_read_only.into());
        w.uuid(self.source_id);
        w.i32(self.copied_ends.len() as i32);
        self.copied_ends.iter().for_each(|end| w.i64(*end));
        w.i32(self.former_names.len() as i32);
        for name in &self.former_names {
            w.str(false, name).expect("topic names are short");
        }
        w.i64(self.loss_mark);
        w.i32(self.lost_from.len() as i32);
        self.lost_from.iter().for_each(|offset| w.i64(*offset));
    }

    /// Decodes a provenance.
    pub fn read(r: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            is_read_only: r.i8()? != 0,
            source_id: r.uuid()?,
            copied_ends: r.array(false, size_of::<i64>(), Reader::i64)?,
            former_names: r.array(false, size_of::<i16>(), |r| Ok(r.str(false)?.to_string()))?,
            loss_mark: r.i64()?,
            lost_from: r.array(false, size_of::<i64>(), Reader::i64)?,
        })
    }
}

/// A batch that a member has kept. If a partition's response would consist of exactly this batch,
/// the broker sends only the acquired offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CachedBatch {
    partition: (Uuid, i32),
    base_offset: i64,
    /// Tells the batch from one that compaction or data loss has put in its place.
    crc: i64,
}

impl CachedBatch {
    /// The most batches that a request may list. Brokers ignore the rest.
    pub const MAX: usize = 256;

    /// Identifies the batch with this header.
    pub fn new(partition: (Uuid, i32), header: &Header) -> Self {
        Self { partition, base_offset: header.base_offset, crc: header.crc.into() }
    }

    /// Appends the batch to a list.
    pub fn write(&self, w: &mut Writer) {
        w.uuid(self.partition.0);
        w.i32(self.partition.1);
        w.i64(self.base_offset);
        w.i64(self.crc);
    }

    /// Decodes a list.
    pub fn read_all(r: &mut Reader) -> Result<Vec<Self>, DecodeError> {
        let mut batches = Vec::new();
        while r.remaining() > 0 && batches.len() < Self::MAX {
            let partition = (r.uuid()?, r.i32()?);
            batches.push(Self { partition, base_offset: r.i64()?, crc: r.i64()? });
        }
        Ok(batches)
    }
}
