//! A bucket of an S3-compatible store, through Amazon's client.
//!
//! The client wants a runtime with sockets and timers, and tasks that may change threads. It has a thread of its own:
//! requests are sent there from every shard, and end when whoever asked is no longer interested.
//!
//! It tries again by itself, with pauses of random length, what may be done twice. How often is bounded for all requests
//! together: a store that is down or overloaded is left alone. Whoever gets a [`BucketError::Unavailable`] tries later.

use std::future::Future;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::config::Config;
use aws_sdk_s3::config::retry::RetryConfig;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use aws_sdk_s3::primitives::ByteStream;
use bytes::Bytes;
use config::BrokerConfig;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::task::JoinSet;
use world::bucket::{BucketError, Condition, Object, Upload};
use world::buffers::Buffers;
use world::clock::LocalFuture;
use world::{Bucket, World};

mod client;
mod credentials;
mod errors;
mod upload;

use client::Access;
use upload::S3Upload;

/// Requests of one broker that are under way at once. Others wait for their turn.
const REQUESTS_MAX: usize = 64;
/// An answer that takes longer may never come, for its connection is dead. Large parts take as long where the network is
/// slow: a new connection does no harm then.
const LATE: Duration = Duration::from_secs(10);
/// Room that is made for an answer before it comes, at most: more grows with it.
const ROOM_MAX: usize = 8 << 20;
/// Memory of answers that is used again: most are parts of a segment of this size, one after the other.
const BUFFER_BYTES: usize = 2 << 20;
/// Buffers that are kept for the next answers, at most.
const BUFFERS_IDLE_MAX: usize = 8;
/// How often those are let go of that nobody needs.
const BREATH: Duration = Duration::from_secs(10);
/// Keys that a store lists at once.
const PAGE_KEYS: usize = 1000;

/// A bucket of an S3-compatible store. Cheap to clone.
#[derive(Clone)]
pub struct S3 {
    store: Arc<Store>,
    runtime: Handle,
    /// The thread ends with the last of these.
    _alive: Arc<oneshot::Sender<()>>,
}

/// Which bucket it is, and how it is reached.
struct Store {
    name: String,
    /// What all keys begin with: nothing, or a prefix with its slash.
    root: String,
    access: Access,
    made: Mutex<Option<Arc<Made>>>,
    turns: Semaphore,
    buffers: Arc<Buffers>,
}

/// A client, and the authorities that it trusts.
struct Made {
    authorities: Option<Vec<u8>>,
    client: Client,
    /// Whether an answer is [`LATE`].
    is_late: AtomicBool,
}

impl S3 {
    /// Reaches the bucket `name`, and what is below `prefix` in it, as `config` says. Nobody is asked anything yet.
    ///
    /// # Errors
    /// When its thread cannot be started.
    #[expect(clippy::disallowed_methods, reason = "Amazon's client goes by this time as well")]
    pub async fn start(
        name: &str,
        prefix: &str,
        config: &BrokerConfig,
        world: &World,
    ) -> Result<Self, BucketError> {
        let (tell, told) = oneshot::channel();
        let (alive, mut ended) = oneshot::channel::<()>();
        let buffers = Buffers::new(BUFFER_BYTES, BUFFERS_IDLE_MAX);
        let unneeded = Arc::clone(&buffers);
        let main = move || -> LocalFuture<()> {
            Box::pin(async move {
                if tell.send(Handle::current()).is_ok() {
                    // Until nobody is left who could ask for anything.
                    while tokio::time::timeout(BREATH, &mut ended).await.is_err() {
                        unneeded.breathe();
                    }
                }
            })
        };
        // Nobody waits for its end: it has nothing to finish.
        drop(world.tasks.start_shard("s3".to_owned(), Box::new(main)));
        let cannot_start =
            |_| BucketError::Unavailable("cannot start the S3 client thread".to_owned());
        let runtime = told.await.map_err(cannot_start)?;
        let store = Store {
            name: name.to_owned(),
            root: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            access: Access::new(config, Arc::clone(&world.disk)),
            made: Mutex::default(),
            turns: Semaphore::new(REQUESTS_MAX),
            buffers,
        };
        Ok(Self { store: Arc::new(store), runtime, _alive: Arc::new(alive) })
    }

    /// Does `work` on the client's thread when it is its turn. It ends when this is dropped.
    #[expect(clippy::disallowed_methods, reason = "Amazon's client goes by this time as well")]
    fn request<T, F>(
        &self,
        work: impl FnOnce(Arc<Store>, Client) -> F + Send + 'static,
    ) -> LocalFuture<Result<T, BucketError>>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, BucketError>> + Send + 'static,
    {
        let this = self.clone();
        Box::pin(async move {
            let store = Arc::clone(&this.store);
            let mut task = JoinSet::new();
            let in_turn = async move {
                // It is never closed.
                let _turn = store.turns.acquire().await;
                let made = store.client().await?;
                let mut answer = pin!(work(Arc::clone(&store), made.client.clone()));
                if let Ok(answer) = tokio::time::timeout(LATE, &mut answer).await {
                    return answer;
                }
                // With HTTP/2 all requests have one connection, and the kernel takes a quarter of an hour to find out that
                // nobody is at its other end. Who comes next is not to wait for that.
                made.is_late.store(true, Ordering::Relaxed);
                answer.await
            };
            task.spawn_on(in_turn, &this.runtime);
            match task.join_next().await {
                Some(Ok(result)) => result,
                Some(Err(error)) => {
                    Err(BucketError::Unavailable(format!("the S3 client has failed: {error}")))
                }
                None => unreachable!("one task was started"),
            }
        })
    }
}

impl Store {
    fn key(&self, key: &str) -> String {
        format!("{}{key}", self.root)
    }

    /// The client: another one when the authorities were replaced, as keys may be at any time, or when an answer is late.
    async fn client(&self) -> Result<Arc<Made>, BucketError> {
        let authorities = self.access.authorities()?;
        let mut made = self.made.lock().await;
        let client = match made.as_ref().filter(|made| made.authorities == authorities) {
            Some(made) if !made.is_late.load(Ordering::Relaxed) => return Ok(Arc::clone(made)),
            Some(made) => self.access.reconnected(&made.client, authorities.as_deref())?,
            None => self.access.client(authorities.as_deref()).await?,
        };
        let new = Arc::new(Made { authorities, client, is_late: AtomicBool::new(false) });
        *made = Some(Arc::clone(&new));
        Ok(new)
    }
}

/// All of an answer, which says that it has so many bytes. What has come is copied at once: then the client's memory is
/// free for what follows.
async fn read(
    store: &Store,
    mut body: ByteStream,
    length: Option<i64>,
) -> Result<Bytes, BucketError> {
    let length = usize::try_from(length.unwrap_or_default()).unwrap_or_default();
    let (mut buffer, mut end) = (store.buffers.take(length.min(ROOM_MAX)), 0);
    while let Some(chunk) = body.next().await {
        let chunk = chunk.map_err(|error| store.cut(&error))?;
        buffer.put(end, &chunk);
        end += chunk.len();
    }
    Ok(buffer.share().slice(..end))
}

/// For what must not be done twice: a second try would find what the first has written.
fn once() -> aws_sdk_s3::config::Builder {
    Config::builder().retry_config(RetryConfig::disabled())
}

impl Bucket for S3 {
    fn put(
        &self,
        key: &str,
        bytes: Bytes,
        condition: Condition,
    ) -> LocalFuture<Result<String, BucketError>> {
        let key = key.to_owned();
        self.request(move |store, client| async move {
            let put = || {
                let put = client.put_object().bucket(&store.name).key(store.key(&key));
                put.body(ByteStream::from(bytes.clone()))
            };
            let conditional = match &condition {
                Condition::None => None,
                Condition::Absent => Some(put().if_none_match("*")),
                Condition::Tag(tag) => Some(put().if_match(tag)),
            };
            let mut sent = match conditional {
                Some(put) => Some(put.customize().config_override(once()).send().await),
                None => None,
            };
            // Ceph and DigitalOcean Spaces match an ETag only without its quotes. If the object has changed, this fails too.
            if let (Some(Err(error)), Condition::Tag(tag)) = (&sent, &condition)
                && error.code() == Some("PreconditionFailed")
                && tag.starts_with('"')
            {
                let put = put().if_match(tag.trim_matches('"'));
                let again = put.customize().config_override(once()).send().await;
                let status = again
                    .as_ref()
                    .err()
                    .and_then(SdkError::raw_response)
                    .map(|it| it.status().as_u16());
                // A store that rejects this spelling has given its answer already.
                if !matches!(status, Some(400 | 501)) {
                    sent = Some(again);
                }
            }
            // A store that refuses conditions is as one that passes over them: the probe tells of both.
            let is_understood = |sent: &Result<_, SdkError<_>>| {
                sent.as_ref().err().and_then(ProvideErrorMetadata::code) != Some("NotImplemented")
            };
            let sent = match sent.filter(is_understood) {
                Some(sent) => sent,
                None => put().send().await,
            };
            match sent {
                Ok(put) => Ok(put.e_tag.unwrap_or_default()),
                Err(error) => match store.explain(&error, "s3:PutObject", &key) {
                    // There is nothing that could have the tag.
                    BucketError::NotFound(key) if matches!(condition, Condition::Tag(_)) => {
                        Err(BucketError::Conflict(key))
                    }
                    error => Err(error),
                },
            }
        })
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        Box::new(S3Upload::new(self.clone(), key))
    }

    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>> {
        let key = key.to_owned();
        self.request(move |store, client| async move {
            let get = client.get_object().bucket(&store.name).key(store.key(&key));
            let got = get.send().await;
            let got = got.map_err(|error| store.explain(&error, "s3:GetObject", &key))?;
            let tag = got.e_tag.unwrap_or_default();
            Ok(Object { bytes: read(&store, got.body, got.content_length).await?, tag })
        })
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>> {
        let key = key.to_owned();
        self.request(move |store, client| async move {
            let Some(last) = range.end.checked_sub(1).filter(|last| *last >= range.start) else {
                return Err(BucketError::NotFound(format!("{key}: the requested range is empty")));
            };
            let get = client.get_object().bucket(&store.name).key(store.key(&key));
            let got = get.range(format!("bytes={}-{last}", range.start)).send().await;
            let got = got.map_err(|error| store.explain(&error, "s3:GetObject", &key))?;
            let first = format!("bytes {}-", range.start);
            if !got.content_range.is_some_and(|range| range.starts_with(&first)) {
                return Err(BucketError::Refused(format!(
                    "{store} ignores range requests and returns whole objects; hint: check any \
                     proxy between the brokers and the object store"
                )));
            }
            read(&store, got.body, got.content_length).await
        })
    }

    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>> {
        let key = key.to_owned();
        self.request(move |store, client| async move {
            let delete = client.delete_object().bucket(&store.name).key(store.key(&key));
            match delete.send().await {
                Ok(_) => Ok(()),
                Err(error) => match store.explain(&error, "s3:DeleteObject", &key) {
                    BucketError::NotFound(_) => Ok(()),
                    error => Err(error),
                },
            }
        })
    }

    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>> {
        let (prefix, after) = (prefix.to_owned(), after.map(str::to_owned));
        self.request(move |store, client| async move {
            let mut found: Vec<String> = Vec::new();
            let mut token: Option<String> = None;
            while found.len() < limit {
                // One more, because some stores return the start-after key itself.
                let page = PAGE_KEYS.min((limit - found.len()).saturating_add(1));
                let marker = found.last().or(after.as_ref()).cloned();
                let list = client.list_objects_v2().bucket(&store.name).prefix(store.key(&prefix));
                let list = match &token {
                    Some(token) => list.continuation_token(token),
                    None => list.set_start_after(marker.as_ref().map(|key| store.key(key))),
                };
                let listed = list.max_keys(i32::try_from(page).unwrap_or(1)).send().await;
                let listed = listed.map_err(|error| store.explain(&error, "s3:ListBucket", ""))?;
                let before = found.len();
                let keys =
                    listed.contents().iter().filter_map(|it| it.key()?.strip_prefix(&store.root));
                found.extend(keys.filter(|key| Some(*key) > marker.as_deref()).map(str::to_owned));
                // Only this flag ends a listing: a page may be empty.
                if listed.is_truncated != Some(true) {
                    break;
                }
                let next = listed.next_continuation_token.filter(|next| !next.is_empty());
                if found.len() == before && (next.is_none() || next == token) {
                    let why =
                        format!("{store} returned an incomplete listing and no way to continue it");
                    return Err(BucketError::Unavailable(why));
                }
                token = next;
            }
            found.truncate(limit);
            Ok(found)
        })
    }

    fn abort_uploads(
        &self,
        prefix: &str,
        before_ms: i64,
    ) -> LocalFuture<Result<usize, BucketError>> {
        let prefix = prefix.to_owned();
        self.request(move |store, client| upload::abort(store, client, prefix, before_ms))
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use config::{Properties, Settings};
    use world::real::RealOptions;

    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "requests go by this time")]
    fn nobody_waits_at_a_connection_at_which_another_waits_in_vain() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap();
        runtime.block_on(async {
            let settings = [
                ("klamm.tier.bucket", "s3://tier"),
                ("klamm.tier.endpoint", "http://127.0.0.1:1"),
                ("klamm.tier.credentials.dir", "/nowhere"),
            ];
            let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let settings = Settings::resolve(Properties::from(settings)).unwrap();
            let world = World::real(RealOptions::default());
            let store = Store {
                name: "tier".to_owned(),
                root: String::new(),
                access: Access::new(&settings.broker, world.disk),
                made: Mutex::default(),
                turns: Semaphore::new(REQUESTS_MAX),
                buffers: Buffers::new(0, 0),
            };
            let (alive, _ended) = oneshot::channel();
            let (store, runtime) = (Arc::new(store), Handle::current());
            let s3 = S3 { store: Arc::clone(&store), runtime, _alive: Arc::new(alive) };

            let first = store.client().await.unwrap();
            s3.request(|_, _| async { Ok(()) }).await.unwrap();
            assert!(Arc::ptr_eq(&first, &store.client().await.unwrap()));
            let in_vain = s3.request(|_, _| pending::<Result<(), BucketError>>());
            tokio::time::timeout(LATE * 2, in_vain).await.unwrap_err();
            let second = store.client().await.unwrap();
            assert!(!Arc::ptr_eq(&first, &second));
            assert!(Arc::ptr_eq(&second, &store.client().await.unwrap()));
        });
    }
}
