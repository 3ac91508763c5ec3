//! Handles ListOffsets (API key 2): returns a partition's earliest or latest offset, or the offset
//! for a timestamp.
//!
//! Negative timestamps select special offsets, each supported from a certain version. Records that
//! exist only in remote storage are searched before the local log.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_replicas::partition::Partition;
use broker_replicas::replica_manager::ReplicaManager;
use broker_transfer::log_reader::{
    DEBUGGING_REPLICA_ID, check_follower_read, check_leader_read, is_readable_follower,
};
use client::admin::offsets::ONLY_MARKERS;
use engine::LeaderEpoch;
use futures_util::{StreamExt, stream};
use storage::{TimestampAndOffset, TimestampQuery, TimestampSearch};
use wire::list_offsets::response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use wire::{ErrorCode, ListOffsetsRequest, ListOffsetsResponse};
use world::tasks::{Pool, blocking};

use super::super::context::RequestContext;
use super::super::error_number;
use super::fan_out::run_on_owners;

/// How many partitions of one request are searched concurrently. A search in remote storage can be
/// slow.
const MAX_CONCURRENT_SEARCHES: usize = 16;

/// The offset that a request's timestamp selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OffsetSpec {
    Latest,
    Earliest,
    /// The first offset on local disk (-4, KIP-405).
    EarliestLocal,
    /// The last offset in remote storage (-5, KIP-1005).
    LatestTiered,
    /// The first offset that has not been uploaded yet (-6, KIP-1023).
    EarliestPending,
    Time(TimestampQuery),
}

impl OffsetSpec {
    /// Returns `None` if this version does not support the timestamp.
    fn from_timestamp(timestamp: i64, version: i16) -> Option<Self> {
        let (spec, since) = match timestamp {
            -1 => (Self::Latest, 0),
            -2 => (Self::Earliest, 0),
            -3 => (Self::Time(TimestampQuery::Max), 7),
            -4 => (Self::EarliestLocal, 8),
            -5 => (Self::LatestTiered, 9),
            -6 => (Self::EarliestPending, 11),
            0.. => (Self::Time(TimestampQuery::AtOrAfter(timestamp)), 0),
            _ => return None,
        };
        (version >= since).then_some(spec)
    }
}

/// The offset lookup for one partition.
#[derive(Clone, Copy)]
pub(super) struct OffsetQuery {
    pub(super) spec: OffsetSpec,
    pub(super) current_leader_epoch: i32,
    pub(super) limit: VisibleEnd,
}

/// The offset up to which the requester may see the log.
#[derive(Clone, Copy)]
pub(super) enum VisibleEnd {
    HighWatermark,
    LastStable,
    LogEnd,
    /// The end of this replica, which may be a follower.
    ReplicaEnd,
}

impl VisibleEnd {
    fn for_request(request: &ListOffsetsRequest) -> Self {
        match (request.replica_id, request.isolation_level) {
            (-1, 1) => Self::LastStable,
            (-1, _) => Self::HighWatermark,
            (DEBUGGING_REPLICA_ID, _) => Self::ReplicaEnd,
            _ => Self::LogEnd,
        }
    }
}

/// The result of a lookup on the owning shard: an offset, or a search that still has to run.
enum OffsetLookup {
    Resolved(ListedOffset),
    Search {
        id: PartitionId,
        search: Box<TimestampSearch>,
        /// The search in remote storage, if part of the log exists only there.
        remote_query: Option<broker_tier::RemoteOffsetQuery>,
        visible_end: i64,
        /// Whether `visible_end` is at least as high as any end that an earlier leader may have
        /// reported (KIP-207).
        is_end_current: bool,
        /// The timestamp to report if there is no such record.
        absent_timestamp: i64,
    },
}

/// The result for one partition. In each field, -1 means none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ListedOffset {
    pub(super) timestamp: i64,
    offset: i64,
    leader_epoch: i32,
}

impl ListedOffset {
    const NONE: Self = Self { timestamp: -1, offset: -1, leader_epoch: -1 };
}

pub(crate) async fn handle(
    ctx: RequestContext,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let state = ctx.state();
    let limit = VisibleEnd::for_request(&request);
    let mut occurrences: BTreeMap<(&str, i32), usize> = BTreeMap::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            *occurrences.entry((&topic.name, partition.partition_index)).or_default() += 1;
        }
    }
    let mut queries = Vec::new();
    let mut rejections = Vec::new();
    for topic in &request.topics {
        let metadata = state.image.topic_or_deleted(&topic.name);
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let spec = OffsetSpec::from_timestamp(partition.timestamp, ctx.version);
            let target = metadata.filter(|topic| topic.partition(index).is_some());
            let checked = match (spec, target) {
                _ if occurrences[&(topic.name.as_str(), index)] > 1 => {
                    Err(ErrorCode::InvalidRequest)
                }
                (_, None) => Err(ErrorCode::UnknownTopicOrPartition),
                (None, _) => Err(ErrorCode::UnsupportedVersion),
                (Some(spec), Some(topic)) => {
                    let current_leader_epoch = partition.current_leader_epoch;
                    let offset_query = OffsetQuery { spec, current_leader_epoch, limit };
                    queries.push((PartitionId { topic: topic.id, index }, offset_query));
                    Ok(())
                }
            };
            rejections.push(checked.err());
        }
    }
    let mut results = fetch_offsets(&ctx, queries).await.into_iter();
    let mut rejections = rejections.into_iter();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for partition in &topic.partitions {
            let result = match rejections.next().flatten() {
                Some(code) => Err(code),
                None => results.next().expect("every accepted partition has a result"),
            };
            partitions.push(describe(partition.partition_index, result, ctx.version));
        }
        let name = topic.name.clone();
        topics.push(ListOffsetsTopicResponse { name, partitions, ..Default::default() });
    }
    ListOffsetsResponse { topics, ..Default::default() }
}

/// Returns the results in the order of `queries`. Timestamp searches run with bounded concurrency.
pub(super) async fn fetch_offsets(
    ctx: &RequestContext,
    queries: Vec<(PartitionId, OffsetQuery)>,
) -> Vec<Result<ListedOffset, ErrorCode>> {
    let lookup = run_on_owners(ctx, queries, lookup_on_shard).await;
    let lookups = lookup.into_iter().map(|lookup| async move {
        match lookup {
            Some(Ok(lookup)) => complete_lookup(ctx, lookup).await,
            Some(Err(code)) => Err(code),
            None => Err(ErrorCode::NotLeaderOrFollower),
        }
    });
    stream::iter(lookups).buffered(MAX_CONCURRENT_SEARCHES).collect().await
}

/// Looks up an offset on the shard that owns the partition.
fn lookup_on_shard(
    replicas: &Rc<ReplicaManager>,
    id: PartitionId,
    offset_query: OffsetQuery,
) -> Result<OffsetLookup, ErrorCode> {
    let partition = replicas.partition(id).map_err(|error| error.code())?;
    let partition = partition.borrow();
    let on_follower =
        matches!(offset_query.limit, VisibleEnd::ReplicaEnd) && is_readable_follower(&partition);
    let check_readable = if on_follower { check_follower_read } else { check_leader_read };
    if let Some(code) = check_readable(replicas, &partition, offset_query.current_leader_epoch) {
        return Err(code);
    }
    // An earlier leader's high watermark may be ahead of this one's (KIP-207).
    let is_end_current = matches!(offset_query.limit, VisibleEnd::LogEnd | VisibleEnd::ReplicaEnd)
        || partition.role().is_watermark_current();
    let epoch = partition.leader_epoch();
    let offsets = partition.offsets();
    let visible_end = match offset_query.limit {
        VisibleEnd::HighWatermark => offsets.high_watermark,
        VisibleEnd::LastStable => offsets.last_stable,
        VisibleEnd::LogEnd | VisibleEnd::ReplicaEnd => offsets.end,
    };
    Ok(match offset_query.spec {
        OffsetSpec::Latest if !is_end_current => return Err(ErrorCode::OffsetNotAvailable),
        OffsetSpec::Latest => OffsetLookup::Resolved(ListedOffset {
            offset: visible_end,
            leader_epoch: epoch.0,
            ..ListedOffset::NONE
        }),
        OffsetSpec::Earliest => resolved_at(&partition, offsets.start),
        OffsetSpec::EarliestLocal => resolved_at(&partition, offsets.local_start),
        // As in Kafka, there is no such offset if tiering is disabled.
        OffsetSpec::LatestTiered | OffsetSpec::EarliestPending
            if partition.settings().log.tiering.is_none() =>
        {
            OffsetLookup::Resolved(ListedOffset::NONE)
        }
        OffsetSpec::LatestTiered => match partition.settings().tier {
            Some(tier) if tier.end > tier.start => resolved_at(&partition, tier.end - 1),
            Some(_) | None => OffsetLookup::Resolved(ListedOffset::NONE),
        },
        OffsetSpec::EarliestPending => {
            let end = partition.settings().tier.map_or(0, |tier| tier.end);
            resolved_at(&partition, end.max(offsets.start))
        }
        OffsetSpec::Time(query) => {
            let (start, local_start) = (offsets.start, offsets.local_start);
            let (search, tier) = partition.search_timestamp(query);
            let remote_query =
                tier.map(|tier| broker_tier::RemoteOffsetQuery { tier, query, start, local_start });
            let search = Box::new(search);
            let absent_timestamp = match query {
                TimestampQuery::From(from) if from.max(start) < visible_end => ONLY_MARKERS,
                _ => -1,
            };
            OffsetLookup::Search {
                id,
                search,
                remote_query,
                visible_end,
                is_end_current,
                absent_timestamp,
            }
        }
    })
}

/// Returns `offset` with the leader epoch that it belongs to.
fn resolved_at(partition: &Partition, offset: i64) -> OffsetLookup {
    let epoch = partition.log().epochs().epoch_of(offset);
    let LeaderEpoch(leader_epoch) = epoch.unwrap_or(partition.leader_epoch());
    OffsetLookup::Resolved(ListedOffset { offset, leader_epoch, ..ListedOffset::NONE })
}

async fn complete_lookup(
    ctx: &RequestContext,
    found: OffsetLookup,
) -> Result<ListedOffset, ErrorCode> {
    let (id, search, remote_query, visible_end, is_end_current, absent_timestamp) = match found {
        OffsetLookup::Resolved(offset) => return Ok(offset),
        OffsetLookup::Search {
            id,
            search,
            remote_query,
            visible_end,
            is_end_current,
            absent_timestamp,
        } => (id, search, remote_query, visible_end, is_end_current, absent_timestamp),
    };
    let remote_match = match remote_query {
        Some(query) => ctx.tiers().reader.search(id, query).await.map_err(|error| {
            ctx.tiers().reader.report_missing(&error);
            tracing::debug!(%error, "offset lookup by timestamp failed in remote storage");
            error.code()
        })?,
        None => None,
    };
    let is_max_timestamp = remote_query.is_some_and(|it| it.query == TimestampQuery::Max);
    let found = match remote_match {
        Some(found) if !is_max_timestamp => Some(found),
        remote_match => {
            TimestampAndOffset::latest_of(remote_match, search_local(ctx, id, *search).await?)
        }
    };
    // A record beyond the visible end counts as not found.
    match found.filter(|found| found.offset < visible_end) {
        Some(TimestampAndOffset { timestamp, offset, leader_epoch }) => {
            Ok(ListedOffset { timestamp, offset, leader_epoch })
        }
        None if is_end_current => {
            Ok(ListedOffset { timestamp: absent_timestamp, ..ListedOffset::NONE })
        }
        None => Err(ErrorCode::OffsetNotAvailable),
    }
}

async fn search_local(
    ctx: &RequestContext,
    id: PartitionId,
    search: TimestampSearch,
) -> Result<Option<TimestampAndOffset>, ErrorCode> {
    let tasks = Arc::clone(&ctx.node().world.tasks);
    blocking(&*tasks, Pool::Read, move || search.run()).await.map_err(|error| {
        if ctx.replicas().report_read_error(id, &error) {
            tracing::error!(%error, "offset lookup by timestamp failed");
        }
        error.code()
    })
}

fn describe(
    partition_index: i32,
    result: Result<ListedOffset, ErrorCode>,
    version: i16,
) -> ListOffsetsPartitionResponse {
    let error_code = error_number(match result.err() {
        // Clients before version 5 do not know this error code (KIP-207).
        Some(ErrorCode::OffsetNotAvailable) if version < 5 => ErrorCode::LeaderNotAvailable,
        code => code.unwrap_or(ErrorCode::None),
    });
    let ListedOffset { timestamp, offset, leader_epoch } = result.unwrap_or(ListedOffset::NONE);
    if version == 0 {
        // Its list could hold the start of each older segment, but clients use only the first entry.
        let old_style_offsets = if offset >= 0 { vec![offset] } else { Vec::new() };
        return ListOffsetsPartitionResponse {
            partition_index,
            error_code,
            old_style_offsets,
            ..Default::default()
        };
    }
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

    use super::{OffsetSpec, TimestampQuery, describe};

    #[test]
    fn offset_not_available_is_mapped_for_old_versions() {
        let error_code =
            |version| describe(0, Err(ErrorCode::OffsetNotAvailable), version).error_code;
        assert_eq!(error_code(4), i16::from(ErrorCode::LeaderNotAvailable));
        assert_eq!(error_code(5), i16::from(ErrorCode::OffsetNotAvailable));
    }

    #[test]
    fn special_timestamps_require_their_minimum_version() {
        for (timestamp, since, spec) in [
            (-1, 1, OffsetSpec::Latest),
            (-2, 1, OffsetSpec::Earliest),
            (-3, 7, OffsetSpec::Time(TimestampQuery::Max)),
            (-4, 8, OffsetSpec::EarliestLocal),
            (-5, 9, OffsetSpec::LatestTiered),
            (-6, 11, OffsetSpec::EarliestPending),
            (0, 1, OffsetSpec::Time(TimestampQuery::AtOrAfter(0))),
        ] {
            for version in 1..=11 {
                let expected = (version >= since).then_some(spec);
                assert_eq!(
                    OffsetSpec::from_timestamp(timestamp, version),
                    expected,
                    "{timestamp} v{version}"
                );
            }
        }
        for unknown in [-7, i64::MIN] {
            assert_eq!(OffsetSpec::from_timestamp(unknown, 11), None);
        }
    }
}
