//! Builds the commands that run `klamm broker` and `klamm up`.

use std::ffi::{OsStr, OsString};
use std::fmt::Display;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::ports::free_address;
use crate::process::Process;

/// 22 characters of URL-safe base64.
const CLUSTER_ID: &str = "ZTJlLWNsdXN0ZXItb2YtMw";
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// A command without the inherited variables that Klamm would read as settings.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if [b"KLAMM_", b"KAFKA_"].iter().any(|it| name.as_encoded_bytes().starts_with(*it)) {
            command.env_remove(name);
        }
    }
    command
}

/// `klamm up` in `dir`, without the console and the HTTP port, whose default ports would collide.
pub fn up(binary: impl AsRef<OsStr>, dir: &Path, listen: impl Display) -> Command {
    let mut command = isolated(binary);
    command.args(["up", "--http", "off", "--console", "off", "--listen", &listen.to_string()]);
    command.current_dir(dir);
    command
}

/// How to start one `klamm broker`. It can be started again after it has stopped.
#[derive(Clone, Debug)]
pub struct Broker {
    binary: OsString,
    address: SocketAddr,
    http: SocketAddr,
    /// As `key=value`. A later setting overrides an earlier one.
    settings: Vec<String>,
    log_level: &'static str,
}

impl Broker {
    /// A broker on free loopback ports.
    ///
    /// # Errors
    /// If no ports are free.
    pub fn new(binary: impl AsRef<OsStr>, data_dir: &Path) -> Result<Self> {
        Ok(Self::at(binary, data_dir, free_address()?, free_address()?))
    }

    /// A broker with a plaintext listener at `address`, and its probes and metrics at `http`.
    pub fn at(
        binary: impl AsRef<OsStr>,
        data_dir: &Path,
        address: SocketAddr,
        http: SocketAddr,
    ) -> Self {
        let settings = vec![
            format!("log.dirs={}", data_dir.display()),
            format!("listeners=PLAINTEXT://{address}"),
            format!("klamm.http.listener={http}"),
        ];
        Self { binary: binary.as_ref().to_owned(), address, http, settings, log_level: "info" }
    }

    /// Makes it node `id` of a cluster whose voters have the IDs 1, 2 and so on.
    #[must_use]
    pub fn in_cluster(
        self,
        id: impl Display,
        voters: impl IntoIterator<Item = SocketAddr>,
    ) -> Self {
        let voters: Vec<String> = (1..).zip(voters).map(|(id, at)| format!("{id}@{at}")).collect();
        self.with([
            format!("node.id={id}"),
            format!("klamm.cluster.id={CLUSTER_ID}"),
            format!("controller.quorum.voters={}", voters.join(",")),
        ])
    }

    /// Adds settings as `key=value`.
    #[must_use]
    pub fn with(mut self, settings: impl IntoIterator<Item = impl Display>) -> Self {
        self.settings.extend(settings.into_iter().map(|setting| setting.to_string()));
        self
    }

    /// Sets `KLAMM_LOG`.
    #[must_use]
    pub fn log_level(self, log_level: &'static str) -> Self {
        Self { log_level, ..self }
    }

    /// Returns the address for clients, unless a setting has replaced the listener.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the address of the probes and metrics.
    pub fn http(&self) -> SocketAddr {
        self.http
    }

    /// Returns its command, for a caller that wraps it or does not wait.
    pub fn command(&self) -> Command {
        let mut command = isolated(&self.binary);
        command.env("RUST_BACKTRACE", "0").env("KLAMM_LOG", self.log_level).arg("broker");
        for setting in &self.settings {
            command.args(["--set", setting]);
        }
        command
    }

    /// Starts it, and waits until it is ready. The process keeps its whole log.
    ///
    /// # Errors
    /// If it exits, or does not become ready. The error includes its last output.
    pub fn start(&self) -> Result<Process<()>> {
        let mut process = Process::start_logged("broker", &mut self.command())?;
        process.wait_until_ready(|| self.is_ready())?;
        Ok(process)
    }

    /// Whether `/readyz` says that it is ready.
    pub fn is_ready(&self) -> bool {
        let probe = || -> std::io::Result<bool> {
            let mut connection = TcpStream::connect_timeout(&self.http, PROBE_TIMEOUT)?;
            connection.set_read_timeout(Some(PROBE_TIMEOUT))?;
            connection.write_all(b"GET /readyz HTTP/1.1\r\nHost: broker\r\n\r\n")?;
            let mut status = [0; 12];
            connection.read_exact(&mut status)?;
            Ok(status == *b"HTTP/1.1 200")
        };
        probe().unwrap_or(false)
    }
}
