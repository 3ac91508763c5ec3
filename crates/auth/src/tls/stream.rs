//! Stream adapters for rustls: a read-ahead buffer over the socket, and the TLS stream itself.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use world::Stream;

const BUFFER_BYTES_MIN: usize = 4 << 10;
/// The most ciphertext that a connection buffers in each direction.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// The first byte of a TLS handshake. As the start of a Kafka frame it would announce at least 352 MiB.
const HANDSHAKE_RECORD: u8 = 0x16;

/// A read buffer between the socket and rustls, which would otherwise make a system call for every
/// few kilobytes. An idle stream holds no buffer.
pub struct ReadAhead {
    inner: Box<dyn Stream>,
    buffer: Vec<u8>,
    consumed: usize,
    /// Doubles whenever a read fills the buffer.
    capacity: usize,
}

impl ReadAhead {
    /// Wraps a socket.
    pub fn new(inner: Box<dyn Stream>) -> Self {
        Self { inner, buffer: Vec::new(), consumed: 0, capacity: BUFFER_BYTES_MIN }
    }

    /// Waits for the first byte, and returns whether it starts a TLS handshake.
    pub async fn starts_with_tls(&mut self) -> io::Result<bool> {
        poll_fn(|cx| self.poll_fill(cx)).await?;
        Ok(*self.buffer.first().ok_or(io::ErrorKind::UnexpectedEof)? == HANDSHAKE_RECORD)
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.consumed == self.buffer.len() {
            let mut buffer = std::mem::take(&mut self.buffer);
            self.consumed = 0;
            buffer.clear();
            buffer.reserve_exact(self.capacity);
            if ready!(pin!(self.inner.read_buf(&mut buffer)).poll(cx))? >= self.capacity {
                self.capacity = BUFFER_BYTES_MAX.min(2 * self.capacity);
            }
            self.buffer = buffer;
        }
        Poll::Ready(Ok(()))
    }

    fn socket(&self) -> &dyn Stream {
        &*self.inner
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_fill(cx))?;
        let length = out.remaining().min(self.buffer.len() - self.consumed);
        out.put_slice(&self.buffer[self.consumed..][..length]);
        self.consumed += length;
        Poll::Ready(Ok(()))
    }
}

pub(super) struct TlsStream {
    inner: tokio_rustls::TlsStream<ReadAhead>,
}

impl TlsStream {
    pub(super) fn new(mut inner: tokio_rustls::TlsStream<ReadAhead>) -> Self {
        match &mut inner {
            tokio_rustls::TlsStream::Client(it) => {
                it.get_mut().1.set_buffer_limit(Some(BUFFER_BYTES_MAX));
            }
            tokio_rustls::TlsStream::Server(it) => {
                it.get_mut().1.set_buffer_limit(Some(BUFFER_BYTES_MAX));
            }
        }
        Self { inner }
    }

    fn socket(&self) -> &dyn Stream {
        self.inner.get_ref().0
    }
}

impl AsyncRead for TlsStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Poll::Ready(match ready!(Pin::new(&mut self.inner).poll_read(cx, out)) {
            // Many clients close without close_notify. Frames carry their length, so truncation is still detected.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            result => result.map_err(super::explain_io),
        })
    }
}

/// Passes writes to `inner`, and socket operations to `socket()`.
macro_rules! delegate {
    ($type:ty) => {
        impl AsyncWrite for $type {
            fn poll_write(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.inner).poll_write(cx, bytes)
            }

            fn poll_write_vectored(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
                slices: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                Pin::new(&mut self.inner).poll_write_vectored(cx, slices)
            }

            fn is_write_vectored(&self) -> bool {
                self.inner.is_write_vectored()
            }

            fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                Pin::new(&mut self.inner).poll_flush(cx)
            }

            fn poll_shutdown(
                mut self: Pin<&mut Self>,
                cx: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                Pin::new(&mut self.inner).poll_shutdown(cx)
            }
        }

        impl Stream for $type {
            fn peer(&self) -> SocketAddr {
                self.socket().peer()
            }

            fn local(&self) -> SocketAddr {
                self.socket().local()
            }

            fn set_reset_on_close(&self, resets: bool) {
                self.socket().set_reset_on_close(resets);
            }
        }
    };
}

delegate!(ReadAhead);
delegate!(TlsStream);
