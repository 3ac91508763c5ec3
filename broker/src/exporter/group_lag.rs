//! Measures the lag of the groups that this broker coordinates, in the background.
//!
//! What is counted, and what is not, [`engine::group::Lag`] says.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use client::admin::offsets::ONLY_MARKERS;
use client::connection::Connection;
use engine::group::{GroupState, Lag, Position, Progress, Readable};
use engine::{BrokerId, Offset, TopicPartition};
use futures_util::future::join_all;
use tokio::sync::Notify;
use wire::list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use wire::list_timestamps::request::{ListTimestampsPartition, ListTimestampsTopic};
use wire::{ListOffsetsRequest, ListTimestampsRequest, Str};
use world::tasks::Turns;

use super::Exporter;
use super::lag_refresh_schedule::LagRefreshSchedule;
use crate::metrics::OTHERS;
use crate::peer::Purpose;

/// What is older is not told.
const AGE_MAX: Duration = Duration::from_secs(120);
/// So many committed offsets are looked at. Groups beyond have no lag.
const POSITIONS_MAX: usize = 100_000;
/// So many partitions are asked for in one request: a leader's shard looks at all of them before it serves anybody else.
const ASKED_AT_ONCE: usize = 250;
/// After so many, others on this thread have a turn: the quorum, probes and scrapes.
const GROUPS_A_TURN: u32 = 16;
const POSITIONS_A_TURN: u32 = 500;
/// How long a leader may take to answer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Longer names have no labels: Kafka allows for 32 KiB.
const NAME_MAX: usize = 255;

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// What was found last, and whether somebody wants to know.
#[derive(Default)]
pub(crate) struct Groups {
    last: Mutex<Last>,
    wanted: Notify,
}

#[derive(Default)]
struct Last {
    schedule: LagRefreshSchedule,
    found: Option<(Duration, Arc<GroupLag>)>,
}

/// The groups of this broker.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct GroupLag {
    /// When that was, by the wall clock. What was unread then may have been read since.
    pub(super) at_ms: i64,
    pub(super) by_state: BTreeMap<GroupState, u64>,
    /// Each group with labels of its own, up to a bound.
    pub(super) groups: Vec<Progress>,
    /// Members of all others.
    pub(super) other_members: Option<u64>,
    /// Group, topic, and how far behind; up to the same bound.
    pub(super) lags: Vec<(Arc<str>, Arc<str>, Lag)>,
    /// All others together.
    pub(super) other_lags: Option<Lag>,
    /// Of so many groups and topics the lag is not known.
    pub(super) unknown: u64,
}

impl Groups {
    /// What is known, for a scrape. It will be fresh from now on.
    pub(super) fn look(&self, now: Duration) -> Option<Arc<GroupLag>> {
        let mut last = self.last();
        last.schedule.scraped(now);
        self.wanted.notify_one();
        let (at, found) = last.found.as_ref()?;
        (now.saturating_sub(*at) <= AGE_MAX).then(|| Arc::clone(found))
    }

    fn last(&self) -> MutexGuard<'_, Last> {
        // Whoever panicked in between left parts that are whole.
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keeps [`Groups`] fresh as long as somebody scrapes, for ever.
pub(crate) async fn follow_groups(exporter: Arc<Exporter>) {
    let (groups, clock) = (&exporter.groups, &exporter.node.world.clock);
    loop {
        let due = groups.last().schedule.due(clock.tick());
        tokio::select! {
            biased;
            () = clock.sleep_until(due.unwrap_or_default()), if due.is_some() => {}
            () = groups.wanted.notified() => continue,
        }
        let began = clock.tick();
        let found = Arc::new(find(&exporter).await);
        let (mut last, now) = (groups.last(), clock.tick());
        (last.schedule.asked, last.found) = (Some(began..now), Some((now, found)));
    }
}

async fn find(exporter: &Exporter) -> GroupLag {
    let (mut groups, unmeasured) = progress(exporter).await;
    let (state, at_ms) = (exporter.node.state(), exporter.node.now().wall_ms);
    let mut by_leader: BTreeMap<BrokerId, Vec<&Position>> = BTreeMap::new();
    let (mut of_groups, mut of_positions) =
        (Turns::after_each(GROUPS_A_TURN), Turns::after_each(POSITIONS_A_TURN));
    for group in &mut groups {
        of_groups.step().await;
        group.positions.retain(|position| position.exists(&state.image));
    }
    for position in groups.iter().flat_map(|group| &group.positions) {
        of_positions.step().await;
        let TopicPartition { topic, partition } = &position.partition;
        let leader = state.image.partition(topic, *partition).and_then(|known| known.leader);
        if let Some(leader) = leader {
            by_leader.entry(leader).or_default().push(position);
        }
    }
    let asked = by_leader.iter().map(|(leader, positions)| Logs::of(exporter, *leader, positions));
    let mut logs = Logs::default();
    for mut answer in join_all(asked).await {
        logs.readable.append(&mut answer.readable);
        logs.written.append(&mut answer.written);
    }
    let mut lags = Vec::with_capacity(groups.len());
    for group in &groups {
        of_groups.step().await;
        lags.push(group.lags(|position| logs.lag(position)));
    }
    let max = usize::try_from(state.settings.broker.metrics_groups_max).unwrap_or(0);
    GroupLag { at_ms, unknown: unmeasured, ..GroupLag::default() }.with(groups, lags, max)
}

/// How far all groups have come, by name; and of how many that is too much to be looked at.
async fn progress(exporter: &Exporter) -> (Vec<Progress>, u64) {
    let mut all = Vec::new();
    for index in 0..exporter.shards.len() {
        let shard = exporter.shards.shard(index);
        let partitions = shard.call(|shard| shard.groups.partitions()).await;
        // One after the other: whoever is served there has a turn in between.
        for id in partitions.unwrap_or_default() {
            let some = shard.call(move |shard| shard.groups.progress(id)).await;
            all.extend(some.unwrap_or_default());
        }
    }
    all.sort_by(|a, b| a.group.cmp(&b.group));
    let (mut left, mut unmeasured) = (POSITIONS_MAX, 0);
    for group in &mut all {
        match left.checked_sub(group.positions.len()) {
            Some(rest) => left = rest,
            None => {
                group.positions = Vec::new();
                unmeasured += 1;
            }
        }
    }
    (all, unmeasured)
}

impl GroupLag {
    /// How old the oldest record was that was yet to be read, in milliseconds; 0 if there was none.
    pub(super) fn age_ms(&self, lag: Lag) -> i64 {
        lag.unread_since_ms.map_or(0, |since_ms| (self.at_ms - since_ms).max(0))
    }

    /// Adds groups, and their lags by topic. Those beyond `max` are told together.
    fn with(
        mut self,
        groups: Vec<Progress>,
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
                // Nobody asks for them any more.
                self.groups.push(Progress { positions: Vec::new(), ..group });
            } else {
                *self.other_members.get_or_insert_default() += group.members as u64;
            }
        }
        self
    }
}

/// What leaders say of their logs.
#[derive(Debug, Default)]
struct Logs {
    readable: BTreeMap<TopicPartition, Readable>,
    /// When the first record from an offset on was written, as ListTimestamps reports it.
    written: BTreeMap<(TopicPartition, Offset), i64>,
}

impl Logs {
    /// What one leader says, as far as it does.
    async fn of(exporter: &Exporter, leader: BrokerId, positions: &[&Position]) -> Self {
        let mut logs = Self::default();
        if let Err(error) = logs.ask(exporter, leader, positions).await {
            tracing::debug!(%leader, %error, "cannot determine the lag of some groups");
        }
        logs
    }

    async fn ask(
        &mut self,
        exporter: &Exporter,
        leader: BrokerId,
        positions: &[&Position],
    ) -> Result<(), client::Error> {
        let Some((host, port)) = exporter.node.address_of(leader) else { return Ok(()) };
        let connection = exporter.node.peers.connect(&host, port, Purpose::GroupLag).await?;
        let partitions: BTreeSet<_> = positions.iter().map(|it| it.partition.clone()).collect();
        for some in Vec::from_iter(partitions).chunks(ASKED_AT_ONCE) {
            let starts = offsets(&connection, some, EARLIEST).await?;
            let ends = offsets(&connection, some, LATEST).await?;
            for (partition, (start, end)) in some.iter().zip(starts.into_iter().zip(ends)) {
                if let (Some(start), Some(end)) = (start, end) {
                    self.readable.insert(partition.clone(), Readable { start, end });
                }
            }
        }
        let unread = positions.iter().filter_map(|position| {
            let from = position.unread(*self.readable.get(&position.partition)?)?;
            Some((position.partition.clone(), from))
        });
        let unread: BTreeSet<_> = unread.collect();
        for some in Vec::from_iter(unread).chunks(ASKED_AT_ONCE) {
            for (place, written) in some.iter().zip(timestamps(&connection, some).await?) {
                if let Some(written) = written {
                    self.written.insert(place.clone(), written);
                }
            }
        }
        Ok(())
    }

    fn lag(&self, position: &Position) -> Option<Lag> {
        let log = *self.readable.get(&position.partition)?;
        let Some(from) = position.unread(log) else { return Some(position.lag(log, None)) };
        Some(match *self.written.get(&(position.partition.clone(), from))? {
            ONLY_MARKERS => position.lag_before_markers(log),
            at_ms => position.lag(log, (at_ms >= 0).then_some(at_ms)),
        })
    }
}

/// The offsets at a time, in the order of `partitions`, which are sorted; `None` where the leader refuses.
async fn offsets(
    connection: &Connection,
    partitions: &[TopicPartition],
    timestamp: i64,
) -> Result<Vec<Option<Offset>>, client::Error> {
    let asked = |one: &TopicPartition| ListOffsetsPartition {
        partition_index: one.partition,
        timestamp,
        ..Default::default()
    };
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|some| ListOffsetsTopic {
        name: Str::from(&*some[0].topic),
        partitions: some.iter().map(asked).collect(),
        ..Default::default()
    });
    let topics = topics.collect();
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let answer = connection.ask(&request, TIMEOUT).await?;
    let found = answer.topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(found.map(|found| (found.error_code == 0).then_some(found.offset)).collect())
}

/// When the first record at each place or behind it was written, negative if unknown; `None` where the leader refuses.
async fn timestamps(
    connection: &Connection,
    places: &[(TopicPartition, Offset)],
) -> Result<Vec<Option<i64>>, client::Error> {
    let asked = |(one, offset): &(TopicPartition, Offset)| ListTimestampsPartition {
        index: one.partition,
        offset: *offset,
        ..Default::default()
    };
    let topics = places.chunk_by(|a, b| a.0.topic == b.0.topic).map(|some| ListTimestampsTopic {
        name: Str::from(&*some[0].0.topic),
        partitions: some.iter().map(asked).collect(),
        ..Default::default()
    });
    let request = ListTimestampsRequest { topics: topics.collect(), ..Default::default() };
    let answer = connection.ask(&request, TIMEOUT).await?;
    let found = answer.topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(found.map(|found| (found.error_code == 0).then_some(found.timestamp)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_beyond_the_bound_are_told_together() {
        let group = |name: &str, members| Progress {
            group: name.into(),
            kind: engine::group::GroupType::Classic,
            state: GroupState::Stable,
            members,
            committed_at_ms: None,
            positions: Vec::new(),
        };
        let lag = |records, since| Lag { records, missed: 0, unread_since_ms: Some(since) };
        let topic = |name: &str, lag: Option<Lag>| (Arc::<str>::from(name), lag);
        let groups = vec![group("a", 1), group("b", 2), group("c", 3), group(&"x".repeat(300), 4)];
        let lags = vec![
            vec![topic("t", Some(lag(1, 50))), topic("u", None)],
            vec![topic("t", Some(lag(2, 40))), topic("u", Some(lag(4, 30)))],
            vec![topic("t", Some(lag(8, 20)))],
            vec![],
        ];
        let found = GroupLag::default().with(groups, lags, 2);
        let expected = GroupLag {
            by_state: BTreeMap::from([(GroupState::Stable, 4)]),
            groups: vec![group("a", 1), group("b", 2)],
            other_members: Some(7),
            lags: vec![("a".into(), "t".into(), lag(1, 50)), ("b".into(), "t".into(), lag(2, 40))],
            other_lags: Some(lag(12, 20)),
            unknown: 1,
            ..GroupLag::default()
        };
        assert_eq!(found, expected);
    }

    #[test]
    fn a_record_gets_no_older_after_leaders_were_asked() {
        let found = GroupLag { at_ms: 1000, ..GroupLag::default() };
        let age_ms = |since| found.age_ms(Lag { unread_since_ms: since, ..Lag::default() });
        assert_eq!((age_ms(Some(400)), age_ms(Some(1001)), age_ms(None)), (600, 0, 0));
    }

    #[test]
    fn what_was_found_long_ago_is_not_told() {
        let (groups, second) = (Groups::default(), Duration::from_secs(1));
        assert_eq!(groups.look(second), None);
        groups.last().found = Some((second, Arc::default()));
        assert!(groups.look(second + AGE_MAX).is_some());
        assert_eq!(groups.look(2 * second + AGE_MAX), None, "that was long ago");
    }
}
