//! One step of a read: fetches in rounds until the next records are known, or its time is up.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::filter::{Doubt, Verdict};
use client::admin::OffsetSpec;
use client::consumer::batches::{BatchFetch, StoredBatch, Wanted};
use client::{ConsumedRecord, Isolation, TopicPartition};
use error_report::{ErrorReport, ToReport};
use futures_util::future::join_all;
use wire::ErrorCode;

use super::Result;
use super::found::detach;
use super::memory::{BATCH_BYTES, LARGE_BATCH_BYTES, Memory, RECORD_OVERHEAD, STEP_BYTES};
use super::merge::{Rank, Selection, times};
use super::window::Window;
use super::{Found, Gap, Order, Reader, Reason, Step};
use crate::{Error, ProblemKind};

/// How long a step starts new rounds, and how long it examines the batches of one.
const STEP_TIME: Duration = Duration::from_secs(1);
/// How long it stays in one batch. The next step has to decompress that batch again.
const BATCH_TIME: Duration = Duration::from_secs(5);
/// A fetch is empty while the broker loads records from remote storage.
const FETCH_WAIT: Duration = Duration::from_millis(100);
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long records are examined before other requests get a turn.
const TURN_TIME: Duration = Duration::from_millis(5);
/// A search is expected to examine this many records at least.
const SEARCH_RECORDS: usize = 2000;
/// A step with no more offsets than this, as in a live stream, gets a quarter of the memory.
const FEW_OFFSETS: i64 = 100;

/// A partition during a step.
struct Lane {
    /// The offsets that have not been examined.
    unread: Range<i64>,
    /// The rank of the last record that was seen.
    rank: Rank,
    window: Window,
    /// The lowest time among the fetched batches that follow the current one, or `i64::MAX` without any.
    time_ahead: i64,
    /// The offsets that were skipped, and the first cause, by reason.
    skipped: BTreeMap<Reason, (Vec<Range<i64>>, String)>,
    failing_since: Option<Duration>,
    /// Why the step has given up on it.
    outage: Option<ErrorReport>,
}

impl Lane {
    fn is_open(&self) -> bool {
        !self.unread.is_empty() && self.outage.is_none()
    }

    /// Moves past `offsets`, and any unread ones before them.
    fn pass(&mut self, offsets: &Range<i64>, order: Order) {
        let Range { start, end } = self.unread;
        match order {
            Order::Oldest => self.unread.start = offsets.end.clamp(start, end),
            Order::Newest => self.unread.end = offsets.start.clamp(start, end),
        }
    }

    fn skip(&mut self, reason: Reason, offsets: Range<i64>, cause: impl FnOnce() -> String) {
        let (ranges, _) = self.skipped.entry(reason).or_insert_with(|| (Vec::new(), cause()));
        match ranges.last_mut() {
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            Some(last) if last.start == offsets.end => last.start = offsets.start,
            _ => ranges.push(offsets),
        }
    }

    /// The gaps among the offsets that the cursor passes. The next step finds the others again.
    fn into_gaps(self, partition: i32, passed: &Range<i64>) -> Vec<Gap> {
        let skipped = self.skipped.into_iter().filter_map(|(reason, (ranges, cause))| {
            let ranges = ranges
                .iter()
                .map(|it| it.start.max(passed.start)..it.end.min(passed.end))
                .filter(|it| !it.is_empty());
            let offsets = ranges.clone().reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))?;
            Some(Gap {
                count: ranges.map(|it| it.end - it.start).sum(),
                ..Gap::new(reason, partition, offsets, cause)
            })
        });
        skipped.chain(self.outage.map(|cause| Gap::unavailable(partition, cause))).collect()
    }
}

struct Stepper<'a> {
    reader: &'a mut Reader,
    memory: &'a Memory,
    selection: Selection<Found>,
    round_bytes: usize,
    turn_ends_at: Duration,
    progressed_at: Duration,
}

/// The reader's position changes only if the step succeeds.
pub(super) async fn run(reader: &mut Reader, memory: &Memory, limit: usize) -> Result<Step> {
    let unread = reader
        .unread
        .iter()
        .filter(|(index, it)| !it.is_empty() && !reader.is_unavailable(**index));
    let expected = if reader.query.filter.is_some() { limit.max(SEARCH_RECORDS) } else { limit };
    let share = expected / unread.clone().count().max(1) + 1;
    let lane = |index, unread| Lane {
        unread,
        rank: Rank::first(index),
        window: Window::for_records(share),
        time_ahead: i64::MAX,
        skipped: BTreeMap::new(),
        failing_since: None,
        outage: None,
    };
    let mut lanes: BTreeMap<_, _> =
        unread.map(|(index, it)| (*index, lane(*index, it.clone()))).collect();
    if lanes.is_empty() {
        return Ok(Step::default());
    }
    let round_bytes = if reader.remaining() <= FEW_OFFSETS { STEP_BYTES / 4 } else { STEP_BYTES };
    // The fetched batches, one of them decompressed, and the result.
    let _work = memory.work.take(&reader.topic, 3 * round_bytes).await;
    memory.wait_for_room(reader.admin.cluster().world()).await;
    let selection = Selection::new(limit, memory.result_bytes().min(round_bytes));
    let progressed_at = reader.now();
    let mut stepper = Stepper {
        reader,
        memory,
        selection,
        round_bytes,
        turn_ends_at: progressed_at + TURN_TIME,
        progressed_at,
    };
    while let wanted @ [_, ..] = &stepper.plan(&lanes, progressed_at + STEP_TIME)[..] {
        stepper.round(wanted, &mut lanes).await?;
    }
    let Stepper { reader, selection, .. } = stepper;
    let (records, resumptions) =
        selection.finish(lanes.values().filter(|it| it.is_open()).map(|it| it.rank).min());
    let mut gaps = Vec::new();
    for (index, lane) in lanes {
        let unread =
            reader.unread.get_mut(&index).expect("every lane is a partition of the reader");
        let position =
            resumptions.get(&index).copied().unwrap_or(reader.query.order.position(&lane.unread));
        debug_assert!((unread.start..=unread.end).contains(&position));
        let passed = match reader.query.order {
            Order::Oldest => std::mem::replace(&mut unread.start, position)..position,
            Order::Newest => position..std::mem::replace(&mut unread.end, position),
        };
        gaps.extend(lane.into_gaps(index, &passed));
    }
    Ok(Step { records, gaps })
}

impl Stepper<'_> {
    /// Chooses the partitions that are furthest behind. Nothing can be ordered until each has shown a batch.
    fn plan(&self, lanes: &BTreeMap<i32, Lane>, deadline: Duration) -> Vec<Wanted> {
        let mut open: Vec<_> =
            lanes.iter().filter(|(_, it)| it.is_open() && self.selection.wants(it.rank)).collect();
        if self.reader.now() >= deadline || open.iter().any(|(_, it)| it.rank.is_first()) {
            open.retain(|(_, it)| it.rank.is_first());
        }
        open.sort_by_key(|(_, it)| it.rank);
        let mut wanted = Vec::new();
        let mut bytes = 0;
        for (index, lane) in open {
            let fetch = lane.window.fetch(
                *index,
                &lane.unread,
                self.reader.query.order,
                self.reader.batch_sizes.expected(*index),
            );
            bytes += fetch.max_bytes;
            if bytes > self.round_bytes && !wanted.is_empty() {
                break;
            }
            wanted.push(fetch);
        }
        wanted
    }

    async fn round(&mut self, wanted: &[Wanted], lanes: &mut BTreeMap<i32, Lane>) -> Result<()> {
        let asked_at = self.reader.now();
        let mut results = self.reader.fetch(self.reader.admin.cluster(), wanted, FETCH_WAIT).await;
        let deadline = self.reader.now() + STEP_TIME;
        let mut has_failed = false;
        for fetch in wanted {
            let lane = lanes.get_mut(&fetch.partition).expect("only lanes are fetched");
            match results.remove(&fetch.partition).unwrap_or(Ok(Vec::new())) {
                Ok(batches) => self.examine(lane, fetch, batches, deadline).await?,
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {
                    self.skip_deleted(lane, fetch, error).await?;
                }
                Err(error) if error.is_retriable() => {
                    has_failed = true;
                    let since = *lane.failing_since.get_or_insert(asked_at);
                    if self.reader.now() > since + self.reader.admin.cluster().options().retry_for {
                        lane.outage = Some(error.to_report());
                    }
                }
                Err(error) => return Err(error.into()),
            }
        }
        if asked_at > self.progressed_at + STALL_TIMEOUT {
            for lane in lanes.values_mut().filter(|it| it.is_open() && it.rank.is_first()) {
                lane.outage = Some(
                    "its leader returns no records; remote storage may be slow, or a quota used up"
                        .into(),
                );
            }
        }
        if has_failed {
            self.reader.admin.cluster().world().clock.sleep(FETCH_WAIT).await;
            self.reader.refresh_metadata().await?;
        }
        Ok(())
    }

    async fn skip_deleted(
        &mut self,
        lane: &mut Lane,
        fetch: &Wanted,
        error: client::Error,
    ) -> Result<()> {
        let Reader { admin, topic, query, .. } = &*self.reader;
        let partition = TopicPartition::new(topic, fetch.partition);
        let starts = admin
            .offsets_or_end(OffsetSpec::Earliest, &[partition].into(), Isolation::Uncommitted)
            .await?;
        let may_skip = query.may_skip || query.order == Order::Newest;
        let start = match starts.into_values().find(|start| *start > fetch.offset) {
            Some(start) if may_skip => start,
            _ => return Err(error.into()),
        };
        if query.order == Order::Newest && start < lane.unread.end {
            lane.window.limit_to(lane.unread.end - start);
        } else {
            let deleted = lane.unread.start..start;
            lane.pass(&deleted, query.order);
            lane.skip(Reason::Deleted, deleted, String::new);
        }
        Ok(())
    }

    async fn examine(
        &mut self,
        lane: &mut Lane,
        fetch: &Wanted,
        mut batches: Vec<StoredBatch>,
        deadline: Duration,
    ) -> Result<()> {
        let order = self.reader.query.order;
        for batch in &batches {
            self.reader.batch_sizes.record_batch(fetch.partition, batch.header.size);
        }
        let Some(covered) = lane.window.learn(fetch.offset, &batches, &lane.unread, order) else {
            self.reader.batch_sizes.record_miss(fetch);
            return Ok(());
        };
        self.progressed_at = self.reader.now();
        batches.retain(|it| {
            it.header.base_offset < covered.end && it.header.next_offset() > covered.start
        });
        if order == Order::Newest {
            batches.reverse();
        }
        let partition = TopicPartition::new(&self.reader.topic, fetch.partition);
        let timestamps =
            batches.iter().filter(|it| it.is_visible).map(|it| it.header.max_timestamp);
        let now_ms = self.reader.admin.cluster().world().clock.wall_ms();
        let mut ahead = times(timestamps.collect(), order, now_ms).into_iter().skip(1);
        for batch in batches {
            if batch.is_visible {
                lane.time_ahead = ahead.next().unwrap_or(i64::MAX);
            }
            if !self.selection.wants(lane.rank)
                || (!lane.rank.is_first() && self.reader.now() >= deadline)
            {
                return Ok(());
            }
            if batch.is_visible && !self.examine_batch(lane, &partition, &batch).await? {
                return Ok(());
            }
            lane.pass(&(batch.header.base_offset..batch.header.next_offset()), order);
            // A step may end after a batch without records too.
            lane.rank = lane.rank.next(i64::MIN);
        }
        lane.pass(&covered, order);
        Ok(())
    }

    /// Returns whether all its records were examined.
    async fn examine_batch(
        &mut self,
        lane: &mut Lane,
        partition: &TopicPartition,
        batch: &StoredBatch,
    ) -> Result<bool> {
        let has_few_records = (batch.header.record_count as usize) < BATCH_BYTES / RECORD_OVERHEAD;
        if has_few_records && let Ok(records) = batch.records(partition, BATCH_BYTES) {
            return self.examine_records(lane, records).await;
        }
        let _alone = self.memory.large_batch.lock().await;
        let records = match batch.header.record_count as usize > LARGE_BATCH_BYTES / RECORD_OVERHEAD
        {
            true => Err(Error::with_hint(
                ProblemKind::Invalid,
                format_args!("{partition} has a batch with too many records"),
                "`klamm consume -e` reads it",
            )),
            false => batch.records(partition, LARGE_BATCH_BYTES).map_err(Error::from),
        };
        match records {
            Err(problem) if self.reader.query.may_skip => {
                lane.skip(
                    Reason::Unreadable,
                    batch.header.base_offset..batch.header.next_offset(),
                    || problem.to_report().message,
                );
                Ok(true)
            }
            records => self.examine_records(lane, records?).await,
        }
    }

    async fn examine_records(
        &mut self,
        lane: &mut Lane,
        mut records: Vec<ConsumedRecord>,
    ) -> Result<bool> {
        let Reader { admin, query, decoding, .. } = &mut *self.reader;
        records.retain(|it| lane.unread.contains(&it.offset));
        if query.order == Order::Newest {
            records.reverse();
        }
        let clock = &admin.cluster().world().clock;
        let deadline = clock.tick() + BATCH_TIME;
        let now_ms = clock.wall_ms();
        let times = times(records.iter().map(|it| it.timestamp).collect(), query.order, now_ms);
        for (record, time) in records.into_iter().zip(times) {
            lane.rank = lane.rank.next(time.min(lane.time_ahead));
            if !self.selection.wants(lane.rank) {
                return Ok(false);
            }
            let offsets = record.offset..record.offset + 1;
            let mut found = decoding.decode(record).await?;
            lane.pass(&offsets, query.order);
            match query.filter.as_ref().map_or(Verdict::Match, |it| found.judge(it)) {
                Verdict::Match => {
                    let bytes = detach(&mut found.record);
                    self.selection.add(lane.rank, query.order.position(&offsets), found, bytes);
                }
                Verdict::NoMatch => {}
                Verdict::Unsure(doubt) => {
                    lane.skip(Reason::NotFiltered, offsets, || explain(doubt, &found));
                }
            }
            if clock.tick() >= self.turn_ends_at {
                tokio::task::yield_now().await;
                self.turn_ends_at = clock.tick() + TURN_TIME;
                if clock.tick() >= deadline {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }
}

fn explain(doubt: Doubt, found: &Found) -> String {
    if let Doubt::Encoded(part) = doubt
        && let Some(Err(cause)) = &found.schemas[part as usize]
    {
        return format!("{doubt}: {cause}");
    }
    doubt.to_string()
}

impl Reader {
    /// Sends one fetch to each leader.
    pub(super) async fn fetch(
        &self,
        cluster: &client::Cluster,
        wanted: &[Wanted],
        max_wait: Duration,
    ) -> BTreeMap<i32, std::result::Result<Vec<StoredBatch>, client::Error>> {
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for fetch in wanted {
            by_leader
                .entry(self.metadata.partitions[&fetch.partition].leader)
                .or_default()
                .push(*fetch);
        }
        let fetches = by_leader.iter().map(async |(leader, wanted)| {
            let fetch = BatchFetch {
                topic: &self.topic,
                topic_id: self.metadata.id,
                isolation: self.query.isolation,
                max_wait,
                wanted,
            };
            let result = match leader {
                Some(leader) => fetch.send(cluster, *leader).await,
                None => Err(client::Error::refused(
                    format!("topic {}", self.topic),
                    ErrorCode::LeaderNotAvailable,
                )),
            };
            result.unwrap_or_else(|error| {
                wanted.iter().map(|it| (it.partition, Err(error.clone()))).collect()
            })
        });
        join_all(fetches).await.into_iter().flatten().collect()
    }
}
