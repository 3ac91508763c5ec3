//! A connection over a pipe that holds less than an answer.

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
const ANSWER: [u8; 100] = [7; 100];
/// The smallest there is, with its length.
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

/// A clock that shows what it is set to.
#[derive(Clone, Default)]
struct Hands {
    seconds: Arc<AtomicU64>,
}

impl Clock for Hands {
    fn wall_ms(&self) -> i64 {
        0
    }

    fn tick(&self) -> Duration {
        Duration::from_secs(self.seconds.load(Ordering::Relaxed))
    }

    /// Wakes nobody: who waits finds out when something else happens.
    fn sleep_until(&self, tick: Duration) -> LocalFuture<()> {
        let hands = self.clone();
        let is_due = move || hands.tick() >= tick;
        Box::pin(poll_fn(move |_| if is_due() { Poll::Ready(()) } else { Poll::Pending }))
    }
}

/// Lets the connection do all that it can.
async fn settle() {
    for _ in 0..10 {
        yield_now().await;
    }
}

/// Runs a test, and the connections that it begins.
fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    LocalSet::new().block_on(&runtime, test);
}

/// Begins to serve a connection; gives the client's end of it.
fn begin(
    governor: Governor,
    limits: Limits,
    clock: impl Clock + 'static,
    answer: impl Fn(BytesMut) -> LocalFuture<Reply> + 'static,
) -> DuplexStream {
    let (ours, theirs) = duplex(60);
    let (running, stopping) = watch::channel(false);
    let scratch = Rc::new(RefCell::new(FrameBuffers::new(0)));
    let stream = Box::new(Pipe(ours));
    spawn_local(async move {
        let _ = serve(
            Accepted {
                stream,
                unread: BytesMut::new(),
                placement: None,
                governor,
                scratch,
                limits,
                stopping,
                muted_until: Rc::default(),
                next_request: Rc::default(),
            },
            &clock,
            answer,
        )
        .await;
        drop(running);
    });
    theirs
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

fn answer() -> Reply {
    Reply::Send(vec![Bytes::from_static(&ANSWER)])
}

async fn is_answered(client: &mut DuplexStream) {
    let mut read = [0; ANSWER.len()];
    client.read_exact(&mut read).await.unwrap();
    assert_eq!(read, ANSWER);
}

#[test]
fn a_request_that_came_while_nothing_was_read_is_read_once_the_client_takes_its_answers() {
    run(async {
        let governor = Governor::new(1 << 20);
        let mut theirs = begin(governor, limits(), RealClock::new(), |_| Box::pin(ready(answer())));
        let client = async {
            for _ in 0..2 {
                theirs.write_all(&REQUEST).await.unwrap();
                settle().await;
            }
            for _ in 0..2 {
                is_answered(&mut theirs).await;
            }
        };
        tokio::select! {
            biased;
            () = client => {}
            () = RealClock::new().sleep(Duration::from_secs(10)) => panic!("the second is not read"),
        }
    });
}

#[test]
fn how_large_a_request_may_be_depends_on_what_it_asks_for() {
    run(async {
        let connect = || {
            let governor = Governor::new(1 << 20);
            begin(governor, limits(), RealClock::new(), |_| Box::pin(ready(answer())))
        };
        let with_body = |api: ApiKey| {
            let mut request = [&REQUEST[..], &[0; 5]].concat();
            request[3] += 5;
            request[4..6].copy_from_slice(&api.number().to_be_bytes());
            request
        };
        let mut small = connect();
        small.write_all(&with_body(ApiKey::Metadata)).await.unwrap();
        assert_eq!(small.read(&mut [0]).await.unwrap(), 0, "the connection has ended");
        let mut large = connect();
        large.write_all(&with_body(ApiKey::Heartbeat)).await.unwrap();
        is_answered(&mut large).await;
    });
}

/// They would be waited for until all are out who have not come back.
#[test]
fn a_join_that_waits_takes_no_memory_from_the_joins_that_it_waits_for() {
    run(async {
        let governor = Governor::new(1 << 20);
        let mut theirs =
            begin(governor.clone(), limits(), RealClock::new(), |_| Box::pin(pending::<Reply>()));
        for (api, is_counted) in [(ApiKey::JoinGroup, false), (ApiKey::Metadata, true)] {
            let mut request = REQUEST;
            request[4..6].copy_from_slice(&api.number().to_be_bytes());
            theirs.write_all(&request).await.unwrap();
            settle().await;
            assert_eq!(governor.used() > 0, is_counted, "{api}");
        }
    });
}

#[test]
fn nobody_is_late_with_a_request_while_answers_are_in_its_way() {
    run(async {
        let hands = Hands::default();
        let limits = Limits { frame_time_max: Duration::from_secs(1), ..limits() };
        let governor = Governor::new(1 << 20);
        let mut theirs = begin(governor, limits, hands.clone(), |_| Box::pin(ready(answer())));
        let two = [REQUEST, REQUEST].concat();
        let (begun, rest) = two.split_at(18);
        theirs.write_all(begun).await.unwrap();
        settle().await;
        hands.seconds.fetch_add(100, Ordering::Relaxed);
        is_answered(&mut theirs).await;
        settle().await;
        theirs.write_all(rest).await.expect("it is served");
        is_answered(&mut theirs).await;
    });
}

#[test]
fn who_has_just_got_an_answer_is_not_idle() {
    run(async {
        let (hands, due) = (Hands::default(), Rc::new(Notify::new()));
        let second = Duration::from_secs(1);
        let limits = Limits { idle_max: 60 * second, frame_time_max: second, ..limits() };
        let waits = Rc::clone(&due);
        let mut theirs = begin(Governor::new(1 << 20), limits, hands.clone(), move |_| {
            let due = Rc::clone(&waits);
            Box::pin(async move {
                due.notified().await;
                answer()
            })
        });
        for _ in 0..2 {
            theirs.write_all(&REQUEST).await.expect("it is served");
            settle().await;
            hands.seconds.fetch_add(100, Ordering::Relaxed);
            due.notify_one();
            is_answered(&mut theirs).await;
            settle().await;
        }
    });
}

/// Heartbeats wait for the memory that it has.
#[test]
fn a_large_request_that_trickles_in_is_given_up_unless_it_brings_records() {
    for (api, is_served) in [(0, true), (3, false)] {
        run(async {
            let hands = Hands::default();
            let limits = Limits {
                frame_bytes_max: Rc::new(|_| 2 << 20),
                frame_time_max: Duration::from_secs(10),
                ..limits()
            };
            let governor = Governor::new(1 << 20);
            let mut theirs = begin(governor, limits, hands.clone(), |_| Box::pin(ready(answer())));
            let mut request = vec![0; 4 + (1 << 20)];
            request[..6].copy_from_slice(&[0, 0x10, 0, 0, 0, api]);
            // 32 KiB a second.
            let mut sent = Ok(());
            for part in request.chunks(32 << 10) {
                hands.seconds.fetch_add(1, Ordering::Relaxed);
                sent = sent.and(theirs.write_all(part).await);
                settle().await;
            }
            assert_eq!(sent.is_ok(), is_served, "API {api}: {sent:?}");
        });
    }
}

#[test]
fn a_moving_connection_answers_what_ran_and_keeps_every_other_byte() {
    let sent = REQUEST.repeat(4);
    for len in 2 * REQUEST.len()..=sent.len() {
        run(async {
            let (ours, mut theirs) = duplex(60);
            theirs.write_all(&sent[..len]).await.unwrap();
            let (_running, stopping) = watch::channel(false);
            let mut places = [None, Some(3)].into_iter();
            let accepted = Accepted {
                stream: Box::new(Pipe(ours)),
                unread: BytesMut::new(),
                placement: Some(Box::new(move |_, _| places.next().unwrap())),
                governor: Governor::new(1 << 20),
                scratch: Rc::new(RefCell::new(FrameBuffers::new(0))),
                limits: Limits { inflight_max: 3, ..limits() },
                stopping,
                muted_until: Rc::default(),
                next_request: Rc::default(),
            };
            let clock = RealClock::new();
            let serving = serve(accepted, &clock, |_| Box::pin(ready(answer())));
            let (moving, ()) = futures_util::future::join(serving, is_answered(&mut theirs)).await;
            let moving = moving.unwrap();
            assert_eq!((moving.shard, &moving.unread[..]), (3, &sent[REQUEST.len()..len]));
        });
    }
}
