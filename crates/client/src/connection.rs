//! A connection to one broker, with pipelined requests and per-request timeouts.
//!
//! One task per connection writes queued requests and delivers responses to the callers. Kafka
//! responds in request order, so responses are matched by position and the correlation ID is only a
//! check. A timeout closes the connection, because no caller would be waiting for the late
//! response.
//!
//! Routing and retries are in `cluster.rs`.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use auth::ClientSecurity;
use bytes::{Bytes, BytesMut};
use error_report::{ErrorReport, ToReport, hinted};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};
use wire::{ApiKey, ApiVersionsRequest, ErrorCode, Request, Str, frame};
use world::World;

use crate::error::Error;

/// The client software name sent in ApiVersions (KIP-511).
pub const SOFTWARE_NAME: &str = "klamm";

/// Maximum number of requests queued for writing. Further callers wait.
const QUEUE_MAX: usize = 64;
/// Maximum response size. It covers Kafka's largest fetch (`fetch.max.bytes`, 55 MiB) plus one
/// batch of `socket.request.max.bytes` (100 MiB).
const RESPONSE_BYTES_MAX: usize = 160 << 20;
/// Size of the read buffer. A small response and its length prefix arrive in one read.
const READ_BUFFER_BYTES: usize = 16 << 10;
/// Maximum buffer size that is allocated on the basis of a response's length prefix.
const PREALLOCATE_BYTES_MAX: usize = 16 << 20;
/// The start of a TLS alert record. As a length, it is above [`RESPONSE_BYTES_MAX`].
const TLS_ALERT: [u8; 2] = [0x15, 0x03];
/// The timeout for connecting, and for the ApiVersions request.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The version of the first ApiVersions request. Brokers since Kafka 2.4 support it, and older ones
/// return an error.
const API_VERSIONS_VERSION: i16 = 3;

/// A callback that receives the API name and duration of each request, whether or not it succeeded.
pub type Observer = Rc<dyn Fn(&'static str, Duration)>;

/// A connection to one broker. Cheap to clone; closed when the last clone is dropped.
#[derive(Clone)]
pub struct Connection {
    inner: Rc<Inner>,
}

struct Inner {
    world: World,
    address: String,
    client_id: Str,
    queue: mpsc::Sender<Outgoing>,
    next_correlation_id: Cell<i32>,
    versions: RefCell<BTreeMap<i16, RangeInclusive<i16>>>,
    observer: OnceCell<Observer>,
    /// When to replace the connection, because its SASL session is about to expire.
    retire_at: Cell<Option<Duration>>,
    shared: Rc<Shared>,
}

/// State shared between the I/O task and the callers.
#[derive(Default)]
struct Shared {
    /// The reason that the connection failed.
    failure: RefCell<Option<ErrorReport>>,
    /// Whether the failure was a TLS alert.
    is_rejected: Cell<bool>,
}

/// A request as bytes. The code that sends it is not generic, so it is compiled once for all APIs.
struct Encoded {
    api: ApiKey,
    correlation_id: i32,
    frame: wire::Segments,
}

struct Outgoing {
    frame: wire::Segments,
    correlation_id: i32,
    /// Receives the response. If none is expected (Produce with acks=0), receives empty bytes once
    /// the request is written.
    reply_tx: oneshot::Sender<Bytes>,
    expects_response: bool,
}

impl Connection {
    /// Connects to `host:port` and fetches the broker's API versions.
    ///
    /// # Errors
    /// [`Error::Unreachable`] if connecting fails, or the error of the ApiVersions request.
    pub async fn open(
        world: &World,
        host: &str,
        port: u16,
        client_id: &str,
    ) -> Result<Self, Error> {
        Self::open_with(world, host, port, client_id, &ClientSecurity::default()).await
    }

    /// Like [`Self::open`], with TLS and SASL.
    pub fn open_with<'a>(
        world: &'a World,
        host: &'a str,
        port: u16,
        client_id: &'a str,
        security: &'a ClientSecurity,
    ) -> Pin<Box<dyn Future<Output = Result<Self, Error>> + 'a>> {
        // Boxed, because every request's future contains this one.
        Box::pin(Self::establish(world, host, port, client_id, security))
    }

    async fn establish(
        world: &World,
        host: &str,
        port: u16,
        client_id: &str,
        security: &ClientSecurity,
    ) -> Result<Self, Error> {
        let address = format!("{host}:{port}");
        let unreachable = |reason: ErrorReport| Error::Unreachable {
            address: address.clone(),
            is_advertised: false,
            reason,
        };
        let connect = async {
            let stream = world
                .net
                .connect(host, port)
                .await
                .map_err(|error| unreachable(error.to_report()))?;
            let Some(tls) = &security.tls else { return Ok(stream) };
            tls.connect(stream, security.server_name.as_deref().unwrap_or(host)).await.map_err(
                |error| match error.kind() {
                    ErrorKind::InvalidData => Error::Authentication {
                        address: address.clone(),
                        reason: error.to_report(),
                    },
                    _ => unreachable(error.to_report().context(
                        "the TLS handshake was interrupted, so the listener may not use TLS",
                    )),
                },
            )
        };
        let stream = world.clock.timeout(CONNECT_TIMEOUT, connect).await.ok_or_else(|| {
            unreachable(format!("no response within {} s", CONNECT_TIMEOUT.as_secs()).into())
        })??;
        let (queue, queue_rx) = mpsc::channel(QUEUE_MAX);
        let shared = Rc::new(Shared::default());
        let (read, write) = tokio::io::split(stream);
        let task_shared = Rc::clone(&shared);
        // Ends with the connection.
        world::tasks::spawn_local(async move {
            let reason = run_io(read, write, queue_rx, &task_shared).await;
            *task_shared.failure.borrow_mut() = Some(reason);
        });
        let inner = Inner {
            world: world.clone(),
            address,
            client_id: Str::from(client_id),
            queue,
            next_correlation_id: Cell::new(0),
            versions: RefCell::default(),
            observer: OnceCell::new(),
            retire_at: Cell::new(None),
            shared,
        };
        let connection = Self { inner: Rc::new(inner) };
        connection.negotiate_versions().await.map_err(|error| match error {
            // In TLS 1.3, the server rejects a client certificate after the client's handshake has ended.
            Error::Disconnected { address, reason, .. }
                if connection.inner.shared.is_rejected.get() =>
            {
                Error::Authentication { address, reason }
            }
            error => error,
        })?;
        if let Some(login) = &security.login {
            let lifetime = crate::login::log_in(&connection, world, login).await?;
            connection.inner.retire_at.set(lifetime.map(|it| world.clock.tick() + it.mul_f64(0.8)));
        }
        Ok(connection)
    }

    /// Returns the broker's `host:port`.
    pub fn address(&self) -> &str {
        &self.inner.address
    }

    /// Reports each subsequent request to `observer`. Does nothing if an observer is already set.
    pub(crate) fn set_observer(&self, observer: Observer) {
        let _ = self.inner.observer.set(observer);
    }

    /// Whether the connection ended, or must be replaced because its SASL session is about to expire.
    pub fn is_closed(&self) -> bool {
        self.inner.shared.failure.borrow().is_some()
            || self.inner.queue.is_closed()
            || self.is_expiring()
    }

    /// Whether the connection's SASL session is about to expire.
    pub fn is_expiring(&self) -> bool {
        self.inner.retire_at.get().is_some_and(|at| self.inner.world.clock.tick() >= at)
    }

    /// Returns the highest version of `R`, up to `max_version`, that both the client and the broker
    /// support.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if there is none.
    pub fn version<R: Request>(&self, max_version: i16) -> Result<i16, Error> {
        let client_versions = R::API_KEY.versions();
        if R::API_KEY.is_private() {
            // Private APIs are not advertised. A broker that lacks them closes the connection, as
            // does a listener that is not internal.
            return Ok(*client_versions.end());
        }
        let broker_versions = self.inner.versions.borrow().get(&R::API_KEY.number()).cloned();
        if let Some(broker_versions) = &broker_versions {
            let common = (*client_versions.end()).min(*broker_versions.end()).min(max_version);
            if common >= *client_versions.start() && common >= *broker_versions.start() {
                return Ok(common);
            }
        }
        let address = self.inner.address.clone();
        Err(Error::Unsupported { address, api: R::API_KEY, client_versions, broker_versions })
    }

    /// Sends a request at the highest common version and waits for the response.
    ///
    /// # Errors
    /// If the connection fails or no response arrives within `timeout`. The caller must check the
    /// error codes in the response.
    pub async fn send<R: Request>(
        &self,
        body: &R,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        self.send_with_version(body, self.version::<R>(i16::MAX)?, timeout).await
    }

    /// Sends a request at `version` and waits for the response.
    ///
    /// # Errors
    /// The errors of [`Connection::send`].
    pub async fn send_with_version<R: Request>(
        &self,
        body: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<R::Response, Error> {
        let request = self.encode(body, version)?;
        let correlation_id = request.correlation_id;
        let frame = self.exchange(request, timeout).await?;
        match frame::decode_response(frame, version) {
            Ok((received_id, body)) if received_id == correlation_id => Ok(body),
            Ok((received_id, _)) => Err(self.out_of_order(R::API_KEY, correlation_id, received_id)),
            Err(source) => Err(self.malformed(R::API_KEY, source)),
        }
    }

    /// Sends a request that has no response, and returns once it is written.
    ///
    /// # Errors
    /// If the connection fails, or the request cannot be written within `timeout`.
    pub async fn send_without_response<R: Request>(
        &self,
        body: &R,
        version: i16,
        timeout: Duration,
    ) -> Result<(), Error> {
        self.transmit(self.encode(body, version)?, false, timeout).await.map(drop)
    }

    fn encode<R: Request>(&self, body: &R, version: i16) -> Result<Encoded, Error> {
        let correlation_id = self.inner.next_correlation_id.get();
        self.inner.next_correlation_id.set(correlation_id.wrapping_add(1));
        let with_actor = crate::actor::client_id(R::API_KEY, &self.inner.client_id);
        let client_id = with_actor.as_ref().or(Some(&self.inner.client_id));
        match frame::traced_request(
            body,
            version,
            correlation_id,
            client_id,
            crate::trace::current(),
        ) {
            Ok(frame) => Ok(Encoded { api: R::API_KEY, correlation_id, frame }),
            Err(source) => Err(Error::EncodeRequest { api: R::API_KEY, source }),
        }
    }

    /// Returns the frame of the response, and tells the observer how long that took.
    async fn exchange(&self, request: Encoded, timeout: Duration) -> Result<Bytes, Error> {
        let api = request.api;
        let started = self.inner.world.clock.tick();
        let result = self.transmit(request, true, timeout).await;
        if let Some(observer) = self.inner.observer.get() {
            observer(api.name(), self.inner.world.clock.tick().saturating_sub(started));
        }
        result
    }

    /// Queues a request, and waits for its response or, if it has none, until it is written.
    async fn transmit(
        &self,
        request: Encoded,
        expects_response: bool,
        timeout: Duration,
    ) -> Result<Bytes, Error> {
        let Encoded { api, correlation_id, frame } = request;
        let (reply_tx, reply_rx) = oneshot::channel();
        let outgoing = Outgoing { frame, correlation_id, reply_tx, expects_response };
        self.inner
            .world
            .clock
            .timeout(timeout, self.inner.queue.send(outgoing))
            .await
            .ok_or_else(|| self.timed_out(api, timeout))?
            .map_err(|_| self.disconnected(api))?;
        self.inner
            .world
            .clock
            .timeout(timeout, reply_rx)
            .await
            .ok_or_else(|| self.timed_out(api, timeout))?
            .map_err(|_| self.disconnected(api))
    }

    fn malformed(&self, api: ApiKey, source: wire::DecodeError) -> Error {
        Error::MalformedResponse { address: self.inner.address.clone(), api, source }
    }

    fn out_of_order(&self, api: ApiKey, expected_id: i32, received_id: i32) -> Error {
        self.fail(format!("expected correlation id {expected_id}, got {received_id}"));
        self.disconnected(api)
    }

    fn timed_out(&self, api: ApiKey, after: Duration) -> Error {
        self.fail(format!("{api} timed out"));
        Error::TimedOut { address: self.inner.address.clone(), api, after }
    }

    fn fail(&self, reason: String) {
        self.inner.shared.failure.borrow_mut().get_or_insert(reason.into());
    }

    fn disconnected(&self, api: ApiKey) -> Error {
        let failure = self.inner.shared.failure.borrow().clone();
        let reason = failure.unwrap_or_else(|| "end of stream".into());
        let address = self.inner.address.clone();
        Error::Disconnected { address, is_private: api.is_private(), reason }
    }

    /// Fetches the broker's API versions (KIP-35). A broker that does not support the request's
    /// version responds in version 0 with those that it supports (KIP-511).
    async fn negotiate_versions(&self) -> Result<(), Error> {
        let body = ApiVersionsRequest {
            client_software_name: Str::from_static(SOFTWARE_NAME),
            client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            ..Default::default()
        };
        let frame =
            self.transmit(self.encode(&body, API_VERSIONS_VERSION)?, true, CONNECT_TIMEOUT).await?;
        let read =
            |version| frame::decode_response::<wire::ApiVersionsResponse>(frame.clone(), version);
        let (_, response) = read(API_VERSIONS_VERSION)
            .or_else(|_| read(0))
            .map_err(|source| self.malformed(ApiKey::ApiVersions, source))?;
        let response = if response.error_code == ErrorCode::UnsupportedVersion.number() {
            self.send_with_version(&ApiVersionsRequest::default(), 0, CONNECT_TIMEOUT).await?
        } else {
            response
        };
        Error::check(response.error_code, || self.inner.address.clone(), None)?;
        let supported =
            response.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version));
        *self.inner.versions.borrow_mut() = supported.collect();
        Ok(())
    }
}

/// Reply channels of the in-flight requests, in order. Each caller decodes the response header and
/// checks the correlation ID.
type InFlight = Rc<RefCell<VecDeque<oneshot::Sender<Bytes>>>>;

/// Writes requests and reads responses until either direction ends. Returns the reason.
async fn run_io(
    read: impl AsyncRead + Unpin,
    write: impl AsyncWrite + Unpin,
    queue_rx: mpsc::Receiver<Outgoing>,
    shared: &Shared,
) -> ErrorReport {
    let in_flight = InFlight::default();
    let outcome = tokio::select! {
        biased;
        outcome = read_responses(read, &in_flight) => outcome,
        outcome = write_requests(write, queue_rx, &in_flight) => outcome,
    };
    match outcome {
        Ok(()) => "closed by the client".into(),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => "end of stream".into(),
        Err(error) => {
            shared.is_rejected.set(error.kind() == ErrorKind::InvalidData);
            error.to_report()
        }
    }
}

async fn write_requests(
    mut write: impl AsyncWrite + Unpin,
    mut queue_rx: mpsc::Receiver<Outgoing>,
    in_flight: &InFlight,
) -> std::io::Result<()> {
    while let Some(outgoing) = queue_rx.recv().await {
        // Register before writing, because the response may arrive before the write completes.
        let write_notifier = if outgoing.expects_response {
            in_flight.borrow_mut().push_back(outgoing.reply_tx);
            None
        } else {
            Some(outgoing.reply_tx)
        };
        for chunk in outgoing.frame.as_slice() {
            write.write_all(chunk).await?;
        }
        write.flush().await?;
        if let Some(reply_tx) = write_notifier {
            // The caller may have stopped waiting.
            let _ = reply_tx.send(Bytes::new());
        }
        tracing::trace!(correlation = outgoing.correlation_id, "request written");
    }
    Ok(())
}

async fn read_responses(read: impl AsyncRead + Unpin, in_flight: &InFlight) -> std::io::Result<()> {
    // The rest of a large response bypasses this buffer, so it is not copied.
    let mut read = BufReader::with_capacity(READ_BUFFER_BYTES, read);
    let mut buffer = BytesMut::new();
    loop {
        let mut prefix = [0; frame::LENGTH_BYTES];
        read.read_exact(&mut prefix).await?;
        if prefix.starts_with(&TLS_ALERT) {
            let reason = hinted(
                "the listener uses TLS",
                "connect with --tls or --tls-ca, or with a profile or --command-config that \
                 enables TLS",
            );
            return Err(std::io::Error::new(ErrorKind::InvalidData, reason));
        }
        let length = frame::length(&prefix, RESPONSE_BYTES_MAX).map_err(std::io::Error::other)?;
        let length = length.expect("the prefix is complete");
        // Consecutive large responses reuse one buffer; a small one releases it.
        if length <= READ_BUFFER_BYTES || !buffer.try_reclaim(length) {
            // Untouched memory is cheap. Beyond this, the buffer grows with the bytes that arrive.
            buffer = BytesMut::with_capacity(length.min(PREALLOCATE_BYTES_MAX));
        }
        let mut limited = (&mut read).take(length as u64);
        while buffer.len() < length {
            if limited.read_buf(&mut buffer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
        }
        let Some(reply_tx) = in_flight.borrow_mut().pop_front() else {
            return Err(std::io::Error::other("received a response without a request"));
        };
        // The caller may have stopped waiting.
        let _ = reply_tx.send(buffer.split().freeze());
    }
}
