//! Finds the record that a dead letter stands for, and recognizes several letters of one record.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{
    Admin, Cluster, ConsumedRecord, Consumer, ConsumerOptions, Isolation, TopicMetadata,
    TopicPartition,
};
use error_report::{ErrorReport, ToReport};
use wire::queue::Provenance;
use wire::{ErrorCode, Uuid};

use super::receipts::{Presence, Receipt, Written};
use crate::dead_letter::{has_copy, header, is_added};
use crate::position::find_topic;
use crate::{Error, Problem, ProblemKind};

/// The most records that are remembered as sent. Those with the lowest offsets are forgotten first.
const SENT_MAX: usize = 1_000_000;
/// After this many partitions have failed, a check of receipts reads no others. Each failure can take a timeout.
const FAILED_READS_MAX: usize = 3;

/// The position of a failed record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) offset: i64,
    pub(super) partition: i32,
    /// In a re-created topic, the offset belongs to another record. Kafka's letters have no id.
    topic_id: Option<Uuid>,
}

/// Tells a record from one that reused its offset after an unclean election or a restore.
#[derive(Clone, Copy, Debug)]
enum Identity {
    Content(u64),
    /// It was written in this leader epoch or before.
    Epoch(i32),
}

/// The topic whose records failed, or the one to which they were sent.
pub(super) struct Source {
    cluster: Cluster,
    name: String,
    /// `None` if the topic has been deleted.
    metadata: Option<TopicMetadata>,
    pub(super) provenance: Provenance,
    /// Why partitions are not read again in this run.
    unavailable: BTreeMap<i32, ErrorReport>,
    /// The last read. Dead letters often refer to neighbouring records.
    originals: Vec<ConsumedRecord>,
    sent: BTreeMap<Origin, Identity>,
}

impl Source {
    pub(super) async fn open(admin: &Admin, name: &str) -> Result<Self, Error> {
        let (metadata, provenance) = match find_topic(admin, name).await {
            // Its copies can still go to another topic.
            Err(Error::Found(Problem { kind: ProblemKind::NotFound, .. })) => {
                (None, Provenance::default())
            }
            metadata => (Some(metadata?), provenance(admin, name).await?),
        };
        Ok(Self {
            cluster: admin.cluster().clone(),
            name: name.to_owned(),
            metadata,
            provenance,
            unavailable: BTreeMap::new(),
            originals: Vec::new(),
            sent: BTreeMap::new(),
        })
    }

    /// Whether this is the topic with that id, or a copy of it.
    fn has_id(&self, id: Uuid) -> bool {
        self.metadata.as_ref().is_some_and(|it| it.id == id)
            || (id == self.provenance.source_id && !id.is_zero())
    }

    /// Whether this is the receipt's destination under a new name.
    pub(super) fn was_renamed_since(&self, receipt: &Receipt) -> bool {
        self.has_id(receipt.topic_id) && self.provenance.former_names.contains(&receipt.destination)
    }

    /// Looks for the records of an earlier run. A loss in one partition counts even if another cannot be read.
    pub(super) async fn presence(&mut self, receipt: &Receipt) -> Result<Presence, Error> {
        let is_expired = receipt.is_expired(self.cluster.world().clock.wall_ms());
        // Another topic of this name may be a new copy. After a day, it is more likely a replacement.
        let is_replaced = !self.has_id(receipt.topic_id) && is_expired;
        if is_replaced {
            return Ok(Presence::Kept);
        }
        let Some(topic) = self.metadata.clone() else { return Ok(Presence::Kept) };
        let mut failure = None;
        let is_left_out =
            |index: &i32| receipt.is_partial && !receipt.last_records.contains_key(index);
        let mut uncompared: Vec<i32> =
            topic.partitions.keys().copied().filter(is_left_out).collect();
        for (index, written) in &receipt.last_records {
            let Some(partition) = topic.partitions.get(index) else { return Ok(Presence::Lost) };
            if partition.leader.is_none() {
                failure = Some(Error::new(
                    ProblemKind::Unreadable,
                    format!("partition {index} has no leader"),
                ));
                continue;
            }
            let has_given_up = self.unavailable.len() >= FAILED_READS_MAX;
            let mut failures = self.unavailable.iter();
            if let Some((_, cause)) = failures.find(|(failed, _)| has_given_up || *failed == index)
            {
                failure = Some(Error::new(ProblemKind::Unreadable, cause));
                continue;
            }
            match self.compare(*index, *written, receipt.may_be_compacted).await {
                Ok(Some(Presence::Kept)) => {}
                Ok(Some(presence)) => return Ok(presence),
                Ok(None) => uncompared.push(*index),
                Err(error) => {
                    self.unavailable.insert(*index, error.to_report());
                    failure = Some(error);
                }
            }
        }
        let is_doubtful =
            |index: &i32| receipt.infer(*index, topic.id, &self.provenance) == Presence::Doubtful;
        if self.provenance.lost_from.is_empty() {
            if !uncompared.is_empty() && !is_expired {
                failure.get_or_insert_with(|| Error::new(ProblemKind::Unreadable, "not all of them can be read, and the topic's past losses are not known without DescribeConfigs on Klamm"));
            }
        } else if uncompared.iter().any(is_doubtful) {
            return Ok(Presence::Doubtful);
        }
        failure.map_or(Ok(Presence::Kept), Err)
    }

    /// Returns `None` if the offset has been deleted or compacted, or the user lacks Read.
    async fn compare(
        &mut self,
        index: i32,
        written: Written,
        may_be_compacted: bool,
    ) -> Result<Option<Presence>, Error> {
        if self.list_offset(index, OffsetSpec::Latest).await? <= written.offset {
            return Ok(Some(Presence::Lost));
        }
        match self.fetch(index, written.offset).await {
            Ok(Some(it))
                if Written::new(it.offset, it.timestamp, it.value.as_deref()) == written =>
            {
                Ok(Some(Presence::Kept))
            }
            Ok(Some(_)) => Ok(Some(Presence::Lost)),
            Ok(None) if may_be_compacted => Ok(None),
            Ok(None) => {
                let start = self.list_offset(index, OffsetSpec::Earliest).await?;
                Ok((start <= written.offset).then_some(Presence::Lost))
            }
            Err(Error::Client(error)) if is_denied(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn list_offset(&self, index: i32, spec: OffsetSpec) -> Result<i64, Error> {
        let partitions = [TopicPartition::new(&self.name, index)].into();
        let admin = Admin::new(self.cluster.clone());
        let offsets = admin.offsets_or_end(spec, &partitions, Isolation::Uncommitted).await?;
        let offset = offsets.into_values().next();
        offset.ok_or_else(|| {
            Error::new(ProblemKind::Unreadable, format!("partition {index} has no offsets"))
        })
    }

    /// Returns `None` if the record is not a dead letter of this topic.
    pub(super) fn origin(&self, letter: &ConsumedRecord) -> Option<Origin> {
        let has_same_id = header(letter, "topic.id").is_some_and(|id| self.has_id(id));
        header::<String>(letter, "topic").filter(|it| *it == self.name || has_same_id)?;
        Some(Origin {
            offset: header(letter, "offset")?,
            partition: header(letter, "partition")?,
            topic_id: header(letter, "topic.id").or(self.metadata.as_ref().map(|it| it.id)),
        })
    }

    /// The same position under this cluster's topic id, if a mirror has copied the record.
    pub(super) fn local(&self, mut origin: Origin) -> Origin {
        if origin.topic_id == Some(self.provenance.source_id)
            && self.provenance.is_copy(origin.partition, origin.offset)
        {
            origin.topic_id = self.metadata.as_ref().map(|it| it.id);
        }
        origin
    }

    /// Remembers that a letter's record is in the destination.
    pub(super) fn note_sent(&mut self, origin: Origin, letter: &ConsumedRecord) {
        if self.sent.len() >= SENT_MAX {
            self.sent.pop_first();
        }
        let identity = match has_copy(letter) {
            true => Identity::Content(digest(letter)),
            false => Identity::Epoch(leader_epoch(letter)),
        };
        self.sent.insert(self.local(origin), identity);
    }

    /// Whether another letter of the same record was sent.
    pub(super) async fn was_sent(
        &mut self,
        origin: Origin,
        letter: &ConsumedRecord,
    ) -> Result<bool, Error> {
        Ok(match self.sent.get(&self.local(origin)).copied() {
            None => false,
            Some(Identity::Content(sent)) => !has_copy(letter) || sent == digest(letter),
            Some(Identity::Epoch(sent)) if sent == leader_epoch(letter) => true,
            Some(Identity::Epoch(sent)) => {
                let epoch = sent.min(leader_epoch(letter));
                self.read(origin, letter, epoch).await?.is_some()
            }
        })
    }

    /// The record of a letter, if the topic still has it.
    pub(super) async fn original(
        &mut self,
        origin: Origin,
        letter: &ConsumedRecord,
    ) -> Result<Option<ConsumedRecord>, Error> {
        self.read(origin, letter, leader_epoch(letter)).await
    }

    /// Reads a record, unless it was written after `leader_epoch`.
    async fn read(
        &mut self,
        origin: Origin,
        letter: &ConsumedRecord,
        leader_epoch: i32,
    ) -> Result<Option<ConsumedRecord>, Error> {
        let Origin { offset, partition, topic_id } = origin;
        // Another cluster's ids and epochs mean nothing here, but a copy keeps its record's time.
        let time: Option<i64> = header(letter, "timestamp");
        let is_foreign = self.metadata.as_ref().map(|it| it.id) != topic_id;
        let is_copy = is_foreign
            && self.provenance.is_copy(partition, offset)
            && (time.is_some() || topic_id == Some(self.provenance.source_id));
        // A record that was lost here and copied back has a later epoch.
        let may_have_returned = self.provenance.is_copy(partition, offset);
        let is_original = |record: &ConsumedRecord| match time {
            Some(time) if may_have_returned && record.timestamp == time => true,
            _ if !is_copy => record.leader_epoch <= leader_epoch,
            Some(time) => record.timestamp == time,
            None => record.timestamp <= letter.timestamp,
        };
        let has_partition = |it: &TopicMetadata| {
            (is_copy || Some(it.id) == topic_id) && it.partitions.contains_key(&partition)
        };
        if offset < 0 || !self.metadata.as_ref().is_some_and(has_partition) {
            return Ok(None);
        }
        if !self.unavailable.contains_key(&partition) {
            let cause = match self.fetch(partition, offset).await {
                Err(Error::Client(error)) if error.is_retriable() => error.to_report(),
                Err(Error::Found(timeout)) if timeout.kind == ProblemKind::NotFound => {
                    timeout.to_report()
                }
                result => {
                    return Ok(result?.filter(is_original));
                }
            };
            self.unavailable.insert(partition, cause);
        }
        Err(Error::new(
            ProblemKind::Unreadable,
            self.unavailable[&partition].clone().context("cannot read its record"),
        ))
    }

    async fn fetch(
        &mut self,
        partition: i32,
        offset: i64,
    ) -> Result<Option<ConsumedRecord>, Error> {
        let find = |records: &[ConsumedRecord]| {
            let index =
                records.binary_search_by_key(&(partition, offset), |it| (it.partition, it.offset));
            index.ok().map(|index| records[index].clone())
        };
        let source = &TopicPartition::new(&self.name, partition);
        let mut consumer = consumer_at(&self.cluster, source, offset, Isolation::Uncommitted);
        let clock = &self.cluster.world().clock;
        let deadline = clock.tick() + self.cluster.options().retry_for;
        // A fetch is empty while the broker loads the record from remote storage.
        while find(&self.originals).is_none()
            && consumer.positions()[source] == offset
            && consumer.end_offset(source) != Some(offset)
        {
            if clock.tick() > deadline {
                return Err(Error::new(
                    ProblemKind::NotFound,
                    format!("timed out reading offset {offset} of {source}"),
                ));
            }
            self.originals = match consumer.poll().await {
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => return Ok(None),
                records => records?,
            };
        }
        Ok(find(&self.originals))
    }
}

/// A topic's provenance, which is empty for a user without DescribeConfigs.
pub(super) async fn provenance(admin: &Admin, topic: &str) -> Result<Provenance, Error> {
    match admin.provenance(topic).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            Ok(Provenance::default())
        }
        result => Ok(result?),
    }
}

pub(super) fn is_denied(error: &client::Error) -> bool {
    matches!(
        error.code(),
        Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed)
    )
}

fn leader_epoch(letter: &ConsumedRecord) -> i32 {
    header(letter, "leader.epoch").unwrap_or(i32::MAX)
}

fn digest(letter: &ConsumedRecord) -> u64 {
    let mut hasher = DefaultHasher::new();
    (&letter.key, &letter.value).hash(&mut hasher);
    letter.headers.iter().filter(|(name, _)| !is_added(name)).for_each(|it| it.hash(&mut hasher));
    hasher.finish()
}

pub(super) fn consumer_at(
    cluster: &Cluster,
    partition: &TopicPartition,
    offset: i64,
    isolation: Isolation,
) -> Consumer {
    let options =
        ConsumerOptions { isolation, max_wait: Duration::from_millis(100), ..Default::default() };
    let mut consumer = Consumer::new(cluster.clone(), options);
    consumer.assign(BTreeMap::from([(partition.clone(), offset)]));
    consumer
}
