//! The API server over a socket of this machine: for requests so many that a kubectl for each would be most of the load.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::http::{self, Request};
use serde_json::Value;
use tempfile::TempDir;

use super::Environment;
use crate::process::{Process, wait_until};

/// How long `kubectl proxy` may take to listen.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Longer than the API server's own request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// A way to the API server that lasts.
pub struct Api {
    socket: PathBuf,
    _proxy: Process,
    _dir: TempDir,
}

impl Api {
    /// Opens it, with kubectl's rights.
    ///
    /// # Errors
    /// When `kubectl proxy` does not listen.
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

    /// What is at `path`.
    ///
    /// # Errors
    /// When it is refused.
    pub fn get(&self, path: &str) -> Result<Value> {
        serde_json::from_str(&self.get_text(path)?).with_context(|| format!("GET {path}"))
    }

    /// The same, without parsing it.
    ///
    /// # Errors
    /// When it is refused.
    pub fn get_text(&self, path: &str) -> Result<String> {
        self.send("GET", path, "")
    }

    /// Creates an object, YAML, among those at `path`.
    ///
    /// # Errors
    /// When it is refused.
    pub fn create(&self, path: &str, object: &str) -> Result<()> {
        self.send("POST", path, object).map(drop)
    }

    /// Deletes the object at `path`.
    ///
    /// # Errors
    /// When it is refused.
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
