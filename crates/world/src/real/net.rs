//! TCP networking. An accepted connection is deregistered from the accepting shard's reactor
//! immediately, and registered with the shard that opens it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};
use std::thread;
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::{self, Handle};

use super::closer::ClosableSocket;
use super::platform;
use crate::clock::LocalFuture;
use crate::disk::File;
use crate::net::{Closer, Incoming, Listener, LookupCallback, Net, Stream};
use crate::sync::lock;

/// The machine's network.
#[derive(Debug, Default)]
pub struct RealNet(());

impl RealNet {
    /// Creates the network interface.
    pub fn new() -> Self {
        Self::default()
    }
}

impl Net for RealNet {
    fn listen(&self, mut address: SocketAddr, backlog: i32) -> io::Result<Box<dyn Listener>> {
        let with_address = |error: io::Error| {
            io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
        };
        let listener = bind(address, backlog).map_err(with_address)?;
        address.set_port(listener.local_addr()?.port());
        Ok(Box::new(RealListener {
            local: address,
            socket: Registration::Unregistered(Some(listener)),
        }))
    }

    fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        Ok((host, 0).to_socket_addrs()?.map(|address| address.ip()).collect())
    }

    fn look_up(&self, host: &str, done: LookupCallback) {
        // A thread for each lookup, so that a slow one delays no other.
        let done = Arc::new(Mutex::new(Some(done)));
        let finish = move |result| {
            if let Some(done) = lock(&done).take() {
                done(result);
            }
        };
        let (host, finish_lookup) = (host.to_owned(), finish.clone());
        let lookup = move || finish_lookup(Self::new().resolve(&host));
        if let Err(error) = thread::Builder::new().name("lookup".to_owned()).spawn(lookup) {
            finish(Err(error));
        }
    }

    fn host_name(&self) -> String {
        rustix::system::uname().nodename().to_string_lossy().into_owned()
    }

    fn connect(&self, host: &str, port: u16) -> LocalFuture<io::Result<Box<dyn Stream>>> {
        let host = host.to_owned();
        Box::pin(async move {
            let stream = tokio::net::TcpStream::connect((host.as_str(), port)).await?;
            Ok(Box::new(RealStream::new(ClosableSocket::new(stream))?) as Box<dyn Stream>)
        })
    }
}

/// Returns a bound, listening, non-blocking socket. `0.0.0.0` binds all addresses, including IPv6
/// ones if available.
fn bind(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    if address.ip() == Ipv4Addr::UNSPECIFIED
        && let Ok(dual_stack) = bind_to((Ipv6Addr::UNSPECIFIED, address.port()).into(), backlog)
    {
        return Ok(dual_stack);
    }
    bind_to(address, backlog)
}

fn bind_to(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = rustix::net::socket_with(family, SocketType::STREAM, SOCKET_FLAGS, None)?;
    // Otherwise a child process, such as a Connect worker, would keep the port after this one ends.
    #[cfg(not(target_os = "linux"))]
    rustix::io::fcntl_setfd(&socket, rustix::io::FdFlags::CLOEXEC)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, false)?;
    }
    // A restart must not wait for the previous process's connections to leave `TIME_WAIT`.
    sockopt::set_socket_reuseaddr(&socket, true)?;
    rustix::net::bind(&socket, &address)?;
    rustix::net::listen(&socket, backlog)?;
    let listener = TcpListener::from(socket);
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Converts an IPv4-mapped IPv6 address, as reported by a dual-stack socket, back to IPv4.
fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

#[cfg(target_os = "linux")]
const SOCKET_FLAGS: SocketFlags = SocketFlags::CLOEXEC;
#[cfg(not(target_os = "linux"))]
const SOCKET_FLAGS: SocketFlags = SocketFlags::empty();

/// A listening socket, which is registered with the reactor of the first shard that polls it. It
/// can therefore be bound before any shard exists.
enum Registration {
    /// Not polled yet. `None` only if the registration failed.
    Unregistered(Option<TcpListener>),
    Registered(tokio::net::TcpListener),
}

impl Registration {
    /// Returns the registered socket, registering it with the calling shard's reactor on the first
    /// call.
    fn register(&mut self) -> io::Result<&mut tokio::net::TcpListener> {
        if let Self::Unregistered(socket) = self {
            let socket = socket.take().ok_or(io::ErrorKind::NotConnected)?;
            *self = Self::Registered(tokio::net::TcpListener::from_std(socket)?);
        }
        match self {
            Self::Registered(listener) => Ok(listener),
            Self::Unregistered(_) => unreachable!("the socket was registered above"),
        }
    }
}

struct RealListener {
    local: SocketAddr,
    socket: Registration,
}

impl Listener for RealListener {
    fn local(&self) -> SocketAddr {
        self.local
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Box<dyn Incoming>>> {
        let socket = self.socket.register()?;
        loop {
            let accepted = ready!(socket.poll_accept(cx));
            match accepted.and_then(|(stream, peer)| Ok((stream.into_std()?, peer))) {
                Ok((stream, peer)) => {
                    let peer = canonical(peer);
                    let stream = ClosableSocket::new(stream);
                    return Poll::Ready(Ok(Box::new(RealIncoming { peer, stream })));
                }
                // The client disconnected before the accept, which is not a failure of the
                // listener.
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => return Poll::Ready(Err(error)),
            }
        }
    }
}

struct RealIncoming {
    peer: SocketAddr,
    stream: ClosableSocket<TcpStream>,
}

impl Incoming for RealIncoming {
    fn peer(&self) -> SocketAddr {
        self.peer
    }

    fn open(self: Box<Self>) -> io::Result<Box<dyn Stream>> {
        let stream = self.stream.convert(tokio::net::TcpStream::from_std)?;
        Ok(Box::new(RealStream::new(stream)?))
    }

    fn closer(&self) -> Box<dyn Closer> {
        self.stream.closer()
    }
}

struct RealStream {
    peer: SocketAddr,
    local: SocketAddr,
    socket: ClosableSocket<tokio::net::TcpStream>,
    /// The runtime whose reactor watches the socket.
    runtime: runtime::Id,
    /// The last tasks that read and wrote, which may be waiting for that reactor.
    wakers: [Waker; 2],
}

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
}

impl RealStream {
    fn new(socket: ClosableSocket<tokio::net::TcpStream>) -> io::Result<Self> {
        // Responses are written in full, so Nagle's algorithm would only delay them.
        socket.set_nodelay(true)?;
        let (peer, local) = (canonical(socket.peer_addr()?), canonical(socket.local_addr()?));
        let wakers = [Waker::noop().clone(), Waker::noop().clone()];
        Ok(Self { peer, local, socket, runtime: Handle::current().id(), wakers })
    }

    /// Returns the socket, after moving it to this thread's reactor if another one watches it.
    /// Every event would otherwise wake two threads. If the move fails, that still works.
    fn socket(
        &mut self,
        direction: Direction,
        cx: &Context<'_>,
    ) -> Pin<&mut tokio::net::TcpStream> {
        let current = Handle::current().id();
        if current != self.runtime
            && let Ok(duplicate) = self.socket.as_fd().try_clone_to_owned()
            && let Ok(socket) = tokio::net::TcpStream::from_std(duplicate.into())
        {
            self.socket.replace(socket);
            self.runtime = current;
            self.wakers.iter().for_each(Waker::wake_by_ref);
        }
        self.wakers[direction as usize].clone_from(cx.waker());
        self.socket.pinned()
    }
}

impl Stream for RealStream {
    fn peer(&self) -> SocketAddr {
        self.peer
    }

    fn local(&self) -> SocketAddr {
        self.local
    }

    fn sends_files(&self) -> bool {
        platform::uses_linux_calls()
    }

    fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        file: &dyn File,
        offset: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        let file = file.descriptor().ok_or(io::ErrorKind::Unsupported)?;
        loop {
            ready!(self.socket(Direction::Write, cx).poll_write_ready(cx))?;
            let send = || platform::send_file(self.socket.as_fd(), file, offset, len);
            match self.socket.try_io(tokio::io::Interest::WRITABLE, send) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    fn set_buffer_sizes(&self, send: Option<usize>, receive: Option<usize>) {
        // These are hints: the kernel also rounds and limits them.
        if let Some(bytes) = send {
            let _ = sockopt::set_socket_send_buffer_size(&*self.socket, bytes);
        }
        if let Some(bytes) = receive {
            let _ = sockopt::set_socket_recv_buffer_size(&*self.socket, bytes);
        }
    }

    fn set_reset_on_close(&self, reset: bool) {
        // If the option cannot be set, the connection keeps its previous close behaviour.
        let _ = sockopt::set_socket_linger(&*self.socket, reset.then_some(Duration::ZERO));
    }
}

impl AsyncRead for RealStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.socket(Direction::Read, cx).poll_read(cx, buffer)
    }
}

impl AsyncWrite for RealStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.socket(Direction::Write, cx).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.socket(Direction::Write, cx).poll_write_vectored(cx, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket.pinned().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.socket(Direction::Write, cx).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::tasks::{Tasks, spawn_local};

    #[test]
    fn backlog_limits_queued_connections() {
        let queued_connections = |backlog| {
            let listener = RealNet::new().listen("127.0.0.1:0".parse().unwrap(), backlog).unwrap();
            let connect =
                |_| TcpStream::connect_timeout(&listener.local(), Duration::from_millis(200)).ok();
            (0..5).map_while(connect).count()
        };
        assert_eq!(queued_connections(16), 5);
        // Linux queues one connection more than the backlog.
        assert!((1..=2).contains(&queued_connections(1)));
    }

    #[test]
    fn wildcard_address_accepts_ipv4_and_ipv6() {
        let mut listener = RealNet::new().listen("0.0.0.0:0".parse().unwrap(), 16).unwrap();
        let runtime = runtime::Builder::new_current_thread().enable_io().build().unwrap();
        for host in [IpAddr::from(Ipv4Addr::LOCALHOST), IpAddr::from(Ipv6Addr::LOCALHOST)] {
            if TcpListener::bind((host, 0)).is_err() {
                println!("this machine does not have {host}");
                continue;
            }
            let client = TcpStream::connect((host, listener.local().port())).unwrap();
            let incoming = runtime.block_on(poll_fn(|cx| listener.poll_accept(cx))).unwrap();
            assert_eq!(incoming.peer(), client.local_addr().unwrap());
        }
    }

    #[test]
    fn a_moved_stream_outlives_its_first_reactor_and_keeps_its_buffer_sizes() {
        let runtime = || runtime::Builder::new_current_thread().enable_io().build().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let first = runtime();
        let socket = first.block_on(tokio::net::TcpStream::connect(listener.local_addr().unwrap()));
        let mut stream = first
            .block_on(async { RealStream::new(ClosableSocket::new(socket.unwrap())).unwrap() });
        stream.set_buffer_sizes(Some(10_000), Some(30_000));
        io::Write::write_all(&mut listener.accept().unwrap().0, &[7]).unwrap();
        drop(first);
        runtime().block_on(async {
            assert_eq!(stream.read_u8().await.unwrap(), 7);
        });
        // Linux doubles the requested sizes.
        assert!(
            (10_000..=20_000).contains(&sockopt::socket_send_buffer_size(&*stream.socket).unwrap())
        );
        assert!(
            (30_000..=60_000).contains(&sockopt::socket_recv_buffer_size(&*stream.socket).unwrap())
        );
    }

    #[test]
    fn a_connection_is_accepted_on_one_shard_and_served_on_another() {
        let net = RealNet::new();
        let mut listener = net.listen("127.0.0.1:0".parse().unwrap(), 16).unwrap();
        let port = listener.local().port();
        let error = net.listen(listener.local(), 16).map(|_| ()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        assert!(error.to_string().contains(&format!("127.0.0.1:{port}")), "{error}");

        let tasks = crate::real::RealTasks::new(2);
        let (incoming_tx, incoming_rx) = tokio::sync::oneshot::channel();
        let acceptor = tasks.start_shard(
            "acceptor".to_owned(),
            Box::new(move || {
                Box::pin(async move {
                    let incoming = poll_fn(|cx| listener.poll_accept(cx)).await.unwrap();
                    assert!(incoming_tx.send(incoming).is_ok());
                })
            }),
        );
        let server = tasks.start_shard(
            "server".to_owned(),
            Box::new(move || {
                Box::pin(async move {
                    let incoming = incoming_rx.await.unwrap();
                    let peer = incoming.peer();
                    let mut stream = incoming.open().unwrap();
                    assert_eq!(stream.peer(), peer);
                    let mut bytes = [0; 5];
                    stream.read_exact(&mut bytes).await.unwrap();
                    stream.write_all(&bytes).await.unwrap();
                })
            }),
        );
        let client = tasks.start_shard(
            "client".to_owned(),
            Box::new(move || {
                Box::pin(async move {
                    let echoed = spawn_local(async move {
                        let mut stream = RealNet::new().connect("localhost", port).await.unwrap();
                        stream.write_all(b"hello").await.unwrap();
                        let mut bytes = Vec::new();
                        stream.read_to_end(&mut bytes).await.unwrap();
                        assert_eq!(bytes, b"hello");
                    });
                    echoed.await.unwrap();
                })
            }),
        );
        let runtime = runtime::Builder::new_current_thread().build().unwrap();
        for shard in [acceptor, server, client] {
            runtime.block_on(shard).unwrap();
        }
    }
}
