//! A process's view of the simulated network: streams, listeners and connection attempts on top of
//! [`super::network`].

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

use crate::clock::LocalFuture;
use crate::disk::File;
use crate::net::{Closer, Incoming, Listener, LookupCallback, Net, Stream};

use super::host::{HostId, Process};
use super::network::{ConnectResult, Endpoint, Network, PipeId, ReadError};
use super::random::digest;

/// The number of connection attempts, one second apart, before a connect times out.
const CONNECT_ATTEMPTS: u32 = 127;

pub(super) struct SimulatedNet {
    pub(super) process: Arc<Process>,
    pub(super) network: Arc<Network>,
}

fn process_dead_error() -> io::Error {
    io::Error::other("the process is dead")
}

impl Net for SimulatedNet {
    fn listen(&self, address: SocketAddr, _backlog: i32) -> io::Result<Box<dyn Listener>> {
        if !self.process.is_alive() {
            return Err(process_dead_error());
        }
        let own_address = self.process.host.address();
        if !(address.ip() == own_address
            || address.ip().is_loopback()
            || address.ip().is_unspecified())
        {
            return Err(io::ErrorKind::AddrNotAvailable.into());
        }
        let port = self.network.listen(self.process.host, address.port()).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
        })?;
        self.process.record(format_args!("net listen {port}"));
        Ok(Box::new(SimulatedListener {
            process: Arc::clone(&self.process),
            network: Arc::clone(&self.network),
            local: SocketAddr::new(address.ip(), port),
        }))
    }

    fn look_up(&self, host: &str, done: LookupCallback) {
        let (process, network) = (Arc::clone(&self.process), Arc::clone(&self.network));
        let host = host.to_owned();
        let finished_at = process.core.elapsed() + network.name_server_delay(process.host);
        // Ends with the lookup. It belongs to the process, so that a blocked shard does not delay it.
        tokio::task::spawn_local(async move {
            tokio::time::sleep_until(process.core.instant(finished_at)).await;
            process.record(format_args!("net look up {host}"));
            done(resolve(process.host, &network, &host).map(|id| vec![id.address()]));
        });
    }

    fn connect(&self, host: &str, port: u16) -> LocalFuture<io::Result<Box<dyn Stream>>> {
        let (process, network) = (Arc::clone(&self.process), Arc::clone(&self.network));
        let host = host.to_owned();
        Box::pin(async move {
            let result = connect(&process, &network, &host, port).await;
            match &result {
                Ok(stream) => process.record(format_args!("net connect {host}:{port} {stream}")),
                Err(error) => process.record(format_args!("net connect {host}:{port}: {error}")),
            }
            result.map(|stream| Box::new(stream) as Box<dyn Stream>)
        })
    }
}

async fn connect(
    process: &Arc<Process>,
    network: &Arc<Network>,
    host: &str,
    port: u16,
) -> io::Result<SimulatedStream> {
    let sleep = |time: Duration| {
        tokio::time::sleep_until(process.core.instant(process.core.elapsed() + time))
    };
    if !network.lookup_time().is_zero() {
        sleep(network.lookup_time()).await;
    }
    let name_server_delay = network.name_server_delay(process.host);
    if host.parse::<IpAddr>().is_err() && !name_server_delay.is_zero() {
        sleep(name_server_delay).await;
    }
    let target = resolve(process.host, network, host)?;
    for _ in 0..CONNECT_ATTEMPTS {
        sleep(network.delay() + network.delay()).await;
        if !process.is_alive() {
            return Err(process_dead_error());
        }
        match network.connect(process.host, target, port) {
            ConnectResult::Connected(endpoint) => {
                return Ok(SimulatedStream::new(process, network, endpoint));
            }
            ConnectResult::Refused => return Err(io::ErrorKind::ConnectionRefused.into()),
            ConnectResult::NoResponse => sleep(Duration::from_secs(1)).await,
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

fn resolve(local_host: HostId, network: &Network, host: &str) -> io::Result<HostId> {
    let resolved = match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() => Some(local_host),
        Ok(address) => network.host_at(address),
        Err(_) if host == "localhost" => Some(local_host),
        Err(_) => network.host_named(host),
    };
    resolved.ok_or_else(|| io::Error::other(format!("no host is called {host}")))
}

struct SimulatedListener {
    process: Arc<Process>,
    network: Arc<Network>,
    local: SocketAddr,
}

impl Listener for SimulatedListener {
    fn local(&self) -> SocketAddr {
        self.local
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Box<dyn Incoming>>> {
        if !self.process.is_alive() {
            return Poll::Ready(Err(process_dead_error()));
        }
        self.network.poll_accept(self.process.host, self.local.port(), cx).map(|endpoint| {
            let stream = SimulatedStream::new(&self.process, &self.network, endpoint);
            self.process.record(format_args!("net accept {stream}"));
            Ok(Box::new(SimulatedIncoming(stream)) as Box<dyn Incoming>)
        })
    }
}

impl Drop for SimulatedListener {
    fn drop(&mut self) {
        // A dead process has already lost its listeners, and its successor may be using the port.
        if self.process.is_alive() {
            self.network.unlisten(
                self.process.host,
                self.local.port(),
                self.process.core.elapsed(),
            );
        }
    }
}

struct SimulatedIncoming(SimulatedStream);

impl Incoming for SimulatedIncoming {
    fn peer(&self) -> SocketAddr {
        self.0.endpoint.peer
    }

    fn open(self: Box<Self>) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(self.0))
    }

    fn closer(&self) -> Box<dyn Closer> {
        let SimulatedStream { process, network, endpoint, .. } = &self.0;
        let (process, network) = (Arc::clone(process), Arc::clone(network));
        Box::new(SimulatedCloser { process, network, send: endpoint.send })
    }
}

struct SimulatedCloser {
    process: Arc<Process>,
    network: Arc<Network>,
    send: PipeId,
}

impl Closer for SimulatedCloser {
    fn close(&self) {
        if self.process.is_alive() {
            self.process.record(format_args!("net abort {:?}", self.send));
            self.network.abort(self.send, self.process.core.elapsed());
        }
    }
}

struct SimulatedStream {
    process: Arc<Process>,
    network: Arc<Network>,
    endpoint: Endpoint,
    /// Both addresses, formatted once because the trace has a line for every read and write.
    name: String,
    /// The timer for the arrival of the next bytes.
    arrival: Option<Pin<Box<Sleep>>>,
}

impl SimulatedStream {
    fn new(process: &Arc<Process>, network: &Arc<Network>, endpoint: Endpoint) -> Self {
        let (process, network) = (Arc::clone(process), Arc::clone(network));
        let name = format!("{}-{}", endpoint.local, endpoint.peer);
        Self { process, network, endpoint, name, arrival: None }
    }
}

impl std::fmt::Display for SimulatedStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

impl Stream for SimulatedStream {
    fn sends_files(&self) -> bool {
        true
    }

    /// Reads the file at the time of each partial write, as the kernel does.
    fn poll_send_file(
        &mut self,
        cx: &mut Context<'_>,
        file: &dyn File,
        offset: u64,
        len: usize,
    ) -> Poll<io::Result<usize>> {
        let mut bytes = vec![0; len.min(64 << 10)];
        let read = file.read_at(&mut bytes, offset)?;
        Pin::new(self).poll_write(cx, &bytes[..read])
    }

    fn peer(&self) -> SocketAddr {
        self.endpoint.peer
    }

    fn local(&self) -> SocketAddr {
        self.endpoint.local
    }
}

impl AsyncRead for SimulatedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.process.is_alive() {
            return Poll::Ready(Err(process_dead_error()));
        }
        loop {
            let before = buffer.filled().len();
            let now = self.process.core.elapsed();
            match self.network.read(self.endpoint.receive, now, cx, buffer) {
                Ok(Poll::Ready(())) => {
                    let read = &buffer.filled()[before..];
                    self.process.record(format_args!("net {self} read +{}", read.len()));
                    return Poll::Ready(Ok(()));
                }
                Ok(Poll::Pending) => return Poll::Pending,
                Err(ReadError::NotUntil(arrival_time)) => {
                    let arrival_time = self.process.core.instant(arrival_time);
                    let mut arrival = Box::pin(tokio::time::sleep_until(arrival_time));
                    if arrival.as_mut().poll(cx).is_pending() {
                        self.arrival = Some(arrival);
                        return Poll::Pending;
                    }
                }
                Err(ReadError::Broken(kind)) => {
                    self.process.record(format_args!("net {self} read: {kind}"));
                    return Poll::Ready(Err(kind.into()));
                }
            }
        }
    }
}

impl AsyncWrite for SimulatedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !self.process.is_alive() {
            return Poll::Ready(Err(process_dead_error()));
        }
        let result = self.network.write(self.endpoint.send, self.process.core.elapsed(), cx, bytes);
        match &result {
            Poll::Ready(Ok(written)) => {
                let digest = digest(&bytes[..*written]);
                self.process.record(format_args!("net {self} write +{written} {digest:016x}"));
            }
            Poll::Ready(Err(error)) => {
                self.process.record(format_args!("net {self} write: {error}"));
            }
            Poll::Pending => {}
        }
        result
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.process.is_alive() {
            self.network.shutdown(self.endpoint.send, self.process.core.elapsed());
        }
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimulatedStream {
    fn drop(&mut self) {
        // The sockets of a dead process were already closed by the kill, or lost with the power.
        if self.process.is_alive() {
            self.network.close(self.endpoint.send, self.process.core.elapsed());
        }
    }
}
