//! A proxy between clients and a broker that records request frames.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use anyhow::Result;
use wire::ApiKey;
use wire::frame::LENGTH_BYTES;

use super::Frame;

/// The frames kept per source, API and version: the shortest and the longest.
const FRAMES_PER_VERSION: usize = 2;
/// The size limit for recorded frames. Longer ones add no coverage.
const BYTES_MAX: usize = 3000;

type RecordedFrames = BTreeMap<(String, ApiKey, i16), Vec<Frame>>;

/// A recording proxy in front of a broker.
pub struct Recorder {
    port: u16,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// The port that connections are forwarded to.
    broker_port: u16,
    /// The name of the client being recorded.
    source: String,
    frames: RecordedFrames,
}

impl Recorder {
    /// Starts the proxy, which accepts connections until the process exits.
    ///
    /// # Errors
    /// If no port is free.
    pub fn listen() -> Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let port = listener.local_addr()?.port();
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (broker_port, source) = {
                    let state = lock(&shared);
                    (state.broker_port, state.source.clone())
                };
                // The client retries after a broken connection, and reports it if it gives up.
                let _ = proxy(client, broker_port, source, &shared);
            }
        });
        Ok(Self { port, state })
    }

    /// Returns the port for clients.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Forwards new connections to this port.
    pub fn set_target(&self, broker_port: u16) {
        lock(&self.state).broker_port = broker_port;
    }

    /// Attributes new connections to this client.
    pub fn set_source(&self, source: &str) {
        source.clone_into(&mut lock(&self.state).source);
    }

    /// Returns the recorded frames, sorted by source, API and version.
    pub fn frames(&self) -> Vec<Frame> {
        lock(&self.state).frames.values().flatten().cloned().collect()
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

fn proxy(
    mut client: TcpStream,
    broker_port: u16,
    source: String,
    state: &Arc<Mutex<State>>,
) -> Result<()> {
    let mut server = TcpStream::connect(("127.0.0.1", broker_port))?;
    let (mut from_server, mut to_client) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || {
        // When either side closes, close the other.
        let _ = std::io::copy(&mut from_server, &mut to_client);
        let _ = to_client.shutdown(Shutdown::Both);
    });
    let state = Arc::clone(state);
    thread::spawn(move || {
        while let Some(bytes) = read_frame(&mut client) {
            store(&state, &source, &bytes);
            if server.write_all(&bytes).is_err() {
                break;
            }
        }
        let _ = server.shutdown(Shutdown::Both);
    });
    Ok(())
}

/// Reads the next frame, including its length prefix. Returns `None` at the end of the stream.
fn read_frame(client: &mut TcpStream) -> Option<Vec<u8>> {
    let mut bytes = vec![0; LENGTH_BYTES];
    client.read_exact(&mut bytes).ok()?;
    let length = u32::from_be_bytes(*bytes.first_chunk()?);
    bytes.resize(LENGTH_BYTES + usize::try_from(length).ok()?, 0);
    client.read_exact(&mut bytes[LENGTH_BYTES..]).ok()?;
    Some(bytes)
}

fn store(state: &Mutex<State>, source: &str, bytes: &[u8]) {
    if bytes.len() > BYTES_MAX {
        return;
    }
    let Ok(frame) = Frame::new(source, bytes.to_vec()) else { return };
    let mut state = lock(state);
    let stored = state.frames.entry((source.to_owned(), frame.key, frame.version)).or_default();
    stored.push(frame);
    stored.sort_by_key(|frame| frame.bytes.len());
    if stored.len() > FRAMES_PER_VERSION {
        stored.remove(1);
    }
}
