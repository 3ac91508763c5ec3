//! Port 9644: `/livez /readyz /startupz /metrics /security`. Read-only; there is no way to change anything.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use tokio::sync::{mpsc, oneshot};
use world::tasks::spawn_local;

use crate::exporter::{self, Exporter};
use crate::lifecycle::Phase;
use crate::readiness::Readiness;

/// Serves until its task ends.
pub(crate) async fn serve(listener: Box<dyn world::Listener>, exporter: Arc<Exporter>) {
    let (ask, askers) = mpsc::channel(1);
    let router = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(ready))
        .route("/startupz", get(started))
        .route("/security", get(security))
        .route("/metrics", get(move || scrape(ask)))
        .with_state(Arc::clone(&exporter.readiness));
    // A task of its own: whatever became of a page, the probes are answered.
    spawn_local(exporter::tell(exporter, askers));
    answer(listener, router).await;
}

/// Answers probes in the place of a broker that is kept stopped, until its task ends: it is alive, and not ready. Its
/// page of metrics is empty: without one Prometheus would take the pod for one that is down.
pub(crate) async fn serve_fenced(listener: Box<dyn world::Listener>) {
    let fenced = "fenced: this broker is kept stopped\n";
    let router = Router::new()
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(move || async move { (StatusCode::SERVICE_UNAVAILABLE, fenced) }))
        .route("/startupz", get(|| async { "started\n" }))
        .route("/metrics", get(|| async { ([(CONTENT_TYPE, collectors::CONTENT_TYPE)], "") }));
    answer(listener, router).await;
}

async fn answer(listener: Box<dyn world::Listener>, router: Router) {
    if let Err(error) = axum::serve(Accepting(listener), router).await {
        tracing::error!(%error, "the HTTP listener failed");
    }
}

/// The world's listener, as axum wants it.
struct Accepting(Box<dyn world::Listener>);

impl axum::serve::Listener for Accepting {
    type Io = Box<dyn world::Stream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, Self::Addr) {
        loop {
            match poll_fn(|cx| self.0.poll_accept(cx)).await {
                Ok(incoming) => {
                    let peer = incoming.peer();
                    match incoming.open() {
                        Ok(stream) => return (stream, peer),
                        Err(error) => tracing::debug!(%error, "cannot open a connection"),
                    }
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot accept");
                    // Let whoever holds the descriptors run before the next try.
                    tokio::task::yield_now().await;
                }
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        Ok(self.0.local())
    }
}

async fn ready(State(readiness): State<Arc<Readiness>>) -> (StatusCode, String) {
    match readiness.is_ready() {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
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

/// Has the page made by a task of the broker: axum's own are none, and may start no work in the storm.
async fn scrape(ask: mpsc::Sender<oneshot::Sender<String>>) -> impl IntoResponse {
    let (asker, page) = oneshot::channel();
    // If nobody makes pages any more, nobody answers either.
    let _ = ask.send(asker).await;
    let page = page.await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE);
    page.map(|page| ([(CONTENT_TYPE, collectors::CONTENT_TYPE)], page))
}
