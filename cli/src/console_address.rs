//! The address of the web console, for `klamm console` and `klamm up`.

use std::net::SocketAddr;

use world::{Listener, World};

use crate::failure::Failure;

/// The address that the console has unless it is told otherwise.
pub(crate) const DEFAULT_ADDRESS: &str = "127.0.0.1:8080";

const BACKLOG: i32 = 1024;

/// Binds `HOST:PORT`, in which the host is `localhost` or an IP address.
pub(crate) fn listen(world: &World, address: &str) -> Result<Box<dyn Listener>, Failure> {
    let parsed: SocketAddr = (address.replacen("localhost:", "127.0.0.1:", 1).parse())
        .map_err(|_| Failure::usage(format!("the console's address {address:?} is not IP:PORT")))?;
    world
        .net
        .listen(parsed, BACKLOG)
        .map_err(|error| Failure::new(format!("the console cannot listen on {address}: {error}")))
}
