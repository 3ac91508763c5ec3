//! Finds free ports on the loopback interface, also while other tests look for some.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::{Mutex, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};

/// Returns a loopback address whose port was free a moment ago.
///
/// # Errors
/// If no port is free.
pub fn free_address() -> Result<SocketAddr> {
    Ok(SocketAddr::from(([127, 0, 0, 1], free_port()?)))
}

/// Returns a port that was free a moment ago.
///
/// # Errors
/// If no port is free.
pub fn free_port() -> Result<u16> {
    free_ports(1)
}

/// Returns the first of `count` consecutive ports that were free a moment ago. They are outside the
/// ephemeral range, so that no client connection takes one while a killed broker is down.
///
/// # Errors
/// If no ports are free.
pub fn free_ports(count: u16) -> Result<u16> {
    // Start at a varying position, because other tests search concurrently.
    let nanos = SystemTime::now().duration_since(UNIX_EPOCH)?.subsec_nanos();
    let skipped = usize::try_from((nanos / 1000).wrapping_add(std::process::id() * 7919) % 9000)?;
    let ports = (10_000..19_000).cycle().skip(skipped).take(9000);
    let mut candidates = ports.filter(|first: &u16| (*first..first + count).all(reserve));
    candidates.next().context("no ports are free")
}

/// Reserves a free TCP port against concurrent tests, also while its server is down, by holding the same UDP port.
fn reserve(port: u16) -> bool {
    /// Long runs release their oldest reservations.
    const RESERVATIONS_MAX: usize = 128;
    static RESERVATIONS: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());
    let Ok(socket) = UdpSocket::bind(("127.0.0.1", port)) else { return false };
    let mut reservations = RESERVATIONS.lock().unwrap_or_else(PoisonError::into_inner);
    reservations.push_front(socket);
    reservations.truncate(RESERVATIONS_MAX);
    TcpListener::bind(("127.0.0.1", port)).is_ok()
}
