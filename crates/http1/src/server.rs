//! Serves the requests of one connection. Each port decides which connections it admits, and when they end.

use std::cell::Cell;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::server::conn::http1;
use hyper::service::HttpService;
use hyper_util::rt::TokioIo;
use world::{Clock, Stream};

/// Responds to requests until the connection ends, or until `until` completes. `head_bytes_max` limits a request's
/// first line and headers.
pub async fn serve<S>(
    stream: Box<dyn Stream>,
    head_bytes_max: usize,
    service: S,
    until: impl Future,
) where
    S: HttpService<Incoming>,
    S::ResBody: 'static,
    <S::ResBody as Body>::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let mut builder = http1::Builder::new();
    builder.max_buf_size(head_bytes_max);
    // The date would come from the system's clock, even in the simulator.
    builder.auto_date_header(false);
    // Timeouts come from `until`, which uses the world's clock.
    builder.header_read_timeout(None);
    // Otherwise each connection would copy its responses, outside any budget for them.
    builder.writev(true);
    tokio::select! {
        biased;
        _ = until => {}
        _ = builder.serve_connection(TokioIo::new(stream), service) => {}
    }
}

/// The time at which an idle connection is closed.
pub struct IdleTimer {
    clock: Arc<dyn Clock>,
    deadline: Cell<Duration>,
}

impl IdleTimer {
    /// Starts a timer that expires after `timeout`.
    pub fn new(clock: &Arc<dyn Clock>, timeout: Duration) -> Self {
        Self { clock: Arc::clone(clock), deadline: Cell::new(clock.tick() + timeout) }
    }

    /// Postpones the expiry until `timeout` from now.
    pub fn restart(&self, timeout: Duration) {
        self.deadline.set(self.clock.tick() + timeout);
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.deadline.get()
    }

    /// Completes when the timer expires.
    pub async fn expired(&self) {
        while self.clock.tick() < self.deadline() {
            self.clock.sleep_until(self.deadline()).await;
        }
    }
}
