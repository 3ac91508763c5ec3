//! Remembers the addresses of peers' names, so that no connection depends on a name server.
//!
//! Every connection starts a lookup, because a restarted pod has a new address. If the answer is
//! late or an error, the connection goes to the last known address while the lookups go on.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use world::clock::LocalFuture;
use world::sync::lock;
use world::{Listener, Net, Stream, World, watch};

/// How long after the start of a lookup a connection still waits for it, if an address is known.
const LOOKUP_WAIT: Duration = Duration::from_millis(100);
/// The delay between lookups while a connection attempt has no answer.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);

/// A network whose connections use the last known address of a name.
pub(super) struct KnownAddresses {
    world: World,
    names: Mutex<BTreeMap<String, Arc<Name>>>,
}

/// One name. At most one lookup of it runs at a time.
struct Name {
    host: String,
    world: World,
    state: watch::Sender<NameState>,
}

#[derive(Default)]
struct NameState {
    /// The result of the last successful lookup, in its order.
    addresses: Vec<IpAddr>,
    lookup_started_at: Option<Duration>,
    /// Why the last lookup has failed.
    error: Option<String>,
}

impl KnownAddresses {
    pub(super) fn new(world: World) -> Self {
        Self { world, names: Mutex::default() }
    }

    fn name(&self, host: &str) -> Arc<Name> {
        let new_name = || {
            let state = watch::channel(NameState::default()).0;
            Arc::new(Name { host: host.to_owned(), world: self.world.clone(), state })
        };
        Arc::clone(lock(&self.names).entry(host.to_owned()).or_insert_with(new_name))
    }
}

impl Net for KnownAddresses {
    fn listen(&self, address: SocketAddr, backlog: i32) -> io::Result<Box<dyn Listener>> {
        self.world.net.listen(address, backlog)
    }

    fn connect(&self, host: &str, port: u16) -> LocalFuture<io::Result<Box<dyn Stream>>> {
        if host.parse::<IpAddr>().is_ok() {
            return self.world.net.connect(host, port);
        }
        Box::pin(self.name(host).connect(port))
    }
}

impl Name {
    async fn connect(self: Arc<Self>, port: u16) -> io::Result<Box<dyn Stream>> {
        let started_at = self.start_lookup();
        if self.addresses().is_empty() {
            self.lookup_finished().await;
        } else {
            self.world.clock.timeout_at(started_at + LOOKUP_WAIT, self.lookup_finished()).await;
        }
        loop {
            let addresses = self.addresses();
            tokio::select! {
                biased;
                result = self.connect_to_any(&addresses, port) => return result,
                () = self.moved_from(&addresses) => {}
            }
        }
    }

    async fn connect_to_any(&self, addresses: &[IpAddr], port: u16) -> io::Result<Box<dyn Stream>> {
        let lookup_error = self.state.borrow().error.clone();
        let mut result = Err(io::Error::other(lookup_error.unwrap_or_default()));
        for address in addresses {
            result = self.world.net.connect(&address.to_string(), port).await;
            if result.is_ok() {
                break;
            }
        }
        result
    }

    /// Completes when none of these addresses belongs to the name any longer.
    async fn moved_from(self: &Arc<Self>, addresses: &[IpAddr]) {
        loop {
            self.lookup_finished().await;
            if !self.addresses().iter().any(|it| addresses.contains(it)) {
                return;
            }
            self.world.clock.sleep(LOOKUP_INTERVAL).await;
            self.start_lookup();
        }
    }

    fn addresses(&self) -> Vec<IpAddr> {
        self.state.borrow().addresses.clone()
    }

    /// Starts a lookup, unless one is running. Returns when the running one started.
    fn start_lookup(self: &Arc<Self>) -> Duration {
        let mut started_at = self.world.clock.tick();
        let is_new = self.state.send_if_modified(|state| {
            let is_new = state.lookup_started_at.is_none();
            started_at = *state.lookup_started_at.get_or_insert(started_at);
            is_new
        });
        if is_new {
            // A slow lookup must not keep the thread pools of a stopped broker alive.
            let name = Arc::downgrade(self);
            let done = move |result| {
                if let Some(name) = name.upgrade() {
                    name.finish_lookup(result);
                }
            };
            self.world.net.look_up(&self.host, Box::new(done));
        }
        started_at
    }

    fn finish_lookup(&self, result: io::Result<Vec<IpAddr>>) {
        self.state.send_if_modified(|state| {
            state.lookup_started_at = None;
            match result {
                Ok(addresses) if !addresses.is_empty() => state.addresses = addresses,
                Ok(_) => state.error = Some(format!("{} has no address", self.host)),
                Err(error) => state.error = Some(error.to_string()),
            }
            true
        });
    }

    async fn lookup_finished(&self) {
        let mut states = self.state.subscribe();
        while states.borrow_and_update().lookup_started_at.is_some() {
            states.changed().await.expect("this name holds the sender");
        }
    }
}
