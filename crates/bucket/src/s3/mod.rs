//! An S3-compatible bucket, accessed through the AWS SDK.
//!
//! The SDK needs a runtime with sockets and timers, and `Send` tasks, so it runs on a dedicated
//! thread. Every shard sends its requests there, and a request is cancelled when its future is
//! dropped.
//!
//! The SDK retries idempotent requests with jittered backoff. All requests share one retry budget,
//! so that a store that is down or overloaded is not flooded. A caller that gets
//! [`BucketError::Unavailable`] should retry later.

use std::future::Future;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aws_sdk_s3::Client;
use aws_sdk_s3::primitives::ByteStream;
use bytes::Bytes;
use config::BrokerConfig;
use error_report::hinted;
use tokio::runtime::Handle;
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::task::JoinSet;
use world::bucket::{BucketError, Condition, Object, Upload};
use world::buffers::BufferPool;
use world::clock::LocalFuture;
use world::{Bucket, World};

mod client;
mod credentials;
mod errors;
mod store_rules;
mod upload;
mod write;

use client::ClientSettings;
use upload::S3Upload;

/// The maximum number of concurrent requests per broker. Further requests wait. The broker's memory budget
/// normally allows fewer, so that a replay does not delay uploads.
const REQUESTS_MAX: usize = 512;
/// After this time without a response, the connection may be dead, and later requests use a new
/// one. A large part on a slow network can take as long, in which case reconnecting is harmless.
const SLOW_RESPONSE_THRESHOLD: Duration = Duration::from_secs(10);
/// The maximum size to preallocate for a response body. The buffer grows beyond it as data arrives.
const PREALLOCATE_BYTES_MAX: usize = 8 << 20;
/// The size of the pooled response buffers. Most responses are consecutive ranges of a segment,
/// each of this size.
const BUFFER_BYTES: usize = 2 << 20;
/// The maximum number of idle response buffers kept for reuse.
const BUFFERS_IDLE_MAX: usize = 8;
/// The interval at which unused buffers are freed.
const BUFFER_RELEASE_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum number of keys in one page of a listing.
const PAGE_KEYS: usize = 1000;

/// A bucket in an S3-compatible store. Cheap to clone.
#[derive(Clone)]
pub struct S3 {
    store: Arc<Store>,
    runtime: Handle,
    /// The client thread exits when the last clone of this is dropped.
    _shutdown_tx: Arc<oneshot::Sender<()>>,
}

/// The bucket's location and the state of its client.
struct Store {
    name: String,
    /// The prefix of all keys: either empty, or ending with a slash.
    key_prefix: String,
    access: ClientSettings,
    cached_client: Mutex<Option<Arc<CachedClient>>>,
    permits: Semaphore,
    buffers: Arc<BufferPool>,
}

/// An SDK client and the CA certificates that it trusts.
struct CachedClient {
    ca_bundle: Option<Vec<u8>>,
    client: Client,
    /// Whether a request has exceeded [`SLOW_RESPONSE_THRESHOLD`].
    is_stalled: AtomicBool,
}

impl S3 {
    /// Starts a client for the keys under `prefix` in the bucket `name`. No request is sent yet.
    ///
    /// # Errors
    /// Fails if the client thread cannot be started.
    #[expect(clippy::disallowed_methods, reason = "the AWS SDK uses real time too")]
    pub async fn start(
        name: &str,
        prefix: &str,
        config: &BrokerConfig,
        world: &World,
    ) -> Result<Self, BucketError> {
        let (handle_tx, handle_rx) = oneshot::channel();
        let (shutdown_tx, mut shutdown_rx) = oneshot::channel::<()>();
        let buffers = BufferPool::new(BUFFER_BYTES, BUFFERS_IDLE_MAX);
        let thread_buffers = Arc::clone(&buffers);
        let main = move || -> LocalFuture<()> {
            Box::pin(async move {
                if handle_tx.send(Handle::current()).is_ok() {
                    // Run until every handle to the bucket is dropped.
                    while tokio::time::timeout(BUFFER_RELEASE_INTERVAL, &mut shutdown_rx)
                        .await
                        .is_err()
                    {
                        thread_buffers.release_idle();
                    }
                }
            })
        };
        // Detach the thread, which has no work to finish at shutdown.
        drop(world.tasks.start_shard("s3".to_owned(), Box::new(main)));
        let start_error = |_| BucketError::Unavailable("cannot start the S3 client thread".into());
        let runtime = handle_rx.await.map_err(start_error)?;
        let store = Store {
            name: name.to_owned(),
            key_prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            access: ClientSettings::new(config, Arc::clone(&world.disk)),
            cached_client: Mutex::default(),
            permits: Semaphore::new(REQUESTS_MAX),
            buffers,
        };
        Ok(Self { store: Arc::new(store), runtime, _shutdown_tx: Arc::new(shutdown_tx) })
    }

    /// Runs `work` on the client thread once a permit is available. Dropping the returned future
    /// cancels it.
    #[expect(clippy::disallowed_methods, reason = "the AWS SDK uses real time too")]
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
            let run = async move {
                // The semaphore is never closed.
                let _permit = store.permits.acquire().await;
                let cached = store.client().await?;
                let mut response = pin!(work(Arc::clone(&store), cached.client.clone()));
                if let Ok(response) =
                    tokio::time::timeout(SLOW_RESPONSE_THRESHOLD, &mut response).await
                {
                    return response;
                }
                // With HTTP/2, all requests share one connection, and the kernel takes 15 minutes
                // to detect a dead peer. Later requests must not wait for that.
                cached.is_stalled.store(true, Ordering::Relaxed);
                response.await
            };
            task.spawn_on(run, &this.runtime);
            match task.join_next().await {
                Some(Ok(result)) => result,
                Some(Err(error)) => Err(BucketError::Unavailable(
                    format!("the S3 client has failed: {error}").into(),
                )),
                None => unreachable!("one task was started"),
            }
        })
    }
}

impl Store {
    fn key(&self, key: &str) -> String {
        format!("{}{key}", self.key_prefix)
    }

    /// Returns the cached client. It is replaced if the CA file has changed, which can happen at
    /// any time, or if a request has stalled.
    async fn client(&self) -> Result<Arc<CachedClient>, BucketError> {
        let ca_bundle = self.access.read_ca_bundle()?;
        let mut cached = self.cached_client.lock().await;
        let client = match cached.as_ref().filter(|cached| cached.ca_bundle == ca_bundle) {
            Some(cached) if !cached.is_stalled.load(Ordering::Relaxed) => {
                return Ok(Arc::clone(cached));
            }
            Some(cached) => {
                self.access.with_new_connections(&cached.client, ca_bundle.as_deref())?
            }
            None => self.access.build_client(ca_bundle.as_deref()).await?,
        };
        let entry =
            Arc::new(CachedClient { ca_bundle, client, is_stalled: AtomicBool::new(false) });
        *cached = Some(Arc::clone(&entry));
        Ok(entry)
    }
}

/// Reads a whole response body with the declared `length`. Each chunk is copied immediately, which
/// frees the SDK's buffer for the next one.
async fn read_body(
    store: &Store,
    mut body: ByteStream,
    length: Option<i64>,
) -> Result<Bytes, BucketError> {
    let length = usize::try_from(length.unwrap_or_default()).unwrap_or_default();
    if length != BUFFER_BYTES {
        // A cached response is counted by its length, so it must not hold a larger buffer.
        let mut bytes = Vec::with_capacity(length.min(PREALLOCATE_BYTES_MAX));
        while let Some(chunk) = body.next().await {
            bytes.extend_from_slice(&chunk.map_err(|error| store.incomplete_response(&error))?);
        }
        return Ok(bytes.into());
    }
    let (mut buffer, mut end) = (store.buffers.acquire(length), 0);
    while let Some(chunk) = body.next().await {
        let chunk = chunk.map_err(|error| store.incomplete_response(&error))?;
        buffer.write_at(end, &chunk);
        end += chunk.len();
    }
    Ok(buffer.into_bytes().slice(..end))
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
            write::put(&store, &client, &key, bytes, &condition).await
        })
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        Box::new(S3Upload::new(self.clone(), key))
    }

    fn get(&self, key: &str) -> LocalFuture<Result<Object, BucketError>> {
        let key = key.to_owned();
        self.request(move |store, client| async move {
            let get = client.get_object().bucket(&store.name).key(store.key(&key));
            let response = get.send().await;
            let response =
                response.map_err(|error| store.map_error(&error, "s3:GetObject", &key))?;
            let etag = response.e_tag.unwrap_or_default();
            Ok(Object {
                bytes: read_body(&store, response.body, response.content_length).await?,
                etag,
            })
        })
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> LocalFuture<Result<Bytes, BucketError>> {
        let key = key.to_owned();
        self.request(move |store, client| async move {
            let Some(last) = range.end.checked_sub(1).filter(|last| *last >= range.start) else {
                return Err(BucketError::NotFound(format!("{key}: the requested range is empty")));
            };
            let get = client.get_object().bucket(&store.name).key(store.key(&key));
            let response = get.range(format!("bytes={}-{last}", range.start)).send().await;
            let response =
                response.map_err(|error| store.map_error(&error, "s3:GetObject", &key))?;
            let expected_prefix = format!("bytes {}-", range.start);
            if !response.content_range.is_some_and(|range| range.starts_with(&expected_prefix)) {
                return Err(BucketError::Refused(hinted(
                    format!("{store} ignores range requests and returns whole objects"),
                    "check any proxy between the brokers and the object store",
                )));
            }
            read_body(&store, response.body, response.content_length).await
        })
    }

    fn delete(&self, key: &str) -> LocalFuture<Result<(), BucketError>> {
        let key = key.to_owned();
        self.request(move |store, client| async move { write::delete(&store, &client, &key).await })
    }

    fn list(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
    ) -> LocalFuture<Result<Vec<String>, BucketError>> {
        let (prefix, after) = (prefix.to_owned(), after.map(str::to_owned));
        self.request(move |store, client| async move {
            let mut keys_found: Vec<String> = Vec::new();
            let mut token: Option<String> = None;
            while keys_found.len() < limit {
                // One more, because some stores return the start-after key itself.
                let page = PAGE_KEYS.min((limit - keys_found.len()).saturating_add(1));
                let marker = keys_found.last().or(after.as_ref()).cloned();
                let list = client.list_objects_v2().bucket(&store.name).prefix(store.key(&prefix));
                let list = match &token {
                    Some(token) => list.continuation_token(token),
                    None => list.set_start_after(marker.as_ref().map(|key| store.key(key))),
                };
                let response = list.max_keys(i32::try_from(page).unwrap_or(1)).send().await;
                let response =
                    response.map_err(|error| store.map_error(&error, "s3:ListBucket", ""))?;
                let before = keys_found.len();
                let keys = response
                    .contents()
                    .iter()
                    .filter_map(|it| it.key()?.strip_prefix(&store.key_prefix));
                keys_found
                    .extend(keys.filter(|key| Some(*key) > marker.as_deref()).map(str::to_owned));
                // Only this flag ends a listing: a page may be empty.
                if response.is_truncated != Some(true) {
                    break;
                }
                let next = response.next_continuation_token.filter(|next| !next.is_empty());
                if keys_found.len() == before && (next.is_none() || next == token) {
                    let message =
                        format!("{store} returned an incomplete listing and no way to continue it");
                    return Err(BucketError::Unavailable(message.into()));
                }
                token = next;
            }
            keys_found.truncate(limit);
            Ok(keys_found)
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
    #[expect(clippy::disallowed_methods, reason = "requests use tokio's timers")]
    fn stalled_request_makes_later_requests_use_a_new_connection() {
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
                key_prefix: String::new(),
                access: ClientSettings::new(&settings.broker, world.disk),
                cached_client: Mutex::default(),
                permits: Semaphore::new(REQUESTS_MAX),
                buffers: BufferPool::new(0, 0),
            };
            let (shutdown_tx, _shutdown_rx) = oneshot::channel();
            let (store, runtime) = (Arc::new(store), Handle::current());
            let s3 = S3 { store: Arc::clone(&store), runtime, _shutdown_tx: Arc::new(shutdown_tx) };

            let expected_prefix = store.client().await.unwrap();
            s3.request(|_, _| async { Ok(()) }).await.unwrap();
            assert!(Arc::ptr_eq(&expected_prefix, &store.client().await.unwrap()));
            let stalled = s3.request(|_, _| pending::<Result<(), BucketError>>());
            tokio::time::timeout(SLOW_RESPONSE_THRESHOLD * 2, stalled).await.unwrap_err();
            let second = store.client().await.unwrap();
            assert!(!Arc::ptr_eq(&expected_prefix, &second));
            assert!(Arc::ptr_eq(&second, &store.client().await.unwrap()));
        });
    }
}
