//! A `klamm broker` process, observed from outside through its log, memory use and counters.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use wire::create_topics::request::CreatableTopic;
use wire::{ApiKey, CreateTopicsRequest, Request, Str, Uuid};

use crate::launch;
use crate::process::{memory_bytes, wait_until};
use crate::requests::{get, send_request};
use crate::server::{free_port, klamm_binary};

/// The timeout for startup and shutdown.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running broker. Killed when dropped.
pub struct Broker {
    dir: TempDir,
    child: Child,
    port: u16,
    http: u16,
}

/// The broker's request counters for one API.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestCounts {
    /// Requests whose header was decoded.
    pub headers: u64,
    /// Requests whose body was decoded completely.
    pub bodies: u64,
}

impl Broker {
    /// Starts a broker that advertises the port `advertised`, or else its own.
    ///
    /// # Errors
    /// If the broker is not ready in time.
    pub fn start(advertised: Option<u16>, settings: &[&str]) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("klamm-e2e-").tempdir()?;
        let (port, http) = (free_port()?, free_port()?);
        let log = File::create(dir.path().join("broker.log"))?;
        let address = |port: u16| format!("127.0.0.1:{port}");
        let base_settings = [
            format!("log.dirs={}", dir.path().join("data").display()),
            format!("listeners=PLAINTEXT://{}", address(port)),
            format!("advertised.listeners=PLAINTEXT://{}", address(advertised.unwrap_or(port))),
            format!("klamm.http.listener={}", address(http)),
        ];
        let mut command = launch::broker(
            klamm_binary()?,
            base_settings.iter().map(String::as_str).chain(settings.iter().copied()),
        );
        // At the default level, the log would have a line for each closed connection.
        command.env("KLAMM_LOG", "warn,audit=info");
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child = command.spawn().with_context(|| format!("running {command:?}"))?;
        let mut broker = Self { dir, child, port, http };
        let ready = wait_until("the broker is ready", TIMEOUT, || {
            ensure!(broker.is_running()?, "the broker exited during startup");
            Ok(broker.get("/readyz").is_ok_and(|output| output == "ready\n").then_some(()))
        });
        ready.with_context(|| broker.log().unwrap_or_default())?;
        Ok(broker)
    }

    /// Returns the port for clients.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Sends a request with the newest version of its API, on a new connection.
    ///
    /// # Errors
    /// If there is no valid response.
    pub fn send<R: Request>(&self, request: &R) -> Result<R::Response> {
        send_request(([127, 0, 0, 1], self.port).into(), request, TIMEOUT)
    }

    /// Creates a topic and returns its ID.
    ///
    /// # Errors
    /// If the request is rejected.
    pub fn create_topic(&self, name: &str, partitions: i32) -> Result<Uuid> {
        let topic = CreatableTopic {
            name: Str::from(name),
            num_partitions: partitions,
            replication_factor: -1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let mut response = self.send(&request)?;
        let created = response.topics.pop().context("no topic in the response")?;
        ensure!(created.error_code == 0, "{name}: {:?}", created.error_message);
        Ok(created.topic_id)
    }

    /// Whether the process is still running.
    ///
    /// # Errors
    /// If its status cannot be read.
    pub fn is_running(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    /// Returns the broker's complete log.
    ///
    /// # Errors
    /// If the log cannot be read.
    pub fn log(&self) -> Result<String> {
        Ok(fs::read_to_string(self.dir.path().join("broker.log"))?)
    }

    /// Returns a memory field of `/proc/PID/status` in bytes, such as `VmRSS` (current) or `VmHWM`
    /// (peak).
    ///
    /// # Errors
    /// If the field cannot be read.
    pub fn memory_bytes(&self, field: &str) -> Result<u64> {
        memory_bytes(self.child.id(), field)
    }

    /// Returns the number of open file descriptors.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub fn descriptors(&self) -> Result<usize> {
        Ok(fs::read_dir(format!("/proc/{}/fd", self.child.id()))?.count())
    }

    /// Returns the request counters of each API.
    ///
    /// # Errors
    /// If `/metrics` is unavailable or has an unexpected format.
    pub fn request_counts(&self) -> Result<BTreeMap<ApiKey, RequestCounts>> {
        let text = self.get("/metrics")?;
        let mut counts: BTreeMap<ApiKey, RequestCounts> = BTreeMap::new();
        // The error counters follow the request counters, which include them.
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let Some((name, rest)) = line.split_once("{api=\"") else { continue };
            let (api, rest) = rest.split_once('"').with_context(|| line.to_owned())?;
            let (labels, value) = rest.split_once("} ").with_context(|| line.to_owned())?;
            let key = ApiKey::ALL.iter().find(|key| key.name() == api);
            let entry = counts.entry(*key.with_context(|| line.to_owned())?).or_default();
            match (name, labels) {
                ("klamm_requests_total", _) => {
                    entry.headers = value.parse()?;
                    entry.bodies = entry.headers;
                }
                ("klamm_request_errors_total", ",class=\"unreadable\"") => {
                    entry.bodies = entry.headers.saturating_sub(value.parse()?);
                }
                _ => {}
            }
        }
        ensure!(!counts.is_empty(), "no requests are counted in\n{text}");
        Ok(counts)
    }

    /// Sends SIGTERM and waits for the broker to exit.
    ///
    /// # Errors
    /// If it does not exit cleanly in time.
    pub fn stop(mut self) -> Result<()> {
        let kill_status = Command::new("sh")
            .args(["-c", r#"kill "$@""#, "sh"])
            .arg(self.child.id().to_string())
            .status()?;
        ensure!(kill_status.success(), "cannot signal the broker");
        let status = wait_until("the broker stops", TIMEOUT, || Ok(self.child.try_wait()?))?;
        ensure!(status.success(), "the broker ended with {status}\n{}", self.log()?);
        Ok(())
    }

    /// Fetches a path from the HTTP port.
    fn get(&self, path: &str) -> Result<String> {
        get(([127, 0, 0, 1], self.http).into(), path, TIMEOUT)
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        // Errors are harmless: the process may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
