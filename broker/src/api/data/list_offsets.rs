//! Answers ApiKey 2, ListOffsets: where a partition begins, ends, and was at a given time.
//!
//! Negative timestamps are questions of their own, each known from some version on. What is in the bucket alone is
//! searched there, before what is on disk.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use client::admin::offsets::ONLY_MARKERS;
use engine::LeaderEpoch;
use futures_util::{StreamExt, stream};
use storage::{TimestampFound, TimestampQuery, TimestampSearch};
use wire::list_offsets::response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::{ErrorCode, ListOffsetsRequest, ListOffsetsResponse};
use world::tasks::{Pool, blocking};

use super::super::context::RequestContext;
use super::super::number;
use super::owners::ask_owners;
use crate::errors::KafkaCode;
use crate::ids::PartitionId;
use crate::log_reader::{DEBUGGING_REPLICA_ID, far_refusal, is_readable_follower, refusal};
use crate::partition::Partition;
use crate::replica_manager::ReplicaManager;
use crate::tier;

/// So many partitions of one request are searched at the same time: the bucket may take a while for each.
const SEARCHES_AT_ONCE: usize = 16;

/// What a timestamp asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Question {
    Latest,
    Earliest,
    /// The first one on local disk (-4, KIP-405).
    EarliestLocal,
    /// The last one in the bucket (-5, KIP-1005).
    LatestTiered,
    /// The first one that is yet to be copied there (-6, KIP-1023).
    EarliestPending,
    Time(TimestampQuery),
}

impl Question {
    /// `None` if this version does not know the question.
    fn read(timestamp: i64, version: i16) -> Option<Self> {
        let (question, since) = match timestamp {
            -1 => (Self::Latest, 1),
            -2 => (Self::Earliest, 1),
            -3 => (Self::Time(TimestampQuery::Max), 7),
            -4 => (Self::EarliestLocal, 8),
            -5 => (Self::LatestTiered, 9),
            -6 => (Self::EarliestPending, 11),
            0.. => (Self::Time(TimestampQuery::AtOrAfter(timestamp)), 1),
            _ => return None,
        };
        (version >= since).then_some(question)
    }
}

/// What one partition is asked.
#[derive(Clone, Copy)]
pub(super) struct Ask {
    pub(super) question: Question,
    pub(super) current_leader_epoch: i32,
    pub(super) visible: Visible,
}

/// How far the asker may see.
#[derive(Clone, Copy)]
pub(super) enum Visible {
    Watermark,
    Stable,
    End,
    /// The end of this replica, which may be a follower.
    ReplicaEnd,
}

impl Visible {
    fn of(request: &ListOffsetsRequest) -> Self {
        match (request.replica_id, request.isolation_level) {
            (-1, 1) => Self::Stable,
            (-1, _) => Self::Watermark,
            (DEBUGGING_REPLICA_ID, _) => Self::ReplicaEnd,
            _ => Self::End,
        }
    }
}

/// What the partition's owner knows, or what has to be looked up on disk.
enum Found {
    Here(Offset),
    Search {
        id: PartitionId,
        search: Box<TimestampSearch>,
        /// What is to be asked of the bucket, if some of the log is there alone.
        tiered: Option<tier::Question>,
        visible_end: i64,
        /// Whether there is nothing beyond that which the asker might have been told of (KIP-207).
        is_whole: bool,
        /// The timestamp to report if there is no such record.
        absent: i64,
    },
}

/// An answer; -1 is "none" in all three.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Offset {
    pub(super) timestamp: i64,
    offset: i64,
    leader_epoch: i32,
}

impl Offset {
    const NONE: Self = Self { timestamp: -1, offset: -1, leader_epoch: -1 };
}

pub(crate) async fn handle(
    call: RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let state = call.state();
    let visible = Visible::of(&request);
    let mut times: BTreeMap<(&str, i32), usize> = BTreeMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            *times.entry((&topic.name, partition.partition_index)).or_default() += 1;
        }
    }
    let mut asks = Vec::new();
    let mut refused = Vec::new();
    for topic in &request.topics {
        let known = state.image.topic(&topic.name);
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let question = Question::read(partition.timestamp, call.version);
            let target = known.filter(|topic| topic.partition(index).is_some());
            let checked = match (question, target) {
                _ if times[&(topic.name.as_str(), index)] > 1 => Err(ErrorCode::InvalidRequest),
                (_, None) => Err(ErrorCode::UnknownTopicOrPartition),
                (None, _) => Err(ErrorCode::UnsupportedVersion),
                (Some(question), Some(topic)) => {
                    let current_leader_epoch = partition.current_leader_epoch;
                    let ask = Ask { question, current_leader_epoch, visible };
                    asks.push((PartitionId { topic: topic.id, index }, ask));
                    Ok(())
                }
            };
            refused.push(checked.err());
        }
    }
    let mut found = look_up(&call, asks).await.into_iter();
    let mut refused = refused.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let answer = match refused.next().flatten() {
                Some(code) => Err(code),
                None => found.next().expect("what is not refused is looked up"),
            };
            partitions.push(describe(partition.partition_index, answer, call.version));
        }
        let name = topic.name.clone();
        topics.push(ListOffsetsTopicResponse { name, partitions, ..Default::default() });
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

/// The answers, in the order of `asks`. What has to be searched for is, some at a time.
pub(super) async fn look_up(
    call: &RequestContext,
    asks: Vec<(PartitionId, Ask)>,
) -> Vec<Result<Offset, ErrorCode>> {
    let found = ask_owners(call, asks, ask_here).await;
    let settled = found.into_iter().map(|found| async move {
        match found {
            Some(Ok(found)) => settle(call, found).await,
            Some(Err(code)) => Err(code),
            None => Err(ErrorCode::NotLeaderOrFollower),
        }
    });
    stream::iter(settled).buffered(SEARCHES_AT_ONCE).collect().await
}

/// Runs on the owner.
fn ask_here(replicas: &Rc<ReplicaManager>, id: PartitionId, ask: Ask) -> Result<Found, ErrorCode> {
    let partition = replicas.partition(id).map_err(|missing| missing.code())?;
    let partition = partition.borrow();
    let on_follower =
        matches!(ask.visible, Visible::ReplicaEnd) && is_readable_follower(&partition);
    let refusal = if on_follower { far_refusal } else { refusal };
    if let Some(code) = refusal(replicas, &partition, ask.current_leader_epoch) {
        return Err(code);
    }
    // The watermark of an earlier leader may be ahead of what is known here (KIP-207).
    let is_whole =
        matches!(ask.visible, Visible::End | Visible::ReplicaEnd) || partition.knows_watermark();
    let epoch = partition.leader_epoch();
    let offsets = partition.offsets();
    let visible_end = match ask.visible {
        Visible::Watermark => offsets.high_watermark,
        Visible::Stable => offsets.last_stable,
        Visible::End | Visible::ReplicaEnd => offsets.end,
    };
    Ok(match ask.question {
        Question::Latest if !is_whole => return Err(ErrorCode::OffsetNotAvailable),
        Question::Latest => {
            Found::Here(Offset { offset: visible_end, leader_epoch: epoch.0, ..Offset::NONE })
        }
        Question::Earliest => at(&partition, offsets.start),
        Question::EarliestLocal => at(&partition, offsets.local_start),
        // As Kafka tells it where nothing is there, or is to be.
        Question::LatestTiered | Question::EarliestPending
            if partition.log_config().tiering.is_none() =>
        {
            Found::Here(Offset::NONE)
        }
        Question::LatestTiered => match partition.tier() {
            Some(tier) if tier.end > tier.start => at(&partition, tier.end - 1),
            Some(_) | None => Found::Here(Offset::NONE),
        },
        Question::EarliestPending => {
            let end = partition.tier().map_or(0, |tier| tier.end);
            at(&partition, end.max(offsets.start))
        }
        Question::Time(query) => {
            let (start, local_start) = (offsets.start, offsets.local_start);
            let (search, tier) = partition.search_timestamp(query);
            let tiered = tier.map(|tier| tier::Question { tier, query, start, local_start });
            let search = Box::new(search);
            let absent = match query {
                TimestampQuery::From(from) if from.max(start) < visible_end => ONLY_MARKERS,
                _ => -1,
            };
            Found::Search { id, search, tiered, visible_end, is_whole, absent }
        }
    })
}

/// An offset, and whose epoch it is of.
fn at(partition: &Partition, offset: i64) -> Found {
    let known = partition.epochs().epoch_of(offset);
    let LeaderEpoch(leader_epoch) = known.unwrap_or(partition.leader_epoch());
    Found::Here(Offset { offset, leader_epoch, ..Offset::NONE })
}

async fn settle(call: &RequestContext, found: Found) -> Result<Offset, ErrorCode> {
    let (id, search, tiered, visible_end, is_whole, absent) = match found {
        Found::Here(offset) => return Ok(offset),
        Found::Search { id, search, tiered, visible_end, is_whole, absent } => {
            (id, search, tiered, visible_end, is_whole, absent)
        }
    };
    let in_bucket = match tiered {
        Some(question) => call.tiers().search(id, question).await.map_err(|error| {
            call.tiers().missed(&error);
            tracing::debug!(%error, "offset lookup by timestamp failed in remote storage");
            error.code()
        })?,
        None => None,
    };
    let asks_for_newest = tiered.is_some_and(|it| it.query == TimestampQuery::Max);
    let found = match in_bucket {
        Some(found) if !asks_for_newest => Some(found),
        in_bucket => TimestampFound::newer(in_bucket, search_here(call, id, *search).await?),
    };
    // What the asker may not see yet is not there.
    match found.filter(|found| found.offset < visible_end) {
        Some(TimestampFound { timestamp, offset, leader_epoch }) => {
            Ok(Offset { timestamp, offset, leader_epoch })
        }
        None if is_whole => Ok(Offset { timestamp: absent, ..Offset::NONE }),
        None => Err(ErrorCode::OffsetNotAvailable),
    }
}

async fn search_here(
    call: &RequestContext,
    id: PartitionId,
    search: TimestampSearch,
) -> Result<Option<TimestampFound>, ErrorCode> {
    let tasks = Arc::clone(&call.node().world.tasks);
    blocking(&*tasks, Pool::Read, move || search.run()).await.map_err(|error| {
        if call.replicas().read_failed(id, &error) {
            tracing::error!(%error, "offset lookup by timestamp failed");
        }
        error.code()
    })
}

fn describe(
    partition_index: i32,
    answer: Result<Offset, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let error_code = number(match answer.err() {
        // Clients of these versions do not know it (KIP-207).
        Some(ErrorCode::OffsetNotAvailable) if version < 5 => ErrorCode::LeaderNotAvailable,
        code => code.unwrap_or(ErrorCode::None),
    });
    let Offset { timestamp, offset, leader_epoch } = answer.unwrap_or(Offset::NONE);
    let leader_epoch = if version >= 4 { leader_epoch } else { -1 };
    ListOffsetsPartitionResponse {
        partition_index,
        error_code,
        timestamp,
        offset,
        leader_epoch,
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use wire::ErrorCode;

    use super::{Question, TimestampQuery, describe};

    #[test]
    fn a_client_is_told_an_error_that_its_version_knows() {
        let told = |version| describe(0, Err(ErrorCode::OffsetNotAvailable), version).error_code;
        assert_eq!(told(4), i16::from(ErrorCode::LeaderNotAvailable));
        assert_eq!(told(5), i16::from(ErrorCode::OffsetNotAvailable));
    }

    #[test]
    fn a_question_is_known_from_its_version_on() {
        for (timestamp, since, question) in [
            (-1, 1, Question::Latest),
            (-2, 1, Question::Earliest),
            (-3, 7, Question::Time(TimestampQuery::Max)),
            (-4, 8, Question::EarliestLocal),
            (-5, 9, Question::LatestTiered),
            (-6, 11, Question::EarliestPending),
            (0, 1, Question::Time(TimestampQuery::AtOrAfter(0))),
        ] {
            for version in 1..=11 {
                let expected = (version >= since).then_some(question);
                assert_eq!(Question::read(timestamp, version), expected, "{timestamp} v{version}");
            }
        }
        for unknown in [-7, i64::MIN] {
            assert_eq!(Question::read(unknown, 11), None);
        }
    }
}
