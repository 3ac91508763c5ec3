//! A blocking Kafka connection that sends and receives frames.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use wire::{Request, frame};

/// A larger response is treated as an error.
const FRAME_BYTES_MAX: usize = 128 << 20;

trait Transport: Read + Write + Send {}

impl<T: Read + Write + Send> Transport for T {}

pub(crate) struct Connection {
    reader: BufReader<Box<dyn Transport>>,
    writer: TcpStream,
    correlation_id: i32,
}

impl Connection {
    pub(crate) fn open(broker: &str) -> Result<Self> {
        let writer = TcpStream::connect(broker).with_context(|| format!("connect to {broker}"))?;
        writer.set_nodelay(true)?;
        Self::from_stream(writer)
    }

    /// Wraps an open TCP stream.
    pub(crate) fn from_stream(writer: TcpStream) -> Result<Self> {
        Ok(Self::with_transport(Box::new(writer.try_clone()?), writer))
    }

    /// Takes a TLS connection, which cannot be [split](Self::split).
    pub(crate) fn from_tls_stream(
        stream: rustls::StreamOwned<rustls::ClientConnection, TcpStream>,
    ) -> Result<Self> {
        let socket = stream.sock.try_clone()?;
        Ok(Self::with_transport(Box::new(stream), socket))
    }

    fn with_transport(transport: Box<dyn Transport>, writer: TcpStream) -> Self {
        Self { reader: BufReader::with_capacity(256 << 10, transport), writer, correlation_id: 0 }
    }

    /// Splits the connection into a receiving and a sending half, for use on separate threads.
    pub(crate) fn split(self) -> (Self, TcpStream) {
        let sender = self.writer.try_clone().expect("a socket can be cloned");
        (self, sender)
    }

    /// Sends a request and waits for its response.
    pub(crate) fn call<R: Request>(&mut self, request: &R, version: i16) -> Result<R::Response> {
        self.correlation_id += 1;
        let frame = frame::request(request, version, self.correlation_id, None)?;
        self.reader.get_mut().write_all(&frame.into_bytes())?;
        let bytes = self.receive()?;
        let (correlation_id, response) = frame::decode_response::<R::Response>(bytes, version)?;
        ensure!(correlation_id == self.correlation_id, "the response has the wrong correlation id");
        Ok(response)
    }

    /// Sends an encoded frame.
    pub(crate) fn send(&mut self, frame: &[u8]) -> Result<()> {
        Ok(self.reader.get_mut().write_all(frame)?)
    }

    /// Reads the next frame and returns it without the length prefix.
    pub(crate) fn receive(&mut self) -> Result<Bytes> {
        let mut length = [0; 4];
        self.reader.read_exact(&mut length)?;
        let length = usize::try_from(i32::from_be_bytes(length))?;
        ensure!(length <= FRAME_BYTES_MAX, "response too large: {length} bytes");
        let mut bytes = Vec::with_capacity(length);
        (&mut self.reader).take(length as u64).read_to_end(&mut bytes)?;
        ensure!(bytes.len() == length, "the connection ended within a response");
        Ok(Bytes::from(bytes))
    }
}
