//! A private network with one namespace per broker, all on one bridge, that can be partitioned.
//!
//! It works only inside a sandbox (`sandbox.rs`). Processes in the sandbox's own namespace, such as
//! clients, are at 10.77.0.254, and broker 3 is at 10.77.0.3.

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

/// The tools needed, in addition to root privileges.
pub const TOOLS: &[&str] = &["nft"];
const BRIDGE: &str = "bridge";
/// The pseudo broker ID that determines the address of the sandbox's own namespace.
const HOST_ID: i32 = 254;
/// The port on which brokers listen for clients and for each other.
pub const BROKER_PORT: u16 = 9092;
/// The port to which forwarders connect.
const FORWARDED_PORT: u16 = 19_092;
/// The argument that makes the test program run as a forwarder.
pub const FORWARD_COMMAND: &str = "forward";

/// The network namespaces of the brokers.
pub struct Network {
    brokers: Vec<i32>,
    /// The forwarder of each broker, which carries its outgoing connections to other brokers.
    forwarders: BTreeMap<i32, Process>,
}

/// The traffic of a broker that a network partition drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// All traffic, in both directions.
    All,
    /// Traffic with other brokers, in both directions. Clients are unaffected.
    Peers,
    /// Only packets from other brokers.
    FromPeers,
    /// Only packets to other brokers.
    ToPeers,
}

impl Isolation {
    /// Returns whether inbound packets and outbound packets are dropped.
    fn blocked_directions(self) -> (bool, bool) {
        (self != Self::ToPeers, self != Self::FromPeers)
    }
}

impl Network {
    /// Creates a namespace for each broker.
    ///
    /// # Errors
    /// Outside a sandbox, or if a system command fails.
    pub fn create(brokers: &[i32]) -> Result<Self> {
        ensure!(sandbox::is_inside(), "a network can be created only inside a sandbox");
        // Named namespaces are files under `/run`, so use a private one.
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

    /// Returns the address of broker `id`.
    pub fn address(&self, id: i32) -> IpAddr {
        address(id)
    }

    /// Returns the ID and address of each broker.
    pub fn addresses(&self) -> Vec<(i32, IpAddr)> {
        self.brokers.iter().map(|id| (*id, address(*id))).collect()
    }

    /// Gives the sandbox's own namespace a second address, and returns it.
    ///
    /// # Errors
    /// If it has one already.
    pub fn add_host_address(&self) -> Result<IpAddr> {
        let second = address(HOST_ID - 1);
        ip(&format!("addr add {second}/24 dev {BRIDGE}"))?;
        Ok(second)
    }

    /// Returns the address at which brokers reach the sandbox's own namespace.
    pub fn host_address(&self) -> IpAddr {
        address(HOST_ID)
    }

    /// Wraps `command` to run in the namespace of broker `id`.
    pub fn in_namespace(&self, id: i32, command: &Command) -> Command {
        let namespace = namespace_name(id);
        wrap_command(&["ip", "netns", "exec", &namespace].map(OsString::from), command)
    }

    /// Routes connections between brokers through forwarders, which can delay them. Each forwarder
    /// is the current executable, run with `forward`.
    ///
    /// # Errors
    /// If a system command fails.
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
            // Redirect forwarded connections to their original port.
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

    /// Delays both directions of all connections that broker `id` opened to other brokers.
    ///
    /// # Errors
    /// If there are no forwarders.
    pub fn delay(&mut self, id: i32, delay: Duration) -> Result<()> {
        let forwarder = self.forwarders.get_mut(&id).context("there are no forwarders")?;
        forwarder.write(&delay.as_millis().to_string())
    }

    /// Starts dropping the selected packets of broker `id`.
    ///
    /// # Errors
    /// If a system command fails.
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
            // A broker can always reach itself.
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

    /// Starts dropping the packets from other hosts to broker `id` that match an nftables
    /// expression.
    ///
    /// # Errors
    /// If a system command fails.
    pub fn drop_inbound(&self, id: i32, expression: &str) -> Result<()> {
        let rules = format!(
            "table ip cut {{ chain input {{ type filter hook input priority 0; \
             iif eth0 {expression} drop; }}; }}"
        );
        self.heal(id)?;
        run(&mut self.in_namespace(id, Command::new("nft").arg(rules))).map(drop)
    }

    /// Stops dropping the packets of broker `id`.
    ///
    /// # Errors
    /// If a system command fails.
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
