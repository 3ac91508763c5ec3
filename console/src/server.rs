//! Accepts connections, and applies the limits.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper::header::{COOKIE, HeaderValue};
use hyper::{Method, StatusCode};
use tokio::sync::Semaphore;
use world::tasks::spawn_local;
use world::{Listener, World};

use crate::context::Console;
use crate::http::{self, Request, Response};
use crate::problem::{Problem, Result};
use crate::{Environment, Options, routes, source};

const CONNECTIONS_MAX: usize = 4096;
const HEAD_BYTES_MAX: usize = 128 << 10;
const BODY_BYTES_MAX: usize = 8 << 20;
/// A longer body needs a login, and takes the rest from [`ALL_BODIES_BYTES`].
const SMALL_BODY_BYTES: usize = 16 << 10;
/// The memory for the bodies of all requests.
const ALL_BODIES_BYTES: usize = 48 << 20;
/// A connection is closed if it neither completes a request nor takes part of a response for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// The same for one with an unsent response, while reads wait for its memory.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
const RESPONSE_HEADERS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Serves the console on this thread, until the future is dropped.
pub async fn serve(
    world: World,
    options: Options,
    environment: Environment,
    listener: Box<dyn Listener>,
) {
    let console = Rc::new(Console::new(world.clone(), options, environment));
    let (connections, bodies) =
        (Arc::new(Semaphore::new(CONNECTIONS_MAX)), Rc::new(Semaphore::new(ALL_BODIES_BYTES)));
    let admit = async |incoming| {
        let permit = Arc::clone(&connections).acquire_owned().await;
        let console = Rc::clone(&console);
        let bodies = Rc::clone(&bodies);
        // Ends with the connection.
        spawn_local(async move {
            let (_, base_path) = console.options.public_parts().unwrap_or_default();
            let connection = serve_connection(&console, &bodies, incoming);
            http::BASE_PATH.scope(base_path.to_owned(), connection).await;
            drop(permit);
        });
    };
    let accept = world::net::accept(listener, &*world.clock, admit);
    let sweep = async {
        loop {
            world.clock.sleep(SWEEP_INTERVAL).await;
            console.sessions.sweep();
        }
    };
    tokio::join!(biased; accept, sweep);
}

/// A part of a response. Its connection counts these by their references.
struct Unsent {
    data: Bytes,
    _connection: Option<Arc<()>>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

async fn serve_connection(
    console: &Rc<Console>,
    bodies: &Semaphore,
    incoming: Box<dyn world::Incoming>,
) {
    let (peer, clock) = (incoming.peer().ip(), &console.world.clock);
    let Ok(stream) = incoming.open() else { return };
    let active_at = Rc::new(Cell::new(clock.tick()));
    let unsent = Arc::new(());
    let service = hyper::service::service_fn(|request: hyper::Request<Incoming>| async {
        let started_at = clock.tick();
        active_at.set(started_at);
        let is_api = routes::is_api(http::route(request.uri().path()));
        let origin =
            if is_api { source::invited_origin(&console.options, request.headers()) } else { None };
        let result = clock
            .timeout(
                REQUEST_TIMEOUT,
                Box::pin(respond(console, bodies, request, peer, origin.is_some())),
            )
            .await
            .unwrap_or_else(|| Err(Problem::unavailable("the request took more than a minute")));
        let mut response =
            result.unwrap_or_else(|problem| http::json(problem.status, &problem.to_json()));
        for (name, value) in RESPONSE_HEADERS {
            response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
        }
        if let Some(origin) = origin {
            source::share_with(origin, response.headers_mut());
        }
        let area = if is_api { "api" } else { "pages" };
        console.metrics.record(area, response.status(), clock.tick().saturating_sub(started_at));
        let (active_at, clock) = (Rc::clone(&active_at), Arc::clone(clock));
        let unsent = Arc::downgrade(&unsent);
        let console = Rc::clone(console);
        let on_frame = move |frame: hyper::body::Frame<Bytes>| {
            active_at.set(clock.tick());
            frame.map_data(|data| {
                Bytes::from_owner(Unsent {
                    data: console.memory.track(data),
                    _connection: unsent.upgrade(),
                })
            })
        };
        Ok::<_, std::convert::Infallible>(response.map(|body| body.map_frame(on_frame)))
    });
    let timeout = || match Arc::strong_count(&unsent) > 1 && console.memory.is_full() {
        true => STALL_TIMEOUT,
        false => IDLE_TIMEOUT,
    };
    let timed_out = async {
        while clock.tick() < active_at.get() + timeout() {
            clock.sleep(STALL_TIMEOUT / 3).await;
            // Let the connection run before the next check: this thread may have stalled, not the client.
            tokio::task::yield_now().await;
        }
    };
    http1::server::serve(stream, HEAD_BYTES_MAX, service, timed_out).await;
}

async fn respond(
    console: &Rc<Console>,
    bodies: &Semaphore,
    request: hyper::Request<Incoming>,
    peer: IpAddr,
    is_invited: bool,
) -> Result<Response> {
    let (mut head, mut incoming) = request.into_parts();
    source::check(&console.options, &head.method, &head.headers, is_invited)?;
    if is_invited {
        if head.method == Method::OPTIONS {
            return Ok(http::bytes(StatusCode::NO_CONTENT, "text/plain", ""));
        }
        // The other site does not get the user's login to the console.
        head.headers.remove(COOKIE);
    }
    let peer = source::client_address(&console.options, peer, &head.headers);
    let mut body = Vec::new();
    let mut memory = bodies.try_acquire_many(0).expect("it is never closed");
    while let Some(data) = next_data(&mut incoming, body.len()).await? {
        if body.len() + data.len() > SMALL_BODY_BYTES {
            if body.len() <= SMALL_BODY_BYTES
                && let Some(refusal) =
                    routes::refuse_login(console, &Request::new(head.clone(), Bytes::new(), peer)?)
                        .await
            {
                // Many clients read the response only after they have sent the body.
                let mut length = body.len();
                while let Some(data) = next_data(&mut incoming, length).await? {
                    length += data.len();
                }
                return Ok(refusal);
            }
            let permit = bodies.try_acquire_many(u32::try_from(data.len()).unwrap_or(u32::MAX));
            memory
                .merge(permit.map_err(|_| {
                    Problem::unavailable("too many large requests are in progress")
                })?);
        }
        body.extend_from_slice(&data);
    }
    Ok(routes::dispatch(console, Request::new(head, body.into(), peer)?).await)
}

/// Returns the part of a body that follows its first `length` bytes.
async fn next_data(incoming: &mut Incoming, length: usize) -> Result<Option<Bytes>> {
    if incoming.size_hint().lower().saturating_add(length as u64) > BODY_BYTES_MAX as u64 {
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "a request may have 8 MiB"));
    }
    let frame = incoming.frame().await.transpose();
    let frame = frame.map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error.to_string()))?;
    Ok(frame.map(|it| it.into_data().unwrap_or_default()))
}
