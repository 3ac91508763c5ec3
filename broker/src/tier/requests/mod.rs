//! How the bucket is asked. Requests run on the control thread: no shard encrypts for them, copies, or waits.
//!
//! Each has a deadline. After one that failed the bucket is left alone for a while ([`Health`]); who asks meanwhile is
//! told why at once, and tries again when it suits. A store may grant one [`Right`] and deny another: what is denied
//! keeps nobody from the rest.

pub(super) mod pacing;
pub(super) mod rates;

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::tier::{Health, Hedge};
use futures_util::future::select_ok;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::{mpsc, oneshot};
use world::bucket::{BucketError, Condition, Object};
use world::clock::{Clock, LocalFuture};
use world::tasks::spawn_local;
use world::{Bucket, Dice, World};

use crate::metrics::Counter;

/// How long one request may take, besides what it carries.
const TIME_MAX: Duration = Duration::from_secs(30);
/// Bytes per second that it carries at least: 1 Mbit/s.
const RATE_MIN: u64 = 128 << 10;
/// Keys that are listed at once: as many as S3 gives.
const PAGE: usize = 1000;
/// Objects that are removed at the same time.
const DELETES_AT_ONCE: usize = 16;

type Work = Box<dyn FnOnce(&Arc<dyn Bucket>) -> LocalFuture<()> + Send>;
/// Becomes a task of the control thread.
pub(super) type LocalWork = Box<dyn FnOnce() -> LocalFuture<()> + Send>;

/// What a store grants one by one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Right {
    Get,
    Put,
    /// To write what may be large. A store without room for that may still take small objects, which say what may go.
    Upload,
    List,
    Delete,
    /// To end uploads.
    Abort,
}

impl Right {
    const COUNT: usize = 6;
    const ALL: [Self; Self::COUNT] =
        [Self::Get, Self::Put, Self::Upload, Self::List, Self::Delete, Self::Abort];

    /// How a label names what it is needed for.
    fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Put => "put",
            Self::Upload => "upload",
            Self::List => "list",
            Self::Delete => "delete",
            Self::Abort => "abort",
        }
    }

    /// US dollars for a thousand requests, by the list price of S3 Standard.
    fn price(self) -> f64 {
        match self {
            Self::Get => 0.0004,
            Self::Put | Self::Upload | Self::List => 0.005,
            Self::Delete | Self::Abort => 0.0,
        }
    }

    /// What it means to be without it.
    fn loss(self) -> &'static str {
        match self {
            Self::Get => "remote records cannot be read, and uploads are blocked",
            Self::Put | Self::Upload => "old segments stay on local disk",
            Self::List | Self::Delete | Self::Abort => "unused objects stay in the bucket",
        }
    }
}

/// The way to the bucket.
pub(super) struct Requests {
    /// `None` without a bucket.
    work: Option<mpsc::UnboundedSender<Work>>,
    clock: Arc<dyn Clock>,
    dice: Arc<dyn Dice>,
    /// By right.
    health: Mutex<[Health; Right::COUNT]>,
    /// Of what readers wait for.
    hedge: Mutex<Hedge>,
    /// Requests, by right.
    asked: [Counter; Right::COUNT],
    /// Those that failed.
    failed: [Counter; Right::COUNT],
}

/// What was asked of the bucket, of one kind.
pub(crate) struct Asked {
    pub(crate) kind: &'static str,
    pub(crate) count: u64,
    pub(crate) failed: u64,
    /// What it costs at S3, without what is carried and kept.
    pub(crate) dollars: f64,
}

/// Who asks the bucket what others want to know.
pub(crate) struct Carrier {
    bucket: Arc<dyn Bucket>,
    work: mpsc::UnboundedReceiver<Work>,
}

impl Carrier {
    /// Carries on until nobody can ask any more.
    pub(crate) async fn run(mut self) {
        while let Some(work) = self.work.recv().await {
            spawn_local(work(&self.bucket));
        }
    }
}

impl Requests {
    #[expect(clippy::disallowed_methods, reason = "who asks waits for the answer: few do at once")]
    pub(super) fn new(world: &World, bucket: Option<Arc<dyn Bucket>>) -> (Self, Option<Carrier>) {
        let (work, carrier) = bucket
            .map(|bucket| {
                let (sender, work) = mpsc::unbounded_channel();
                (sender, Carrier { bucket, work })
            })
            .unzip();
        let requests = Self {
            work,
            clock: Arc::clone(&world.clock),
            dice: Arc::clone(&world.dice),
            health: Mutex::default(),
            hedge: Mutex::default(),
            asked: Default::default(),
            failed: Default::default(),
        };
        (requests, carrier)
    }

    pub(super) fn is_on(&self) -> bool {
        self.work.is_some()
    }

    /// Why something is not done for which one of these is needed.
    pub(super) fn trouble(&self, rights: &[Right]) -> Option<String> {
        let health = self.health();
        rights.iter().find_map(|right| health[*right as usize].trouble().map(str::to_owned))
    }

    /// Whether the bucket is not asked now for something for which one of these is needed.
    pub(super) fn rests(&self, rights: &[Right]) -> bool {
        let now = self.clock.tick();
        rights.iter().any(|right| self.why_it_rests(*right, now).is_some())
    }

    /// What was asked, by kind.
    pub(super) fn counts(&self) -> impl Iterator<Item = Asked> {
        Right::ALL.into_iter().map(|right| {
            let count = self.asked[right as usize].get();
            let (kind, failed) = (right.name(), self.failed[right as usize].get());
            Asked { kind, count, failed, dollars: count as f64 * right.price() / 1000.0 }
        })
    }

    /// An object takes so many requests more.
    pub(super) fn count_more(&self, right: Right, requests: u64) {
        self.asked[right as usize].add(requests);
    }

    /// Reads an object whole.
    pub(super) async fn get(&self, key: String) -> Result<Object, BucketError> {
        self.ask(Right::Get, 0, move |bucket| bucket.get(&key)).await
    }

    /// Reads bytes of an object; fewer than asked for if it ends before.
    pub(super) async fn get_range(
        &self,
        key: String,
        range: Range<u64>,
    ) -> Result<Bytes, BucketError> {
        let bytes = range.end - range.start;
        self.ask(Right::Get, bytes, move |bucket| bucket.get_range(&key, range)).await
    }

    /// As [`Self::get_range`], for somebody who waits: if the answer takes much longer than usual, it is asked for a
    /// second time, and the first one counts. Not while the bucket fails.
    pub(super) async fn get_soon(
        &self,
        key: String,
        range: Range<u64>,
    ) -> Result<Bytes, BucketError> {
        let (clock, asked) = (Arc::clone(&self.clock), self.clock.tick());
        let fails = self.trouble(&[Right::Get]).is_some();
        let patience = self.hedge().patience().filter(|_| !fails);
        let work = move |bucket: &Arc<dyn Bucket>| -> LocalFuture<_> {
            let (bucket, bytes) = (Arc::clone(bucket), range.end - range.start);
            Box::pin(async move {
                let get = || bucket.get_range(&key, range.clone());
                hedged(&*clock, patience, || Box::pin(in_time(&*clock, bytes, get()))).await
            })
        };
        let (part, was_repeated) = self.carry_out(Right::Get, 1, work).await?;
        self.count_more(Right::Get, u64::from(was_repeated));
        let took = self.clock.tick().saturating_sub(asked);
        self.hedge().answered(took, was_repeated);
        Ok(part)
    }

    /// Writes an object whole.
    pub(super) async fn put(
        &self,
        key: String,
        object: Bytes,
        condition: Condition,
    ) -> Result<(), BucketError> {
        let bytes = object.len() as u64;
        let put = move |bucket: &dyn Bucket| bucket.put(&key, object, condition);
        self.ask(Right::Put, bytes, put).await.map(|_| ())
    }

    /// The first key that comes after `after`.
    pub(super) async fn first(&self, after: Option<String>) -> Result<Option<String>, BucketError> {
        let list = move |bucket: &dyn Bucket| bucket.list("", after.as_deref(), 1);
        Ok(self.ask(Right::List, 0, list).await?.pop())
    }

    /// All keys that begin with `prefix`, in order.
    pub(super) fn list(&self, prefix: String) -> Pages<'_> {
        Pages { requests: self, prefix, after: None, is_done: false }
    }

    /// Removes objects. It is no matter whether they are there.
    pub(super) async fn delete(&self, keys: Vec<String>) -> Result<(), BucketError> {
        if keys.is_empty() {
            return Ok(());
        }
        let (clock, count) = (Arc::clone(&self.clock), keys.len() as u64);
        let work = move |bucket: &Arc<dyn Bucket>| -> LocalFuture<_> {
            let bucket = Arc::clone(bucket);
            Box::pin(async move {
                let removals = keys.iter().map(|key| in_time(&*clock, 0, bucket.delete(key)));
                let removals = stream::iter(removals).buffer_unordered(DELETES_AT_ONCE);
                removals.try_collect::<()>().await
            })
        };
        self.carry_out(Right::Delete, count, work).await
    }

    /// Ends uploads below `prefix` that were begun before `before_ms` since the Unix epoch.
    pub(super) async fn abort_uploads(
        &self,
        prefix: String,
        before_ms: i64,
    ) -> Result<(), BucketError> {
        let abort = move |bucket: &dyn Bucket| bucket.abort_uploads(&prefix, before_ms);
        self.ask(Right::Abort, 0, abort).await.map(|_| ())
    }

    /// Begins something that nobody waits for here.
    pub(super) fn begin(&self, work: LocalWork) -> Result<(), BucketError> {
        let way = self.work.as_ref().ok_or_else(none)?;
        way.send(Box::new(move |_| work())).map_err(|_| stopping())
    }

    /// Makes one request, which carries so many bytes.
    async fn ask<T: Send + 'static>(
        &self,
        right: Right,
        bytes: u64,
        request: impl FnOnce(&dyn Bucket) -> LocalFuture<Result<T, BucketError>> + Send + 'static,
    ) -> Result<T, BucketError> {
        let clock = Arc::clone(&self.clock);
        let work = move |bucket: &Arc<dyn Bucket>| -> LocalFuture<Result<T, BucketError>> {
            let answer = request(&**bucket);
            Box::pin(async move { in_time(&*clock, bytes, answer).await })
        };
        self.carry_out(right, 1, work).await
    }

    /// Has something done that takes `count` requests, each with a deadline of its own.
    pub(super) async fn carry_out<T: Send + 'static>(
        &self,
        right: Right,
        count: u64,
        work: impl FnOnce(&Arc<dyn Bucket>) -> LocalFuture<Result<T, BucketError>> + Send + 'static,
    ) -> Result<T, BucketError> {
        let Some(way) = &self.work else { return Err(none()) };
        let asked = self.clock.tick();
        if let Some(why) = self.why_it_rests(right, asked) {
            return Err(BucketError::Unavailable(why));
        }
        self.asked[right as usize].add(count);
        let (tell, told) = oneshot::channel();
        let work: Work = Box::new(move |bucket| {
            let done = work(bucket);
            Box::pin(async move {
                // Who asked may have left.
                let _ = tell.send(done.await);
            })
        });
        let answer = match way.send(work) {
            Ok(()) => told.await.unwrap_or_else(|_| Err(stopping())),
            Err(_) => Err(stopping()),
        };
        self.note(right, asked, answer.as_ref().err());
        answer
    }

    fn why_it_rests(&self, right: Right, now: Duration) -> Option<String> {
        let health = self.health();
        let health = &health[right as usize];
        health.rests_until(now).and(health.trouble()).map(str::to_owned)
    }

    /// Takes note of how the bucket has answered.
    fn note(&self, right: Right, asked: Duration, error: Option<&BucketError>) {
        let now = self.clock.tick();
        let failure = error
            .filter(|error| matches!(error, BucketError::Unavailable(_) | BucketError::Refused(_)));
        let Some(error) = failure else {
            let away = self.health()[right as usize].answered(now);
            if let Some(time) = away {
                tracing::info!(?right, ?time, "bucket requests are succeeding again");
            }
            return;
        };
        self.failed[right as usize].one();
        let chance = self.dice.next_u64("bucket-pause");
        let is_news = self.health()[right as usize].failed(asked, now, chance, &error.to_string());
        if is_news {
            tracing::warn!(
                %error, "bucket requests are failing: {}; retrying", right.loss()
            );
        }
    }

    fn health(&self) -> MutexGuard<'_, [Health; Right::COUNT]> {
        // Whoever panicked in between left times that are whole.
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn hedge(&self) -> MutexGuard<'_, Hedge> {
        self.hedge.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Keys, as many at a time as the store gives.
pub(super) struct Pages<'a> {
    requests: &'a Requests,
    prefix: String,
    after: Option<String>,
    is_done: bool,
}

impl Pages<'_> {
    /// The next ones; nothing behind the last.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<String>>, BucketError> {
        if self.is_done {
            return Ok(None);
        }
        let (prefix, after) = (self.prefix.clone(), self.after.clone());
        let list = move |bucket: &dyn Bucket| bucket.list(&prefix, after.as_deref(), PAGE);
        let keys = self.requests.ask(Right::List, 0, list).await?;
        self.is_done = keys.len() < PAGE;
        self.after = keys.last().cloned();
        Ok(self.after.is_some().then_some(keys))
    }
}

/// The answer to a request that carries so many bytes, if it comes in time.
pub(super) async fn in_time<T>(
    clock: &dyn Clock,
    bytes: u64,
    answer: LocalFuture<Result<T, BucketError>>,
) -> Result<T, BucketError> {
    let time = TIME_MAX + Duration::from_secs(bytes / RATE_MIN);
    tokio::select! {
        biased;
        answer = answer => answer,
        () = clock.sleep(time) => {
            Err(BucketError::Unavailable(format!("no response within {} s", time.as_secs())))
        }
    }
}

/// What `ask` gives. After `patience` it is asked a second time, and the first answer counts; says whether that was so.
async fn hedged<T, F>(
    clock: &dyn Clock,
    patience: Option<Duration>,
    ask: impl Fn() -> F,
) -> Result<(T, bool), BucketError>
where
    F: Future<Output = Result<T, BucketError>> + Unpin,
{
    let mut first = ask();
    let Some(patience) = patience else { return Ok((first.await?, false)) };
    tokio::select! {
        biased;
        answer = &mut first => return Ok((answer?, false)),
        () = clock.sleep(patience) => {}
    }
    let (answer, _) = select_ok([first, ask()]).await?;
    Ok((answer, true))
}

fn stopping() -> BucketError {
    BucketError::Unavailable("the broker is stopping".to_owned())
}

fn none() -> BucketError {
    let why = "this broker has no bucket; hint: set the same klamm.tier.bucket on all brokers";
    BucketError::Refused(why.to_owned())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    /// How long two tries take, and whether they succeed; gives which one counted, whether there were two, and when
    /// that was.
    fn try_hedged(
        tries: [(u64, bool); 2],
        patience: Option<u64>,
    ) -> (Result<(usize, bool), ()>, u64) {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let world = simulation.world(simulation.add_host("broker"));
            let (clock, begun) = (&*world.clock, Cell::new(0));
            let ask = || {
                let number = begun.replace(begun.get() + 1);
                let (seconds, succeeds) = tries[number];
                Box::pin(async move {
                    clock.sleep(Duration::from_secs(seconds)).await;
                    succeeds.then_some(number).ok_or_else(stopping)
                })
            };
            let began = clock.tick();
            let done = hedged(clock, patience.map(Duration::from_secs), ask).await;
            (done.map_err(drop), (clock.tick() - began).as_secs())
        })
    }

    #[test]
    fn a_late_answer_is_not_waited_for_if_another_one_comes_first() {
        let slow = [(10, true), (1, true)];
        assert_eq!(try_hedged(slow, Some(2)), (Ok((1, true)), 3));
        assert_eq!(try_hedged(slow, None), (Ok((0, false)), 10));
        assert_eq!(try_hedged([(1, true), (1, true)], Some(2)), (Ok((0, false)), 1));
        assert_eq!(try_hedged([(3, true), (5, true)], Some(2)), (Ok((0, true)), 3));
        assert_eq!(try_hedged([(3, false), (5, true)], Some(2)), (Ok((1, true)), 7));
        assert_eq!(try_hedged([(3, false), (5, false)], Some(2)), (Err(()), 7));
        assert_eq!(try_hedged([(1, false), (1, true)], Some(2)), (Err(()), 1));
    }
}
