//! Accepts connections, applies the limits, and rejects requests that another web site has caused.

use std::cell::Cell;
use std::net::IpAddr;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Incoming};
use hyper::header::{HOST, HeaderMap, HeaderValue, ORIGIN};
use hyper::http::uri::Authority;
use hyper::server::conn::http1;
use hyper::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::sync::{Semaphore, SemaphorePermit};
use world::tasks::spawn_local;
use world::{Listener, World};

use crate::context::Console;
use crate::http::{self, Request, Response};
use crate::problem::{Problem, Result};
use crate::{Environment, Options, routes};

const CONNECTIONS_MAX: usize = 4096;
const HEAD_BYTES_MAX: usize = 128 << 10;
const BODY_BYTES_MAX: usize = 8 << 20;
/// The memory for the bodies of all requests.
const ALL_BODIES_BYTES: usize = 48 << 20;
/// A connection is closed if it neither completes a request nor takes part of a response for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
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
    mut listener: Box<dyn Listener>,
) {
    let console = Rc::new(Console::new(world.clone(), options, environment));
    let (connections, bodies) =
        (Arc::new(Semaphore::new(CONNECTIONS_MAX)), Rc::new(Semaphore::new(ALL_BODIES_BYTES)));
    let accept = async {
        loop {
            let permit = Arc::clone(&connections).acquire_owned().await;
            match std::future::poll_fn(|cx| listener.poll_accept(cx)).await {
                Ok(incoming) => {
                    let (console, bodies) = (Rc::clone(&console), Rc::clone(&bodies));
                    spawn_local(async move {
                        serve_connection(&console, &bodies, incoming).await;
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "the console cannot accept a connection");
                    world.clock.sleep(Duration::from_secs(1)).await;
                }
            }
        }
    };
    let sweep = async {
        loop {
            world.clock.sleep(SWEEP_INTERVAL).await;
            console.sessions.sweep();
        }
    };
    tokio::join!(biased; accept, sweep);
}

async fn serve_connection(
    console: &Rc<Console>,
    bodies: &Semaphore,
    incoming: Box<dyn world::Incoming>,
) {
    let (peer, clock) = (incoming.peer().ip(), &console.world.clock);
    let Ok(stream) = incoming.open() else { return };
    let active_at = Rc::new(Cell::new(clock.tick()));
    let service = hyper::service::service_fn(|request| async {
        active_at.set(clock.tick());
        let result = tokio::select! {
            biased;
            result = Box::pin(respond(console, bodies, request, peer)) => result,
            () = clock.sleep(REQUEST_TIMEOUT) => Err(Problem::unavailable("the request took more than a minute")),
        };
        let mut response =
            result.unwrap_or_else(|problem| http::json(problem.status, &problem.to_json()));
        for (name, value) in RESPONSE_HEADERS {
            response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
        }
        let (active_at, clock) = (Rc::clone(&active_at), Arc::clone(clock));
        let on_frame = move |_: &hyper::body::Frame<Bytes>| active_at.set(clock.tick());
        Ok::<_, std::convert::Infallible>(response.map(|body| body.inspect_frame(on_frame)))
    });
    let mut options = http1::Builder::new();
    options.auto_date_header(false).header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX);
    let mut connection = pin!(options.serve_connection(TokioIo::new(stream), service));
    while clock.tick() < active_at.get() + IDLE_TIMEOUT {
        tokio::select! {
            biased;
            _ = &mut connection => return,
            () = clock.sleep_until(active_at.get() + IDLE_TIMEOUT) => {}
        }
    }
}

async fn respond(
    console: &Rc<Console>,
    bodies: &Semaphore,
    request: hyper::Request<Incoming>,
    peer: IpAddr,
) -> Result<Response> {
    let (head, incoming) = request.into_parts();
    check_source(&console.options, &head.method, &head.headers)?;
    let (body, _memory) = read_body(incoming, bodies).await?;
    Ok(routes::dispatch(console, Request::new(head, body, peer)).await)
}

async fn read_body(
    mut incoming: Incoming,
    memory: &Semaphore,
) -> Result<(Bytes, Vec<SemaphorePermit<'_>>)> {
    let (mut body, mut permits) = (Vec::new(), Vec::<SemaphorePermit<'_>>::new());
    while incoming.size_hint().lower().saturating_add(body.len() as u64) <= BODY_BYTES_MAX as u64 {
        let Some(frame) = incoming.frame().await else { return Ok((body.into(), permits)) };
        let data = frame
            .map_err(|error| Problem::new(StatusCode::BAD_REQUEST, error))?
            .into_data()
            .unwrap_or_default();
        let permit = memory.try_acquire_many(u32::try_from(data.len()).unwrap_or(u32::MAX));
        let permit =
            permit.map_err(|_| Problem::unavailable("too many large requests are in progress"))?;
        match permits.first_mut() {
            Some(first) => first.merge(permit),
            None => permits.push(permit),
        }
        body.extend_from_slice(&data);
    }
    Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "a request may have 8 MiB"))
}

/// A foreign name may have been pointed at this address, and a foreign page may send requests here.
fn check_source(options: &Options, method: &Method, headers: &HeaderMap) -> Result<()> {
    let header = |name: &str| headers.get(name).map(|it| it.to_str().unwrap_or_default());
    let authority = header(HOST.as_str()).unwrap_or_default();
    let parsed = authority.parse::<Authority>().ok().filter(|it| !it.as_str().contains('@'));
    let host = parsed.as_ref().map_or("", Authority::host);
    let public = options.public_url.as_deref().and_then(|it| it.parse::<hyper::Uri>().ok());
    let mut names = options
        .allowed_hosts
        .iter()
        .map(String::as_str)
        .chain(public.iter().filter_map(hyper::Uri::host))
        .chain(["localhost"]);
    if host.trim_matches(['[', ']']).parse::<IpAddr>().is_err()
        && !names.any(|it| it.eq_ignore_ascii_case(host))
    {
        return Err(Problem::forbidden(
            "the console does not answer to this host name; hint: use its own address, or name this one in the Cluster's `console.url`, or in `klamm console --url`",
        ));
    }
    let is_own = |origin: &str| {
        options.public_url.as_deref() == Some(origin)
            || origin.split_once("://").is_some_and(|(_, it)| it.eq_ignore_ascii_case(authority))
    };
    let is_link = method == Method::GET && header("sec-fetch-dest") == Some("document");
    let is_foreign =
        header("sec-fetch-site").is_some_and(|it| !matches!(it, "same-origin" | "none"));
    if header(ORIGIN.as_str()).is_some_and(|it| !is_own(it)) || (is_foreign && !is_link) {
        return Err(Problem::forbidden("the console does not answer requests from other sites"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_hosts_and_the_own_origin_are_served() {
        let options =
            Options { public_url: Some("https://klamm.example".to_owned()), ..Options::default() };
        for (method, lines, is_allowed) in [
            (Method::GET, "host=localhost:8080", true),
            (Method::GET, "host=[::1]:8080", true),
            (Method::POST, "host=127.0.0.1:8080 origin=http://127.0.0.1:8080", true),
            (Method::POST, "host=10.0.0.1 origin=https://klamm.example", true),
            (
                Method::GET,
                "host=Klamm.example sec-fetch-site=cross-site sec-fetch-dest=document",
                true,
            ),
            (Method::GET, "host=localhost.other.example", false),
            (Method::GET, "host=other.example@localhost", false),
            (Method::GET, "accept=*/*", false),
            (Method::POST, "host=localhost:8080 origin=http://localhost:3000", false),
            (Method::POST, "host=localhost origin=null", false),
            (Method::GET, "host=localhost sec-fetch-site=same-site sec-fetch-dest=image", false),
        ] {
            let pairs = lines.split(' ').map(|it| it.split_once('=').unwrap());
            let headers = pairs
                .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
                .collect();
            assert_eq!(check_source(&options, &method, &headers).is_ok(), is_allowed, "{lines}");
        }
    }
}
