//! The operator's read-only HTTP endpoints on port 9644: `/livez`, `/readyz` and `/metrics`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use hyper_util::service::TowerToHyperService;
use tokio::sync::{mpsc, oneshot};
use world::{Clock, Listener};

use super::metrics::MetricSources;

/// How often the readiness flag is refreshed.
const READINESS_INTERVAL: Duration = Duration::from_secs(1);
/// The number of connections that can wait to be accepted.
pub(super) const BACKLOG: i32 = 128;
/// The number of scrapes that can be queued. Further ones wait.
const MAX_QUEUED_SCRAPES: usize = 4;

/// The handlers' link to the operator's single-threaded state. axum requires state that is `Send`.
pub(super) struct ServerState {
    is_ready: Arc<AtomicBool>,
    scrape_tx: mpsc::Sender<ScrapeRequest>,
}

/// The reply channel for one scrape of `/metrics`.
type ScrapeRequest = oneshot::Sender<String>;

/// The other end of [`ServerState`], on the operator's thread.
pub(super) struct Responder {
    sources: MetricSources,
    clock: Arc<dyn Clock>,
    is_ready: Arc<AtomicBool>,
    scrape_rx: mpsc::Receiver<ScrapeRequest>,
}

/// Returns the handlers' state, and what keeps it current.
pub(super) fn bridge(sources: MetricSources, clock: Arc<dyn Clock>) -> (ServerState, Responder) {
    let (scrape_tx, scrape_rx) = mpsc::channel(MAX_QUEUED_SCRAPES);
    let is_ready = Arc::new(AtomicBool::new(false));
    let state = ServerState { is_ready: Arc::clone(&is_ready), scrape_tx };
    (state, Responder { sources, clock, is_ready, scrape_rx })
}

impl Responder {
    /// Updates readiness and responds to scrapes forever.
    pub(super) async fn run(&mut self) {
        loop {
            self.is_ready.store(self.sources.is_ready(), Ordering::Relaxed);
            tokio::select! {
                biased;
                Some(reply_tx) = self.scrape_rx.recv() => {
                    // The client may have disconnected.
                    let _ = reply_tx.send(self.sources.render().await);
                }
                () = self.clock.sleep(READINESS_INTERVAL) => {}
            }
        }
    }
}

/// Serves the endpoints forever.
pub(super) async fn serve(listener: Box<dyn Listener>, state: ServerState, clock: Arc<dyn Clock>) {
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
    http1::probes::serve(listener, TowerToHyperService::new(router), clock).await;
}
