//! Sends dead letters back to their topic.
//!
//! The user names the destination, so headers in the dead-letter topic cannot direct writes elsewhere. Progress is
//! committed after the records are written: an interrupted run can repeat records, but loses none.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use client::admin::{CommittedOffset, OffsetSpec};
use client::{
    Admin, Cluster, ConsumedRecord, Consumer, ConsumerOptions, Isolation, Producer,
    ProducerOptions, ProducerRecord, TopicPartition,
};
use wire::ErrorCode;

use crate::Error;
use crate::position::partitions;

const HEADER_PREFIX: &[u8] = b"__dlq.errors.";

/// What to send back.
#[derive(Clone, Debug)]
pub struct Options {
    /// The topic that holds the dead letters.
    pub dead_letter_topic: String,
    /// The topic whose dead letters are sent back.
    pub topic: String,
    /// The most records to send.
    pub count: Option<usize>,
    /// Whether to skip dead letters that have no content and whose original has been deleted.
    pub skip_missing: bool,
    /// Whether to count the records without sending them.
    pub dry_run: bool,
}

/// What a run has done.
#[derive(Debug, Default, serde::Serialize)]
pub struct Summary {
    /// The records that were sent.
    pub sent: usize,
    /// Dead letters that were skipped because their content is gone.
    pub missing: usize,
    /// Records that are not dead letters of the topic.
    pub unrelated: usize,
    /// Whether the progress could not be stored, so that the next run repeats records.
    #[serde(skip)]
    pub may_repeat: bool,
}

/// Runs a redrive. `summary` is updated even if it fails.
pub async fn run(cluster: Cluster, options: &Options, summary: &mut Summary) -> Result<(), Error> {
    if options.topic == options.dead_letter_topic {
        return Err(Error::invalid("the two topics must differ"));
    }
    let delivery_timeout = cluster.options().retry_for;
    let producing =
        ProducerOptions { may_create_topics: false, delivery_timeout, ..Default::default() };
    let (producer, admin) = (Producer::new(cluster.clone(), producing), Admin::new(cluster));
    let group = format!("klamm-redrive:{}:{}", options.dead_letter_topic, options.topic);
    Box::pin(Redrive { options, admin, producer, group, originals: Vec::new(), summary }.run())
        .await
}

struct Redrive<'a> {
    options: &'a Options,
    admin: Admin,
    producer: Producer,
    group: String,
    /// The last read of the source topic. Dead letters often refer to neighbouring records.
    originals: Vec<ConsumedRecord>,
    summary: &'a mut Summary,
}

impl Redrive<'_> {
    /// Stops at the current end, so records that fail again are left for the next run.
    async fn run(mut self) -> Result<(), Error> {
        let dlq_partitions = partitions(&self.admin, &self.options.dead_letter_topic, &[]).await?;
        partitions(&self.admin, &self.options.topic, &[]).await?;
        let mut committed = self.admin.fetch_offsets(&self.group).await?;
        let starts = self
            .admin
            .offsets_or_end(OffsetSpec::Earliest, &dlq_partitions, Isolation::Committed)
            .await?;
        for (partition, &offset) in &starts {
            let start = CommittedOffset { offset, leader_epoch: -1, metadata: String::new() };
            committed.entry(partition.clone()).or_insert(start);
        }
        if !self.options.dry_run {
            // Nothing is sent unless the progress can be stored. This also replaces offsets that an
            // older version committed with the default retention.
            self.admin.commit_non_expiring_offsets(&self.group, &committed).await?;
        }
        for (partition, end) in self
            .admin
            .offsets_or_end(OffsetSpec::Latest, &dlq_partitions, Isolation::Committed)
            .await?
        {
            let start =
                committed.get(&partition).map(|it| it.offset).max(starts.get(&partition).copied());
            let mut consumer = self.consumer(&partition, start.unwrap_or(0), Isolation::Committed);
            while consumer.positions()[&partition] < end && !self.is_done() {
                let mut letters = consumer.poll().await?;
                letters.retain(|it| it.offset < end);
                self.send_back(&partition, letters).await?;
            }
        }
        Ok(())
    }

    fn is_done(&self) -> bool {
        self.options.count == Some(self.summary.sent)
    }

    async fn send_back(
        &mut self,
        partition: &TopicPartition,
        letters: Vec<ConsumedRecord>,
    ) -> Result<(), Error> {
        let (mut deliveries, mut next, mut result) = (Vec::new(), None, Ok(()));
        for letter in letters {
            let offset = letter.offset;
            match self.restore(letter).await {
                Ok(Some(record)) if !self.options.dry_run => {
                    deliveries.push(self.producer.send(record).await?);
                }
                Ok(_) => {}
                Err(error) => {
                    result = Err(error);
                    break;
                }
            }
            next = Some(offset + 1);
            if self.is_done() {
                break;
            }
        }
        for delivery in deliveries {
            delivery.wait().await?;
        }
        if let Some(offset) = next.filter(|_| !self.options.dry_run) {
            let committed = CommittedOffset { offset, leader_epoch: -1, metadata: String::new() };
            let offsets = [(partition.clone(), committed)].into();
            let committed = self.admin.commit_non_expiring_offsets(&self.group, &offsets).await;
            self.summary.may_repeat = committed.is_err();
            committed?;
        }
        result
    }

    /// The record that a dead letter stands for, or `None` if it is skipped.
    async fn restore(
        &mut self,
        mut letter: ConsumedRecord,
    ) -> Result<Option<ProducerRecord>, Error> {
        let topic = header::<String>(&letter, "topic").filter(|it| *it == self.options.topic);
        let (Some(topic), Some(index), Some(offset)) =
            (topic, header(&letter, "partition"), header(&letter, "offset"))
        else {
            self.summary.unrelated += 1;
            return Ok(None);
        };
        let source = TopicPartition::new(&topic, index);
        let metadata = self.admin.cluster().topic(&topic, false).await?;
        let exists = metadata.partitions.contains_key(&index);
        // In a re-created topic, the offset belongs to another record. Older dead letters have no topic id.
        let is_same_topic =
            header::<wire::Uuid>(&letter, "topic.id").is_none_or(|id| id == metadata.id);
        // After an unclean election or a restore, a later leader may have reused the offset.
        let epoch = header(&letter, "leader.epoch").unwrap_or(i32::MAX);
        letter.headers.retain(|(name, _)| !name.starts_with(HEADER_PREFIX));
        let content = match (&letter.key, &letter.value, &letter.headers[..]) {
            (None, None, []) if exists && is_same_topic => {
                self.original(&source, offset).await?.filter(|it| it.leader_epoch <= epoch)
            }
            (None, None, []) => None,
            _ => Some(letter),
        };
        let Some(ConsumedRecord { key, value, headers, .. }) = content else {
            if !self.options.skip_missing {
                return Err(Error::NotFound(format!(
                    "{source} no longer has offset {offset}, and its dead letter has no copy; hint: continue with --skip-missing"
                )));
            }
            self.summary.missing += 1;
            return Ok(None);
        };
        self.summary.sent += 1;
        Ok(Some(ProducerRecord {
            topic,
            partition: exists.then_some(index),
            key,
            value,
            headers,
            timestamp: None,
        }))
    }

    async fn original(
        &mut self,
        source: &TopicPartition,
        offset: i64,
    ) -> Result<Option<ConsumedRecord>, Error> {
        let find = |records: &[ConsumedRecord]| {
            let index = records
                .binary_search_by_key(&(source.partition, offset), |it| (it.partition, it.offset));
            index.ok().map(|index| records[index].clone())
        };
        let mut consumer = self.consumer(source, offset, Isolation::Uncommitted);
        let clock = &self.admin.cluster().world().clock;
        let deadline = clock.tick() + self.admin.cluster().options().retry_for;
        // A fetch is empty while the broker loads the record from remote storage.
        while find(&self.originals).is_none()
            && consumer.positions()[source] == offset
            && consumer.end_offset(source) != Some(offset)
        {
            if clock.tick() > deadline {
                return Err(Error::NotFound(format!(
                    "timed out reading offset {offset} of {source}"
                )));
            }
            self.originals = match consumer.poll().await {
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => return Ok(None),
                records => records?,
            };
        }
        Ok(find(&self.originals))
    }

    fn consumer(&self, partition: &TopicPartition, offset: i64, isolation: Isolation) -> Consumer {
        let options = ConsumerOptions {
            isolation,
            max_wait: Duration::from_millis(100),
            ..Default::default()
        };
        let mut consumer = Consumer::new(self.admin.cluster().clone(), options);
        consumer.assign(BTreeMap::from([(partition.clone(), offset)]));
        consumer
    }
}

/// Returns the value of the header `__dlq.errors.FIELD`.
pub fn header<T: FromStr>(letter: &ConsumedRecord, field: &str) -> Option<T> {
    let (_, value) = letter
        .headers
        .iter()
        .rfind(|(name, _)| name.strip_prefix(HEADER_PREFIX) == Some(field.as_bytes()))?;
    str::from_utf8(value.as_ref()?).ok()?.parse().ok()
}
