//! A network of its own: one namespace per broker, all on one bridge, and cuts between them.
//!
//! Only inside of a room (`room.rs`). Whoever runs in the room itself, such as clients, is at
//! 10.77.0.254, broker 3 at 10.77.0.3.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cache::run;
use crate::process::{Process, wrap_command};
use crate::sandbox;

/// What it needs beside root.
pub const TOOLS: &[&str] = &["nft"];
const BRIDGE: &str = "bridge";
/// Who runs in the room itself has an address as if it were this broker.
const HOST_ID: i32 = 254;
/// Where brokers listen for each other and for clients.
pub const BROKER_PORT: u16 = 9092;
/// Where they are reached by forwarders.
const FORWARDED_PORT: u16 = 19_092;
/// How a program is told to be a forwarder.
pub const FORWARD_COMMAND: &str = "forward";

/// Brokers' namespaces, and what is cut.
pub struct Network {
    brokers: Vec<i32>,
    /// What connections between brokers pass through, where they begin.
    forwarders: BTreeMap<i32, Process>,
}

/// What a broker is cut off from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// Everybody, both ways.
    All,
    /// The other brokers, both ways; clients still reach it.
    Peers,
    /// It hears nothing from the other brokers; they hear it.
    FromPeers,
    /// The other brokers hear nothing from it; it hears them.
    ToPeers,
}

impl Isolation {
    /// Whether it keeps what comes in, and what goes out.
    fn blocked_directions(self) -> (bool, bool) {
        (self != Self::ToPeers, self != Self::FromPeers)
    }
}

impl Network {
    /// Makes namespaces for these brokers.
    ///
    /// # Errors
    /// Outside of a room, or when the system refuses.
    pub fn create(brokers: &[i32]) -> Result<Self> {
        ensure!(sandbox::is_inside(), "a network is laid inside of a room only");
        // Names of namespaces are files below.
        run(Command::new("mount").args(["-t", "tmpfs", "none", "/run"]))?;
        ip("link set lo up")?;
        ip(&format!("link add {BRIDGE} type bridge"))?;
        ip(&format!("addr add {}/24 dev {BRIDGE}", address(HOST_ID)))?;
        ip(&format!("link set {BRIDGE} up"))?;
        for id in brokers {
            let namespace = namespace_name(*id);
            ip(&format!("netns add {namespace}"))?;
            ip(&format!("link add port-{id} type veth peer name eth0 netns {namespace}"))?;
            ip(&format!("link set port-{id} master {BRIDGE} up"))?;
            ip(&format!("-n {namespace} addr add {}/24 dev eth0", address(*id)))?;
            ip(&format!("-n {namespace} link set eth0 up"))?;
            ip(&format!("-n {namespace} link set lo up"))?;
        }
        Ok(Self { brokers: brokers.to_vec(), forwarders: BTreeMap::new() })
    }

    /// Where broker `id` is.
    pub fn address(&self, id: i32) -> IpAddr {
        address(id)
    }

    /// Where brokers find who runs in the room itself.
    pub fn host_address(&self) -> IpAddr {
        address(HOST_ID)
    }

    /// `command`, to be run where broker `id` is.
    pub fn in_namespace(&self, id: i32, command: &Command) -> Command {
        let namespace = namespace_name(id);
        wrap_command(&["ip", "netns", "exec", &namespace].map(OsString::from), command)
    }

    /// Has connections from broker to broker pass through forwarders, which can delay them: this program,
    /// told to `forward`.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn add_forwarders(&mut self) -> Result<()> {
        if !self.forwarders.is_empty() {
            return Ok(());
        }
        for id in self.brokers.clone() {
            let mut command = Command::new(std::env::current_exe()?);
            command.arg(FORWARD_COMMAND);
            let mut rules =
                "table ip forwarders { chain out { type nat hook output priority -100; ".to_owned();
            for peer in self.brokers.iter().filter(|peer| **peer != id) {
                let (peer_address, local_port) = (address(*peer), 20_000 + peer);
                let _ = write!(
                    rules,
                    "ip daddr {peer_address} tcp dport {BROKER_PORT} redirect to :{local_port}; "
                );
                command.arg(format!("127.0.0.1:{local_port}={peer_address}:{FORWARDED_PORT}"));
            }
            // What a forwarder sends arrives where it was meant to.
            let _ = write!(
                rules,
                "}}; chain in {{ type nat hook prerouting priority -100; \
                 tcp dport {FORWARDED_PORT} redirect to :{BROKER_PORT}; }}; }}"
            );
            run(&mut self.in_namespace(id, Command::new("nft").arg(rules)))?;
            let mut command = self.in_namespace(id, &command);
            let forwarder = Process::start(format!("forwarder {id}"), &mut command, |_| None)?;
            self.forwarders.insert(id, forwarder);
        }
        Ok(())
    }

    /// Delays all connections that broker `id` made to others, both ways.
    ///
    /// # Errors
    /// Without forwarders.
    pub fn delay(&mut self, id: i32, delay: Duration) -> Result<()> {
        let forwarder = self.forwarders.get_mut(&id).context("there are no forwarders")?;
        forwarder.write(&delay.as_millis().to_string())
    }

    /// Drops all packets on these ways from now on.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn isolate(&self, id: i32, isolation: Isolation) -> Result<()> {
        let peers: Vec<String> = self
            .brokers
            .iter()
            .filter(|peer| **peer != id)
            .map(|peer| address(*peer).to_string())
            .collect();
        let peers = peers.join(", ");
        let mut rules = "table ip cut {".to_owned();
        let (inbound, outbound) = isolation.blocked_directions();
        for (is_blocked, hook, address_field) in
            [(inbound, "input", "saddr"), (outbound, "output", "daddr")]
        {
            if !is_blocked {
                continue;
            }
            let blocked_addresses =
                if isolation == Isolation::All { "10.77.0.0/24" } else { &peers };
            // Itself is never cut off.
            let _ = write!(
                rules,
                "chain {hook} {{ type filter hook {hook} priority 0; \
                 ip saddr {own} ip daddr {own} accept; ip {address_field} {{ {blocked_addresses} }} drop; }}; ",
                own = address(id),
            );
        }
        rules.push('}');
        self.heal(id)?;
        run(&mut self.in_namespace(id, Command::new("nft").arg(rules))).map(drop)
    }

    /// Undoes the cuts of broker `id`.
    ///
    /// # Errors
    /// When the system refuses.
    pub fn heal(&self, id: i32) -> Result<()> {
        let delete_rules = "add table ip cut; delete table ip cut";
        run(&mut self.in_namespace(id, Command::new("nft").arg(delete_rules))).map(drop)
    }
}

fn namespace_name(id: i32) -> String {
    format!("broker-{id}")
}

fn address(id: i32) -> IpAddr {
    Ipv4Addr::new(10, 77, 0, u8::try_from(id).expect("a broker's id is small")).into()
}

fn ip(arguments: &str) -> Result<()> {
    run(Command::new("ip").args(arguments.split(' '))).map(drop)
}
