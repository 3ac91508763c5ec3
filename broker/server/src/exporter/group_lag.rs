//! Measures the lag of the groups that this broker coordinates, in the background.
//!
//! [`engine::group::Lag`] defines which records count as lag. A [`Position`] is a group's offset in
//! one partition.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::metrics::OTHERS;
use broker_base::peer::{PeerError, Purpose};
use client::admin::offsets::ONLY_MARKERS;
use client::connection::Connection;
use engine::group::{GroupProgress, GroupState, Lag, Position, ReadableRange};
use engine::{BrokerId, Offset, TopicPartition};
use futures_util::future::join_all;
use tokio::sync::Notify;
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::list_timestamps::request::{ListTimestampsPartition, ListTimestampsTopic};
use wire::{ListOffsetsRequest, ListTimestampsRequest, Str};
use world::Report;
use world::sync::lock;
use world::tasks::PeriodicYield;

use super::Exporter;
use super::lag_refresh_schedule::LagRefreshSchedule;
use super::queue_jobs::{self, QueueJobs};

/// Measurements older than this are not reported.
const AGE_MAX: Duration = Duration::from_secs(120);
/// The maximum number of committed offsets to measure. The lag of further groups is reported as
/// unknown.
const POSITIONS_MAX: usize = 100_000;
/// The maximum number of partitions in one request. The leader's shard processes all of them before
/// it serves other requests.
const PARTITIONS_PER_REQUEST: usize = 250;
/// How often to yield to the other tasks of this thread: the quorum, probes and scrapes.
const GROUPS_PER_YIELD: u32 = 16;
const POSITIONS_PER_YIELD: u32 = 500;
/// The timeout of a request to a partition leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Groups with longer names get no label of their own. Kafka allows up to 32 KiB.
const NAME_MAX: usize = 255;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The latest lag measurement, and the schedule for the next one.
pub(crate) struct GroupLagCache {
    latest: Report<Arc<GroupLag>>,
    schedule: Mutex<LagRefreshSchedule>,
    scraped: Notify,
}

impl Default for GroupLagCache {
    fn default() -> Self {
        Self { latest: Report::new(AGE_MAX), schedule: Mutex::default(), scraped: Notify::new() }
    }
}

/// One measurement of this broker's groups.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct GroupLag {
    /// The wall-clock time of the measurement. Records that were unread then may have been consumed
    /// since.
    pub(super) at_ms: i64,
    pub(super) by_state: BTreeMap<GroupState, u64>,
    /// The groups that have their own label, up to `klamm.metrics.groups.max`.
    pub(super) groups: Vec<GroupProgress>,
    /// The total number of members in all other groups.
    pub(super) other_members: Option<u64>,
    /// The lag by group and topic, up to the same limit.
    pub(super) lags: Vec<(Arc<str>, Arc<str>, Lag)>,
    /// The combined lag of all other groups and topics.
    pub(super) other_lags: Option<Lag>,
    /// The number of group and topic pairs whose lag is unknown.
    pub(super) unknown: u64,
    pub(super) jobs: QueueJobs,
}

impl GroupLagCache {
    /// Returns the latest measurement unless it is too old, and records the scrape so that
    /// measurements continue.
    pub(super) fn on_scrape(&self, now: Duration) -> Option<Arc<GroupLag>> {
        lock(&self.schedule).record_scrape(now);
        self.scraped.notify_one();
        self.latest.get(now)
    }
}

/// Refreshes the [`GroupLagCache`] while the broker is being scraped. Runs forever.
pub(crate) async fn run_lag_monitor(exporter: &Exporter) {
    let (cache, clock) = (&exporter.group_lag, &exporter.node.world.clock);
    loop {
        let due = lock(&cache.schedule).due(clock.tick());
        tokio::select! {
            biased;
            () = clock.sleep_until(due.unwrap_or_default()), if due.is_some() => {}
            () = cache.scraped.notified() => continue,
        }
        let started_at = clock.tick();
        let measurement = Arc::new(measure(exporter).await);
        let now = clock.tick();
        lock(&cache.schedule).last_refresh = Some(started_at..now);
        cache.latest.publish(measurement, now);
    }
}

async fn measure(exporter: &Exporter) -> GroupLag {
    let (mut groups, unmeasured) = collect_progress(exporter).await;
    let (state, at_ms) = (exporter.node.state(), exporter.node.now().wall_ms);
    let mut by_leader: BTreeMap<BrokerId, Vec<&Position>> = BTreeMap::new();
    let (mut group_yielder, mut position_yielder) =
        (PeriodicYield::every(GROUPS_PER_YIELD), PeriodicYield::every(POSITIONS_PER_YIELD));
    for group in &mut groups {
        group_yielder.step().await;
        group.positions.retain(|position| position.exists(&state.image));
    }
    for position in groups.iter().flat_map(|group| &group.positions) {
        position_yielder.step().await;
        let TopicPartition { topic, partition } = &position.partition;
        let leader = state.image.partition(topic, *partition).and_then(|it| it.leader);
        if let Some(leader) = leader {
            by_leader.entry(leader).or_default().push(position);
        }
    }
    let requests = by_leader
        .iter()
        .map(|(leader, positions)| LeaderOffsets::fetch(exporter, *leader, positions));
    let mut offsets = LeaderOffsets::default();
    for mut response in join_all(requests).await {
        offsets.readable.append(&mut response.readable);
        offsets.timestamps.append(&mut response.timestamps);
    }
    let mut lags = Vec::with_capacity(groups.len());
    for group in &groups {
        group_yielder.step().await;
        lags.push(group.lags(|position| offsets.lag(position)));
    }
    let max = usize::try_from(state.settings.broker.metrics_groups_max).unwrap_or(0);
    let jobs = queue_jobs::measure(exporter, &groups, max).await;
    GroupLag { at_ms, unknown: unmeasured, jobs, ..GroupLag::default() }
        .with_groups(groups, lags, max)
}

/// Returns the committed offsets of all groups, sorted by name, and the number of groups that
/// exceed [`POSITIONS_MAX`].
async fn collect_progress(exporter: &Exporter) -> (Vec<GroupProgress>, u64) {
    let mut groups = Vec::new();
    for index in 0..exporter.shards.len() {
        let shard = exporter.shards.shard(index);
        let partitions = shard.call(|shard| shard.groups.partitions()).await;
        // One call per partition, so that the shard can serve requests in between.
        for id in partitions.unwrap_or_default() {
            let chunk = shard.call(move |shard| shard.groups.progress(id)).await;
            groups.extend(chunk.unwrap_or_default());
        }
    }
    groups.retain(|it| !wire::queue::is_redrive_page(&it.group));
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    let (mut budget, mut unmeasured) = (POSITIONS_MAX, 0);
    for group in &mut groups {
        match budget.checked_sub(group.positions.len()) {
            Some(remaining) => budget = remaining,
            None => {
                group.positions = Vec::new();
                unmeasured += 1;
            }
        }
    }
    (groups, unmeasured)
}

impl GroupLag {
    /// Returns the age of the oldest unread record in milliseconds, or 0 if there is none.
    pub(super) fn age_ms(&self, lag: Lag) -> i64 {
        lag.oldest_unread_at_ms.map_or(0, |since_ms| (self.at_ms - since_ms).max(0))
    }

    /// Adds groups and their lag by topic. Those beyond `max` are combined.
    fn with_groups(
        mut self,
        groups: Vec<GroupProgress>,
        lags: Vec<Vec<(Arc<str>, Option<Lag>)>>,
        max: usize,
    ) -> Self {
        for (group, lags) in groups.into_iter().zip(lags) {
            *self.by_state.entry(group.state).or_default() += 1;
            let has_label = *group.group != *OTHERS && group.group.len() <= NAME_MAX;
            for (topic, lag) in lags {
                match lag {
                    None => self.unknown += 1,
                    Some(lag) if has_label && self.lags.len() < max => {
                        self.lags.push((Arc::clone(&group.group), topic, lag));
                    }
                    Some(lag) => self.other_lags.get_or_insert_default().add(lag),
                }
            }
            if has_label && self.groups.len() < max {
                // The positions are no longer needed.
                self.groups.push(GroupProgress { positions: Vec::new(), ..group });
            } else {
                *self.other_members.get_or_insert_default() += group.members as u64;
            }
        }
        self
    }
}

/// The offset ranges and timestamps that partition leaders have reported.
#[derive(Debug, Default)]
struct LeaderOffsets {
    readable: BTreeMap<TopicPartition, ReadableRange>,
    /// The timestamp of the first record at or after an offset, as ListTimestamps reports it.
    timestamps: BTreeMap<(TopicPartition, Offset), i64>,
}

impl LeaderOffsets {
    /// Queries one leader. After an error, returns the results so far.
    async fn fetch(exporter: &Exporter, leader: BrokerId, positions: &[&Position]) -> Self {
        let mut offsets = Self::default();
        if let Err(error) = offsets.query(exporter, leader, positions).await {
            tracing::debug!(%leader, %error, "cannot determine the lag of some groups");
        }
        offsets
    }

    async fn query(
        &mut self,
        exporter: &Exporter,
        leader: BrokerId,
        positions: &[&Position],
    ) -> Result<(), PeerError> {
        let connection = exporter.node.connect(leader, Purpose::GroupLag).await?;
        let partitions: BTreeSet<_> = positions.iter().map(|it| it.partition.clone()).collect();
        for chunk in Vec::from_iter(partitions).chunks(PARTITIONS_PER_REQUEST) {
            let starts = list_offsets(&connection, chunk, EARLIEST).await?;
            let ends = list_offsets(&connection, chunk, LATEST).await?;
            for (partition, (start, end)) in chunk.iter().zip(starts.into_iter().zip(ends)) {
                if let (Some(start), Some(end)) = (start, end) {
                    self.readable.insert(partition.clone(), ReadableRange { start, end });
                }
            }
        }
        let unread = positions.iter().filter_map(|position| {
            let from = position.first_unread_offset(*self.readable.get(&position.partition)?)?;
            Some((position.partition.clone(), from))
        });
        let unread: BTreeSet<_> = unread.collect();
        for chunk in Vec::from_iter(unread).chunks(PARTITIONS_PER_REQUEST) {
            for (key, timestamp) in chunk.iter().zip(list_timestamps(&connection, chunk).await?) {
                if let Some(timestamp) = timestamp {
                    self.timestamps.insert(key.clone(), timestamp);
                }
            }
        }
        Ok(())
    }

    fn lag(&self, position: &Position) -> Option<Lag> {
        let log = *self.readable.get(&position.partition)?;
        let Some(from) = position.first_unread_offset(log) else {
            return Some(position.lag(log, None));
        };
        Some(match *self.timestamps.get(&(position.partition.clone(), from))? {
            ONLY_MARKERS => position.lag_before_markers(log),
            at_ms => position.lag(log, (at_ms >= 0).then_some(at_ms)),
        })
    }
}

/// Returns the offset for `timestamp` in each of the sorted `partitions`, with `None` where the
/// leader returns an error.
async fn list_offsets(
    connection: &Connection,
    partitions: &[TopicPartition],
    timestamp: i64,
) -> Result<Vec<Option<Offset>>, client::Error> {
    let to_request = |partition: &TopicPartition| ListOffsetsPartition {
        partition_index: partition.partition,
        timestamp,
        ..Default::default()
    };
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|chunk| ListOffsetsTopic {
        name: Str::from(&*chunk[0].topic),
        partitions: chunk.iter().map(to_request).collect(),
        ..Default::default()
    });
    let topics = topics.collect();
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let response = connection.send(&request, REQUEST_TIMEOUT).await?;
    let result = response.topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(result.map(|result| (result.error_code == 0).then_some(result.offset)).collect())
}

/// Returns the timestamp of the first record at or after each position. It is negative if unknown,
/// and `None` where the leader returns an error.
async fn list_timestamps(
    connection: &Connection,
    positions: &[(TopicPartition, Offset)],
) -> Result<Vec<Option<i64>>, client::Error> {
    let to_request = |(partition, offset): &(TopicPartition, Offset)| ListTimestampsPartition {
        index: partition.partition,
        offset: *offset,
        ..Default::default()
    };
    let topics =
        positions.chunk_by(|a, b| a.0.topic == b.0.topic).map(|chunk| ListTimestampsTopic {
            name: Str::from(&*chunk[0].0.topic),
            partitions: chunk.iter().map(to_request).collect(),
            ..Default::default()
        });
    let request = ListTimestampsRequest { topics: topics.collect(), ..Default::default() };
    let response = connection.send(&request, REQUEST_TIMEOUT).await?;
    let result = response.topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(result.map(|result| (result.error_code == 0).then_some(result.timestamp)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_beyond_the_label_limit_are_combined() {
        let group = |name: &str, members| GroupProgress {
            group: name.into(),
            kind: engine::group::GroupType::Classic,
            state: GroupState::Stable,
            members,
            committed_at_ms: None,
            positions: Vec::new(),
        };
        let lag =
            |records, since| Lag { records, missed_records: 0, oldest_unread_at_ms: Some(since) };
        let topic = |name: &str, lag: Option<Lag>| (Arc::<str>::from(name), lag);
        let groups = vec![group("a", 1), group("b", 2), group("c", 3), group(&"x".repeat(300), 4)];
        let lags = vec![
            vec![topic("t", Some(lag(1, 50))), topic("u", None)],
            vec![topic("t", Some(lag(2, 40))), topic("u", Some(lag(4, 30)))],
            vec![topic("t", Some(lag(8, 20)))],
            vec![],
        ];
        let measurement = GroupLag::default().with_groups(groups, lags, 2);
        let expected = GroupLag {
            by_state: BTreeMap::from([(GroupState::Stable, 4)]),
            groups: vec![group("a", 1), group("b", 2)],
            other_members: Some(7),
            lags: vec![("a".into(), "t".into(), lag(1, 50)), ("b".into(), "t".into(), lag(2, 40))],
            other_lags: Some(lag(12, 20)),
            unknown: 1,
            ..GroupLag::default()
        };
        assert_eq!(measurement, expected);
    }

    #[test]
    fn record_age_is_relative_to_the_measurement_time() {
        let measurement = GroupLag { at_ms: 1000, ..GroupLag::default() };
        let age_ms =
            |since| measurement.age_ms(Lag { oldest_unread_at_ms: since, ..Lag::default() });
        assert_eq!((age_ms(Some(400)), age_ms(Some(1001)), age_ms(None)), (600, 0, 0));
    }

    #[test]
    fn stale_measurement_is_not_reported() {
        let (groups, second) = (GroupLagCache::default(), Duration::from_secs(1));
        assert_eq!(groups.on_scrape(second), None);
        groups.latest.publish(Arc::default(), second);
        assert!(groups.on_scrape(second + AGE_MAX).is_some());
        assert_eq!(groups.on_scrape(2 * second + AGE_MAX), None, "the measurement has expired");
    }
}
