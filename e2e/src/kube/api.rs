//! Access to the API server through a local socket, for requests so frequent that a kubectl process
//! for each would dominate the load.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::http::{self, Request};
use serde_json::Value;
use tempfile::TempDir;

use super::Environment;
use crate::process::{Process, wait_until};

/// The timeout for `kubectl proxy` to listen.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Longer than the API server's own request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// A long-running `kubectl proxy` to the API server.
pub struct Api {
    socket: PathBuf,
    _proxy: Process,
    _dir: TempDir,
}

impl Api {
    /// Starts the proxy with kubectl's credentials.
    ///
    /// # Errors
    /// If `kubectl proxy` does not listen in time.
    pub fn open(env: &Environment) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let socket = dir.path().join("api");
        let mut proxy = env.command("kubectl");
        proxy.arg("proxy").arg("--unix-socket").arg(&socket);
        let proxy = Process::start("kubectl proxy", &mut proxy, |_| None)?;
        let is_listening = || Ok(UnixStream::connect(&socket).is_ok().then_some(()));
        wait_until("kubectl proxy listens", START_TIMEOUT, is_listening)
            .with_context(|| proxy.recent_output())?;
        Ok(Self { socket, _proxy: proxy, _dir: dir })
    }

    /// Returns the JSON at `path`.
    ///
    /// # Errors
    /// If the request fails.
    pub fn get(&self, path: &str) -> Result<Value> {
        serde_json::from_str(&self.get_text(path)?).with_context(|| format!("GET {path}"))
    }

    /// Returns the text at `path`.
    ///
    /// # Errors
    /// If the request fails.
    pub fn get_text(&self, path: &str) -> Result<String> {
        self.send("GET", path, "")
    }

    /// Creates a YAML object in the collection at `path`.
    ///
    /// # Errors
    /// If the request fails.
    pub fn create(&self, path: &str, object: &str) -> Result<()> {
        self.send("POST", path, object).map(drop)
    }

    /// Deletes the object at `path`.
    ///
    /// # Errors
    /// If the request fails.
    pub fn delete(&self, path: &str) -> Result<()> {
        self.send("DELETE", path, "").map(drop)
    }

    /// Sends one request on a new connection.
    fn send(&self, method: &str, path: &str, body: &str) -> Result<String> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "localhost")
            .header("content-type", "application/yaml")
            .body(body.to_owned())?;
        let response = crate::requests::block_on_with_timeout(REQUEST_TIMEOUT, async {
            http::send(tokio::net::UnixStream::connect(&self.socket).await?, request).await
        })?;
        let (status, body) = (response.status(), response.body());
        ensure!(status.is_success(), "{method} {path}: {status}: {body}");
        Ok(response.into_body())
    }
}
