//! The control socket through which `klamm cluster kill`, `stop` and `start` reach a running
//! `klamm up`.
//!
//! The socket is in the data directory, exists while brokers run, and is accessible only to its
//! owner. It is for trying out failover locally; other deployments have no equivalent.

use std::cell::OnceCell;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use error_report::{ErrorReport, hinted};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use world::World;

use super::platform::LocalPlatform;
use crate::failure::Failure;

/// The socket's file name in the data directory.
pub(crate) const SOCKET_NAME: &str = "control.sock";
/// Only the owner may use the socket.
const SOCKET_MODE: u32 = 0o600;
/// How often to check whether the socket has been opened.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The maximum length of a request or response.
const MAX_LINE_BYTES: u64 = 4096;

/// An operation on a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Action {
    /// Stop abruptly, as in a crash.
    Kill,
    /// Stop gracefully.
    Stop,
    /// Start again after a kill or stop.
    Start,
}

#[derive(Serialize, Deserialize)]
struct Request {
    action: Action,
    broker: i32,
}

#[derive(Serialize, Deserialize)]
struct Response {
    /// The error, if the action failed.
    error: Option<ErrorReport>,
}

/// Sends a request to the `klamm up` that uses the data directory `dir`.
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
        Err(_) => Err(io::Error::other(hinted(
            format!(
                "{}: path too long for a Unix socket, which allows about 100 bytes",
                path.display()
            ),
            "use a shorter or relative --data-dir",
        ))),
    }
}

/// A listening socket whose file is removed on drop.
struct Socket {
    listener: UnixListener,
    path: PathBuf,
}

impl Socket {
    /// Binds the socket in `dir`. This process holds the directory's lock, so an existing socket
    /// file is stale.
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

    /// Accepts the next connection from the socket's owner. The user id is checked because a peer
    /// may have connected before the mode was set.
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
        // The file may have been removed manually.
        let _ = remove(&self.path);
    }
}

#[expect(clippy::disallowed_methods, reason = "the socket is not a file on the broker's disk")]
fn remove(path: &Path) -> io::Result<()> {
    std::fs::remove_file(path)
}

/// The server for `klamm cluster kill`, `stop` and `start`.
#[derive(Default)]
pub(super) struct ControlServer {
    /// Unset until brokers are running; `None` if the socket could not be opened.
    socket: OnceCell<Option<Socket>>,
}

impl ControlServer {
    /// Opens the socket, once brokers are running.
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

    /// Serves requests forever.
    pub(super) async fn serve(&self, platform: &LocalPlatform, world: &World) {
        loop {
            let Some(Some(socket)) = self.socket.get() else {
                world.clock.sleep(POLL_INTERVAL).await;
                continue;
            };
            // Requests are rare, so they are handled one at a time.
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
    let mut line = serde_json::to_vec(message).expect("the message is serializable");
    line.push(b'\n');
    line
}

async fn read_message<T: for<'de> Deserialize<'de>>(stream: &mut UnixStream) -> io::Result<T> {
    let mut line = String::new();
    let mut limited = BufReader::new(tokio::io::AsyncReadExt::take(stream, MAX_LINE_BYTES));
    limited.read_line(&mut line).await?;
    Ok(serde_json::from_str(&line)?)
}
