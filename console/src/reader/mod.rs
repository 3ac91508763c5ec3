//! Reads a topic for pages, searches, exports, live views and the API (ADR 0036).
//!
//! A reader has a range of unread offsets in each partition, and holds no records between its steps.
//! A step returns the next records of all partitions by time, and names whatever it has left out.

mod cursor;
mod follow;
mod found;
mod gap;
mod locate;
mod memory;
mod merge;
mod query;
mod step;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use client::consumer::batches::Wanted;
use client::{Admin, Cluster, TopicMetadata};
use records::position;

pub(crate) use self::cursor::Cursor;
pub(crate) use self::follow::Follower;
pub(crate) use self::found::{Decoding, Found};
pub(crate) use self::gap::{Gap, Reason};
pub(crate) use self::memory::Memory;
pub(crate) use self::query::{Order, Query};
use crate::context::{Console, Context};
use crate::problem::{Problem, Result};

/// The result of one step.
#[derive(Default)]
pub(crate) struct Step {
    pub(crate) records: Vec<Found>,
    pub(crate) gaps: Vec<Gap>,
}

pub(crate) struct Reader {
    console: Rc<Console>,
    admin: Admin,
    topic: String,
    metadata: TopicMetadata,
    query: Query,
    decoding: Decoding,
    unread: BTreeMap<i32, Range<i64>>,
    /// No record up to the end of `unread` has a later leader epoch.
    epochs: BTreeMap<i32, i32>,
    /// The gaps before the first position, until a step has returned them.
    unreported: Vec<Gap>,
    /// The open transactions and unavailable partitions when the bounds were read.
    obstacles: BTreeMap<i32, Gap>,
    /// The partitions that were unavailable when the read started, and so got no position.
    unplaced: BTreeSet<i32>,
    batch_sizes: window::BatchSizes,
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
            epochs: BTreeMap::new(),
            unreported: Vec::new(),
            obstacles: BTreeMap::new(),
            unplaced: BTreeSet::new(),
            batch_sizes: window::BatchSizes::default(),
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

    /// Returns up to `limit` records. It can return none although some are left.
    pub(crate) async fn step(&mut self, limit: usize) -> Result<Step> {
        let console = Rc::clone(&self.console);
        let mut step = Box::pin(step::run(self, &console.memory, limit)).await?;
        for gap in step.gaps.extract_if(.., |gap| !gap.reason.is_passed()) {
            self.obstacles.insert(gap.partition, gap);
        }
        step.gaps.append(&mut self.unreported);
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
        Cursor {
            epochs: self.epochs.clone(),
            ..self.cursor_at(|unread| self.query.order.position(unread))
        }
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
            epochs: BTreeMap::new(),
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
