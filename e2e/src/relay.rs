//! A relay in front of a single broker. It imitates distance, or another product's responses.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use wire::frame::LENGTH_BYTES;

use crate::cluster::{Cluster, Product};

/// Changes a request or response, which has no length prefix.
pub type Rewrite = Arc<dyn Fn(&mut Vec<u8>) + Send + Sync>;

/// It accepts connections until it is dropped.
pub struct Relay {
    address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
}

impl Relay {
    /// Starts a broker that advertises a relay with this round-trip time.
    ///
    /// # Errors
    /// If either does not start.
    pub fn start(
        product: Product,
        settings: &[&str],
        round_trip: Duration,
        rewrite: Rewrite,
    ) -> Result<(Self, Cluster)> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let relay = Self { address: listener.local_addr()?, is_stopped: Arc::default() };
        let advertised = format!("advertised.listeners=PLAINTEXT://{}", relay.address);
        let cluster = Cluster::start_product(product, 1, &[settings, &[&advertised]].concat())?;
        let broker = cluster.address(1);
        let is_stopped = Arc::clone(&relay.is_stopped);
        thread::spawn(move || {
            for client in
                listener.incoming().flatten().take_while(|_| !is_stopped.load(Ordering::Relaxed))
            {
                if let Err(error) = connect(client, broker, round_trip / 2, &rewrite) {
                    println!("the relay dropped a connection: {error}");
                }
            }
        });
        Ok((relay, cluster))
    }

    /// Returns the relay's address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        // This wakes the listener.
        let _ = TcpStream::connect(self.address);
    }
}

fn connect(
    client: TcpStream,
    broker: SocketAddr,
    delay: Duration,
    rewrite: &Rewrite,
) -> io::Result<()> {
    let broker = TcpStream::connect(broker)?;
    for (mut from, mut to) in [(client.try_clone()?, broker.try_clone()?), (broker, client)] {
        to.set_nodelay(true)?;
        let rewrite = Arc::clone(rewrite);
        let (sender, receiver) = mpsc::channel::<(Instant, Vec<u8>)>();
        thread::spawn(move || -> Result<()> {
            loop {
                let mut length = [0; LENGTH_BYTES];
                from.read_exact(&mut length)?;
                let mut frame = vec![0; u32::from_be_bytes(length) as usize];
                let due = Instant::now() + delay;
                from.read_exact(&mut frame)?;
                rewrite(&mut frame);
                sender.send((due, frame))?;
            }
        });
        thread::spawn(move || -> Result<()> {
            for (due, frame) in receiver {
                thread::sleep(due.saturating_duration_since(Instant::now()));
                to.write_all(&u32::try_from(frame.len())?.to_be_bytes())?;
                to.write_all(&frame)?;
            }
            Ok(to.shutdown(Shutdown::Both)?)
        });
    }
    Ok(())
}
