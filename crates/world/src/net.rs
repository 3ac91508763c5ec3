//! The network interface: ordered byte streams. They are polled, so that no future is boxed per
//! read or write.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};

use crate::clock::{Clock, LocalFuture};
use crate::disk::File;

/// An ordered, reliable byte stream. TLS can wrap it like a socket, and any shard can use it.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {
    /// Returns the remote address.
    fn peer(&self) -> SocketAddr;
    /// Returns the local address.
    fn local(&self) -> SocketAddr;
    /// Whether the stream supports [`Self::poll_send_file`].
    fn sends_files(&self) -> bool {
        false
    }
    /// Sends up to `len` bytes of a file without copying them, and returns their number.
    fn poll_send_file(
        &mut self,
        _cx: &mut Context<'_>,
        _file: &dyn File,
        _offset: u64,
        _len: usize,
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(Err(io::ErrorKind::Unsupported.into()))
    }
    /// Sets whether dropping the stream, or exiting the process, resets the connection instead of
    /// closing it, where supported. The peer then sees a network failure rather than a deliberate
    /// close.
    fn set_reset_on_close(&self, reset: bool) {
        let _ = reset;
    }
    /// Sets the sizes of the kernel's buffers. `None` leaves one to the kernel, which adapts it to the link.
    fn set_buffer_sizes(&self, _send: Option<usize>, _receive: Option<usize>) {}
}

/// An accepted connection that is not registered with a shard yet.
pub trait Incoming: Send {
    /// Returns the remote address.
    fn peer(&self) -> SocketAddr;
    /// Registers the connection with the calling shard, which receives its readiness events from
    /// then on.
    fn open(self: Box<Self>) -> io::Result<Box<dyn Stream>>;
    /// Returns a handle that also works after the connection is opened.
    fn closer(&self) -> Box<dyn Closer>;
}

/// Ends a connection from any thread, even if the one that serves it is blocked.
pub trait Closer: Send + Sync {
    /// Shuts both directions down, unless the connection has been dropped.
    fn close(&self);
}

/// Receives the addresses of a host.
pub type LookupCallback = Box<dyn FnOnce(io::Result<Vec<IpAddr>>) + Send>;

/// Accepts connections on one address.
pub trait Listener: Send {
    /// Returns the bound address, with the actual port if 0 was requested.
    fn local(&self) -> SocketAddr;
    /// Polls for the next connection. The shard that will serve it must open it.
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Box<dyn Incoming>>>;
}

/// A network.
pub trait Net: Send + Sync {
    /// Binds `address` and listens on it; port 0 selects any free port. The bind completes before
    /// this returns. The kernel may queue up to `backlog` connections until they are accepted.
    fn listen(&self, address: SocketAddr, backlog: i32) -> io::Result<Box<dyn Listener>>;
    /// Returns the addresses of `host`. It may block, so it is meant for startup only.
    fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        Ok(vec![host.parse().map_err(|_| io::ErrorKind::NotFound)?])
    }
    /// Looks up the addresses of `host` without blocking. The lookup does not depend on the calling
    /// thread, and `done` runs exactly once.
    fn look_up(&self, host: &str, done: LookupCallback) {
        done(self.resolve(host));
    }
    /// Returns the name of this machine.
    fn host_name(&self) -> String {
        "localhost".to_owned()
    }
    /// Connects to `host:port`. The name is resolved on every call and never cached.
    fn connect(&self, host: &str, port: u16) -> LocalFuture<io::Result<Box<dyn Stream>>>;
}

/// Accepts connections forever. `dispatch` starts to serve each, or rejects it by dropping it.
pub async fn accept(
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
                tracing::warn!(%error, address = %listener.local(), "cannot accept a connection");
                clock.sleep(ERROR_BACKOFF).await;
            }
        }
    }
}
