//! A `klamm console` process, requests to it, and the browser tests in `clients/browser`.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cache;
use crate::process::Process;
use crate::server::klamm_binary;

/// The tools that the browser tests need.
pub const BROWSER_TOOLS: &[&str] = &["chromium", "node", "npm"];
const TIMEOUT: Duration = Duration::from_secs(90);

/// A running console.
pub struct Console {
    /// Its process.
    pub process: Process,
    /// Its address.
    pub address: SocketAddr,
}

impl Console {
    /// Starts `command`, which is `klamm console` without `--listen`.
    ///
    /// # Errors
    /// If it does not listen in time.
    pub fn start(mut command: Command) -> Result<Self> {
        let address = launch::free_address()?;
        command.args(["--listen", &address.to_string()]);
        let process =
            launch::start("console", &mut command, || TcpStream::connect(address).is_ok())?;
        Ok(Self { process, address })
    }

    /// Sends a request such as `GET /topics`, and returns the status and the start of the body.
    /// HTTP/1.0 makes the body end with the connection.
    ///
    /// # Errors
    /// If there is no response in time.
    pub fn open(
        &self,
        request: &str,
        headers: &[&str],
        body: &str,
    ) -> Result<(u16, BufReader<TcpStream>)> {
        let mut stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let host = (!headers.iter().any(|it| it.starts_with("Host:")))
            .then(|| format!("Host: {}", self.address));
        let headers: String =
            headers.iter().copied().chain(host.as_deref()).map(|it| format!("{it}\r\n")).collect();
        stream.write_all(
            format!("{request} HTTP/1.0\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len())
                .as_bytes(),
        )?;
        let mut reader = BufReader::new(stream);
        let head: Vec<_> = reader
            .by_ref()
            .lines()
            .take_while(|it| it.as_ref().is_ok_and(|it| !it.is_empty()))
            .collect::<Result<_, _>>()?;
        let status = head.first().and_then(|it| it.split(' ').nth(1)?.parse().ok());
        Ok((
            status.with_context(|| {
                format!("no response to {request}\n{}", self.process.recent_output())
            })?,
            reader,
        ))
    }

    /// Like [`Self::open`], with the whole body.
    ///
    /// # Errors
    /// If there is no response in time.
    pub fn send(&self, request: &str, headers: &[&str], body: &str) -> Result<(u16, String)> {
        let (status, reader) = self.open(request, headers, body)?;
        Ok((status, std::io::read_to_string(reader)?))
    }

    /// Returns the command for a browser test. It administers the cluster at `bootstrap`.
    ///
    /// # Errors
    /// If its packages cannot be installed.
    pub fn browser_test(&self, script: &str, bootstrap: &str) -> Result<Command> {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/browser");
        let dir = cache::build_cached("browser", &source, |dir| {
            cache::run(
                Command::new("npm")
                    .args(["ci", "--no-audit", "--no-fund", "--loglevel=error"])
                    .current_dir(dir),
            )
            .map(drop)
        })?;
        let mut node = Command::new("node");
        node.arg(dir.join(script)).env("CONSOLE_URL", format!("http://{}", self.address));
        node.env("ADMIN_BOOTSTRAP", bootstrap).env("KLAMM_BIN", klamm_binary()?);
        Ok(node)
    }
}

/// Reads the next server-sent event: its name, id and data. Returns `None` if the stream ends before
/// the event does.
pub fn next_event(stream: &mut impl BufRead) -> Option<[String; 3]> {
    let mut event = [String::new(), String::new(), String::new()];
    for line in stream.lines().map_while(Result::ok) {
        let Some((name, value)) = line.split_once(": ") else {
            return line.is_empty().then_some(event);
        };
        if let Some(index) = ["event", "id", "data"].iter().position(|it| *it == name) {
            event[index] = value.to_owned();
        }
    }
    None
}
