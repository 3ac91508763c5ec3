//! A `klamm broker` process, observed from outside through its log, memory use and counters.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use wire::create_topics::request::CreatableTopic;
use wire::{ApiKey, CreateTopicsRequest, Request, Str, Uuid};

use crate::process::{Process, memory_bytes};
use crate::requests::{get, send_request};
use crate::server::klamm_binary;

/// The timeout for requests and shutdown.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running broker. Killed when dropped.
pub struct Broker {
    process: Process<()>,
    launched: launch::Broker,
    _dir: TempDir,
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
        let launched = launch::Broker::new(klamm_binary()?, &dir.path().join("data"))?;
        let advertised = advertised.unwrap_or(launched.address().port());
        let launched = launched
            .with([format!("advertised.listeners=PLAINTEXT://127.0.0.1:{advertised}")])
            .with(settings)
            // At the default level, the log would have a line for each closed connection.
            .log_level("warn,audit=info");
        Ok(Self { process: launched.start()?, launched, _dir: dir })
    }

    /// Returns the port for clients.
    pub fn port(&self) -> u16 {
        self.launched.address().port()
    }

    /// Sends a request with the newest version of its API, on a new connection.
    ///
    /// # Errors
    /// If there is no valid response.
    pub fn send<R: Request>(&self, request: &R) -> Result<R::Response> {
        send_request(self.launched.address(), request, TIMEOUT)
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
        self.process.is_running()
    }

    /// Returns the broker's complete log.
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Returns a memory field of `/proc/PID/status` in bytes, such as `VmRSS` (current) or `VmHWM`
    /// (peak).
    ///
    /// # Errors
    /// If the field cannot be read.
    pub fn memory_bytes(&self, field: &str) -> Result<u64> {
        memory_bytes(self.process.id(), field)
    }

    /// Returns the number of open file descriptors.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub fn descriptors(&self) -> Result<usize> {
        Ok(fs::read_dir(format!("/proc/{}/fd", self.process.id()))?.count())
    }

    /// Returns the request counters of each API.
    ///
    /// # Errors
    /// If `/metrics` is unavailable or has an unexpected format.
    pub fn request_counts(&self) -> Result<BTreeMap<ApiKey, RequestCounts>> {
        let text = get(self.launched.http(), "/metrics", TIMEOUT)?;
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
        self.process.terminate()?;
        let status = self.process.wait(TIMEOUT)?;
        ensure!(status.success(), "the broker ended with {status}\n{}", self.log());
        Ok(())
    }
}
