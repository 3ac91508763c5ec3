//! Splits a byte stream into request frames, and allocates memory only for frames that the memory
//! budget has admitted.
//!
//! Bytes are read into a scratch buffer that all connections of a shard share, so an idle
//! connection holds no buffer. A frame that arrives in one read is copied out of it once. The rest
//! of a large frame is read directly into its own buffer.

use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, BytesMut};
use tokio::io::{AsyncReadExt, ReadBuf};
use world::Stream;
use world::clock::LocalFuture;

use super::FrameBuffers;
use crate::memory::{MemoryPermit, MemoryPool};

/// A request, without its length prefix.
pub(crate) struct Frame {
    /// The API key, which has not been validated.
    pub api: i16,
    /// The header and body.
    pub bytes: BytesMut,
    /// The frame's share of the memory budget.
    pub permit: MemoryPermit,
}

/// Returns the maximum frame size in bytes for an API key.
pub(crate) type FrameBytesMax = Rc<dyn Fn(i16) -> usize>;

/// The size of the smallest request: API key, API version and correlation ID.
const FRAME_BYTES_MIN: usize = 8;

/// The reason why no more frames can be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    #[error(
        "request size {found} is outside the allowed range of {FRAME_BYTES_MIN} to {max} bytes"
    )]
    Size { found: i32, max: usize },
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Reads the frames of one connection.
pub(crate) struct FrameReader {
    request_memory: MemoryPool,
    bytes_max: FrameBytesMax,
    /// Bytes that have not been split off yet: a partial frame, or more frames than may run at
    /// once.
    received: BytesMut,
    state: State,
}

enum State {
    /// Waiting for the length prefix of the next frame.
    Length,
    /// The length and API key are known, and the frame is waiting for a memory permit.
    Admission { len: usize, api: i16, acquiring: LocalFuture<MemoryPermit> },
    /// The body is being read into a buffer of the frame's size.
    Body { len: usize, frame: Frame },
}

impl FrameReader {
    /// Creates a reader. `received` holds bytes that were read from the stream earlier.
    pub(crate) fn new(
        request_memory: MemoryPool,
        bytes_max: FrameBytesMax,
        received: BytesMut,
    ) -> Self {
        Self { request_memory, bytes_max, received, state: State::Length }
    }

    /// Re-encodes the `unstarted` frames and everything read after them as the original stream
    /// bytes.
    pub(crate) fn into_buffered(self, unstarted: impl IntoIterator<Item = Frame>) -> BytesMut {
        let partial = match self.state {
            State::Body { len, frame } => Some((len, frame)),
            State::Length | State::Admission { .. } => None,
        };
        let mut bytes = BytesMut::new();
        for (len, frame) in unstarted.into_iter().map(|it| (it.bytes.len(), it)).chain(partial) {
            bytes.put_u32(u32::try_from(len).expect("it was read from four bytes"));
            bytes.extend_from_slice(&frame.bytes);
        }
        bytes.extend_from_slice(&self.received);
        bytes
    }

    /// Whether a frame is incomplete and waiting for the client.
    pub(crate) fn has_partial_frame(&self) -> bool {
        match &self.state {
            State::Length => !self.received.is_empty(),
            State::Admission { .. } => false,
            State::Body { .. } => true,
        }
    }

    /// Whether the next frame has to wait, because this connection's Produce requests already hold `bytes`.
    pub(crate) fn exceeds_produce_share(&self, bytes: usize) -> bool {
        matches!(self.state, State::Length) && self.request_memory.exceeds_produce_share(bytes)
    }

    /// Returns the API key of the current frame, once it has a memory permit.
    pub(crate) fn api(&self) -> Option<i16> {
        match &self.state {
            State::Length | State::Admission { .. } => None,
            State::Body { frame, .. } => Some(frame.api),
        }
    }

    /// Returns the number of bytes received for the current frame.
    pub(crate) fn received_bytes(&self) -> usize {
        match &self.state {
            State::Length | State::Admission { .. } => self.received.len(),
            State::Body { frame, .. } => frame.bytes.len(),
        }
    }

    /// Polls for the next frame. Returns `None` if the client closed the connection between frames.
    pub(crate) fn poll_next(
        &mut self,
        stream: &mut dyn Stream,
        buffers: &mut FrameBuffers,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Option<Frame>, FrameError>> {
        loop {
            match &mut self.state {
                State::Length => {
                    if let Some(frame) = self.split_frame(buffers)? {
                        return Poll::Ready(Ok(Some(frame)));
                    }
                    if !matches!(self.state, State::Length) {
                        continue;
                    }
                    let mut buffer = ReadBuf::new(&mut buffers.scratch);
                    ready!(Pin::new(&mut *stream).poll_read(cx, &mut buffer))?;
                    let new_bytes = buffer.filled();
                    if new_bytes.is_empty() {
                        return Poll::Ready(self.on_eof());
                    }
                    self.received.extend_from_slice(new_bytes);
                }
                State::Admission { len, api, acquiring } => {
                    let permit = ready!(acquiring.as_mut().poll(cx));
                    let (len, api) = (*len, *api);
                    self.state = self.start_body(buffers.take(len), len, api, permit);
                }
                State::Body { len, frame } if frame.bytes.len() < *len => {
                    let missing = *len - frame.bytes.len();
                    let mut rest = (&mut frame.bytes).limit(missing);
                    let read = ready!(pin!(stream.read_buf(&mut rest)).poll(cx))?;
                    if read == 0 {
                        return Poll::Ready(Err(FrameError::Io(
                            io::ErrorKind::UnexpectedEof.into(),
                        )));
                    }
                }
                State::Body { .. } => {
                    let State::Body { frame, .. } =
                        std::mem::replace(&mut self.state, State::Length)
                    else {
                        unreachable!("matched above");
                    };
                    return Poll::Ready(Ok(Some(frame)));
                }
            }
        }
    }

    /// Splits a complete frame off the received bytes, or moves to the state that waits for it.
    fn split_frame(&mut self, buffers: &mut FrameBuffers) -> Result<Option<Frame>, FrameError> {
        let Some((prefix, rest)) = self.received.split_first_chunk::<4>() else { return Ok(None) };
        let size = i32::from_be_bytes(*prefix);
        let len = usize::try_from(size).unwrap_or(0);
        let api = rest.first_chunk().map(|api| i16::from_be_bytes(*api));
        let max = api.map_or(i32::MAX as usize, |api| (self.bytes_max)(api));
        if !(FRAME_BYTES_MIN..=max).contains(&len) {
            return Err(FrameError::Size { found: size, max });
        }
        let Some(api) = api else { return Ok(None) };
        let is_complete = rest.len() >= len;
        match self.request_memory.try_acquire(api, len) {
            Some(permit) if is_complete => {
                let _prefix = self.received.split_to(4);
                let bytes = self.received.split_to(len);
                if self.received.is_empty() {
                    self.received = BytesMut::new();
                }
                Ok(Some(Frame { api, bytes, permit }))
            }
            Some(permit) => {
                self.state = self.start_body(buffers.take(len), len, api, permit);
                Ok(None)
            }
            None => {
                let acquiring = Box::pin(self.request_memory.clone().acquire(api, len));
                self.state = State::Admission { len, api, acquiring };
                Ok(None)
            }
        }
    }

    /// Moves the received part of a frame's body into its own buffer.
    fn start_body(
        &mut self,
        mut bytes: BytesMut,
        len: usize,
        api: i16,
        permit: MemoryPermit,
    ) -> State {
        let available = len.min(self.received.len() - 4);
        bytes.extend_from_slice(&self.received[4..4 + available]);
        let rest = self.received.split_off(4 + available);
        self.received = rest;
        if self.received.is_empty() {
            self.received = BytesMut::new();
        }
        State::Body { len, frame: Frame { api, bytes, permit } }
    }

    fn on_eof(&self) -> Result<Option<Frame>, FrameError> {
        if self.received.is_empty() {
            Ok(None)
        } else {
            Err(FrameError::Io(io::ErrorKind::UnexpectedEof.into()))
        }
    }
}
