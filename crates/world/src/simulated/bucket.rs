//! The simulated object store, shared by all hosts.
//!
//! It can be slow, reject a request, apply a request but report a failure, apply it only after
//! reporting the failure, and return stale listings. It can also hold back a response, so that a
//! test can inject a fault at exactly that step.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::sync::{OnceCell, oneshot};

use crate::bucket::{Bucket, BucketError, Condition, Object, Upload, check_part_size};
use crate::clock::LocalFuture;
use crate::sync::lock;

use super::clock::true_wall_ms;
use super::host::{HostId, Process};
use super::random::{SeededRng, digest};

/// The time after which every earlier request has taken effect and appears in all listings.
const CONSISTENCY_DELAY_MAX: Duration = Duration::from_secs(30);

/// The faults of the simulated bucket. Probabilities are per 1,000 requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketFaults {
    /// The latency of a request.
    pub latency: Range<Duration>,
    /// The request has no effect, and fails with [`BucketError::Unavailable`].
    pub refused: u64,
    /// The request takes effect, but fails with [`BucketError::Unavailable`].
    pub response_lost: u64,
    /// The request fails with [`BucketError::Unavailable`], and takes effect within the next 30
    /// seconds.
    pub delayed_write: u64,
    /// A listing omits the latest change under its prefix, if that is less than 30 seconds old.
    pub stale_list: u64,
}

impl Default for BucketFaults {
    fn default() -> Self {
        let latency = Duration::from_millis(5)..Duration::from_millis(50);
        Self { latency, refused: 0, response_lost: 0, delayed_write: 0, stale_list: 0 }
    }
}

/// Holds back the response to a request that has taken effect. Dropping it delivers the response.
#[derive(Debug)]
pub struct ResponseHold(
    #[allow(dead_code, reason = "dropping the sender releases the response")] oneshot::Sender<()>,
);

/// A test that is waiting for a matching request from a host.
struct Breakpoint {
    host: HostId,
    matches: fn(&str) -> bool,
    hit_tx: oneshot::Sender<ResponseHold>,
}

/// The objects and the fault configuration.
pub(super) struct Store {
    state: Mutex<StoreState>,
}

struct StoreState {
    objects: BTreeMap<String, Object>,
    /// The time of the current request.
    now: Duration,
    /// Recent changes, oldest first: the time, the key, and whether the object existed before.
    changes: VecDeque<(Duration, String, bool)>,
    etag_counter: u64,
    /// The multipart uploads in progress, by ID.
    uploads: BTreeMap<u64, PendingUpload>,
    upload_counter: u64,
    /// The delayed operations, by due time and a random tie-breaker.
    delayed: BTreeMap<(Duration, u64), DelayedOperation>,
    faults: BucketFaults,
    /// The number of times that each fault was injected.
    fault_counts: BTreeMap<&'static str, u64>,
    breakpoint: Option<Breakpoint>,
    rng: SeededRng,
}

type DelayedOperation = Box<dyn FnOnce(&mut StoreState) + Send>;

struct PendingUpload {
    key: String,
    started_ms: i64,
    parts: BTreeMap<usize, Bytes>,
}

impl Store {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            state: Mutex::new(StoreState {
                objects: BTreeMap::new(),
                now: Duration::ZERO,
                changes: VecDeque::new(),
                etag_counter: 0,
                uploads: BTreeMap::new(),
                upload_counter: 0,
                delayed: BTreeMap::new(),
                faults: BucketFaults::default(),
                fault_counts: BTreeMap::new(),
                breakpoint: None,
                rng: SeededRng::new(seed, &["bucket"]),
            }),
        }
    }

    pub(super) fn set_faults(&self, faults: BucketFaults) {
        lock(&self.state).faults = faults;
    }

    pub(super) fn fault_counts(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.state).fault_counts.clone()
    }

    pub(super) fn set_breakpoint(
        &self,
        host: HostId,
        matches: fn(&str) -> bool,
    ) -> oneshot::Receiver<ResponseHold> {
        let (hit_tx, hit_rx) = oneshot::channel();
        lock(&self.state).breakpoint = Some(Breakpoint { host, matches, hit_tx });
        hit_rx
    }

    /// If the request matches the breakpoint, waits until the test releases its response.
    async fn wait_at_breakpoint(&self, host: HostId, description: &str) {
        let matches = |breakpoint: &mut Breakpoint| {
            breakpoint.host == host && (breakpoint.matches)(description)
        };
        let Some(Breakpoint { hit_tx, .. }) = lock(&self.state).breakpoint.take_if(matches) else {
            return;
        };
        let (release_tx, release_rx) = oneshot::channel();
        // If the test has stopped waiting, the hold is dropped and the response is released
        // immediately.
        drop(hit_tx.send(ResponseHold(release_tx)));
        let _ = release_rx.await;
    }
}

impl StoreState {
    /// Applies the delayed operations that are due. Applying them lazily, before the next request,
    /// is not observable.
    fn apply_delayed(&mut self, now: Duration) {
        while let Some(next) = self.delayed.first_entry()
            && next.key().0 <= now
        {
            self.now = next.key().0;
            next.remove()(self);
        }
        self.now = now;
        while self
            .changes
            .pop_front_if(|(changed_at, ..)| *changed_at + CONSISTENCY_DELAY_MAX <= now)
            .is_some()
        {}
    }

    fn record_change(&mut self, key: &str) {
        self.changes.push_back((self.now, key.to_owned(), self.objects.contains_key(key)));
    }

    fn write(&mut self, key: String, bytes: Bytes) -> String {
        self.record_change(&key);
        self.etag_counter += 1;
        let etag = format!("tag-{}", self.etag_counter);
        self.objects.insert(key, Object { bytes, etag: etag.clone() });
        etag
    }

    fn begin_upload(&mut self, key: &str, started_ms: i64) -> u64 {
        self.upload_counter += 1;
        let upload = PendingUpload { key: key.to_owned(), started_ms, parts: BTreeMap::new() };
        self.uploads.insert(self.upload_counter, upload);
        self.upload_counter
    }
}

#[derive(Clone)]
pub(super) struct SimulatedBucket {
    pub(super) process: Arc<Process>,
    pub(super) store: Arc<Store>,
}

/// The simulated outcome of a request.
enum RequestOutcome {
    Refused,
    ResponseLost,
    /// The request takes effect this long after its failure response.
    Delayed(Duration),
    Success,
}

impl StoreState {
    fn draw_outcome(&mut self) -> RequestOutcome {
        let Self { faults, rng, .. } = self;
        let mut per_mille = |chance| rng.chance(chance, 1000);
        let (fault_name, outcome) = match [
            faults.refused,
            faults.response_lost,
            faults.delayed_write,
        ]
        .map(&mut per_mille)
        {
            [true, ..] => ("request_refused", RequestOutcome::Refused),
            [_, true, _] => ("answer_lost", RequestOutcome::ResponseLost),
            [.., true] => (
                "late_success",
                RequestOutcome::Delayed(rng.duration(&(Duration::ZERO..CONSISTENCY_DELAY_MAX))),
            ),
            [false, false, false] => return RequestOutcome::Success,
        };
        *self.fault_counts.entry(fault_name).or_default() += 1;
        outcome
    }
}

impl SimulatedBucket {
    /// Runs `operation` after the simulated latency and returns its result, subject to the
    /// configured faults.
    fn request<T: 'static>(
        &self,
        description: String,
        operation: impl FnOnce(&mut StoreState) -> Result<T, BucketError> + Send + 'static,
    ) -> LocalFuture<Result<T, BucketError>> {
        let (process, store) = (Arc::clone(&self.process), Arc::clone(&self.store));
        Box::pin(async move {
            let (request_delay, response_delay, outcome) = {
                let state = &mut *lock(&store.state);
                let latency = state.faults.latency.clone();
                let mut half = || state.rng.duration(&latency) / 2;
                (half(), half(), state.draw_outcome())
            };
            let wait = |core: &super::host::SimulationCore, time: Duration| {
                tokio::time::sleep_until(core.instant(core.elapsed() + time))
            };
            wait(&process.core, request_delay).await;
            let unavailable = |reason: &str| Err(BucketError::Unavailable(reason.into()));
            let result = {
                let state = &mut *lock(&store.state);
                let now = process.core.elapsed();
                state.apply_delayed(now);
                match outcome {
                    RequestOutcome::Refused => unavailable("refused"),
                    RequestOutcome::ResponseLost => {
                        operation(state).and_then(|_| unavailable("no answer"))
                    }
                    RequestOutcome::Delayed(delay) => {
                        let number = state.rng.next_u64();
                        let delayed: DelayedOperation =
                            Box::new(move |state| drop(operation(state)));
                        state.delayed.insert((now + response_delay + delay, number), delayed);
                        unavailable("no answer yet")
                    }
                    RequestOutcome::Success => operation(state),
                }
            };
            match &result {
                Ok(_) => process.record(format_args!("bucket {description}")),
                Err(error) => process.record(format_args!("bucket {description}: {error}")),
            }
            wait(&process.core, response_delay).await;
            if result.is_ok() {
                store.wait_at_breakpoint(process.host, &description).await;
            }
            result
        })
    }
}

impl Bucket for SimulatedBucket {
    fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> LocalFuture<Result<String, BucketError>> {
        let description = format!("put {key} {condition:?} {:016x}", digest(&bytes));
        let key = key.to_owned();
        self.request(description, move |state| {
            let current_etag = state.objects.get(&key).map(|object| object.etag.as_str());
            let is_satisfied = match &condition {
                Condition::None => true,
                Condition::Absent => current_etag.is_none(),
                Condition::Tag(etag) => current_etag == Some(etag),
            };
            if is_satisfied { Ok(state.write(key, bytes)) } else { Err(BucketError::Conflict(key)) }
        })
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        let (bucket, key) = (self.clone(), key.to_owned());
        Box::new(SimulatedUpload { bucket, key, id: Arc::default(), bytes: Arc::default() })
    }

    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>> {
        let (description, key) = (format!("get {key}"), key.to_owned());
        self.request(description, move |state| {
            state.objects.get(&key).cloned().ok_or(BucketError::NotFound(key))
        })
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>> {
        let (description, key) = (format!("get {key} {range:?}"), key.to_owned());
        self.request(description, move |state| {
            let Some(Object { bytes, .. }) = state.objects.get(&key) else {
                return Err(BucketError::NotFound(key));
            };
            let [start, end] = [range.start, range.end].map(|position| {
                usize::try_from(position).map_or(bytes.len(), |position| position.min(bytes.len()))
            });
            match start < end {
                true => Ok(bytes.slice(start..end)),
                false => Err(BucketError::NotFound(format!("{key} ends before {}", range.start))),
            }
        })
    }

    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>> {
        let (description, key) = (format!("delete {key}"), key.to_owned());
        self.request(description, move |state| {
            state.record_change(&key);
            state.objects.remove(&key);
            Ok(())
        })
    }

    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>> {
        let description = format!("list {prefix} after {after:?} limit {limit}");
        let (prefix, after) = (prefix.to_owned(), after.map(str::to_owned));
        self.request(description, move |state| {
            let stale = state.rng.chance(state.faults.stale_list, 1000);
            let mut keys: Vec<&String> = state.objects.keys().collect();
            let latest = state.changes.iter().rfind(|(_, key, _)| key.starts_with(&prefix));
            if let (true, Some((_, key, existed))) = (stale, latest) {
                *state.fault_counts.entry("stale_list").or_default() += 1;
                keys.retain(|listed| *listed != key);
                if *existed {
                    keys.push(key);
                    keys.sort();
                }
            }
            let is_match = |key: &&&String| {
                key.starts_with(&prefix) && after.as_ref().is_none_or(|after| **key > after)
            };
            Ok(keys.iter().filter(is_match).take(limit).map(|key| (*key).clone()).collect())
        })
    }

    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>> {
        let (description, prefix) = (format!("abort uploads {prefix}"), prefix.to_owned());
        self.request(description, move |state| {
            let before = state.uploads.len();
            let is_old =
                |it: &PendingUpload| it.started_ms < before_ms && it.key.starts_with(&prefix);
            state.uploads.retain(|_, upload| !is_old(upload));
            Ok(before - state.uploads.len())
        })
    }
}

#[derive(Clone)]
struct SimulatedUpload {
    bucket: SimulatedBucket,
    key: String,
    id: Arc<OnceCell<u64>>,
    /// The size of the object up to the end of the highest part.
    bytes: Arc<AtomicUsize>,
}

impl Upload for SimulatedUpload {
    fn add_part(&self, index: usize, part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let Self { bucket, key, id, bytes } = self.clone();
        Box::pin(async move {
            check_part_size(&key, &part)?;
            let create = || {
                let now_ms = true_wall_ms(&bucket.process.core);
                let key = key.clone();
                bucket.request(format!("create upload of {key}"), move |state| {
                    Ok(state.begin_upload(&key, now_ms))
                })
            };
            let id = *id.get_or_try_init(create).await?;
            bytes.fetch_max((index + 1) * part.len(), Ordering::Relaxed);
            let description = format!("add part {index} to {key} {:016x}", digest(&part));
            let request = bucket.request(description, move |state| {
                let pending = state.uploads.get_mut(&id).ok_or(BucketError::NotFound(key))?;
                pending.parts.insert(index, part);
                Ok(())
            });
            request.await
        })
    }

    fn finish(&self, last_part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let bytes = self.bytes.load(Ordering::Relaxed);
        let Some(upload) = self.id.get().copied() else {
            let put = self.bucket.put(&self.key, last_part, Condition::None);
            return Box::pin(async { put.await.map(drop) });
        };
        let description = format!("finish {} {:016x}", self.key, digest(&last_part));
        let (key, len) = (self.key.clone(), bytes + last_part.len());
        self.bucket.request(description, move |state| {
            let Some(PendingUpload { parts, .. }) = state.uploads.remove(&upload) else {
                // The upload was aborted, or completed by an earlier attempt whose response was
                // lost.
                return match state.objects.get(&key) {
                    Some(object) if object.bytes.len() == len => Ok(()),
                    Some(_) | None => Err(BucketError::NotFound(key)),
                };
            };
            let mut object = BytesMut::with_capacity(len);
            parts.values().chain([&last_part]).for_each(|part| object.extend_from_slice(part));
            state.write(key, object.freeze());
            Ok(())
        })
    }

    fn abort(&self) -> LocalFuture<Result<(), BucketError>> {
        let Some(upload) = self.id.get().copied() else { return Box::pin(async { Ok(()) }) };
        self.bucket.request(format!("abort {}", self.key), move |state| {
            state.uploads.remove(&upload);
            Ok(())
        })
    }
}
