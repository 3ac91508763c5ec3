//! Leads this process's connections from the addresses that brokers advertise to their port forwards.

use std::io;
use std::net::SocketAddr;

use error_report::hinted;
use world::clock::LocalFuture;
use world::real::RealNet;
use world::{Listener, Net, Stream};

use super::supervisor::Tunnels;
use super::tunnel::State;

/// What happens to a connection to an address that no forward serves.
pub(in crate::kubectl) enum OtherAddresses {
    /// A new broker may advertise a local port on which another cluster listens.
    Refused,
    /// `--bootstrap` names another listener of the Cluster. The listed servers did not say which cluster they are.
    AllowedExcept(Vec<String>),
}

impl OtherAddresses {
    fn allows(&self, host: &str, port: u16) -> bool {
        let Self::AllowedExcept(unverified) = self else { return false };
        let mut addresses = unverified.iter().flat_map(|it| client::cluster::split_address(it));
        addresses.all(|address| address != (host, port))
    }
}

pub(super) struct ForwardedNet {
    tunnels: Tunnels,
    others: OtherAddresses,
    real: RealNet,
}

pub(super) fn is_advertised_host(host: &str) -> bool {
    matches!(host, "127.0.0.1" | "localhost")
}

impl ForwardedNet {
    pub(super) fn new(tunnels: Tunnels, others: OtherAddresses) -> Self {
        Self { tunnels, others, real: RealNet::new() }
    }
}

impl Net for ForwardedNet {
    fn listen(&self, address: SocketAddr, backlog: i32) -> io::Result<Box<dyn Listener>> {
        self.real.listen(address, backlog)
    }

    fn connect(&self, host: &str, port: u16) -> LocalFuture<io::Result<Box<dyn Stream>>> {
        let state = if is_advertised_host(host) { self.tunnels.state(port) } else { None };
        let reason = match self.tunnels.end_reason().map(State::Closed).or(state) {
            Some(State::Open(local_port)) => return self.real.connect("127.0.0.1", local_port),
            None if self.others.allows(host, port) => return self.real.connect(host, port),
            Some(State::Closed(failure)) => failure.message().to_owned(),
            Some(State::Opening) | None => "no port forward leads there".to_owned(),
        };
        let reason = hinted(reason, "check the brokers with `kubectl klamm status`");
        Box::pin(std::future::ready(Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason))))
    }
}
