//! One bucket for all hosts. It can be slow, refuse, do what was asked and say that it failed, do it only after
//! it has said so, and list what was there a moment ago. And it can hold a process up behind a request, so that
//! something happens to it at just that step.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::sync::oneshot;

use crate::bucket::{Bucket, BucketError, Condition, Object, Upload, check_part};
use crate::clock::LocalFuture;

use super::clock::right_ms;
use super::host::{HostId, Process, locked};
use super::random::{Random, digest};

/// After this time nothing happens any more that was asked for before, and every list shows what has.
const LATE_MAX: Duration = Duration::from_secs(30);

/// How the bucket misbehaves. Chances are out of 1,000 requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketFaults {
    /// How long a request takes.
    pub latency: Range<Duration>,
    /// Nothing happens, and the answer is [`BucketError::Unavailable`].
    pub refused: u64,
    /// It happens, and the answer is [`BucketError::Unavailable`].
    pub answer_lost: u64,
    /// The answer is [`BucketError::Unavailable`], and it happens within half a minute after that.
    pub late: u64,
    /// A list does not show the latest change below its prefix, unless that is half a minute old.
    pub stale_list: u64,
}

impl Default for BucketFaults {
    fn default() -> Self {
        let latency = Duration::from_millis(5)..Duration::from_millis(50);
        Self { latency, refused: 0, answer_lost: 0, late: 0, stale_list: 0 }
    }
}

/// A process that the bucket has done something for. It hears of that when this is dropped.
#[derive(Debug)]
pub struct Held(#[allow(dead_code, reason = "its end is what counts")] oneshot::Sender<()>);

/// Somebody waits for a request of a host.
struct Wanted {
    host: HostId,
    is_it: fn(&str) -> bool,
    tell: oneshot::Sender<Held>,
}

/// The objects, and what the storm does to their readers.
pub(super) struct Store {
    state: Mutex<StoreState>,
}

struct StoreState {
    objects: BTreeMap<String, Object>,
    /// The time of the request that is being done.
    now: Duration,
    /// Keys that were changed lately, the oldest first: when, and whether they were there before.
    changes: VecDeque<(Duration, String, bool)>,
    tags: u64,
    /// What is written in parts, by number.
    uploads: BTreeMap<u64, Parts>,
    uploads_begun: u64,
    /// What happens late, by when; the second number keeps apart what happens at once.
    late: BTreeMap<(Duration, u64), Late>,
    faults: BucketFaults,
    /// How often each of them has struck.
    mishaps: BTreeMap<&'static str, u64>,
    wanted: Option<Wanted>,
    random: Random,
}

type Late = Box<dyn FnOnce(&mut StoreState) + Send>;

struct Parts {
    key: String,
    begun_ms: i64,
    parts: BTreeMap<usize, Bytes>,
}

impl Store {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            state: Mutex::new(StoreState {
                objects: BTreeMap::new(),
                now: Duration::ZERO,
                changes: VecDeque::new(),
                tags: 0,
                uploads: BTreeMap::new(),
                uploads_begun: 0,
                late: BTreeMap::new(),
                faults: BucketFaults::default(),
                mishaps: BTreeMap::new(),
                wanted: None,
                random: Random::new(seed, &["bucket"]),
            }),
        }
    }

    pub(super) fn set_faults(&self, faults: BucketFaults) {
        locked(&self.state).faults = faults;
    }

    pub(super) fn mishaps(&self) -> BTreeMap<&'static str, u64> {
        locked(&self.state).mishaps.clone()
    }

    pub(super) fn hold(&self, host: HostId, is_it: fn(&str) -> bool) -> oneshot::Receiver<Held> {
        let (tell, told) = oneshot::channel();
        locked(&self.state).wanted = Some(Wanted { host, is_it, tell });
        told
    }

    /// Completes when a host may hear that a request was done.
    async fn let_go(&self, host: HostId, what: &str) {
        let is_it = |wanted: &mut Wanted| wanted.host == host && (wanted.is_it)(what);
        let Some(Wanted { tell, .. }) = locked(&self.state).wanted.take_if(is_it) else { return };
        let (hold, held) = oneshot::channel();
        // If nobody waits any more, it is dropped at once.
        drop(tell.send(Held(hold)));
        let _ = held.await;
    }
}

impl StoreState {
    /// Does what was to happen late and is due. Nobody can tell whether it has been done before.
    fn catch_up(&mut self, now: Duration) {
        while let Some(next) = self.late.first_entry()
            && next.key().0 <= now
        {
            self.now = next.key().0;
            next.remove()(self);
        }
        self.now = now;
        while self.changes.pop_front_if(|(at, ..)| *at + LATE_MAX <= now).is_some() {}
    }

    fn changed(&mut self, key: &str) {
        self.changes.push_back((self.now, key.to_owned(), self.objects.contains_key(key)));
    }

    fn write(&mut self, key: String, bytes: Bytes) -> String {
        self.changed(&key);
        self.tags += 1;
        let tag = format!("tag-{}", self.tags);
        self.objects.insert(key, Object { bytes, tag: tag.clone() });
        tag
    }

    fn begin_upload(&mut self, key: &str, begun_ms: i64) -> u64 {
        self.uploads_begun += 1;
        let upload = Parts { key: key.to_owned(), begun_ms, parts: BTreeMap::new() };
        self.uploads.insert(self.uploads_begun, upload);
        self.uploads_begun
    }
}

#[derive(Clone)]
pub(super) struct SimulatedBucket {
    pub(super) process: Arc<Process>,
    pub(super) store: Arc<Store>,
}

/// What becomes of a request.
enum Fate {
    Refused,
    AnswerLost,
    /// How long after the answer it happens.
    Late(Duration),
    Done,
}

impl StoreState {
    fn draw(&mut self) -> Fate {
        let Self { faults, random, .. } = self;
        let mut of_1000 = |chance| random.chance(chance, 1000);
        let (mishap, fate) =
            match [faults.refused, faults.answer_lost, faults.late].map(&mut of_1000) {
                [true, ..] => ("request_refused", Fate::Refused),
                [_, true, _] => ("answer_lost", Fate::AnswerLost),
                [.., true] => {
                    ("late_success", Fate::Late(random.duration(&(Duration::ZERO..LATE_MAX))))
                }
                [false, false, false] => return Fate::Done,
            };
        *self.mishaps.entry(mishap).or_default() += 1;
        fate
    }
}

impl SimulatedBucket {
    /// Does `operation` after a while, unless it is refused; tells its result, unless that is lost.
    fn request<T: 'static>(
        &self,
        what: String,
        operation: impl FnOnce(&mut StoreState) -> Result<T, BucketError> + Send + 'static,
    ) -> LocalFuture<Result<T, BucketError>> {
        let (process, store) = (Arc::clone(&self.process), Arc::clone(&self.store));
        Box::pin(async move {
            let (there, back, fate) = {
                let state = &mut *locked(&store.state);
                let latency = state.faults.latency.clone();
                let mut half = || state.random.duration(&latency) / 2;
                (half(), half(), state.draw())
            };
            let wait = |core: &super::host::Core, time: Duration| {
                tokio::time::sleep_until(core.instant(core.elapsed() + time))
            };
            wait(&process.core, there).await;
            let unavailable = |why: &str| Err(BucketError::Unavailable(why.to_owned()));
            let result = {
                let state = &mut *locked(&store.state);
                let now = process.core.elapsed();
                state.catch_up(now);
                match fate {
                    Fate::Refused => unavailable("refused"),
                    Fate::AnswerLost => operation(state).and_then(|_| unavailable("no answer")),
                    Fate::Late(after) => {
                        let number = state.random.next_u64();
                        let late: Late = Box::new(move |state| drop(operation(state)));
                        state.late.insert((now + back + after, number), late);
                        unavailable("no answer yet")
                    }
                    Fate::Done => operation(state),
                }
            };
            match &result {
                Ok(_) => process.record(format_args!("bucket {what}")),
                Err(error) => process.record(format_args!("bucket {what}: {error}")),
            }
            wait(&process.core, back).await;
            if result.is_ok() {
                store.let_go(process.host, &what).await;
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
        let what = format!("put {key} {condition:?} {:016x}", digest(&bytes));
        let key = key.to_owned();
        self.request(what, move |state| {
            let found = state.objects.get(&key).map(|object| object.tag.as_str());
            let holds = match &condition {
                Condition::None => true,
                Condition::Absent => found.is_none(),
                Condition::Tag(tag) => found == Some(tag),
            };
            if holds { Ok(state.write(key, bytes)) } else { Err(BucketError::Conflict(key)) }
        })
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        let (bucket, key) = (self.clone(), key.to_owned());
        Box::new(SimulatedUpload { bucket, key, sent: Arc::default() })
    }

    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>> {
        let (what, key) = (format!("get {key}"), key.to_owned());
        self.request(what, move |state| {
            state.objects.get(&key).cloned().ok_or(BucketError::NotFound(key))
        })
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>> {
        let (what, key) = (format!("get {key} {range:?}"), key.to_owned());
        self.request(what, move |state| {
            let Some(Object { bytes, .. }) = state.objects.get(&key) else {
                return Err(BucketError::NotFound(key));
            };
            let [start, end] = [range.start, range.end]
                .map(|at| usize::try_from(at).map_or(bytes.len(), |at| at.min(bytes.len())));
            match start < end {
                true => Ok(bytes.slice(start..end)),
                false => Err(BucketError::NotFound(format!("{key} ends before {}", range.start))),
            }
        })
    }

    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>> {
        let (what, key) = (format!("delete {key}"), key.to_owned());
        self.request(what, move |state| {
            state.changed(&key);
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
        let what = format!("list {prefix} after {after:?} limit {limit}");
        let (prefix, after) = (prefix.to_owned(), after.map(str::to_owned));
        self.request(what, move |state| {
            let stale = state.random.chance(state.faults.stale_list, 1000);
            let mut keys: Vec<&String> = state.objects.keys().collect();
            let latest = state.changes.iter().rfind(|(_, key, _)| key.starts_with(&prefix));
            if let (true, Some((_, key, was_there))) = (stale, latest) {
                *state.mishaps.entry("stale_list").or_default() += 1;
                keys.retain(|listed| *listed != key);
                if *was_there {
                    keys.push(key);
                    keys.sort();
                }
            }
            let wanted = |key: &&&String| {
                key.starts_with(&prefix) && after.as_ref().is_none_or(|after| **key > after)
            };
            Ok(keys.iter().filter(wanted).take(limit).map(|key| (*key).clone()).collect())
        })
    }

    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>> {
        let (what, prefix) = (format!("abort uploads {prefix}"), prefix.to_owned());
        self.request(what, move |state| {
            let before = state.uploads.len();
            let is_old = |it: &Parts| it.begun_ms < before_ms && it.key.starts_with(&prefix);
            state.uploads.retain(|_, upload| !is_old(upload));
            Ok(before - state.uploads.len())
        })
    }
}

struct SimulatedUpload {
    bucket: SimulatedBucket,
    key: String,
    sent: Arc<Mutex<Sent>>,
}

/// What the writer knows to be there.
#[derive(Clone, Copy, Default)]
struct Sent {
    upload: Option<u64>,
    parts: usize,
    bytes: usize,
}

impl Upload for SimulatedUpload {
    fn add(&mut self, part: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let (Sent { upload, parts, bytes }, sent) = (*locked(&self.sent), Arc::clone(&self.sent));
        if let Err(error) = check_part(&self.key, &part) {
            return Box::pin(async { Err(error) });
        }
        let after = Sent { upload, parts: parts + 1, bytes: bytes + part.len() };
        let what = format!("add part {parts} to {} {:016x}", self.key, digest(&part));
        let (key, now_ms) = (self.key.clone(), right_ms(&self.bucket.process.core));
        let adding = self.bucket.request(what, move |state| {
            let number = upload.unwrap_or_else(|| state.begin_upload(&key, now_ms));
            let found = state.uploads.get_mut(&number).ok_or(BucketError::NotFound(key))?;
            found.parts.insert(parts, part);
            Ok(number)
        });
        Box::pin(async move {
            let upload = Some(adding.await?);
            *locked(&sent) = Sent { upload, ..after };
            Ok(())
        })
    }

    fn finish(&mut self, last: Bytes) -> LocalFuture<Result<(), BucketError>> {
        let Sent { upload, bytes, .. } = *locked(&self.sent);
        let Some(upload) = upload else {
            let put = self.bucket.put(&self.key, last, Condition::None);
            return Box::pin(async { put.await.map(drop) });
        };
        let what = format!("finish {} {:016x}", self.key, digest(&last));
        let (key, len) = (self.key.clone(), bytes + last.len());
        self.bucket.request(what, move |state| {
            let Some(Parts { parts, .. }) = state.uploads.remove(&upload) else {
                // It was given up, or all of it is there since a try whose answer was lost.
                return match state.objects.get(&key) {
                    Some(object) if object.bytes.len() == len => Ok(()),
                    Some(_) | None => Err(BucketError::NotFound(key)),
                };
            };
            let mut whole = BytesMut::with_capacity(len);
            parts.values().chain([&last]).for_each(|part| whole.extend_from_slice(part));
            state.write(key, whole.freeze());
            Ok(())
        })
    }

    fn abort(&mut self) -> LocalFuture<Result<(), BucketError>> {
        let Sent { upload, .. } = *locked(&self.sent);
        let Some(upload) = upload else { return Box::pin(async { Ok(()) }) };
        self.bucket.request(format!("abort {}", self.key), move |state| {
            state.uploads.remove(&upload);
            Ok(())
        })
    }
}
