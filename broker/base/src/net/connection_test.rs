//! Tests of a connection over a pipe whose buffer is smaller than one response.

use std::future::{pending, ready};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, duplex,
};
use tokio::sync::Notify;
use tokio::task::{LocalSet, yield_now};
use world::real::RealClock;
use world::tasks::spawn_local;

use super::super::FrameBuffers;
use super::*;

const HOUR: Duration = Duration::from_secs(3600);
const RESPONSE: [u8; 100] = [7; 100];
/// The smallest valid request, with its length prefix.
const REQUEST: [u8; 12] = [0, 0, 0, 8, 0, 3, 0, 0, 0, 0, 0, 0];

struct Pipe(DuplexStream);

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

impl Stream for Pipe {
    fn peer(&self) -> SocketAddr {
        ([127, 0, 0, 1], 1).into()
    }

    fn local(&self) -> SocketAddr {
        ([127, 0, 0, 1], 2).into()
    }
}

/// A clock that the test advances.
#[derive(Clone, Default)]
struct ManualClock {
    seconds: Arc<AtomicU64>,
}

impl Clock for ManualClock {
    fn wall_ms(&self) -> i64 {
        0
    }

    fn tick(&self) -> Duration {
        Duration::from_secs(self.seconds.load(Ordering::Relaxed))
    }

    /// Registers no waker, so a sleeper notices the time only when something else wakes it.
    fn sleep_until(&self, tick: Duration) -> LocalFuture<()> {
        let clock = self.clone();
        let is_due = move || clock.tick() >= tick;
        Box::pin(poll_fn(move |_| if is_due() { Poll::Ready(()) } else { Poll::Pending }))
    }
}

/// Yields until the connection has made all possible progress.
async fn run_until_idle() {
    for _ in 0..10 {
        yield_now().await;
    }
}

/// Runs a test together with the connections that it spawns.
fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, test);
}

/// Starts serving a connection, and returns the client's end of it.
fn spawn_connection(
    request_memory: MemoryPool,
    limits: Limits,
    clock: impl Clock + 'static,
    handler: impl Fn(BytesMut) -> LocalFuture<Reply> + 'static,
) -> DuplexStream {
    let (server_end, client_end) = duplex(60);
    let (running, stopping) = watch::channel(false);
    let buffers = Rc::new(RefCell::new(FrameBuffers::new(0)));
    let stream = Box::new(Pipe(server_end));
    spawn_local(async move {
        let _ = serve(
            AcceptedConnection {
                stream,
                buffered: BytesMut::new(),
                placement: None,
                request_memory,
                buffers,
                limits,
                stopping,
                muted_until: Rc::default(),
                next_request: Rc::default(),
            },
            &clock,
            handler,
        )
        .await;
        drop(running);
    });
    client_end
}

fn limits() -> Limits {
    Limits {
        frame_bytes_max: Rc::new(|api: i16| if api == ApiKey::Metadata.number() { 8 } else { 100 }),
        inflight_max: 2,
        output_bytes_max: 10,
        idle_max: HOUR,
        frame_time_max: HOUR,
        linger_max: HOUR,
    }
}

fn response() -> Reply {
    Reply::Send(vec![Bytes::from_static(&RESPONSE)])
}

async fn expect_response(client: &mut DuplexStream) {
    let mut read = [0; RESPONSE.len()];
    client.read_exact(&mut read).await.unwrap();
    assert_eq!(read, RESPONSE);
}

#[test]
fn reading_resumes_once_the_client_drains_its_responses() {
    run(async {
        let request_memory = MemoryPool::new(1 << 20);
        let mut client_end = spawn_connection(request_memory, limits(), RealClock::new(), |_| {
            Box::pin(ready(response()))
        });
        let client = async {
            for _ in 0..2 {
                client_end.write_all(&REQUEST).await.unwrap();
                run_until_idle().await;
            }
            for _ in 0..2 {
                expect_response(&mut client_end).await;
            }
        };
        tokio::select! {
            biased;
            () = client => {}
            () = RealClock::new().sleep(Duration::from_secs(10)) => panic!("the second request was not read"),
        }
    });
}

#[test]
fn request_size_limit_depends_on_the_api() {
    run(async {
        let connect = || {
            let request_memory = MemoryPool::new(1 << 20);
            spawn_connection(request_memory, limits(), RealClock::new(), |_| {
                Box::pin(ready(response()))
            })
        };
        let with_body = |api: ApiKey| {
            let mut request = [&REQUEST[..], &[0; 5]].concat();
            request[3] += 5;
            request[4..6].copy_from_slice(&api.number().to_be_bytes());
            request
        };
        let mut small = connect();
        small.write_all(&with_body(ApiKey::Metadata)).await.unwrap();
        assert_eq!(small.read(&mut [0]).await.unwrap(), 0, "the connection is closed");
        let mut large = connect();
        large.write_all(&with_body(ApiKey::Heartbeat)).await.unwrap();
        expect_response(&mut large).await;
    });
}

/// Otherwise the other members could not join, and the rebalance would time out without them.
#[test]
fn waiting_join_releases_its_memory_permit() {
    run(async {
        let request_memory = MemoryPool::new(1 << 20);
        let mut client_end =
            spawn_connection(request_memory.clone(), limits(), RealClock::new(), |_| {
                Box::pin(pending::<Reply>())
            });
        for (api, is_counted) in [(ApiKey::JoinGroup, false), (ApiKey::Metadata, true)] {
            let mut request = REQUEST;
            request[4..6].copy_from_slice(&api.number().to_be_bytes());
            client_end.write_all(&request).await.unwrap();
            run_until_idle().await;
            assert_eq!(request_memory.used() > 0, is_counted, "{api}");
        }
    });
}

#[test]
fn frame_does_not_time_out_while_output_is_blocked() {
    run(async {
        let clock = ManualClock::default();
        let limits = Limits { frame_time_max: Duration::from_secs(1), ..limits() };
        let request_memory = MemoryPool::new(1 << 20);
        let mut client_end = spawn_connection(request_memory, limits, clock.clone(), |_| {
            Box::pin(ready(response()))
        });
        let two = [REQUEST, REQUEST].concat();
        let (partial, rest) = two.split_at(18);
        client_end.write_all(partial).await.unwrap();
        run_until_idle().await;
        clock.seconds.fetch_add(100, Ordering::Relaxed);
        expect_response(&mut client_end).await;
        run_until_idle().await;
        client_end.write_all(rest).await.expect("the connection is open");
        expect_response(&mut client_end).await;
    });
}

#[test]
fn receiving_a_response_resets_the_idle_timer() {
    run(async {
        let (clock, release) = (ManualClock::default(), Rc::new(Notify::new()));
        let second = Duration::from_secs(1);
        let limits = Limits { idle_max: 60 * second, frame_time_max: second, ..limits() };
        let handler_release = Rc::clone(&release);
        let mut client_end =
            spawn_connection(MemoryPool::new(1 << 20), limits, clock.clone(), move |_| {
                let release = Rc::clone(&handler_release);
                Box::pin(async move {
                    release.notified().await;
                    response()
                })
            });
        for _ in 0..2 {
            client_end.write_all(&REQUEST).await.expect("the connection is open");
            run_until_idle().await;
            clock.seconds.fetch_add(100, Ordering::Relaxed);
            release.notify_one();
            expect_response(&mut client_end).await;
            run_until_idle().await;
        }
    });
}

/// Such a request holds memory that heartbeats need.
#[test]
fn slow_large_request_times_out_unless_it_is_a_produce() {
    for (api, is_served) in [(0, true), (3, false)] {
        run(async {
            let clock = ManualClock::default();
            let limits = Limits {
                frame_bytes_max: Rc::new(|_| 2 << 20),
                frame_time_max: Duration::from_secs(10),
                ..limits()
            };
            let request_memory = MemoryPool::new(1 << 20);
            let mut client_end = spawn_connection(request_memory, limits, clock.clone(), |_| {
                Box::pin(ready(response()))
            });
            let mut request = vec![0; 4 + (1 << 20)];
            request[..6].copy_from_slice(&[0, 0x10, 0, 0, 0, api]);
            // Send 32 KiB per second.
            let mut sent = Ok(());
            for part in request.chunks(32 << 10) {
                clock.seconds.fetch_add(1, Ordering::Relaxed);
                sent = sent.and(client_end.write_all(part).await);
                run_until_idle().await;
            }
            assert_eq!(sent.is_ok(), is_served, "API {api}: {sent:?}");
        });
    }
}

#[test]
fn migration_completes_running_requests_and_keeps_buffered_bytes() {
    let sent = REQUEST.repeat(4);
    for len in 2 * REQUEST.len()..=sent.len() {
        run(async {
            let (server_end, mut client_end) = duplex(60);
            client_end.write_all(&sent[..len]).await.unwrap();
            let (_running, stopping) = watch::channel(false);
            let mut placements = [None, Some(3)].into_iter();
            let accepted = AcceptedConnection {
                stream: Box::new(Pipe(server_end)),
                buffered: BytesMut::new(),
                placement: Some(Box::new(move |_, _| placements.next().unwrap())),
                request_memory: MemoryPool::new(1 << 20),
                buffers: Rc::new(RefCell::new(FrameBuffers::new(0))),
                limits: Limits { inflight_max: 3, ..limits() },
                stopping,
                muted_until: Rc::default(),
                next_request: Rc::default(),
            };
            let clock = RealClock::new();
            let serving = serve(accepted, &clock, |_| Box::pin(ready(response())));
            let (migration, ()) =
                futures_util::future::join(serving, expect_response(&mut client_end)).await;
            let migration = migration.unwrap();
            assert_eq!((migration.shard, &migration.buffered[..]), (3, &sent[REQUEST.len()..len]));
        });
    }
}

#[test]
fn producer_whose_writes_wait_leaves_memory_for_the_others() {
    run(async {
        let pool = MemoryPool::new(16 << 10);
        let limits = Limits {
            frame_bytes_max: Rc::new(|_| 100),
            inflight_max: 64,
            output_bytes_max: 100,
            idle_max: HOUR,
            frame_time_max: HOUR,
            linger_max: HOUR,
        };
        let mut client =
            spawn_connection(pool.clone(), limits, ManualClock::default(), |_| Box::pin(pending()));
        let produce = [0, 0, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0];
        client.write_all(&produce.repeat(12)).await.unwrap();
        run_until_idle().await;
        assert!(pool.used() > 0);
        assert!(pool.try_acquire(0, 4 << 10).is_some());
    });
}
