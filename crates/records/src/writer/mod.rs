//! Writes records to one topic, for commands, forms and the HTTP API.
//!
//! A [`Writer`] encodes and places each record, and warns of what the topic will do with it. A [`Load`]
//! sends many, and knows which of them were stored.

mod load;
mod partitioning;
mod rules;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use client::partitioner::Partitioner;
use client::{Admin, Producer, ProducerRecord, TopicMetadata};

pub use self::load::{Load, LoadFailure, Outcome, Place};
pub use self::partitioning::KeySample;
use self::rules::Rules;
use crate::codec::{self, Belonging, Encoder, Part, SchemaChoice};
use crate::{Error, ProblemKind, position, time, units};

/// A younger record is not checked against the retention, which saves most writes a request.
const FRESH_MS: i64 = 60_000;
const CACHED_ENCODERS_MAX: usize = 100;

/// The names and values of a record's headers.
pub type Headers = Vec<(Bytes, Option<Bytes>)>;

/// A record as its input has it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Draft {
    /// The key; `None` means null.
    pub key: Option<Bytes>,
    /// The value; `None` means null.
    pub value: Option<Bytes>,
    pub headers: Headers,
    /// Milliseconds since 1970; `None` means now.
    pub timestamp: Option<i64>,
    /// The partition that it names.
    pub partition: Option<i32>,
    /// The schemas with which the key and the value were decoded. They are encoded with them again.
    pub schemas: [Option<Box<SchemaReference>>; 2],
}

/// A registered schema.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SchemaReference {
    pub id: i32,
    /// The Protobuf message, unless it is the first.
    pub message: Option<String>,
}

/// How a record gets its partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Placement {
    /// It goes to the partition that it names, or else by its key.
    #[default]
    Named,
    /// It goes by its key.
    ByKey,
    /// All go to this one.
    Fixed(i32),
}

/// The choices of whoever writes.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// How a record gets its partition.
    pub placement: Placement,
    /// How keys are placed. The default is Java's.
    pub partitioner: Option<Partitioner>,
    /// Whether to compare the first records with the topic's schemas and keys. That takes several requests.
    pub inspects_topic: bool,
    /// What happens if the topic does not exist.
    pub missing_topic: MissingTopic,
}

/// What a writer does about a topic that does not exist.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MissingTopic {
    /// It fails.
    #[default]
    Refuse,
    /// It creates the topic with the first record, if the brokers allow that.
    Create,
    /// It prepares records as if the topic existed, for a dry run.
    Assume,
}

/// Something that the writer may not intend. Each kind is reported once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Warning {
    /// The topic did not exist.
    Created,
    /// A record does not go to this partition, which it names.
    Moved(i32),
    /// The topic's keys were placed by this partitioner, which is not the default.
    OtherPartitioner(Partitioner),
    /// Retention will remove a record at its next check.
    Expired {
        /// The record's timestamp.
        timestamp: i64,
        /// The topic's `retention.ms`.
        retention_ms: i64,
    },
    /// A value names no schema, although the topic has this subject.
    NotEncoded(String),
    /// A record names this schema id, and the topic has no subject to compare it with.
    UncheckedSchema(i32),
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Created => write!(f, "the topic did not exist and was created"),
            Self::Moved(partition) => write!(
                f,
                "records do not keep their partitions, starting with this one of partition {partition}"
            ),
            Self::OtherPartitioner(it) => write!(
                f,
                "the topic's keys were placed by the {} partitioner, and Java's puts most of them into other partitions",
                it.name()
            ),
            Self::Expired { timestamp, retention_ms } => write!(
                f,
                "records such as this one of {} are older than the topic's retention.ms of {}, and may be deleted within minutes",
                time::show(*timestamp),
                units::show_setting("retention.ms", &retention_ms.to_string())
            ),
            Self::UncheckedSchema(id) => write!(
                f,
                "records are encoded with this cluster's schema {id}, which is wrong if they come from another cluster"
            ),
            Self::NotEncoded(subject) => write!(
                f,
                "values are not encoded, so consumers that expect the schemas of {subject} will fail"
            ),
        }
    }
}

/// Prepares the records of one topic.
pub struct Writer {
    admin: Admin,
    topic: String,
    /// `None` until the topic is created.
    metadata: Option<TopicMetadata>,
    options: Options,
    encoder: Encoder,
    /// For keys and for values that name their own schema.
    own_encoders: [BTreeMap<SchemaReference, Encoder>; 2],
    rules: Option<Rules>,
    key_sample: Option<KeySample>,
    has_checked_subject: bool,
    warnings: Vec<Warning>,
    reported_warnings: usize,
}

impl Writer {
    /// Looks up the topic.
    pub async fn open(admin: &Admin, topic: &str, options: Options) -> Result<Self, Error> {
        let metadata = match position::find_topic(admin, topic).await {
            Err(Error::Found(problem))
                if problem.kind == ProblemKind::NotFound
                    && options.missing_topic != MissingTopic::Refuse =>
            {
                None
            }
            metadata => Some(metadata?),
        };
        Ok(Self {
            admin: admin.clone(),
            topic: topic.to_owned(),
            metadata,
            options,
            encoder: Encoder::default(),
            own_encoders: Default::default(),
            rules: None,
            key_sample: None,
            has_checked_subject: !options.inspects_topic,
            warnings: Vec::new(),
            reported_warnings: 0,
        })
    }

    /// Sets the schemas of the records that follow.
    pub fn set_encoder(&mut self, encoder: Encoder) {
        self.encoder = encoder;
    }

    pub fn encoder(&self) -> &Encoder {
        &self.encoder
    }

    /// Returns a handle for this writer's records, of which one does not fail because another is invalid.
    pub fn producer(&self, producer: &Producer) -> Producer {
        let handle = match &self.metadata {
            Some(metadata) => producer.for_request(&self.topic, metadata.clone()),
            None => producer.clone(),
        };
        handle.with_partitioner(self.options.partitioner.unwrap_or_default())
    }

    /// The time that a record without a timestamp would get.
    pub fn now_ms(&self) -> i64 {
        self.admin.cluster().world().clock.wall_ms()
    }

    /// Returns the warnings since the last call.
    pub fn new_warnings(&mut self) -> &[Warning] {
        let start = std::mem::replace(&mut self.reported_warnings, self.warnings.len());
        &self.warnings[start..]
    }

    /// The topic's `max.message.bytes`, if the user may see it.
    pub async fn message_bytes_max(&mut self) -> Option<usize> {
        self.metadata.as_ref()?;
        self.rules().await.message_bytes_max
    }

    /// Encodes a record and checks it against the topic.
    pub async fn prepare(&mut self, draft: Draft) -> Result<ProducerRecord, Error> {
        let Draft { key, value, headers, timestamp, partition: named, schemas } = draft;
        let partition = match self.options.placement {
            Placement::Named => named,
            Placement::ByKey => None,
            Placement::Fixed(partition) => Some(partition),
        };
        let mut record =
            ProducerRecord { topic: self.topic.clone(), partition, key, value, headers, timestamp };
        self.encoder.encode(&mut record)?;
        for (part, reference) in Part::ALL.into_iter().zip(schemas) {
            if let Some(reference) = reference
                && !self.encoder.encodes(part)
            {
                Box::pin(self.encode_again(&mut record, part, *reference)).await?;
            }
        }
        if self.metadata.is_none() {
            if self.options.missing_topic == MissingTopic::Assume {
                self.warn(Warning::Created);
                return Ok(record);
            }
            Box::pin(self.create_topic()).await?;
        }
        self.check_partition(&record, named).await?;
        self.check_age(&record).await;
        if !self.has_checked_subject && record.value.is_some() {
            Box::pin(self.check_subject(&record)).await;
        }
        Ok(record)
    }

    fn warn(&mut self, warning: Warning) {
        if self
            .warnings
            .iter()
            .all(|it| std::mem::discriminant(it) != std::mem::discriminant(&warning))
        {
            self.warnings.push(warning);
        }
    }

    async fn create_topic(&mut self) -> Result<(), Error> {
        let cluster = self.admin.cluster();
        self.metadata = Some(cluster.retry(async || cluster.topic(&self.topic, true).await).await?);
        self.warn(Warning::Created);
        Ok(())
    }

    async fn rules(&mut self) -> &Rules {
        if self.rules.is_none() {
            self.rules = Some(Box::pin(Rules::read(&self.admin, &self.topic)).await);
        }
        self.rules.as_ref().expect("they were just read")
    }

    async fn encode_again(
        &mut self,
        record: &mut ProducerRecord,
        part: Part,
        reference: SchemaReference,
    ) -> Result<(), Error> {
        if !self.own_encoders[part as usize].contains_key(&reference) {
            match codec::belonging(&self.admin, &self.topic, part, reference.id).await? {
                Belonging::Known => {}
                Belonging::Unknown => self.warn(Warning::UncheckedSchema(reference.id)),
                Belonging::Foreign(subject) => {
                    return Err(Error::with_hint(
                        ProblemKind::Refused,
                        format_args!(
                            "the {} names schema {}, which is not a version of {subject} in this cluster",
                            part.name(),
                            reference.id
                        ),
                        "encode it with the topic's own schema, as with --encode or --encode-key",
                    ));
                }
            }
            let choices =
                Part::ALL.map(|it| (it == part).then_some(SchemaChoice::Id(reference.id)));
            let messages = Part::ALL.map(|_| reference.message.clone());
            let encoder = Encoder::new(&self.admin, &self.topic, choices, messages).await?;
            let encoders = &mut self.own_encoders[part as usize];
            if encoders.len() >= CACHED_ENCODERS_MAX {
                encoders.clear();
            }
            encoders.insert(reference.clone(), encoder);
        }
        self.own_encoders[part as usize][&reference].encode(record)
    }

    async fn check_partition(
        &mut self,
        record: &ProducerRecord,
        named: Option<i32>,
    ) -> Result<(), Error> {
        let metadata = self.metadata.as_ref().expect("the topic exists");
        if let Some(partition) = record.partition {
            return position::check_partitions(&self.topic, metadata, &[partition]);
        }
        let count = metadata.partitions.len().max(1) as u32;
        if self.options.partitioner.is_some() {
            return Ok(());
        }
        let by_key = record.key.as_ref().and_then(|key| Partitioner::Java.partition(key, count));
        if let Some(named) = named
            && by_key.or((count == 1).then_some(0)) != u32::try_from(named).ok()
        {
            self.warn(Warning::Moved(named));
        }
        match record.key.as_ref().zip(by_key) {
            Some((key, partition)) if count > 1 && self.options.inspects_topic => {
                self.check_key(key, partition, record.value.is_none()).await
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Compares the partition that Java's partitioner gives a key with where the topic's keys are.
    async fn check_key(
        &mut self,
        key: &[u8],
        partition: u32,
        is_tombstone: bool,
    ) -> Result<(), Error> {
        if self.key_sample.is_none() {
            self.key_sample = Some(if self.rules().await.may_read {
                Box::pin(KeySample::read(&self.admin, &self.topic)).await
            } else {
                KeySample::default()
            });
        }
        let sample = self.key_sample.as_ref().expect("it was just read");
        let foreign = sample.foreign_partitioner;
        if !is_tombstone {
            foreign.into_iter().for_each(|it| self.warn(Warning::OtherPartitioner(it)));
            return Ok(());
        }
        let (cause, remedy) = match (foreign, sample.other_partition(key, partition)) {
            (Some(other), _) => (
                Warning::OtherPartitioner(other).to_string(),
                format!("choose that partitioner, as with `--partitioner {}`", other.name()),
            ),
            (None, Some(stored)) => (
                format!(
                    "it would go to partition {partition}, and the key is in partition {stored}"
                ),
                format!("send it there, as with `--partition {stored}`"),
            ),
            (None, None) => return Ok(()),
        };
        Err(Error::with_hint(
            ProblemKind::Refused,
            format_args!("this tombstone could miss its key: {cause}"),
            format_args!("{remedy}, or choose the partitioner java to send it anyway"),
        ))
    }

    async fn check_age(&mut self, record: &ProducerRecord) {
        let Some(timestamp @ 0..) = record.timestamp else { return };
        let age_ms = self.now_ms().saturating_sub(timestamp);
        if age_ms > FRESH_MS
            && let Some(retention_ms) = self.rules().await.retention_ms.filter(|it| age_ms > *it)
        {
            self.warn(Warning::Expired { timestamp, retention_ms });
        }
    }

    async fn check_subject(&mut self, record: &ProducerRecord) {
        self.has_checked_subject = true;
        if !self.encoder.encodes(Part::Value)
            && rules::schema_id(record, Part::Value).is_none()
            && let Some(subject) = codec::expected_subject(&self.admin, &self.topic).await
        {
            self.warn(Warning::NotEncoded(subject));
        }
    }
}
