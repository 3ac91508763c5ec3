//! Executes object store requests. They run on the control thread, so that shards do no TLS,
//! copying or waiting for them.
//!
//! Each request has a timeout. A failure starts a backoff ([`failures`]), during which callers
//! immediately get the last error and retry on their own schedule.

mod delete;
mod failures;
mod objects;

use std::ops::Range;
use std::sync::atomic::AtomicI64;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::metrics::Counter;
use broker_cluster::node::Node;
use bytes::Bytes;
use engine::tier::Hedge;
use engine::tier::object_health::OperationHealth;
use error_report::hinted;
use futures_util::future::select_ok;
use tokio::sync::{mpsc, oneshot};
use world::bucket::{BucketError, Condition, Object};
use world::clock::{Clock, LocalFuture};
use world::sync::lock;
use world::tasks::spawn_local;
use world::{Bucket, Rng, World};

/// The timeout of a request, excluding the transfer time.
const BASE_TIMEOUT: Duration = Duration::from_secs(30);
/// The slowest transfer rate that timeouts allow for: 1 Mbit/s.
const MIN_BYTES_PER_SECOND: u64 = 128 << 10;
/// The number of keys per listing page, which is S3's maximum.
const PAGE_SIZE: usize = 1000;
/// The key of the object that names the bucket's owner. Every broker reads it regularly.
pub(super) const OWNER_KEY: &str = "owner";

type Work = Box<dyn FnOnce(&Arc<dyn Bucket>) -> LocalFuture<()> + Send>;
/// Work that runs as a task on the control thread.
pub(super) type LocalWork = Box<dyn FnOnce() -> LocalFuture<()> + Send>;

/// A kind of request that a store may permit or deny separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BucketOperation {
    Get,
    Put,
    /// A segment upload. A full store may reject these and still accept the small manifests that
    /// free space.
    Upload,
    List,
    Delete,
    /// Aborting multipart uploads.
    Abort,
    /// An upload for followers. These and their downloads have a short timeout, which must not pause tiering.
    ReplicationPut,
    ReplicationGet,
}

impl BucketOperation {
    const COUNT: usize = 8;
    const ALL: [Self; Self::COUNT] = [
        Self::Get,
        Self::Put,
        Self::Upload,
        Self::List,
        Self::Delete,
        Self::Abort,
        Self::ReplicationPut,
        Self::ReplicationGet,
    ];

    fn changes_bucket(self) -> bool {
        !matches!(self, Self::Get | Self::List | Self::ReplicationGet)
    }

    /// Returns the metric label.
    fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Put => "put",
            Self::Upload => "upload",
            Self::List => "list",
            Self::Delete => "delete",
            Self::Abort => "abort",
            Self::ReplicationPut => "replication_put",
            Self::ReplicationGet => "replication_get",
        }
    }

    /// Returns the price of 1,000 requests in US dollars, at the S3 Standard list price.
    fn price(self) -> f64 {
        match self {
            Self::Get | Self::ReplicationGet => 0.0004,
            Self::Put | Self::Upload | Self::List | Self::ReplicationPut => 0.005,
            Self::Delete | Self::Abort => 0.0,
        }
    }

    /// Describes the consequence of this operation failing.
    fn impact(self) -> &'static str {
        match self {
            Self::Get => "remote records cannot be read, and uploads are blocked",
            Self::Put | Self::Upload => "old segments stay on local disk",
            Self::ReplicationPut | Self::ReplicationGet => {
                "followers in other racks fetch directly"
            }
            Self::List | Self::Delete | Self::Abort => "unused objects stay in the bucket",
        }
    }
}

/// The client through which all threads send requests to the bucket.
pub struct BucketClient {
    /// `None` if no bucket is configured.
    work: Option<mpsc::UnboundedSender<Work>>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) rng: Arc<dyn Rng>,
    /// The backoff state per operation.
    health: Mutex<[OperationHealth; BucketOperation::COUNT]>,
    /// Provides the metadata, such as the names of topics for error messages. Unit tests have none.
    pub(super) node: Option<Arc<Node>>,
    /// The lowest timestamp that the next object ID may have.
    next_id_ms: AtomicI64,
    pub metrics: TierMetrics,
    /// Latency statistics for hedging the reads that consumers wait for.
    hedge: Arc<Mutex<Hedge>>,
    /// The number of requests per operation.
    sent: [Counter; BucketOperation::COUNT],
    /// The number of failures per operation.
    failed: [Counter; BucketOperation::COUNT],
}

/// Tiered storage counters since startup.
#[derive(Default)]
pub struct TierMetrics {
    /// Bytes uploaded to the bucket.
    pub uploaded_bytes: Counter,
    /// Bytes read from the bucket.
    pub read_bytes: Counter,
    /// Objects that were found to be missing or damaged.
    pub damaged_objects: Counter,
    /// Memory cache misses that were served from the disk cache.
    pub loaded_from_disk: Counter,
    /// Cache misses that were served from the bucket.
    pub loaded_from_bucket: Counter,
}

/// The request counts for one operation.
pub struct RequestStats {
    pub kind: &'static str,
    pub count: u64,
    pub failed: u64,
    /// The cost of the requests on S3, excluding transfer and storage.
    pub dollars: f64,
}

/// Runs the queued requests on the control thread.
pub struct RequestExecutor {
    bucket: Arc<dyn Bucket>,
    work: mpsc::UnboundedReceiver<Work>,
}

impl RequestExecutor {
    /// Runs until the client is dropped.
    pub async fn run(mut self) {
        while let Some(work) = self.work.recv().await {
            // Ends with the request.
            spawn_local(work(&self.bucket));
        }
    }
}

impl BucketClient {
    #[expect(
        clippy::disallowed_methods,
        reason = "callers wait for their responses, and few run at once"
    )]
    pub(super) fn new(
        world: &World,
        bucket: Option<Arc<dyn Bucket>>,
        node: Option<Arc<Node>>,
    ) -> (Self, Option<RequestExecutor>) {
        let (work, executor) = bucket
            .map(|bucket| {
                let (sender, work) = mpsc::unbounded_channel();
                (sender, RequestExecutor { bucket, work })
            })
            .unzip();
        let requests = Self {
            work,
            clock: Arc::clone(&world.clock),
            rng: Arc::clone(&world.rng),
            health: Mutex::default(),
            node,
            next_id_ms: AtomicI64::new(0),
            metrics: TierMetrics::default(),
            hedge: Arc::default(),
            sent: Default::default(),
            failed: Default::default(),
        };
        (requests, executor)
    }

    /// Whether a bucket is configured.
    pub fn is_enabled(&self) -> bool {
        self.work.is_some()
    }

    /// Returns the request counts for each operation.
    pub fn stats(&self) -> impl Iterator<Item = RequestStats> {
        BucketOperation::ALL.into_iter().map(|operation| {
            let count = self.sent[operation as usize].get();
            let (kind, failed) = (operation.name(), self.failed[operation as usize].get());
            RequestStats { kind, count, failed, dollars: count as f64 * operation.price() / 1000.0 }
        })
    }

    /// Returns the number of requests at the price of a PUT, and at that of a GET.
    pub fn billed_requests(&self) -> (u64, u64) {
        let count = |like: BucketOperation| {
            let same_price =
                BucketOperation::ALL.into_iter().filter(|it| it.price() == like.price());
            same_price.map(|it| self.sent[it as usize].get()).sum()
        };
        (count(BucketOperation::Put), count(BucketOperation::Get))
    }

    /// Counts additional requests, such as the parts of an upload.
    pub(super) fn count_requests(&self, operation: BucketOperation, requests: u64) {
        self.sent[operation as usize].add(requests);
    }

    /// Reads a whole object.
    pub(super) async fn get(&self, key: String) -> Result<Object, BucketError> {
        self.call(BucketOperation::Get, key, 0, |bucket, key| bucket.get(key)).await
    }

    /// Reads a byte range. Returns fewer bytes if the object ends earlier.
    pub(super) async fn get_range(
        &self,
        key: String,
        range: Range<u64>,
    ) -> Result<Bytes, BucketError> {
        let bytes = range.end - range.start;
        self.call(BucketOperation::Get, key, bytes, move |bucket, key| bucket.get_range(key, range))
            .await
    }

    /// Like [`Self::get_range`], but hedged: if the response takes much longer than usual, a second
    /// request is sent and the first response wins. There is no hedging while reads are failing.
    pub(super) async fn get_range_hedged(
        &self,
        key: String,
        range: Range<u64>,
    ) -> Result<Bytes, BucketError> {
        let (clock, started_at) = (Arc::clone(&self.clock), self.clock.tick());
        let is_failing = self.last_error(&[BucketOperation::Get]).is_some();
        let hedge_delay = if is_failing { None } else { lock(&self.hedge).delay() };
        let hedge = Arc::clone(&self.hedge);
        let object_key = key.clone();
        let work = move |bucket: &Arc<dyn Bucket>| -> LocalFuture<_> {
            let (bucket, bytes) = (Arc::clone(bucket), range.end - range.start);
            Box::pin(async move {
                let get = || bucket.get_range(&object_key, range.clone());
                let may_hedge = || lock(&hedge).try_hedge();
                hedged(&*clock, hedge_delay, may_hedge, || {
                    Box::pin(with_timeout(&*clock, bytes, get()))
                })
                .await
            })
        };
        let (part, was_hedged) = self.execute(BucketOperation::Get, &key, work).await?;
        self.count_requests(BucketOperation::Get, u64::from(was_hedged));
        let elapsed = self.clock.tick().saturating_sub(started_at);
        lock(&self.hedge).on_response(elapsed);
        Ok(part)
    }

    /// Writes a whole object.
    pub(super) async fn put(
        &self,
        key: String,
        object: Bytes,
        condition: Condition,
    ) -> Result<(), BucketError> {
        let bytes = object.len() as u64;
        let put = move |bucket: &dyn Bucket, key: &str| bucket.put(key, object, condition);
        self.call(BucketOperation::Put, key, bytes, put).await.map(|_| ())
    }

    /// Returns the first key after `after`.
    pub(super) async fn first_key(
        &self,
        after: Option<String>,
    ) -> Result<Option<String>, BucketError> {
        let list =
            move |bucket: &dyn Bucket, prefix: &str| bucket.list(prefix, after.as_deref(), 1);
        Ok(self.call(BucketOperation::List, String::new(), 0, list).await?.pop())
    }

    /// Lists all keys with `prefix`, in order.
    pub(super) fn list(&self, prefix: String) -> Pages<'_> {
        Pages { requests: self, prefix, after: None, is_done: false }
    }

    /// Aborts the multipart uploads under `prefix` that started before `before_ms` (Unix time).
    pub(super) async fn abort_uploads(
        &self,
        prefix: String,
        before_ms: i64,
    ) -> Result<(), BucketError> {
        let abort =
            move |bucket: &dyn Bucket, prefix: &str| bucket.abort_uploads(prefix, before_ms);
        self.call(BucketOperation::Abort, prefix, 0, abort).await.map(|_| ())
    }

    /// Spawns work on the control thread without waiting for it.
    pub(super) fn spawn(&self, work: LocalWork) -> Result<(), BucketError> {
        let sender = self.work.as_ref().ok_or_else(no_bucket_error)?;
        sender.send(Box::new(move |_| work())).map_err(|_| stopping_error())
    }

    /// Sends one request for a key or prefix, which transfers `bytes`.
    async fn call<T: Send + 'static>(
        &self,
        operation: BucketOperation,
        key: String,
        bytes: u64,
        request: impl FnOnce(&dyn Bucket, &str) -> LocalFuture<Result<T, BucketError>> + Send + 'static,
    ) -> Result<T, BucketError> {
        let clock = Arc::clone(&self.clock);
        let request_key = key.clone();
        let work = move |bucket: &Arc<dyn Bucket>| -> LocalFuture<Result<T, BucketError>> {
            let response = request(&**bucket, &request_key);
            Box::pin(async move { with_timeout(&*clock, bytes, response).await })
        };
        self.execute(operation, &key, work).await
    }

    /// Runs work on a key or prefix; an empty one stands for the whole bucket. The work must apply a timeout to
    /// each of its requests.
    pub(super) async fn execute<T: Send + 'static>(
        &self,
        operation: BucketOperation,
        key: &str,
        work: impl FnOnce(&Arc<dyn Bucket>) -> LocalFuture<Result<T, BucketError>> + Send + 'static,
    ) -> Result<T, BucketError> {
        self.check_backoff(operation, key)?;
        self.execute_now(operation, key, work).await
    }

    /// Whether the store responds, although reads may be backing off because of a few objects.
    pub(super) async fn is_responding(&self) -> bool {
        let clock = Arc::clone(&self.clock);
        let get = move |bucket: &Arc<dyn Bucket>| -> LocalFuture<_> {
            let response = bucket.get(OWNER_KEY);
            Box::pin(async move { with_timeout(&*clock, 0, response).await })
        };
        !matches!(
            self.execute_now(BucketOperation::Get, OWNER_KEY, get).await,
            Err(BucketError::Unavailable(_))
        )
    }

    async fn execute_now<T: Send + 'static>(
        &self,
        operation: BucketOperation,
        key: &str,
        work: impl FnOnce(&Arc<dyn Bucket>) -> LocalFuture<Result<T, BucketError>> + Send + 'static,
    ) -> Result<T, BucketError> {
        let Some(sender) = &self.work else { return Err(no_bucket_error()) };
        let only_reads = |node: &Arc<Node>| node.state().image.only_reads_bucket();
        if operation.changes_bucket() && self.node.as_ref().is_some_and(only_reads) {
            return Err(BucketError::Refused("this cluster only reads the bucket".into()));
        }
        let started_at = self.clock.tick();
        self.sent[operation as usize].inc();
        let (reply_tx, reply_rx) = oneshot::channel();
        let work: Work = Box::new(move |bucket| {
            let result = work(bucket);
            Box::pin(async move {
                // The caller may have dropped the receiver.
                let _ = reply_tx.send(result.await);
            })
        });
        let response = match sender.send(work) {
            Ok(()) => reply_rx.await.unwrap_or_else(|_| Err(stopping_error())),
            Err(_) => Err(stopping_error()),
        };
        let response = response.map_err(|error| self.name_object(error, key));
        self.record_outcome(operation, key, started_at, response.as_ref().err());
        response
    }
}

/// A paginated listing of keys.
pub(super) struct Pages<'a> {
    requests: &'a BucketClient,
    prefix: String,
    after: Option<String>,
    is_done: bool,
}

impl Pages<'_> {
    /// Returns the next page, or `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<String>>, BucketError> {
        if self.is_done {
            return Ok(None);
        }
        let (prefix, after) = (self.prefix.clone(), self.after.clone());
        let list = move |bucket: &dyn Bucket, prefix: &str| {
            bucket.list(prefix, after.as_deref(), PAGE_SIZE)
        };
        let keys = self.requests.call(BucketOperation::List, prefix, 0, list).await?;
        self.is_done = keys.len() < PAGE_SIZE;
        self.after = keys.last().cloned();
        Ok(self.after.is_some().then_some(keys))
    }
}

/// Awaits a response, with a timeout that allows for transferring `bytes`.
pub(super) async fn with_timeout<T>(
    clock: &dyn Clock,
    bytes: u64,
    response: LocalFuture<Result<T, BucketError>>,
) -> Result<T, BucketError> {
    let timeout = BASE_TIMEOUT + Duration::from_secs(bytes / MIN_BYTES_PER_SECOND);
    clock.timeout(timeout, response).await.unwrap_or_else(|| {
        Err(BucketError::Unavailable(format!("no response within {} s", timeout.as_secs()).into()))
    })
}

/// Calls `send`, calls it again after `hedge_delay`, and returns the first successful response. The
/// flag is whether a second request was sent.
async fn hedged<T, F>(
    clock: &dyn Clock,
    hedge_delay: Option<Duration>,
    may_hedge: impl FnOnce() -> bool,
    send: impl Fn() -> F,
) -> Result<(T, bool), BucketError>
where
    F: Future<Output = Result<T, BucketError>> + Unpin,
{
    let mut first = send();
    let Some(hedge_delay) = hedge_delay else { return Ok((first.await?, false)) };
    if let Some(response) = clock.timeout(hedge_delay, &mut first).await {
        return Ok((response?, false));
    }
    if !may_hedge() {
        return Ok((first.await?, false));
    }
    let (response, _) = select_ok([first, send()]).await?;
    Ok((response, true))
}

fn stopping_error() -> BucketError {
    BucketError::Unavailable("the broker is stopping".into())
}

fn no_bucket_error() -> BucketError {
    let reason =
        hinted("this broker has no bucket", "set the same klamm.tier.bucket on all brokers");
    BucketError::Refused(reason)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    /// Runs a hedged request whose attempts have the given durations and outcomes. Returns the
    /// winning attempt, whether it was hedged, and the elapsed seconds.
    fn try_hedged(
        attempts: [(u64, bool); 2],
        hedge_delay: Option<u64>,
    ) -> (Result<(usize, bool), ()>, u64) {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let world = simulation.world(simulation.add_host("broker"));
            let (clock, started) = (&*world.clock, Cell::new(0));
            let send = || {
                let number = started.replace(started.get() + 1);
                let (seconds, succeeds) = attempts[number];
                Box::pin(async move {
                    clock.sleep(Duration::from_secs(seconds)).await;
                    succeeds.then_some(number).ok_or_else(stopping_error)
                })
            };
            let started_at = clock.tick();
            let result = hedged(clock, hedge_delay.map(Duration::from_secs), || true, send).await;
            (result.map_err(drop), (clock.tick() - started_at).as_secs())
        })
    }

    #[test]
    fn hedged_request_returns_the_first_successful_response() {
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
