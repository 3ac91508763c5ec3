//! The operator's connections to the brokers, which can lose any one request or response.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use world::clock::LocalFuture;
use world::net::{Listener, Net, Stream};

/// What is lost of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Request,
    /// The request is executed.
    Response,
}

/// The requests so far, and the faults to come.
#[derive(Default)]
pub(crate) struct Traffic {
    pub(crate) requests: usize,
    /// The number of a request, and its fault. It is removed when it happens.
    pub(crate) fault: Option<(usize, Fault)>,
    /// The number of the request from which on all are lost.
    pub(crate) unreachable_from: Option<usize>,
}

#[derive(Clone)]
pub(super) struct LossyNet {
    pub(super) inner: Arc<dyn Net>,
    pub(super) traffic: Arc<Mutex<Traffic>>,
}

impl LossyNet {
    pub(super) fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().unwrap()
    }

    /// Counts a request, and returns its fault.
    fn next_request(&self) -> Option<Fault> {
        let mut traffic = self.traffic();
        let number = traffic.requests;
        traffic.requests += 1;
        if traffic.unreachable_from.is_some_and(|from| number >= from) {
            return Some(Fault::Request);
        }
        traffic.fault.take_if(|(at, _)| *at == number).map(|(_, fault)| fault)
    }
}

impl Net for LossyNet {
    fn listen(&self, address: SocketAddr, backlog: i32) -> io::Result<Box<dyn Listener>> {
        self.inner.listen(address, backlog)
    }

    fn connect(&self, host: &str, port: u16) -> LocalFuture<io::Result<Box<dyn Stream>>> {
        let (connecting, net) = (self.inner.connect(host, port), self.clone());
        Box::pin(async move {
            let stream = LossyStream { inner: connecting.await?, net, fault: None };
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }
}

/// A connection that a fault resets. Each write counts as a request.
struct LossyStream {
    inner: Box<dyn Stream>,
    net: LossyNet,
    fault: Option<Fault>,
}

fn reset<T>() -> Poll<io::Result<T>> {
    Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()))
}

impl AsyncWrite for LossyStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.fault = self.fault.or(self.net.next_request());
        if self.fault == Some(Fault::Request) {
            return reset();
        }
        Pin::new(&mut self.inner).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

impl AsyncRead for LossyStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        let result = ready!(Pin::new(&mut self.inner).poll_read(context, buffer));
        if self.fault.is_some() {
            buffer.set_filled(filled);
            return reset();
        }
        Poll::Ready(result)
    }
}

impl Stream for LossyStream {
    fn peer(&self) -> SocketAddr {
        self.inner.peer()
    }

    fn local(&self) -> SocketAddr {
        self.inner.local()
    }
}
