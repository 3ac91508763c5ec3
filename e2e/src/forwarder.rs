//! A TCP proxy that delays data by an adjustable time.
//!
//! It runs as a separate process in a broker's network namespace (`network.rs`). Its arguments are
//! `LISTEN=TARGET` pairs. Each line of standard input sets the delay in milliseconds, and the
//! process exits when its input is closed.

use std::io::{Read, Write, stdin};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// The timeout for connecting to a target.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of chunks buffered per direction. Reading pauses at this limit.
const CHUNKS_MAX: usize = 256;
const CHUNK_BYTES: usize = 64 << 10;

/// Forwards connections until standard input is closed.
///
/// # Errors
/// If an address cannot be bound, or an argument or input line is invalid.
pub fn run(links: impl Iterator<Item = String>) -> Result<()> {
    let delay = Arc::new(AtomicU64::new(0));
    for link in links {
        let (listen, target) = link.split_once('=').context("a link must be LISTEN=TARGET")?;
        forward_all(TcpListener::bind(listen)?, target.parse()?, Arc::clone(&delay));
    }
    for line in stdin().lines() {
        delay.store(line?.trim().parse()?, Ordering::Relaxed);
    }
    Ok(())
}

/// Forwards every accepted connection until the process exits. `delay` is in milliseconds.
pub fn forward_all(listener: TcpListener, target: SocketAddr, delay: Arc<AtomicU64>) {
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let delay = Arc::clone(&delay);
            thread::spawn(move || forward(&client, target, &delay));
        }
    });
}

/// Forwards both directions until one side closes.
pub(crate) fn forward(client: &TcpStream, target: SocketAddr, delay: &Arc<AtomicU64>) {
    // To the client, an unreachable target looks like one that closes immediately.
    let Ok(server) = TcpStream::connect_timeout(&target, CONNECT_TIMEOUT) else { return };
    let clone_streams = || Some((client.try_clone().ok()?, server.try_clone().ok()?));
    let (Some((from, to)), Some((back_to, back_from))) = (clone_streams(), clone_streams()) else {
        return;
    };
    let _ = (client.set_nodelay(true), server.set_nodelay(true));
    let upstream_delay = Arc::clone(delay);
    let upstream = thread::spawn(move || copy_delayed(from, to, &upstream_delay));
    copy_delayed(back_from, back_to, delay);
    let _ = upstream.join();
}

fn copy_delayed(mut from: TcpStream, mut to: TcpStream, delay: &AtomicU64) {
    let (sender, chunks) = mpsc::sync_channel::<(Instant, Vec<u8>)>(CHUNKS_MAX);
    let writer = thread::spawn(move || {
        for (due, chunk) in chunks {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&chunk).is_err() {
                break;
            }
        }
        // The socket may already be closed.
        let _ = to.shutdown(Shutdown::Both);
    });
    let mut buffer = vec![0; CHUNK_BYTES];
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        let due = Instant::now() + Duration::from_millis(delay.load(Ordering::Relaxed));
        if sender.send((due, buffer[..read].to_vec())).is_err() {
            break;
        }
    }
    drop(sender);
    let _ = writer.join();
    let _ = from.shutdown(Shutdown::Both);
}
