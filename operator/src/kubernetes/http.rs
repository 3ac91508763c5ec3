//! Port 9644 of the operator: `/livez /readyz /metrics`. Read-only.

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

use super::metrics::Sources;

/// How often it is looked whether the operator is ready.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// So many may ask for metrics at once; others wait.
const QUESTIONS_MAX: usize = 4;

/// What those who serve see of the thread that knows: axum wants what could be anywhere.
pub(super) struct Window {
    is_ready: Arc<AtomicBool>,
    questions: mpsc::Sender<Question>,
}

/// Where somebody waits for a page of metrics.
type Question = oneshot::Sender<String>;

/// A window, and who answers at it, for ever.
pub(super) fn open(sources: Sources, clock: Arc<dyn Clock>) -> (Window, impl Future<Output = ()>) {
    let (questions, mut asked) = mpsc::channel::<Question>(QUESTIONS_MAX);
    let is_ready = Arc::new(AtomicBool::new(false));
    let window = Window { is_ready: Arc::clone(&is_ready), questions };
    let answering = async move {
        loop {
            is_ready.store(sources.is_ready(), Ordering::Relaxed);
            tokio::select! {
                biased;
                Some(question) = asked.recv() => {
                    // Who asked may have gone.
                    let _ = question.send(sources.page().await);
                }
                () = clock.sleep(LOOK_EVERY) => {}
            }
        }
    };
    (window, answering)
}

/// Listens on `address`. `0.0.0.0` is every address of this machine, those of IPv6 as well if it has any.
pub(super) async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    if address.ip() == Ipv4Addr::UNSPECIFIED
        && let Ok(both) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, address.port())).await
    {
        return Ok(both);
    }
    TcpListener::bind(address).await
}

/// Serves what is seen through the window, for ever.
pub(super) async fn serve(listener: TcpListener, window: Window) {
    let Window { is_ready, questions } = window;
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
                let (question, answer) = oneshot::channel();
                // Where nobody answers any more the question is dropped, and the wait is over.
                let _ = questions.send(question).await;
                let answer = answer.await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE);
                answer.map(|page| ([(CONTENT_TYPE, collectors::CONTENT_TYPE)], page))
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
    fn every_address_is_one_of_both_families() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
        let runtime = runtime.expect("a runtime");
        let listening = listen((Ipv4Addr::UNSPECIFIED, 0).into());
        let listener = runtime.block_on(listening).expect("a port");
        let port = listener.local_addr().expect("an address").port();
        for host in [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)] {
            if TcpListener::bind((host, 0)).is_err() {
                println!("this machine does not have {host}");
                continue;
            }
            TcpStream::connect((host, port)).expect("it listens there");
        }
    }
}
