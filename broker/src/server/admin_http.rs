//! The read-only HTTP endpoints for probes and metrics (port 9644): `/livez`, `/readyz`,
//! `/startupz`, `/metrics` and `/security`.

use std::cell::Cell;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::sync::{Notify, mpsc, oneshot};
use world::tasks::spawn_local;
use world::{Clock, Incoming};

use crate::exporter::{self, Exporter};
use crate::lifecycle::Phase;
use crate::net::accept;
use crate::readiness::Readiness;

/// The connection limit. A further connection replaces the one that has been idle longest, so that
/// probes are always answered.
const CONNECTIONS_MAX: usize = 64;
/// A connection is closed if it starts no request for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const HEAD_BYTES_MAX: usize = 64 << 10;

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
    spawn_local(exporter::serve_scrapes(exporter, scrape_rx));
    serve_router(listener, router, &clock).await;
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
    serve_router(listener, router, clock).await;
}

async fn serve_router(listener: Box<dyn world::Listener>, router: Router, clock: &Arc<dyn Clock>) {
    let mut open: Vec<Weak<Connection>> = Vec::new();
    let admit = async |incoming| {
        open.retain(|it| it.strong_count() > 0);
        if open.len() >= CONNECTIONS_MAX {
            open.sort_by_key(|it| it.upgrade().map(|it| it.deadline.get()));
            if let Some(idlest) = open.remove(0).upgrade() {
                idlest.evicted.notify_one();
            }
            // Let the evicted connection's task release its descriptor before the next accept.
            tokio::task::yield_now().await;
        }
        let connection = Rc::new(Connection {
            deadline: Cell::new(clock.tick() + IDLE_TIMEOUT),
            evicted: Notify::new(),
            clock: Arc::clone(clock),
        });
        open.push(Rc::downgrade(&connection));
        spawn_local(connection.serve(incoming, router.clone()));
    };
    accept(listener, &**clock, admit).await;
}

struct Connection {
    deadline: Cell<Duration>,
    evicted: Notify,
    clock: Arc<dyn Clock>,
}

impl Connection {
    async fn serve(self: Rc<Self>, incoming: Box<dyn Incoming>, router: Router) {
        let Ok(stream) = incoming.open() else { return };
        let router = TowerToHyperService::new(router);
        let service = service_fn(|request: hyper::Request<hyper::body::Incoming>| {
            self.deadline.set(self.clock.tick() + IDLE_TIMEOUT);
            router.call(request)
        });
        let mut options = http1::Builder::new();
        options.header_read_timeout(None).max_buf_size(HEAD_BYTES_MAX);
        let timed_out = async {
            while self.clock.tick() < self.deadline.get() {
                self.clock.sleep_until(self.deadline.get()).await;
            }
        };
        tokio::select! {
            biased;
            () = self.evicted.notified() => {}
            () = timed_out => {}
            _ = options.serve_connection(TokioIo::new(stream), service) => {}
        }
    }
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
    // If the rendering task has ended, the reply channel closes and the client gets a 503.
    let _ = scrape_tx.send(reply_tx).await;
    let page = page.await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE);
    page.map(|page| ([(CONTENT_TYPE, collectors::CONTENT_TYPE)], page))
}
