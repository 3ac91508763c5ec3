//! Writes redriven records, and finds out which of them the topic refuses.

use std::collections::BTreeMap;

use client::admin::ConfigResource;
use client::partitioner::partition_for_key;
use client::{Admin, ConsumedRecord, Delivered, Producer, ProducerOptions, ProducerRecord};
use wire::ErrorCode;
use wire::record::{BatchBuilder, Codec};

use super::Options;
use super::source::provenance;
use crate::dead_letter::header;
use crate::position::find_topic;
use crate::{Error, ProblemKind};

/// Why a record was not sent.
#[derive(Clone, Debug)]
pub(super) enum SendError {
    /// The topic does not take this record.
    Refused(String),
    /// Its partition takes no records at present.
    Failed(client::Error),
}

pub(super) struct Destination {
    pub(super) topic_id: wire::Uuid,
    pub(super) loss_mark: i64,
    partitions: u32,
    /// Whether the topic may be compacted, for all that this user can know.
    pub(super) may_be_compacted: bool,
    is_compacted: bool,
    max_bytes: usize,
    plain: Producer,
    compressing: Producer,
    /// The partitions that are not tried again in this run.
    failed: BTreeMap<Option<i32>, client::Error>,
}

impl Destination {
    /// Fails if the topic is missing, read-only, or compacted without the user's consent.
    pub(super) async fn open(admin: &Admin, options: &Options) -> Result<Self, Error> {
        let name = options.destination();
        let metadata = find_topic(admin, name).await?;
        // Progress that is stored on a standby no longer follows the source's.
        for name in [name, &options.dead_letter_topic] {
            if provenance(admin, name).await?.is_read_only {
                return Err(Error::with_hint(
                    ProblemKind::Refused,
                    format!("topic {name} is a mirror's read-only copy"),
                    "redrive in the source cluster",
                ));
            }
        }
        let mut settings =
            match admin.describe_configs(&ConfigResource::Topic(name.into()), false).await {
                Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
                    // Klamm shows the cleanup policy to whoever may describe the topic. Kafka does not.
                    admin.encoding_settings(name).await.unwrap_or_default()
                }
                settings => settings?,
            };
        let [policy, max_bytes] =
            ["cleanup.policy", "max.message.bytes"].map(|key| settings.remove(key)?.value);
        let is_compacted = policy.as_ref().is_some_and(|it| it.contains("compact"));
        if is_compacted && !options.allow_compacted {
            return Err(Error::with_hint(
                ProblemKind::Refused,
                format!(
                    "topic {name} is compacted, so old records would replace newer values and bring back deleted keys"
                ),
                "send them to another topic with `klamm redrive --to`, or accept that with --allow-compacted",
            ));
        }
        let producer = |codec| {
            let delivery_timeout = admin.cluster().options().retry_for;
            let options = ProducerOptions {
                codec,
                may_create_topics: false,
                delivery_timeout,
                ..Default::default()
            };
            Producer::new(admin.cluster().clone(), options)
        };
        Ok(Self {
            topic_id: metadata.id,
            loss_mark: provenance(admin, name).await?.loss_mark,
            partitions: metadata.partitions.len().max(1) as u32,
            may_be_compacted: policy.is_none() && !options.allow_compacted,
            is_compacted,
            max_bytes: max_bytes.map_or(Ok(usize::MAX), |it| it.parse()).map_err(|_| {
                Error::new(ProblemKind::Unreadable, "max.message.bytes is not a number")
            })?,
            plain: producer(Codec::None),
            compressing: producer(Codec::Zstd),
            failed: BTreeMap::new(),
        })
    }

    /// Chooses the partition for a record that was in `former`. If partitions were added since it failed,
    /// a key that Kafka's default partitioner could have put there goes where that partitioner puts it now.
    pub(super) fn partition(&self, letter: &ConsumedRecord, former: i32, options: &Options) -> i32 {
        let former = former.unsigned_abs();
        let has_moved = |key: &[u8]| {
            let earlier =
                header::<u32>(letter, "partition.count").filter(|count| *count < self.partitions);
            earlier.is_some_and(|earlier| {
                (former + 1..=earlier).any(|count| partition_for_key(key, count) == former)
            })
        };
        let follows_key = |key: &&[u8]| {
            former >= self.partitions
                || (!options.keep_partitions
                    && (options.destination() != options.topic || has_moved(key)))
        };
        let by_key = letter
            .key
            .as_deref()
            .filter(follows_key)
            .map(|key| partition_for_key(key, self.partitions));
        by_key.unwrap_or(former % self.partitions) as i32
    }

    /// Predicts whether the topic refuses a record for its size, or for lack of a key.
    pub(super) fn preview(&self, record: &ProducerRecord) -> Result<(), SendError> {
        let fits = |codec| {
            let mut batch = BatchBuilder::new(codec);
            let headers = record.headers.iter().map(|(name, value)| (&name[..], value.as_deref()));
            batch.push_parts(0, record.key.as_deref(), record.value.as_deref(), headers);
            batch.finish().len() <= self.max_bytes
        };
        if self.is_compacted && record.key.is_none() {
            Err(SendError::Refused(format!("{} is compacted, and needs a key", record.topic)))
        } else if !fits(Codec::None) && !fits(Codec::Zstd) {
            Err(SendError::Refused(format!("it exceeds max.message.bytes of {}", record.topic)))
        } else {
            Ok(())
        }
    }

    /// Sends records, and returns the result of each.
    pub(super) async fn send(
        &mut self,
        records: &[ProducerRecord],
    ) -> Vec<Result<Delivered, SendError>> {
        let mut deliveries = Vec::new();
        for record in records {
            deliveries.push(match self.failed.get(&record.partition) {
                Some(error) => Err(error.clone()),
                None => self.plain.send(record.clone()).await,
            });
        }
        self.plain.flush().await;
        let mut results = Vec::new();
        for (record, delivery) in records.iter().zip(deliveries) {
            let result = match async { delivery?.wait().await }.await.map_err(classify) {
                // One record fails its whole batch.
                Err(SendError::Refused(_)) => self.send_alone(record).await,
                result => result,
            };
            if let Err(SendError::Failed(error)) = &result {
                self.failed.insert(record.partition, error.clone());
            }
            results.push(result);
        }
        results
    }

    async fn send_alone(&self, record: &ProducerRecord) -> Result<Delivered, SendError> {
        if let Some(error) = self.failed.get(&record.partition) {
            return Err(SendError::Failed(error.clone()));
        }
        let send = async |producer: &Producer| producer.send(record.clone()).await?.wait().await;
        let result = match send(&self.plain).await {
            Err(error) if is_too_large(&error) => send(&self.compressing).await,
            result => result,
        };
        result.map_err(classify)
    }
}

fn is_too_large(error: &client::Error) -> bool {
    matches!(error.code(), Some(ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge))
}

fn classify(error: client::Error) -> SendError {
    let is_invalid =
        matches!(error.code(), Some(ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp));
    if is_invalid || is_too_large(&error) {
        SendError::Refused(error.to_string())
    } else {
        SendError::Failed(error)
    }
}
