//! The API server over a socket of this machine: for requests so many that a kubectl for each would be most of the load.

use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use client::http::{self, Request};
use serde_json::Value;
use tempfile::TempDir;

use super::Site;
use crate::process::{Process, until};

/// How long `kubectl proxy` may take to listen.
const LISTENS: Duration = Duration::from_secs(20);

/// Longer than the API server's own request timeout.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// A way to the API server that lasts.
pub struct Api {
    socket: PathBuf,
    _proxy: Process,
    _folder: TempDir,
}

impl Api {
    /// Opens it, with kubectl's rights.
    ///
    /// # Errors
    /// When `kubectl proxy` does not listen.
    pub fn open(site: &Site) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let socket = folder.path().join("api");
        let mut proxy = site.command("kubectl");
        proxy.arg("proxy").arg("--unix-socket").arg(&socket);
        let proxy = Process::start("kubectl proxy", &mut proxy, |_| None)?;
        let listens = || Ok(UnixStream::connect(&socket).is_ok().then_some(()));
        until("kubectl proxy listens", LISTENS, listens).with_context(|| proxy.notes())?;
        Ok(Self { socket, _proxy: proxy, _folder: folder })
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
        self.ask("GET", path, "")
    }

    /// Creates an object, YAML, among those at `path`.
    ///
    /// # Errors
    /// When it is refused.
    pub fn create(&self, path: &str, object: &str) -> Result<()> {
        self.ask("POST", path, object).map(drop)
    }

    /// Deletes the object at `path`.
    ///
    /// # Errors
    /// When it is refused.
    pub fn delete(&self, path: &str) -> Result<()> {
        self.ask("DELETE", path, "").map(drop)
    }

    /// Sends one request on a new connection.
    fn ask(&self, method: &str, path: &str, body: &str) -> Result<String> {
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "localhost")
            .header("content-type", "application/yaml")
            .body(body.to_owned())?;
        let response = crate::ask::within(REQUEST_TIMEOUT, async {
            http::send(tokio::net::UnixStream::connect(&self.socket).await?, request).await
        })?;
        let (status, body) = (response.status(), response.body());
        ensure!(status.is_success(), "{method} {path}: {status}: {body}");
        Ok(response.into_body())
    }
}
