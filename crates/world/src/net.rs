//! Who can be talked to: ordered byte streams, polled, so that no future is boxed per read or write.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite};

use crate::clock::LocalFuture;
use crate::disk::File;

/// An ordered, reliable byte stream between two parties. TLS wraps it as it would wrap a socket.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {
    /// The other side's address.
    fn peer(&self) -> SocketAddr;
    /// This side's address.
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
    /// Has the connection end with a reset when it is dropped, also with the whole process, where there is such a
    /// thing: the other side takes that for a failure of the network, and not for an answer.
    fn set_reset_on_close(&self, reset: bool) {
        let _ = reset;
    }
    /// Has the calling shard poll the socket, instead of the shard that opened it.
    fn move_to_current_shard(&mut self) -> io::Result<()> {
        Ok(())
    }
    /// Sets the sizes of the kernel's buffers. `None` leaves one to the kernel, which adapts it to the link.
    fn set_buffer_sizes(&self, _send: Option<usize>, _receive: Option<usize>) {}
}

/// A connection that was accepted and belongs to no shard yet.
pub trait Incoming: Send {
    /// The other side's address.
    fn peer(&self) -> SocketAddr;
    /// Makes it a stream of the calling shard: from now on that shard is woken for it.
    fn open(self: Box<Self>) -> io::Result<Box<dyn Stream>>;
}

/// Accepts connections on one address.
pub trait Listener: Send {
    /// The address that was bound; tells the port when 0 was asked for.
    fn local(&self) -> SocketAddr;
    /// The next connection, to be opened on the shard that will serve it.
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Box<dyn Incoming>>>;
}

/// A network.
pub trait Net: Send + Sync {
    /// Listens on `address` (`host:port`, port 0 for any). The bind happens before this returns. The
    /// system may queue `backlog` connections until they are accepted.
    fn listen(&self, address: SocketAddr, backlog: i32) -> io::Result<Box<dyn Listener>>;
    /// The addresses of `host`. It may block, so it is meant for startup only.
    fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        Ok(vec![host.parse().map_err(|_| io::ErrorKind::NotFound)?])
    }
    /// The name of this machine.
    fn host_name(&self) -> String {
        "localhost".to_owned()
    }
    /// Connects to `host:port`; names are resolved each time, never cached.
    fn connect(&self, host: &str, port: u16) -> LocalFuture<io::Result<Box<dyn Stream>>>;
}
