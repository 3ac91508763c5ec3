//! The read-only HTTP endpoints for probes and metrics (port 9644): `/livez`, `/readyz`,
//! `/startupz`, `/metrics` and `/security`.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::{CONNECTION, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::get;
use broker_base::lifecycle::{Phase, StartupWait};
use broker_transfer::readiness::Readiness;
use hyper_util::service::TowerToHyperService;
use tokio::sync::{mpsc, oneshot};
use world::Clock;

use crate::exporter::{self, Exporter};

/// Serves the HTTP endpoints until its task is dropped.
pub(crate) async fn serve(listener: Box<dyn world::Listener>, exporter: Arc<Exporter>) {
    let (scrape_tx, scrape_rx) = mpsc::channel(1);
    let clock = Arc::clone(&exporter.readiness.node.world.clock);
    let router = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/startupz", get(started))
        .route("/security", get(security))
        .route("/metrics", get(move || scrape(scrape_tx)))
        .with_state(Arc::clone(&exporter.readiness));
    // Render metrics in a separate task, so that probes are served even if a scrape fails.
    let supervisor = exporter.node.supervisor.clone();
    supervisor.spawn_restarting("metrics", (exporter, scrape_rx), async |(exporter, requests)| {
        exporter::serve_scrapes(exporter, requests).await;
    });
    http1::probes::serve(listener, TowerToHyperService::new(router), clock).await;
}

/// Serves probes for a fenced broker until its task is dropped: live, but not ready. `/metrics` is
/// an empty page, because Prometheus would otherwise report the pod as down.
pub(crate) async fn serve_fenced(listener: Box<dyn world::Listener>, clock: &Arc<dyn Clock>) {
    let fenced = "fenced: this broker is kept stopped\n";
    let router = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(move || async move { (StatusCode::SERVICE_UNAVAILABLE, fenced) }))
        .route("/startupz", get(|| async { "started\n" }))
        .route("/metrics", get(|| async { ([(CONTENT_TYPE, collectors::CONTENT_TYPE)], "") }));
    http1::probes::serve(listener, TowerToHyperService::new(router), Arc::clone(clock)).await;
}

/// Serves probes until its task is dropped, for a broker whose components do not exist yet.
pub(super) async fn serve_starting(
    listener: Box<dyn world::Listener>,
    wait: StartupWait,
    clock: &Arc<dyn Clock>,
) {
    // The next request must reach the server that replaces this one.
    let reply = |status: StatusCode, text: String| (status, [(CONNECTION, "close")], text);
    let waiting = move || reply(StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", wait.describe()));
    let router = Router::new()
        .route("/livez", get(move || async move { reply(StatusCode::OK, "ok\n".to_owned()) }))
        .fallback(move || std::future::ready(waiting()));
    http1::probes::serve(listener, TowerToHyperService::new(router), Arc::clone(clock)).await;
}

async fn ready(State(readiness): State<Arc<Readiness>>) -> (StatusCode, String) {
    match readiness.is_ready() {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

async fn security(State(readiness): State<Arc<Readiness>>) -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json")], readiness.node.security.status())
}

async fn started(State(readiness): State<Arc<Readiness>>) -> (StatusCode, String) {
    match readiness.node.lifecycle.phase() {
        Phase::Starting => (StatusCode::SERVICE_UNAVAILABLE, "starting\n".to_owned()),
        Phase::Ready | Phase::Stopping => (StatusCode::OK, "started\n".to_owned()),
    }
}

/// Requests the page from a single task, so that concurrent scrapes do not multiply the work.
async fn scrape(scrape_tx: mpsc::Sender<oneshot::Sender<String>>) -> impl IntoResponse {
    let (reply_tx, page) = oneshot::channel();
    // If the rendering task panics, the reply channel closes and the client gets a 503.
    let _ = scrape_tx.send(reply_tx).await;
    let page = page.await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE);
    page.map(|page| ([(CONTENT_TYPE, collectors::CONTENT_TYPE)], page))
}
