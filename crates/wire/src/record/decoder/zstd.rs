//! Decodes zstd frames with a reused context.

use std::io;

use ::zstd::zstd_safe::{DCtx, DParameter, ErrorCode, InBuffer, OutBuffer, get_error_name};

use super::require;
use super::reuse::{self, Window};

/// The window of zstd's highest level, which is also the Java client's limit.
const WINDOW_LOG_MAX: u32 = 27;
/// The flag in a frame's header that replaces the window size field.
const SINGLE_SEGMENT: u8 = 1 << 5;

/// Decodes one or more frames.
pub(super) struct StreamDecoder<'a> {
    rest: &'a [u8],
    /// `None` after the last frame.
    context: Option<DCtx<'static>>,
    /// The window of the first frame, until a second one starts.
    reusable_for: Option<Window>,
}

impl<'a> StreamDecoder<'a> {
    pub(super) fn new(payload: &'a [u8]) -> io::Result<Self> {
        let window = match *payload {
            [_, _, _, _, flags, window, ..] if flags & SINGLE_SEGMENT == 0 => Some(window),
            _ => None,
        };
        let context = match reuse::take_context(window) {
            Some(context) => context,
            None => {
                let mut context = DCtx::try_create().ok_or(io::ErrorKind::OutOfMemory)?;
                context
                    .set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX))
                    .map_err(to_error)?;
                context
            }
        };
        Ok(Self { rest: payload, context: Some(context), reusable_for: Some(window) })
    }

    /// Decodes the next bytes into `output`. Returns their number, or 0 after the last frame.
    pub(super) fn step(&mut self, output: &mut [u8]) -> io::Result<usize> {
        while let Some(context) = &mut self.context {
            let (mut input, mut output) = (InBuffer::around(self.rest), OutBuffer::around(output));
            let is_frame_complete =
                context.decompress_stream(&mut output, &mut input).map_err(to_error)? == 0;
            self.rest = &self.rest[input.pos()..];
            if is_frame_complete {
                let window = self.reusable_for.take();
                let finished = self.context.take_if(|_| self.rest.is_empty());
                if let Some((window, context)) = window.zip(finished) {
                    reuse::keep_context(window, context);
                }
            }
            if output.pos() > 0 {
                return Ok(output.pos());
            }
            require(is_frame_complete || !self.rest.is_empty(), "incomplete frame")?;
        }
        Ok(0)
    }
}

fn to_error(code: ErrorCode) -> io::Error {
    io::Error::other(get_error_name(code))
}
