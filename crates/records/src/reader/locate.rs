//! Finds the offsets that a read has yet to cover, and checks that its position is still in the log.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::position::{self, Start};
use client::admin::OffsetSpec;
use client::{Isolation, TopicPartition};
use error_report::ToReport;
use futures_util::future::join_all;
use wire::ErrorCode;
use wire::Uuid;
use wire::position::{Loss, Position, Validity};

use super::Result;
use super::{Gap, Order, Query, Reader, Reason};
use crate::{Error, ProblemKind};

type Partitions = BTreeSet<TopicPartition>;
type Offsets = BTreeMap<TopicPartition, i64>;

/// What a leader reports for a partition.
struct Bounds {
    /// The offsets that the query selects and that can be read.
    selected: Range<i64>,
    /// Those that it selects, but that are in or behind an open transaction.
    hidden: Range<i64>,
    log_start: i64,
    high_watermark: i64,
    leader_epoch: i32,
    /// Where the epoch of the reader's position ends, if a later one has begun.
    epoch_end: Option<i64>,
}

impl Bounds {
    /// Returns what has become of the records that were read before `offset`. The leader reports only
    /// where their epoch ends, which is a loss if that is earlier.
    fn check(&self, offset: i64) -> Validity {
        let loss = self.epoch_end.map(|end_offset| Loss { epoch: self.leader_epoch, end_offset });
        // The cursor's topic is checked once, for all partitions.
        Position { offset, ..Position::end_of(None) }.check(Uuid::ZERO, Some(loss))
    }
}

impl Reader {
    /// Without `partition`, one that a forward cursor lacks is new, and is read from its start.
    fn is_selected(&self, index: i32) -> bool {
        let Query { partitions, cursor, end, order, .. } = &self.query;
        match (cursor, end) {
            (_, Some(end)) => end.offsets.contains_key(&index),
            (Some(cursor), None) => {
                cursor.offsets.contains_key(&index)
                    || self.unplaced.contains(&index)
                    || (partitions.is_empty() && *order == Order::Oldest)
            }
            (None, None) => partitions.is_empty() || partitions.contains(&index),
        }
    }

    /// Returns the offsets of the cursor or else of the group, and takes over their epochs.
    async fn resume(&mut self) -> Result<BTreeMap<i32, i64>> {
        if let Some(cursor) = &self.query.cursor {
            self.epochs.clone_from(&cursor.epochs);
            return Ok(cursor.offsets.clone());
        }
        let mut offsets = BTreeMap::new();
        let Some(group) = &self.query.group else { return Ok(offsets) };
        for (TopicPartition { topic, partition }, committed) in
            self.admin.fetch_offsets(group).await?
        {
            if topic == self.topic && self.is_selected(partition) {
                offsets.insert(partition, committed.offset);
                self.note_epoch(partition, committed.leader_epoch);
            }
        }
        // A partition that was added since the commit is read from its start.
        if !offsets.is_empty() && matches!(self.query.from, Some(Start::End | Start::Last(_))) {
            self.query.from = None;
        }
        Ok(offsets)
    }

    fn note_epoch(&mut self, index: i32, epoch: i32) {
        if epoch >= 0 {
            self.epochs.insert(index, epoch);
        }
    }

    /// Sets the unread offsets. Each leader is asked on its own, so that one outage does not hide the rest.
    pub(super) async fn locate(&mut self) -> Result<()> {
        let positions = self.resume().await?;
        let mut by_leader: BTreeMap<_, Partitions> = BTreeMap::new();
        for (index, partition) in &self.metadata.partitions {
            if self.is_selected(*index) {
                by_leader
                    .entry(partition.leader)
                    .or_default()
                    .insert(TopicPartition::new(&self.topic, *index));
            }
        }
        let results = join_all(by_leader.values().map(|partitions| self.bounds(partitions))).await;
        if let (Some(Start::Offset(from)), None) = (self.query.from, self.query.to)
            && positions.is_empty()
            && results.iter().all(|it| {
                it.as_ref().is_ok_and(|it| it.values().all(|it| from > it.high_watermark))
            })
        {
            let cause =
                format_args!("from: no partition has reached offset {from} (OFFSET_OUT_OF_RANGE)");
            return Err(Error::with_hint(
                ProblemKind::OutOfRange,
                cause,
                "a time in milliseconds starts with `@`",
            ));
        }
        self.obstacles.clear();
        let mut loss = None;
        for (partitions, result) in by_leader.values().zip(results) {
            for partition in partitions {
                let index = partition.partition;
                let mut position = positions.get(&index).copied();
                let selected = match result.as_ref().map(|bounds| &bounds[partition]) {
                    Ok(bounds) => {
                        if let Some(end) = position.and_then(|it| bounds.check(it).lost_from()) {
                            loss = Some(format!(
                                "{partition} has lost the records that were read from offset {end} on"
                            ));
                            position = Some(end);
                        }
                        let start = bounds.log_start;
                        if position.is_some_and(|it| it < start)
                            && !self.query.may_skip
                            && self.query.order == Order::Oldest
                        {
                            loss = Some(format!(
                                "the unread records of {partition} before offset {start} were deleted"
                            ));
                            position = Some(start);
                        }
                        self.apply(partition, bounds, position)?
                    }
                    Err(problem)
                        if problem.is_outage() && (position.is_some() || self.query.may_skip) =>
                    {
                        self.obstacles
                            .insert(index, Gap::unavailable(index, problem.to_report().message));
                        let Some(position) = position else {
                            self.unplaced.insert(index);
                            continue;
                        };
                        position..position
                    }
                    Err(problem) => return Err(problem.clone()),
                };
                self.place(index, selected, position);
            }
        }
        if let Some(loss) = loss {
            let hint =
                format!("to accept that, continue with or commit the cursor `{}`", self.cursor());
            return Err(Error::with_hint(ProblemKind::OutOfRange, loss, hint));
        }
        match self.obstacles.values().next() {
            Some(gap) if self.unread.keys().all(|index| self.is_unavailable(*index)) => {
                Err(Error::new(ProblemKind::Unavailable, &gap.cause))
            }
            _ => Ok(()),
        }
    }

    /// Limits the selected offsets to those between the position and the end of the read.
    fn place(&mut self, index: i32, mut unread: Range<i64>, position: Option<i64>) {
        let end = self.query.end.as_ref().and_then(|it| it.offsets.get(&index).copied());
        if self.unplaced.remove(&index) && matches!(self.query.from, Some(Start::End)) {
            unread.start = unread.end;
        }
        match self.query.order {
            Order::Oldest => {
                unread.start = position.unwrap_or(unread.start);
                unread.end = end.unwrap_or(unread.end).max(unread.start);
            }
            Order::Newest => {
                unread.end = position.unwrap_or(unread.end);
                unread.start = end.unwrap_or(unread.start).min(unread.end);
            }
        }
        self.unread.insert(index, unread);
    }

    /// Notes the epoch and the gaps, and returns the selected offsets.
    fn apply(
        &mut self,
        partition: &TopicPartition,
        bounds: &Bounds,
        position: Option<i64>,
    ) -> Result<Range<i64>> {
        if let Some(position) = position.filter(|it| *it > bounds.high_watermark) {
            return Err(client::Error::refused(
                format!("{partition} at offset {position}, past its end"),
                ErrorCode::OffsetOutOfRange,
            )
            .into());
        }
        let index = partition.partition;
        self.note_epoch(index, bounds.leader_epoch);
        let query = &self.query;
        // Offset 0 commonly stands for the beginning.
        if let (Some(Start::Offset(from @ 1..)), None) = (query.from, position) {
            let deleted = from..bounds.selected.start.min(bounds.hidden.end);
            if !deleted.is_empty() {
                self.unreported.push(Gap::new(Reason::Deleted, index, deleted, String::new()));
            }
        }
        // If the read continues an earlier request, that request has already reported this.
        let is_settled =
            query.end.is_some() || (query.cursor.is_some() && query.order == Order::Newest);
        if !bounds.hidden.is_empty() && !is_settled {
            let gap =
                Gap::new(Reason::OpenTransaction, index, bounds.hidden.clone(), String::new());
            self.obstacles.insert(index, gap);
        }
        Ok(bounds.selected.clone())
    }

    async fn bounds(&self, partitions: &Partitions) -> Result<BTreeMap<TopicPartition, Bounds>> {
        let Query { from, to, cursor, order, isolation, .. } = &self.query;
        let resolve = async |at: Option<Start>, isolation| match at {
            Some(at) => Box::pin(position::resolve(&self.admin, at, partitions, isolation)).await,
            None => Ok(Offsets::new()),
        };
        // A forward read continues at its cursor.
        let from = if cursor.is_some() && *order != Order::Newest { None } else { *from };
        let (starts, ends, mut stable, froms, tos) = tokio::try_join!(
            biased;
            resolve(Some(Start::Beginning), Isolation::Uncommitted),
            async { Ok(self.admin.list_offsets(OffsetSpec::Latest, partitions, Isolation::Uncommitted).await?) },
            resolve((*isolation == Isolation::Committed).then_some(Start::End), Isolation::Committed),
            resolve(from, *isolation),
            resolve(*to, if matches!(to, Some(Start::Last(_))) { *isolation } else { Isolation::Uncommitted }),
        )?;
        // After a retry, the last stable offsets can be older than the ends.
        if ends
            .iter()
            .any(|(partition, end)| stable.get(partition).is_some_and(|it| *it < end.offset))
        {
            stable = resolve(Some(Start::End), Isolation::Committed).await?;
        }
        let ended = ends.iter().filter_map(|(partition, end)| {
            let epoch = *self.epochs.get(&partition.partition)?;
            (epoch < end.leader_epoch && *order == Order::Oldest)
                .then(|| (partition.clone(), epoch))
        });
        let epoch_ends = self.admin.epoch_end_offsets(&ended.collect()).await?;
        let bounds = partitions.iter().map(|partition| {
            let high_watermark = ends.get(partition)?.offset;
            let clamp = |offsets: &Offsets, default: i64| {
                offsets.get(partition).map_or(default, |it| high_watermark.min(*it))
            };
            let start = clamp(&froms, 0).max(clamp(&starts, 0));
            let end = clamp(&tos, high_watermark);
            let stable = clamp(&stable, high_watermark);
            let bounds = Bounds {
                selected: start..end.min(stable),
                hidden: stable.max(start)..end,
                log_start: clamp(&starts, 0),
                high_watermark,
                leader_epoch: ends[partition].leader_epoch,
                epoch_end: epoch_ends.get(partition).copied(),
            };
            Some((partition.clone(), bounds))
        });
        bounds.collect::<Option<_>>().ok_or_else(|| {
            Error::new(ProblemKind::NotFound, format_args!("topic {} was deleted", self.topic))
        })
    }
}
