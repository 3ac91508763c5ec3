//! A member of a share group (KIP-932).
//!
//! It fetches from one broker at a time and never prefetches, so it holds only the locks of records that the caller
//! has seen. There is no background task: heartbeats are sent during calls.

mod cache;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use wire::share_acknowledge::request as ack;
use wire::share_fetch::request as fetch;
use wire::share_fetch::response::AcquiredRecords;
use wire::{
    ErrorCode, ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse,
    ShareGroupHeartbeatRequest, Str, Tag, TaggedFields, Uuid,
};

use self::cache::BatchCache;
use crate::consumer::decode_batches;
use crate::{Cluster, ConsumedRecord, Error, TopicPartition};

/// The epoch that leaves a group or closes a session.
const FINAL_EPOCH: i32 = -1;
const MAX_BYTES: i32 = 16 << 20;
/// How long a member stays with a broker that has records, so that its acknowledgements travel with
/// its fetches.
const TURN: Duration = Duration::from_millis(100);

type PartitionKey = (Uuid, i32);
/// The last offset and the type of each acknowledgement, by partition and first offset.
type Acks = BTreeMap<PartitionKey, BTreeMap<i64, (i64, Ack)>>;

/// The result of processing a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ack {
    /// There is no record at the offset.
    Gap = 0,
    /// The record was processed successfully.
    Accept = 1,
    /// The record should be redelivered.
    Release = 2,
    /// The record cannot be processed.
    Reject = 3,
    /// The record's lock should be extended.
    Renew = 4,
}

/// Options for a share consumer.
#[derive(Clone, Debug)]
pub struct ShareOptions {
    /// The group id.
    pub group: String,
    /// The subscription.
    pub topics: Vec<String>,
    /// The maximum number of records per poll.
    pub max_records: i32,
    /// Whether `max_records` is a hard limit. Otherwise the broker may exceed it to finish a batch.
    pub strict_max_records: bool,
    /// How long a poll waits for records.
    pub max_wait: Duration,
}

impl ShareOptions {
    fn takes_single_records(&self) -> bool {
        self.strict_max_records && self.max_records == 1
    }

    /// Creates options with the defaults of Kafka's Java client.
    pub fn new(group: impl Into<String>, topics: Vec<String>) -> Self {
        Self {
            group: group.into(),
            topics,
            max_records: 500,
            strict_max_records: false,
            max_wait: Duration::from_millis(500),
        }
    }
}

/// The records that one poll acquired in a partition.
#[derive(Clone, Debug)]
pub struct Delivery {
    pub partition: TopicPartition,
    /// The locked offsets.
    pub ranges: Vec<AcquiredRecords>,
    /// How long the locks last.
    pub lock_duration: Duration,
    broker: i32,
    topic_id: Uuid,
    batches: Bytes,
}

#[derive(Debug, Default)]
pub struct PollResult {
    /// The acquired records.
    pub deliveries: Vec<Delivery>,
    /// Set if some acknowledgements that the poll sent were not confirmed.
    pub ack_error: Option<Error>,
}

#[derive(Default)]
struct Session {
    epoch: i32,
    partitions: BTreeSet<PartitionKey>,
    acks: Acks,
}

/// Acquires and acknowledges records.
pub struct ShareConsumer {
    cluster: Cluster,
    /// The consumer's options. Changes apply to the next poll.
    pub options: ShareOptions,
    member_id: Str,
    member_epoch: i32,
    next_heartbeat_at: Duration,
    assignment: BTreeSet<PartitionKey>,
    sessions: BTreeMap<i32, Session>,
    /// Selects the broker to fetch from.
    turn: usize,
    turn_ends_at: Duration,
    empty_polls: usize,
    cache: BatchCache,
    /// The tagged fields of the requests that close its sessions.
    closing_fields: TaggedFields,
}

impl ShareConsumer {
    /// Creates a member, which joins on its first poll.
    pub fn new(cluster: Cluster, options: ShareOptions) -> Self {
        let random = || u128::from(cluster.world().rng.next_u64("share-member"));
        let member_id = Str::from(Uuid((random() << 64 | random()).to_be_bytes()).to_string());
        Self {
            // Members that start together must not all ask the same broker.
            turn: usize::from(random() as u16),
            cluster,
            options,
            member_id,
            member_epoch: 0,
            next_heartbeat_at: Duration::ZERO,
            assignment: BTreeSet::new(),
            sessions: BTreeMap::new(),
            turn_ends_at: Duration::ZERO,
            empty_polls: 0,
            cache: BatchCache::default(),
            closing_fields: TaggedFields::EMPTY,
        }
    }

    /// Sends the queued acknowledgements, and fetches from the next broker. Does not retry: after an error, the
    /// acknowledgements are unconfirmed.
    pub async fn poll(&mut self) -> Result<PollResult, Error> {
        let result = self.poll_next_broker().await;
        if result.is_err() {
            self.cluster.invalidate_cache();
            self.turn_ends_at = Duration::ZERO;
        }
        result
    }

    /// Decodes the acquired records, each with its delivery count. Acknowledges offsets without a record as gaps.
    pub fn records(&mut self, delivery: &Delivery) -> Result<Vec<(ConsumedRecord, i16)>, Error> {
        let (mut decoded, mut acquired) = (Vec::new(), Vec::new());
        let next = decode_batches(&delivery.partition, 0, &delivery.batches, &[], &mut decoded)?;
        let mut decoded = decoded.into_iter().peekable();
        for range in &delivery.ranges {
            if range.last_offset >= next {
                let reason = "the acquired records are damaged or incomplete".to_owned();
                return Err(Error::CorruptBatch {
                    partition: delivery.partition.to_string(),
                    offset: next,
                    reason,
                });
            }
            let mut expected = range.first_offset;
            while let Some(record) = decoded.next_if(|it| it.offset <= range.last_offset) {
                if record.offset >= expected {
                    self.acknowledge(delivery, expected..=record.offset - 1, Ack::Gap);
                    expected = record.offset + 1;
                    acquired.push((record, range.delivery_count));
                }
            }
            self.acknowledge(delivery, expected..=range.last_offset, Ack::Gap);
        }
        Ok(acquired)
    }

    /// Queues an acknowledgement for the next poll or commit.
    pub fn acknowledge(&mut self, delivery: &Delivery, offsets: RangeInclusive<i64>, kind: Ack) {
        if offsets.is_empty() {
            return;
        }
        let (first, last) = offsets.into_inner();
        let acks = &mut self.sessions.entry(delivery.broker).or_default().acks;
        let acks = acks.entry((delivery.topic_id, delivery.partition.partition)).or_default();
        match acks.range_mut(..first).next_back() {
            Some((_, previous)) if *previous == (first - 1, kind) => previous.0 = last,
            _ => _ = acks.insert(first, (last, kind)),
        }
    }

    /// Sends the queued acknowledgements and waits until they are stored. After an error, any of them may be lost.
    pub async fn commit(&mut self) -> Result<(), Error> {
        self.send_acks(false, |_, session| !session.acks.is_empty()).await
    }

    /// Commits, releases all other records, and leaves the group.
    pub async fn close(mut self) -> Result<(), Error> {
        let committed = self.commit().await;
        // A session that cannot be closed ends with its connection.
        let _ = self.send_acks(true, |_, _| true).await;
        if self.member_epoch > 0 {
            (self.member_epoch, self.next_heartbeat_at) = (FINAL_EPOCH, Duration::ZERO);
            let cluster = self.cluster.clone();
            cluster.retry(async || self.heartbeat().await).await?;
        }
        committed
    }

    /// Like [`Self::close`], for a member that cannot work. On Klamm, the records that it has not
    /// acknowledged lose no delivery attempt.
    pub async fn give_back(mut self) -> Result<(), Error> {
        self.closing_fields = TaggedFields::flag(Tag::Untried);
        self.close().await
    }

    /// Sends a heartbeat if one is due. Needed only between polls that are far apart.
    pub async fn heartbeat(&mut self) -> Result<(), Error> {
        let now = self.cluster.world().clock.tick();
        if now < self.next_heartbeat_at {
            return Ok(());
        }
        let group = &self.options.group;
        let request = ShareGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: self.member_id.clone(),
            member_epoch: self.member_epoch,
            subscribed_topic_names: Some(self.options.topics.iter().map(Str::from).collect()),
            ..Default::default()
        };
        let response = self
            .cluster
            .send_to_coordinator(group, &request, self.cluster.options().request_timeout)
            .await?;
        if let Some(ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch) =
            ErrorCode::from_number(response.error_code)
        {
            self.member_epoch = 0;
            return Ok(());
        }
        Error::check(
            response.error_code,
            || format!("group {group}"),
            response.error_message.as_ref(),
        )?;
        self.member_epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.assignment = topics
                .flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)))
                .collect();
        }
        if !self.assignment.is_empty() {
            self.next_heartbeat_at = now + millis(response.heartbeat_interval_ms);
        }
        Ok(())
    }

    async fn poll_next_broker(&mut self) -> Result<PollResult, Error> {
        self.heartbeat().await?;
        let mut leaders = self.leaders().await?;
        if leaders.is_empty() {
            let ack_error = self.commit().await.err();
            self.cluster.world().clock.sleep(self.options.max_wait).await;
            return Ok(PollResult { ack_error, ..PollResult::default() });
        }
        let wait = self.next_turn(leaders.len());
        let (broker, names) = leaders.swap_remove(self.turn % leaders.len());
        let is_separate = |id, session: &Session| {
            !session.acks.is_empty()
                && (id != broker || session.epoch == 0 || has_renewal(&session.acks))
        };
        let mut poll_result = PollResult {
            ack_error: self.send_acks(false, is_separate).await.err(),
            ..PollResult::default()
        };
        let response = self.fetch(broker, names.keys().copied().collect(), wait).await?;
        let (lock_duration, mut failure) = (millis(response.acquisition_lock_timeout_ms), None);
        for topic in response.responses {
            for it in topic.partitions {
                let acked =
                    self.check(it.acknowledge_error_code, it.acknowledge_error_message.as_ref());
                poll_result.ack_error = poll_result.ack_error.or(acked.err());
                let Some(partition) = names.get(&(topic.topic_id, it.partition_index)).cloned()
                else {
                    continue;
                };
                if let Err(error) =
                    Error::check(it.error_code, || partition.to_string(), it.error_message.as_ref())
                {
                    self.cluster.invalidate_cache();
                    failure = Some(error);
                } else if !it.acquired_records.is_empty() {
                    let mut batches = it.records.unwrap_or_default().into_bytes();
                    if self.options.takes_single_records() {
                        batches = self.cache.resolve((topic.topic_id, it.partition_index), batches);
                    }
                    poll_result.deliveries.push(Delivery {
                        partition,
                        ranges: it.acquired_records,
                        lock_duration,
                        broker,
                        topic_id: topic.topic_id,
                        batches,
                    });
                }
            }
        }
        self.empty_polls = if poll_result.deliveries.is_empty() { self.empty_polls + 1 } else { 0 };
        match failure {
            Some(error) if poll_result.deliveries.is_empty() => Err(error),
            _ => Ok(poll_result),
        }
    }

    /// Moves on to the next broker if this one's turn is over. Returns how long the fetch may wait.
    fn next_turn(&mut self, brokers: usize) -> Duration {
        let now = self.cluster.world().clock.tick();
        if self.empty_polls > 0 || now >= self.turn_ends_at {
            self.turn += 1;
            self.turn_ends_at = now + TURN;
        }
        // A broker without records must not delay the others, so a poll waits only if all others
        // were empty too.
        match self.empty_polls >= brokers || brokers == 1 {
            true => self.options.max_wait / brokers as u32,
            false => Duration::ZERO,
        }
    }

    /// Groups the assigned partitions by leader, omitting those without one.
    async fn leaders(&self) -> Result<Vec<(i32, BTreeMap<PartitionKey, TopicPartition>)>, Error> {
        let topics =
            self.cluster.topics(self.options.topics.iter().map(String::as_str).collect()).await?;
        let mut leaders: BTreeMap<i32, BTreeMap<_, _>> = BTreeMap::new();
        for &(id, index) in &self.assignment {
            let topic = topics.iter().find(|(_, topic)| topic.id == id);
            match topic
                .and_then(|(name, topic)| Some((name, topic.partitions.get(&index)?.leader?)))
            {
                Some((name, leader)) => {
                    leaders
                        .entry(leader)
                        .or_default()
                        .insert((id, index), TopicPartition::new(name, index));
                }
                None => self.cluster.invalidate_cache(),
            }
        }
        Ok(leaders.into_iter().collect())
    }

    async fn fetch(
        &mut self,
        broker: i32,
        assigned: BTreeSet<PartitionKey>,
        wait: Duration,
    ) -> Result<ShareFetchResponse, Error> {
        // After an error or a cancellation, the next fetch opens a new session.
        let Session { epoch, partitions, mut acks } =
            std::mem::take(self.sessions.entry(broker).or_default());
        for added in assigned.difference(&partitions) {
            acks.entry(*added).or_default();
        }
        let known: BTreeSet<_> = partitions.iter().chain(acks.keys()).copied().collect();
        let forgotten =
            by_topic(known.difference(&assigned).map(|key| (*key, ())), |index, ()| index);
        let topics = by_topic(acks, |partition_index, acks| {
            let batches = acks.into_iter().map(|(first_offset, (last_offset, kind))| {
                fetch::AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types: vec![kind as i8],
                    ..Default::default()
                }
            });
            fetch::FetchPartition {
                partition_index,
                acknowledgement_batches: batches.collect(),
                ..Default::default()
            }
        });
        let request = ShareFetchRequest {
            group_id: Some(Str::from(&self.options.group)),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: epoch,
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: 1,
            unknown: if self.options.takes_single_records() {
                self.cache.offer()
            } else {
                TaggedFields::EMPTY
            },
            max_bytes: MAX_BYTES,
            max_records: self.options.max_records,
            batch_size: self.options.max_records,
            share_acquire_mode: self.options.strict_max_records.into(),
            topics: topics
                .map(|(topic_id, partitions)| fetch::FetchTopic {
                    topic_id,
                    partitions,
                    ..Default::default()
                })
                .collect(),
            forgotten_topics_data: forgotten
                .map(|(topic_id, partitions)| fetch::ForgottenTopic {
                    topic_id,
                    partitions,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        };
        let timeout = self.cluster.options().request_timeout.saturating_add(wait);
        let response = self.cluster.broker(broker).await?.send(&request, timeout).await?;
        self.check(response.error_code, response.error_message.as_ref())?;
        self.resume(broker, epoch, assigned);
        Ok(response)
    }

    /// Sends a ShareAcknowledge in each selected session, and returns the first error.
    async fn send_acks(
        &mut self,
        closes: bool,
        is_selected: impl Fn(i32, &Session) -> bool,
    ) -> Result<(), Error> {
        let selected: Vec<_> =
            self.sessions.extract_if(.., |id, session| is_selected(*id, session)).collect();
        let mut result = Ok(());
        for (broker, mut session) in selected {
            if closes {
                session.epoch = FINAL_EPOCH;
            }
            result = result.and(self.send_session_acks(broker, session).await);
        }
        result
    }

    async fn send_session_acks(&mut self, broker: i32, session: Session) -> Result<(), Error> {
        let is_renew_ack = has_renewal(&session.acks);
        let topics = by_topic(session.acks, |partition_index, acks| {
            let batches = acks.into_iter().map(|(first_offset, (last_offset, kind))| {
                ack::AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types: vec![kind as i8],
                    ..Default::default()
                }
            });
            ack::AcknowledgePartition {
                partition_index,
                acknowledgement_batches: batches.collect(),
                ..Default::default()
            }
        });
        let request = ShareAcknowledgeRequest {
            group_id: Some(Str::from(&self.options.group)),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: session.epoch,
            is_renew_ack,
            topics: topics
                .map(|(topic_id, partitions)| ack::AcknowledgeTopic {
                    topic_id,
                    partitions,
                    ..Default::default()
                })
                .collect(),
            unknown: self.closing_fields.clone(),
        };
        let response = self.cluster.send_to_broker(broker, &request).await?;
        self.check(response.error_code, response.error_message.as_ref())?;
        self.resume(broker, session.epoch, session.partitions);
        let mut results = response.responses.iter().flat_map(|topic| &topic.partitions);
        results.try_for_each(|it| self.check(it.error_code, it.error_message.as_ref()))
    }

    /// Continues a session after a successful request.
    fn resume(&mut self, broker: i32, epoch: i32, partitions: BTreeSet<PartitionKey>) {
        let epoch = epoch.checked_add(1).unwrap_or(1);
        self.sessions.insert(broker, Session { epoch, partitions, acks: Acks::new() });
    }

    fn check(&self, code: i16, message: Option<&Str>) -> Result<(), Error> {
        Error::check(code, || format!("group {}", self.options.group), message)
    }
}

fn has_renewal(acks: &Acks) -> bool {
    acks.values().flat_map(BTreeMap::values).any(|(_, kind)| *kind == Ack::Renew)
}

fn millis(ms: i32) -> Duration {
    Duration::from_millis(ms.try_into().unwrap_or(0))
}

fn by_topic<T, P>(
    items: impl IntoIterator<Item = (PartitionKey, T)>,
    convert: impl Fn(i32, T) -> P,
) -> impl Iterator<Item = (Uuid, Vec<P>)> {
    let mut topics: BTreeMap<Uuid, Vec<P>> = BTreeMap::new();
    for ((topic, index), item) in items {
        topics.entry(topic).or_default().push(convert(index, item));
    }
    topics.into_iter()
}
