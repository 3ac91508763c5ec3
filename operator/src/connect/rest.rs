//! A client for the REST API of Kafka Connect. No list in that API is paged.

use std::time::Duration;

use client::http::Request;
use serde_json::Value;
use world::World;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Validation may connect to a database, and a change waits for a rebalance.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a request failed. A message may contain confidential values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RestError {
    /// No worker responded.
    Unreachable(String),
    /// The workers are rebalancing, or have not seen a new connector yet (409).
    Rebalancing,
    /// The connector does not exist (404).
    NotFound,
    /// The request is invalid (400).
    Invalid(String),
    /// Any other status.
    Failed(String),
}

/// The ready workers of one Connect. Any of them forwards a request to the one that must handle it.
#[derive(Clone, Copy)]
pub(crate) struct Rest<'a> {
    pub(crate) world: &'a World,
    pub(crate) workers: &'a [(String, u16)],
}

impl Rest<'_> {
    pub(crate) async fn get(&self, path: &str) -> Result<Value, RestError> {
        self.send("GET", path, &Value::Null).await
    }

    /// Sends the request to the first worker that accepts the connection. A read also moves on if that
    /// worker does not respond.
    pub(crate) async fn send(
        &self,
        method: &str,
        path: &str,
        body: &Value,
    ) -> Result<Value, RestError> {
        let (is_read, mut cause) = (method == "GET", "no worker is ready".to_owned());
        for (host, port) in self.workers {
            let response =
                match self.within(CONNECT_TIMEOUT, self.world.net.connect(host, *port)).await {
                    Ok(stream) => {
                        let request = Request::builder()
                            .method(method)
                            .uri(path)
                            .header("host", "localhost")
                            .header("content-type", "application/json")
                            .body(if body.is_null() { String::new() } else { body.to_string() })
                            .map_err(|error| RestError::Invalid(error.to_string()))?;
                        let timeout = if is_read { READ_TIMEOUT } else { WRITE_TIMEOUT };
                        self.within(timeout, Box::pin(client::http::send(stream, request)))
                            .await
                            .map_err(|error| (error, true))
                    }
                    Err(error) => Err((error, false)),
                };
            match response {
                Ok(response) => return decode(response.status().as_u16(), response.body()),
                Err((error, was_sent)) => {
                    cause = format!("worker {host}:{port}: {error}");
                    if was_sent && !is_read {
                        break;
                    }
                }
            }
        }
        Err(RestError::Unreachable(cause))
    }

    async fn within<T>(
        &self,
        timeout: Duration,
        step: impl Future<Output = std::io::Result<T>>,
    ) -> Result<T, String> {
        tokio::select! {
            biased;
            result = step => result.map_err(|error| error.to_string()),
            () = self.world.clock.sleep(timeout) => Err(format!("no response within {} s", timeout.as_secs())),
        }
    }
}

fn decode(status: u16, body: &str) -> Result<Value, RestError> {
    let body: Value = serde_json::from_str(body).unwrap_or_default();
    let message =
        || body["message"].as_str().map_or_else(|| format!("HTTP status {status}"), str::to_owned);
    match status {
        200..300 => Ok(body),
        400 => Err(RestError::Invalid(message())),
        // While a worker starts, its server answers every path with an HTML page.
        404 if body.is_null() => Err(RestError::Unreachable("a worker is starting".to_owned())),
        404 => Err(RestError::NotFound),
        409 => Err(RestError::Rebalancing),
        // A worker that forwards a request turns the leader's 409 into a 500.
        500 if message().contains("rebalance is expected") => Err(RestError::Rebalancing),
        _ => Err(RestError::Failed(message())),
    }
}
