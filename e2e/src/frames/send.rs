//! Sends frames over many connections, with one frame in flight on each. A closed connection is
//! therefore caused by its last frame, and no queued frame is lost.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use wire::frame::{LENGTH_BYTES, RequestHead};

use super::mutate::{MutatedFrame, Mutator};

/// The number of concurrent connections.
const CONNECTIONS: usize = 48;
/// How long to wait for a response. Joins, long polls and incomplete frames take longer.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(40);
/// The interval between calls of the progress callback.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// The outcomes of the sent frames.
#[derive(Clone, Debug, Default)]
pub struct SendStats {
    /// The number of frames per API key and version in the header.
    pub by_api_version: BTreeMap<(i16, i16), u64>,
    /// Frames that got a response.
    pub responded: u64,
    /// Frames that caused the connection to close.
    pub closed: u64,
    /// Frames that got no response within the timeout.
    pub timed_out: u64,
}

enum Outcome {
    Responded,
    Closed,
    TimedOut,
}

/// Sends `count` frames, and periodically calls `on_progress` with the number started.
///
/// # Errors
/// If the broker is unreachable, a response has the wrong correlation ID, or `on_progress` fails.
pub fn send_all(
    port: u16,
    mutator: &Mutator,
    count: u64,
    mut on_progress: impl FnMut(u64) -> Result<()>,
) -> Result<SendStats> {
    let (next, stop_flag) = (AtomicU64::new(0), AtomicBool::new(false));
    let run = || {
        let mut stats = SendStats::default();
        let mut connection = None;
        while !stop_flag.load(Ordering::Relaxed) {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= count {
                break;
            }
            let frame = mutator.frame(number, count);
            send_one(port, &mut connection, &frame, &mut stats)
                .with_context(|| format!("frame {number}: {:02x?}", frame.bytes))?;
        }
        anyhow::Ok(stats)
    };
    thread::scope(|scope| {
        let senders: Vec<_> = (0..CONNECTIONS).map(|_| scope.spawn(run)).collect();
        let mut progress_result = Ok(());
        while progress_result.is_ok() && !senders.iter().all(thread::ScopedJoinHandle::is_finished)
        {
            thread::sleep(PROGRESS_INTERVAL);
            progress_result = on_progress(next.load(Ordering::Relaxed).min(count));
        }
        stop_flag.store(true, Ordering::Relaxed);
        let mut total = SendStats::default();
        for sender in senders {
            total.add(sender.join().map_err(|_| anyhow!("a sender panicked"))??);
        }
        progress_result.map(|()| total)
    })
}

impl SendStats {
    fn add(&mut self, other: Self) {
        for (api_version, count) in other.by_api_version {
            *self.by_api_version.entry(api_version).or_default() += count;
        }
        self.responded += other.responded;
        self.closed += other.closed;
        self.timed_out += other.timed_out;
    }
}

/// Sends one frame, and connects first if needed.
fn send_one(
    port: u16,
    connection: &mut Option<TcpStream>,
    frame: &MutatedFrame,
    stats: &mut SendStats,
) -> Result<()> {
    if let Some(api_version) = RequestHead::peek(&frame.bytes[LENGTH_BYTES..]) {
        *stats.by_api_version.entry(api_version).or_default() += 1;
    }
    let mut stream = match connection.take() {
        Some(stream) => stream,
        None => connect(port)?,
    };
    match exchange(&mut stream, frame)? {
        Outcome::Responded => {
            stats.responded += 1;
            // After a wrong length prefix, the broker may still respond to the remaining bytes, so
            // do not reuse the connection.
            *connection = frame.has_valid_length.then_some(stream);
        }
        Outcome::Closed => stats.closed += 1,
        Outcome::TimedOut => {
            stats.timed_out += 1;
            drop(stream);
            *connection = Some(connect_when_served(port)?);
        }
    }
    Ok(())
}

/// Waits until the broker serves a new connection. On a busy machine, the senders would otherwise abandon connections
/// faster than it reads them.
fn connect_when_served(port: u16) -> Result<TcpStream> {
    /// ApiVersions in version 0, without a client ID.
    const REQUEST: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 0, 0xff, 0xff];
    let mut stream = connect(port)?;
    stream.set_read_timeout(Some(Duration::from_secs(120)))?;
    stream.write_all(&REQUEST)?;
    read_response(&mut stream).context("the broker does not serve a new connection")?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    Ok(stream)
}

fn connect(port: u16) -> Result<TcpStream> {
    let stream = TcpStream::connect(("127.0.0.1", port)).context("cannot connect")?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    Ok(stream)
}

fn exchange(stream: &mut TcpStream, frame: &MutatedFrame) -> Result<Outcome> {
    let read = stream.write_all(&frame.bytes).and_then(|()| read_response(stream));
    match read {
        Ok(response) => {
            if frame.has_valid_length {
                let correlation_id = frame
                    .bytes
                    .get(8..12)
                    .context("the broker responded to an incomplete header")?;
                ensure!(
                    response.get(..4) == Some(correlation_id),
                    "the response has the wrong correlation ID: {response:02x?}"
                );
            }
            Ok(Outcome::Responded)
        }
        Err(error) => match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::TimedOut => Ok(Outcome::TimedOut),
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                Ok(Outcome::Closed)
            }
            _ => Err(error.into()),
        },
    }
}

/// Reads the next response, without its length prefix.
fn read_response(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; LENGTH_BYTES];
    stream.read_exact(&mut length)?;
    let length = usize::try_from(i32::from_be_bytes(length));
    let mut response = vec![0; length.map_err(|_| io::Error::other("a negative length"))?];
    stream.read_exact(&mut response)?;
    Ok(response)
}
