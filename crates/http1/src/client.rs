//! Sends HTTP requests over a stream that the caller has opened, such as to a broker's metrics
//! port.

use std::io;
use std::pin::pin;

use http_body_util::{BodyExt, Limited};
use hyper::client::conn::http1;
use hyper::header::HOST;
pub use hyper::{Request, Response, Uri, header};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// The largest response body that is read by default.
const BODY_BYTES_MAX: usize = 64 << 20;

/// Sends a GET request for `path`.
///
/// # Errors
/// The errors of [`send`].
pub async fn get(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    host: &str,
    path: &str,
) -> io::Result<Response<String>> {
    let request = Request::get(path).header(HOST, host).body(String::new());
    send(stream, request.map_err(io::Error::other)?).await
}

/// Sends `request` and reads the response as text, regardless of its status. The caller must apply
/// a timeout.
///
/// # Errors
/// If the response is not HTTP, is truncated, or has a body of more than 64 MiB.
pub async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<String>,
) -> io::Result<Response<String>> {
    Connection::open(stream).await?.send(request).await
}

/// An HTTP/1.1 connection for one request at a time.
pub struct Connection<S: AsyncRead + AsyncWrite> {
    sender: http1::SendRequest<String>,
    /// `None` once the connection has ended.
    driver: Option<http1::Connection<TokioIo<S>, String>>,
    is_used: bool,
    body_bytes_max: usize,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Starts HTTP on `stream`.
    pub async fn open(stream: S) -> io::Result<Self> {
        let (sender, driver) =
            http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        Ok(Self { sender, driver: Some(driver), is_used: false, body_bytes_max: BODY_BYTES_MAX })
    }

    /// Sets the size of the largest response body that is read.
    #[must_use]
    pub fn with_body_limit(self, body_bytes_max: usize) -> Self {
        Self { body_bytes_max, ..self }
    }

    /// As [`send`]. The connection must not be used after an error or a cancellation.
    pub async fn send(&mut self, request: Request<String>) -> io::Result<Response<String>> {
        let Self { sender, driver, is_used, body_bytes_max } = self;
        let mut running = driver.take().ok_or(io::ErrorKind::NotConnected)?;
        let mut exchange = pin!(async {
            if std::mem::replace(is_used, true) {
                sender.ready().await.map_err(io::Error::other)?;
            }
            let (head, body) =
                sender.send_request(request).await.map_err(io::Error::other)?.into_parts();
            let body =
                Limited::new(body, *body_bytes_max).collect().await.map_err(io::Error::other)?;
            Ok(Response::from_parts(head, String::from_utf8_lossy(&body.to_bytes()).into_owned()))
        });
        tokio::select! {
            biased;
            response = &mut exchange => {
                *driver = Some(running);
                response
            }
            // The exchange still yields the buffered response, or the connection's error.
            _ = &mut running => {
                drop(running);
                exchange.await
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    async fn get_with_response(bytes: &str) -> io::Result<String> {
        let (client, mut server) = tokio::io::duplex(1024);
        let serve = async move {
            server.read_u8().await.unwrap();
            server.write_all(bytes.as_bytes()).await.unwrap();
        };
        tokio::join!(get(client, "broker", "/"), serve).0.map(Response::into_body)
    }

    #[tokio::test]
    async fn only_complete_responses_are_returned() {
        let chunked = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n";
        assert_eq!(get_with_response(chunked).await.unwrap(), "ab");
        assert_eq!(
            get_with_response("HTTP/1.0 200 OK\r\n\r\na\r\n\r\n").await.unwrap(),
            "a\r\n\r\n"
        );
        for malformed in ["", "SSH-2.0", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nab"] {
            assert!(get_with_response(malformed).await.is_err(), "{malformed}");
        }
    }
}
