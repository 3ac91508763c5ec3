//! Two name servers for the brokers of a private network, of which the first can be silenced.
//!
//! They work only inside a sandbox (`sandbox.rs`), whose `/etc/resolv.conf` they replace.

use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::Result;
use tempfile::NamedTempFile;

use crate::cache::run;
use crate::network::Network;

const PORT: u16 = 53;
const HEADER_BYTES: usize = 12;
/// The type and class of a question for an IPv4 address.
const ADDRESS_QUESTION: [u8; 4] = [0, 1, 0, 1];

/// The name servers, which run until the process exits. They know the names `broker-ID.test`.
pub struct NameServers {
    is_first_silent: Arc<AtomicBool>,
    _resolver_config: NamedTempFile,
}

impl NameServers {
    /// Starts the servers, and makes them those of all processes in the sandbox.
    ///
    /// # Errors
    /// If a system command fails.
    pub fn start(network: &Network) -> Result<Self> {
        let is_first_silent = Arc::new(AtomicBool::new(false));
        let servers = [
            (network.add_host_address()?, Arc::clone(&is_first_silent)),
            (network.host_address(), Arc::default()),
        ];
        let mut resolver_config = NamedTempFile::new()?;
        for (address, is_silent) in servers {
            writeln!(resolver_config, "nameserver {address}")?;
            let socket = UdpSocket::bind((address, PORT))?;
            let hosts = network.addresses();
            thread::spawn(move || serve(&socket, &hosts, &is_silent));
        }
        let mut mount = Command::new("mount");
        run(mount.arg("--bind").arg(resolver_config.path()).arg("/etc/resolv.conf"))?;
        Ok(Self { is_first_silent, _resolver_config: resolver_config })
    }

    /// Makes the first server ignore queries, so that a lookup takes five seconds, or answer again.
    pub fn set_first_silent(&self, is_silent: bool) {
        self.is_first_silent.store(is_silent, Ordering::Relaxed);
    }
}

fn serve(socket: &UdpSocket, hosts: &[(i32, IpAddr)], is_silent: &AtomicBool) {
    let mut query = [0; 512];
    while let Ok((length, client)) = socket.recv_from(&mut query) {
        let response = respond(&query[..length], hosts);
        if let Some(response) = response.filter(|_| !is_silent.load(Ordering::Relaxed)) {
            // The client asks again.
            let _ = socket.send_to(&response, client);
        }
    }
}

/// Returns the response to a query with one question (RFC 1035, section 4).
fn respond(query: &[u8], hosts: &[(i32, IpAddr)]) -> Option<Vec<u8>> {
    let (header, rest) = query.split_at_checked(HEADER_BYTES)?;
    let name_bytes = rest.iter().position(|byte| *byte == 0)? + 1;
    let question = rest.get(..name_bytes + ADDRESS_QUESTION.len())?;
    let (name, kind) = question.split_at(name_bytes);
    let host: Option<Ipv4Addr> = hosts.iter().find_map(|(id, address)| match address {
        IpAddr::V4(address) if name == encode_name(*id) => Some(*address),
        _ => None,
    });
    let answer = host.filter(|_| kind == ADDRESS_QUESTION);
    let flags: u16 = if host.is_some() { 0x8580 } else { 0x8583 };
    let mut response = header[..2].to_vec();
    for field in [flags, 1, u16::from(answer.is_some()), 0, 0] {
        response.extend(field.to_be_bytes());
    }
    response.extend(question);
    if let Some(address) = answer {
        let (name_in_question, ttl_seconds, length) = ([0xc0, 0x0c], 30_u32, 4_u16);
        response.extend(name_in_question);
        response.extend(ADDRESS_QUESTION);
        response.extend(ttl_seconds.to_be_bytes());
        response.extend(length.to_be_bytes());
        response.extend(address.octets());
    }
    Some(response)
}

fn encode_name(id: i32) -> Vec<u8> {
    let host = format!("broker-{id}");
    [&[host.len() as u8], host.as_bytes(), b"\x04test\0"].concat()
}
