//! Sends single requests to one broker on a new connection, for queries that a client library would
//! answer from its cache.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result};
use wire::{Request, frame};

/// Sends a request with the newest version of its API.
///
/// # Errors
/// If no response arrives within `timeout`, or it cannot be decoded.
pub fn send_request<R: Request>(
    address: SocketAddr,
    request: &R,
    timeout: Duration,
) -> Result<R::Response> {
    send_with_version(address, request, *R::API_KEY.versions().end(), timeout)
}

/// Like [`send_request`], with the given version.
///
/// # Errors
/// As [`send_request`].
pub fn send_with_version<R: Request>(
    address: SocketAddr,
    request: &R,
    version: i16,
    timeout: Duration,
) -> Result<R::Response> {
    let response =
        exchange(address, &frame::request(request, version, 1, None)?.into_bytes(), timeout)?;
    Ok(frame::decode_response(response, version)?.1)
}

/// Sends an encoded request on a new connection, and returns the response without its length.
///
/// # Errors
/// If there is no response within `timeout`.
pub fn exchange(address: SocketAddr, request: &[u8], timeout: Duration) -> Result<bytes::Bytes> {
    let mut connection = TcpStream::connect_timeout(&address, timeout)?;
    connection.set_read_timeout(Some(timeout))?;
    connection.write_all(request)?;
    let mut length = [0; frame::LENGTH_BYTES];
    connection.read_exact(&mut length)?;
    let mut response = vec![0; usize::try_from(i32::from_be_bytes(length))?];
    connection.read_exact(&mut response)?;
    Ok(response.into())
}

/// Returns the body of an HTTP GET response.
///
/// # Errors
/// If the request does not succeed within `timeout`.
pub fn get(address: SocketAddr, path: &str, timeout: Duration) -> Result<String> {
    let response = block_on_with_timeout(timeout, async {
        client::http::get(tokio::net::TcpStream::connect(address).await?, "broker", path).await
    })?;
    anyhow::ensure!(response.status() == 200, "{path}: {}", response.status());
    Ok(response.into_body())
}

/// Sends a JSON body, unless it is null, and returns the JSON response.
///
/// # Errors
/// If the request does not succeed within `timeout`.
pub fn send_json(
    address: SocketAddr,
    method: &str,
    path: &str,
    body: &serde_json::Value,
    timeout: Duration,
) -> Result<serde_json::Value> {
    let request = client::http::Request::builder()
        .method(method)
        .uri(path)
        .header("host", "broker")
        .header("content-type", "application/json")
        .body(if body.is_null() { String::new() } else { body.to_string() })?;
    let response = block_on_with_timeout(timeout, async {
        client::http::send(tokio::net::TcpStream::connect(address).await?, request).await
    })?;
    anyhow::ensure!(response.status() == 200, "{method} {path}: {}", response.body());
    Ok(serde_json::from_str(response.body())?)
}

/// Blocks until `request` completes, for at most `timeout`.
pub(crate) fn block_on_with_timeout<T>(
    timeout: Duration,
    request: impl Future<Output = std::io::Result<T>>,
) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let response = runtime.block_on(async { tokio::time::timeout(timeout, request).await });
    Ok(response.with_context(|| format!("no response within {timeout:?}"))??)
}
