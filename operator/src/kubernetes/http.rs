//! The operator's read-only HTTP endpoints on port 9644: `/livez`, `/readyz` and `/metrics`.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use world::Clock;

use super::metrics::MetricSources;

/// How often the readiness flag is refreshed.
const READINESS_INTERVAL: Duration = Duration::from_secs(1);
/// The number of scrapes that can be queued. Further ones wait.
const MAX_QUEUED_SCRAPES: usize = 4;

/// The handlers' link to the operator's single-threaded state. axum requires state that is `Send`.
pub(super) struct ServerState {
    is_ready: Arc<AtomicBool>,
    scrape_tx: mpsc::Sender<ScrapeRequest>,
}

/// The reply channel for one scrape of `/metrics`.
type ScrapeRequest = oneshot::Sender<String>;

/// Returns the handlers' state, and a future that updates readiness and responds to scrapes
/// forever.
pub(super) fn bridge(
    sources: MetricSources,
    clock: Arc<dyn Clock>,
) -> (ServerState, impl Future<Output = ()>) {
    let (scrape_tx, mut scrape_rx) = mpsc::channel::<ScrapeRequest>(MAX_QUEUED_SCRAPES);
    let is_ready = Arc::new(AtomicBool::new(false));
    let state = ServerState { is_ready: Arc::clone(&is_ready), scrape_tx };
    let responder = async move {
        loop {
            is_ready.store(sources.is_ready(), Ordering::Relaxed);
            tokio::select! {
                biased;
                Some(reply_tx) = scrape_rx.recv() => {
                    // The client may have disconnected.
                    let _ = reply_tx.send(sources.render().await);
                }
                () = clock.sleep(READINESS_INTERVAL) => {}
            }
        }
    };
    (state, responder)
}

/// Listens on `address`. `0.0.0.0` means all addresses, including IPv6 ones if the host supports
/// them.
pub(super) async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() == Ipv4Addr::UNSPECIFIED
        && let Ok(dual_stack) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, address.port())).await
    {
        return Ok(dual_stack);
    }
    TcpListener::bind(address).await
}

/// Serves the endpoints forever.
pub(super) async fn serve(listener: TcpListener, state: ServerState) {
    let ServerState { is_ready, scrape_tx } = state;
    let router = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route(
            "/readyz",
            get(async move || match is_ready.load(Ordering::Relaxed) {
                true => (StatusCode::OK, "ready\n"),
                false => (StatusCode::SERVICE_UNAVAILABLE, "waiting for watches to sync\n"),
            }),
        )
        .route(
            "/metrics",
            get(async move || {
                let (reply_tx, reply) = oneshot::channel();
                // If the responder has stopped, the request is dropped, which ends the wait below.
                let _ = scrape_tx.send(reply_tx).await;
                let reply = reply.await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE);
                reply.map(|page| ([(CONTENT_TYPE, collectors::CONTENT_TYPE)], page))
            }),
        );
    if let Err(error) = axum::serve(listener, router).await {
        tracing::error!(%error, "the HTTP listener failed");
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, TcpListener, TcpStream};

    use super::{Ipv4Addr, Ipv6Addr, listen};

    #[test]
    fn unspecified_address_accepts_ipv4_and_ipv6() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
        let runtime = runtime.expect("the runtime starts");
        let bind = listen((Ipv4Addr::UNSPECIFIED, 0).into());
        let listener = runtime.block_on(bind).expect("the listener binds");
        let port = listener.local_addr().expect("the listener has an address").port();
        for host in [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)] {
            if TcpListener::bind((host, 0)).is_err() {
                println!("this host does not have {host}");
                continue;
            }
            TcpStream::connect((host, port)).expect("the listener accepts connections");
        }
    }
}
