//! Accepts connections and dispatches them to the shards.

use std::future::poll_fn;
use std::time::Duration;

use world::{Clock, Incoming, Listener};

/// Accepts connections forever. `dispatch` assigns each to a shard, or rejects it by dropping it.
pub(crate) async fn accept(
    mut listener: Box<dyn Listener>,
    clock: &dyn Clock,
    mut dispatch: impl AsyncFnMut(Box<dyn Incoming>),
) {
    /// The delay after a failed accept, such as from a lack of file descriptors, to avoid a busy
    /// loop.
    const ERROR_BACKOFF: Duration = Duration::from_millis(100);
    loop {
        match poll_fn(|cx| listener.poll_accept(cx)).await {
            Ok(incoming) => dispatch(incoming).await,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection");
                clock.sleep(ERROR_BACKOFF).await;
            }
        }
    }
}
