//! What `klamm cluster kill|stop|start` asks of a running `klamm up`: over a socket in its data directory
//! that only its own user may use, and that is there as long as brokers run. It plays failover for who
//! wants to see it; a cluster of machines has no such thing.

use std::cell::OnceCell;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use world::World;

use super::platform::LocalPlatform;
use crate::failure::Failure;

/// The socket's name in the data directory.
pub(crate) const SOCKET_NAME: &str = "control.sock";
/// Only for its user.
const SOCKET_MODE: u32 = 0o600;
/// How often it is looked whether brokers run yet.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The longest question; an answer is shorter.
const MAX_LINE_BYTES: u64 = 4096;

/// What is done to a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    /// Ended without a word, as by a crash.
    Kill,
    /// Stopped in order.
    Stop,
    /// Started again.
    Start,
}

#[derive(Serialize, Deserialize)]
struct Request {
    action: Action,
    broker: i32,
}

#[derive(Serialize, Deserialize)]
struct Response {
    /// Why it was not done.
    error: Option<String>,
}

/// Asks the `klamm up` of the data directory `dir`.
pub(crate) async fn send(dir: &Path, action: Action, broker: i32) -> Result<(), Failure> {
    let path = socket_path(dir).map_err(Failure::new)?;
    let unreachable = |error: io::Error| {
        Failure::new(format!("cannot reach `klamm up` at {}: {error}", path.display()))
            .hint("start it or set --data-dir, and run this command as the same user")
    };
    let mut stream = UnixStream::connect(&path).await.map_err(unreachable)?;
    let request = Request { action, broker };
    stream.write_all(&encode_line(&request)).await.map_err(unreachable)?;
    let response: Response = read_message(&mut stream).await.map_err(unreachable)?;
    response.error.map_or(Ok(()), |error| Err(Failure::new(error)))
}

/// The path of the socket in `dir`, if it fits into a socket address.
fn socket_path(dir: &Path) -> io::Result<PathBuf> {
    let path = dir.join(SOCKET_NAME);
    match std::os::unix::net::SocketAddr::from_pathname(&path) {
        Ok(_) => Ok(path),
        Err(_) => Err(io::Error::other(format!(
            "{}: path too long for a Unix socket, which allows about 100 bytes; hint: use a \
             shorter or relative --data-dir",
            path.display()
        ))),
    }
}

/// The socket, which goes with this.
struct Socket {
    listener: UnixListener,
    path: PathBuf,
}

impl Socket {
    /// Opens the socket of the data directory `dir`, whose lock is ours: one that is there is left over.
    fn open(dir: &Path) -> io::Result<Self> {
        let path = socket_path(dir)?;
        match std::os::unix::net::UnixStream::connect(&path) {
            Ok(_) => return Err(io::ErrorKind::AddrInUse.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(_) => remove(&path)?,
        }
        let listener = UnixListener::bind(&path)?;
        let socket = Self { listener, path };
        std::fs::set_permissions(&socket.path, std::fs::Permissions::from_mode(SOCKET_MODE))?;
        Ok(socket)
    }

    /// The next who may ask. Whoever connected before the mode was set is looked at as well.
    async fn accept(&self) -> io::Result<UnixStream> {
        let metadata = std::fs::metadata(&self.path)?;
        loop {
            let (stream, _) = self.listener.accept().await?;
            if stream.peer_cred()?.uid() == std::os::unix::fs::MetadataExt::uid(&metadata) {
                return Ok(stream);
            }
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // It may have been removed by hand.
        let _ = remove(&self.path);
    }
}

#[expect(clippy::disallowed_methods, reason = "a socket is no file of the broker's disk")]
fn remove(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path)
}

/// Who hears what `klamm cluster kill`, `stop` and `start` ask for.
#[derive(Default)]
pub(super) struct ControlServer {
    /// Nothing until brokers run; then nothing in it if it cannot be opened.
    socket: OnceCell<Option<Socket>>,
}

impl ControlServer {
    /// Lets others ask, once brokers run.
    pub(super) fn open(&self, platform: &LocalPlatform) {
        if self.socket.get().is_none()
            && let Some(dir) = platform.dir()
        {
            let opened = Socket::open(&dir).inspect_err(|error| {
                tracing::warn!(%error, "`klamm cluster kill`, `stop` and `start` will not work");
            });
            self.socket.get_or_init(|| opened.ok());
        }
    }

    /// Answers, for ever.
    pub(super) async fn serve(&self, platform: &LocalPlatform, world: &World) {
        loop {
            let Some(Some(socket)) = self.socket.get() else {
                world.clock.sleep(POLL_INTERVAL).await;
                continue;
            };
            // One after the other: a person asks.
            let result = match socket.accept().await {
                Ok(stream) => handle_request(platform, stream).await,
                Err(error) => Err(error),
            };
            if let Err(error) = result {
                tracing::debug!(%error, "control request failed");
                world.clock.sleep(POLL_INTERVAL).await;
            }
        }
    }
}

async fn handle_request(platform: &LocalPlatform, mut stream: UnixStream) -> io::Result<()> {
    let Request { action, broker } = read_message(&mut stream).await?;
    let result = match action {
        Action::Kill => platform.kill_broker(broker).await,
        Action::Stop => platform.stop_broker(broker).await,
        Action::Start => platform.start_broker(broker).await,
    };
    stream.write_all(&encode_line(&Response { error: result.err() })).await
}

fn encode_line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("it is made of numbers and texts");
    line.push(b'\n');
    line
}

async fn read_message<T: for<'de> Deserialize<'de>>(stream: &mut UnixStream) -> io::Result<T> {
    let mut line = String::new();
    let mut limited = BufReader::new(tokio::io::AsyncReadExt::take(stream, MAX_LINE_BYTES));
    limited.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}
