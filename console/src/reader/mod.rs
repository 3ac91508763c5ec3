//! Reads a topic for pages, searches, exports, live views and the API (ADR 0036).
//!
//! A reader has a range of unread offsets in each partition, and holds no records between its steps.
//! A step returns the next records of all partitions by time, and names whatever it has left out.

mod cursor;
mod follow;
mod found;
mod gap;
mod memory;
mod merge;
mod query;
mod step;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::consumer::batches::Wanted;
use client::{Admin, Cluster, Error, Isolation, TopicMetadata, TopicPartition};
use futures_util::future::join_all;
use records::position::{self, Start};
use wire::ErrorCode;

pub(crate) use self::cursor::Cursor;
pub(crate) use self::follow::Follower;
pub(crate) use self::found::{Decoding, Found};
pub(crate) use self::gap::{Gap, Reason};
pub(crate) use self::memory::Memory;
pub(crate) use self::query::{Order, Query};
use crate::context::{Console, Context};
use crate::problem::{Problem, Result};

type Partitions = BTreeSet<TopicPartition>;
type Offsets = BTreeMap<TopicPartition, i64>;

/// The result of one step.
#[derive(Default)]
pub(crate) struct Step {
    pub(crate) records: Vec<Found>,
    pub(crate) gaps: Vec<Gap>,
}

/// What a leader reports for a partition.
struct Bounds {
    /// The offsets that the query selects and that can be read.
    selected: Range<i64>,
    /// Those that it selects, but that are in or behind an open transaction.
    hidden: Range<i64>,
    high_watermark: i64,
}

pub(crate) struct Reader {
    console: Rc<Console>,
    admin: Admin,
    topic: String,
    metadata: TopicMetadata,
    query: Query,
    decoding: Decoding,
    unread: BTreeMap<i32, Range<i64>>,
    /// The open transactions and unavailable partitions when the bounds were read.
    obstacles: BTreeMap<i32, Gap>,
    /// The partitions that were unavailable when the read started, and so got no position.
    unplaced: BTreeSet<i32>,
    /// The size of the largest batch so far.
    batch_bytes: usize,
}

impl Reader {
    /// Starts a read that ends where the topic ends now.
    pub(crate) async fn open(ctx: &Context, topic: &str, query: Query) -> Result<Self> {
        let admin = ctx.admin().clone();
        let metadata = position::find_topic(&admin, topic).await?;
        query.cursor.iter().chain(&query.end).try_for_each(|it| it.check(topic, &metadata))?;
        if let Some(missing) =
            query.partitions.iter().find(|it| !metadata.partitions.contains_key(it))
        {
            return Err(Problem::not_found(format_args!(
                "topic {topic} has no partition {missing}"
            )));
        }
        let mut reader = Self {
            console: Rc::clone(&ctx.console),
            decoding: Decoding::new(&admin, query.decodes),
            admin,
            topic: topic.to_owned(),
            metadata,
            query,
            unread: BTreeMap::new(),
            obstacles: BTreeMap::new(),
            unplaced: BTreeSet::new(),
            batch_bytes: 0,
        };
        Box::pin(reader.locate()).await?;
        Ok(reader)
    }

    /// Moves the end of a forward read to where the topic ends now.
    async fn extend(&mut self) -> Result<()> {
        assert_eq!(self.query.order, Order::Oldest);
        self.query.cursor = Some(self.cursor());
        Box::pin(self.locate()).await
    }

    /// Finds new leaders and partitions. Fails if the topic is gone.
    async fn refresh_metadata(&mut self) -> Result<()> {
        let metadata = position::find_topic(&self.admin, &self.topic).await?;
        self.cursor().check(&self.topic, &metadata)?;
        self.metadata = metadata;
        Ok(())
    }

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

    /// Sets the unread offsets. Each leader is asked on its own, so that one outage does not hide the rest.
    async fn locate(&mut self) -> Result<()> {
        let committed = match self.query.group.as_ref().filter(|_| self.query.cursor.is_none()) {
            Some(group) => self.admin.fetch_offsets(group).await?,
            None => BTreeMap::new(),
        };
        let mut by_leader: BTreeMap<_, Partitions> = BTreeMap::new();
        for (index, partition) in
            self.metadata.partitions.iter().filter(|(index, _)| self.is_selected(**index))
        {
            by_leader
                .entry(partition.leader)
                .or_default()
                .insert(TopicPartition::new(&self.topic, *index));
        }
        let results = join_all(by_leader.values().map(|partitions| self.bounds(partitions))).await;
        self.obstacles.clear();
        for (partitions, result) in by_leader.values().zip(results) {
            for partition in partitions {
                let index = partition.partition;
                let [resumed, end] = [&self.query.cursor, &self.query.end]
                    .map(|it| it.as_ref()?.offsets.get(&index).copied());
                let position = resumed.or(committed.get(partition).map(|it| it.offset));
                let mut unread = match &result {
                    Ok(bounds) => self.apply(partition, &bounds[partition], position)?,
                    Err(problem)
                        if problem.is_outage() && (position.is_some() || self.query.may_skip) =>
                    {
                        self.obstacles.insert(index, Gap::unavailable(index, &problem.message));
                        let Some(position) = position else {
                            self.unplaced.insert(index);
                            continue;
                        };
                        position..position
                    }
                    Err(problem) => return Err(problem.clone()),
                };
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
        }
        match self.obstacles.values().next() {
            Some(gap) if self.unread.keys().all(|index| self.is_unavailable(*index)) => {
                Err(Problem::unavailable(&gap.cause))
            }
            _ => Ok(()),
        }
    }

    /// Notes an open transaction, and returns the selected offsets.
    fn apply(
        &mut self,
        partition: &TopicPartition,
        bounds: &Bounds,
        position: Option<i64>,
    ) -> Result<Range<i64>> {
        if let Some(position) = position.filter(|it| *it > bounds.high_watermark) {
            return Err(Error::refused(
                format!("{partition} at offset {position}, past its end"),
                ErrorCode::OffsetOutOfRange,
            )
            .into());
        }
        let Query { end, cursor, order, .. } = &self.query;
        // A read that has its newest position from an earlier request has reported this then.
        let is_settled = end.is_some() || (cursor.is_some() && *order == Order::Newest);
        if !bounds.hidden.is_empty() && !is_settled {
            let gap = Gap::new(
                Reason::OpenTransaction,
                partition.partition,
                bounds.hidden.clone(),
                String::new(),
            );
            self.obstacles.insert(partition.partition, gap);
        }
        Ok(bounds.selected.clone())
    }

    async fn bounds(&self, partitions: &Partitions) -> Result<BTreeMap<TopicPartition, Bounds>> {
        let Query { from, to, cursor, order, isolation, .. } = &self.query;
        let list = async |spec, isolation| {
            Ok::<_, records::Error>(self.admin.offsets_or_end(spec, partitions, isolation).await?)
        };
        let resolve = async |at: Option<Start>, isolation| match at {
            Some(at) => Box::pin(position::resolve(&self.admin, at, partitions, isolation)).await,
            None => Ok(Offsets::new()),
        };
        // The requests share a connection, so the last stable offsets are not the older ones.
        let (starts, ends, stable, froms, tos) = tokio::try_join!(
            biased;
            list(OffsetSpec::Earliest, Isolation::Uncommitted),
            list(OffsetSpec::Latest, Isolation::Uncommitted),
            resolve((*isolation == Isolation::Committed).then_some(Start::End), Isolation::Committed),
            resolve(from.filter(|_| cursor.is_none() || *order == Order::Newest), *isolation),
            resolve(*to, Isolation::Uncommitted),
        )?;
        let bounds = partitions.iter().map(|partition| {
            let high_watermark = *ends.get(partition)?;
            let clamp = |offsets: &Offsets, default: i64| {
                offsets.get(partition).map_or(default, |it| high_watermark.min(*it))
            };
            let start = clamp(&froms, 0).max(clamp(&starts, 0));
            let end = clamp(&tos, high_watermark);
            let stable = clamp(&stable, high_watermark);
            Some((
                partition.clone(),
                Bounds {
                    selected: start..end.min(stable),
                    hidden: stable.max(start)..end,
                    high_watermark,
                },
            ))
        });
        bounds
            .collect::<Option<_>>()
            .ok_or_else(|| Problem::not_found(format_args!("topic {} was deleted", self.topic)))
    }

    /// Returns up to `limit` records. It can return none although some are left.
    pub(crate) async fn step(&mut self, limit: usize) -> Result<Step> {
        let console = Rc::clone(&self.console);
        let mut step = Box::pin(step::run(self, &console.memory, limit)).await?;
        for gap in step.gaps.extract_if(.., |gap| !gap.reason.is_passed()) {
            self.obstacles.insert(gap.partition, gap);
        }
        step.gaps.extend(self.obstacles.values().cloned());
        Ok(step)
    }

    /// Has the leaders wait for a record after the cursor. Returns whether there may be one.
    async fn wait(&self, cluster: &Cluster, max_wait: Duration) -> Result<bool> {
        let available = self.unread.iter().filter(|(index, _)| !self.is_unavailable(**index));
        let wanted: Vec<_> = available
            .map(|(index, it)| Wanted { partition: *index, offset: it.start, max_bytes: 1 })
            .collect();
        let mut has_news = false;
        for result in self.fetch(cluster, &wanted, max_wait).await.into_values() {
            has_news |= match result {
                Err(error) if error.is_retriable() => return Err(Problem::unavailable(error)),
                batches => !batches?.is_empty(),
            };
        }
        Ok(has_news)
    }

    pub(crate) fn cursor(&self) -> Cursor {
        self.cursor_at(|unread| self.query.order.position(unread))
    }

    /// Where the read stops.
    pub(crate) fn end(&self) -> Cursor {
        self.cursor_at(
            |unread| if self.query.order == Order::Oldest { unread.end } else { unread.start },
        )
    }

    fn cursor_at(&self, offset: impl Fn(&Range<i64>) -> i64) -> Cursor {
        Cursor {
            topic_id: self.metadata.id,
            offsets: self.unread.iter().map(|(index, it)| (*index, offset(it))).collect(),
        }
    }

    /// The number of unread offsets.
    pub(crate) fn remaining(&self) -> i64 {
        self.unread.values().map(|it| it.end - it.start).fold(0, i64::saturating_add)
    }

    /// Whether an available partition has unread offsets.
    pub(crate) fn can_continue(&self) -> bool {
        self.unread.iter().any(|(index, it)| !it.is_empty() && !self.is_unavailable(*index))
    }

    pub(crate) fn obstacles(&self) -> impl Iterator<Item = &Gap> {
        self.obstacles.values()
    }

    /// The error for a partition that is unavailable, if there is one.
    pub(crate) fn outage(&self) -> Option<Problem> {
        self.obstacles()
            .find(|gap| gap.reason == Reason::Unavailable)
            .map(|gap| Problem::unavailable(gap.place()))
    }

    fn is_unavailable(&self, index: i32) -> bool {
        self.obstacles.get(&index).is_some_and(|gap| gap.reason == Reason::Unavailable)
    }

    fn now(&self) -> Duration {
        self.console.world.clock.tick()
    }
}
