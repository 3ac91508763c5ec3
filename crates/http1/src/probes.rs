//! The port for probes and metrics, which must respond however many connections are open.

use std::convert::Infallible;
use std::error::Error;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body, Incoming};
use hyper::service::{Service, service_fn};
use hyper::{Request, Response};
use tokio::sync::Notify;
use world::tasks::spawn_local;
use world::{Clock, Listener};

use crate::server::{self, IdleTimer};

/// The connection limit. A further connection replaces the one that has been idle longest.
const CONNECTIONS_MAX: usize = 64;
/// A connection is closed if it starts no request for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const HEAD_BYTES_MAX: usize = 64 << 10;

struct Connection {
    idle: IdleTimer,
    evicted: Notify,
}

impl Connection {
    async fn ended(&self) {
        tokio::select! {
            biased;
            () = self.evicted.notified() => {}
            () = self.idle.expired() => {}
        }
    }
}

/// Serves `routes` until the future is dropped.
pub async fn serve<S, B>(listener: Box<dyn Listener>, routes: S, clock: Arc<dyn Clock>)
where
    S: Service<Request<Incoming>, Response = Response<B>, Error = Infallible> + Clone + 'static,
    B: Body + 'static,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let mut open: Vec<Weak<Connection>> = Vec::new();
    let admit = async |incoming: Box<dyn world::Incoming>| {
        open.retain(|connection| connection.strong_count() > 0);
        if open.len() >= CONNECTIONS_MAX {
            open.sort_by_key(|connection| Some(connection.upgrade()?.idle.deadline()));
            if let Some(idlest) = open.remove(0).upgrade() {
                idlest.evicted.notify_one();
            }
            // Let the evicted connection's task release its descriptor before the next accept.
            tokio::task::yield_now().await;
        }
        let connection = Rc::new(Connection {
            idle: IdleTimer::new(&clock, IDLE_TIMEOUT),
            evicted: Notify::new(),
        });
        open.push(Rc::downgrade(&connection));
        let routes = routes.clone();
        // Ends with the connection.
        spawn_local(async move {
            let Ok(stream) = incoming.open() else { return };
            let service = service_fn(|request| {
                connection.idle.restart(IDLE_TIMEOUT);
                routes.call(request)
            });
            server::serve(stream, HEAD_BYTES_MAX, service, connection.ended()).await;
        });
    };
    world::net::accept(listener, &*clock, admit).await;
}
