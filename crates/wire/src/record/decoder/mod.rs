//! Streaming decompression, and the framing rules that Kafka consumers enforce.
//!
//! Memory does not depend on the decompressed size. It is the codec's window: 32 KiB for gzip, one block for LZ4
//! (at most 4 MiB) and Snappy (at most 22 times its compressed size), and what a zstd frame declares (at most 128 MiB).

mod lz4;
mod reuse;
#[cfg(test)]
mod tests;
mod zstd;

use std::io::{self, BufRead, Read};
use std::ops::Range;

use flate2::bufread::GzDecoder;

use self::reuse::OutputBuffer;
use super::compress::{Codec, SNAPPY_MAGIC};

/// The output of one step of a streaming codec.
const STEP_BYTES: usize = 64 << 10;
/// A Snappy copy of three bytes expands to at most 64.
const SNAPPY_RATIO_MAX: usize = 22;

/// Reads the decompressed payload of a batch.
pub(super) struct Decoder<'a> {
    source: Source<'a>,
    output: OutputBuffer,
    unread: Range<usize>,
}

enum Source<'a> {
    None(&'a [u8]),
    Gzip {
        member: Box<GzDecoder<&'a [u8]>>,
        is_first: bool,
    },
    Snappy(Snappy<'a>),
    Lz4(lz4::FrameDecoder<'a>),
    /// A frame that [`check_framing`] rejects, which another program may have stored.
    OtherLz4(::lz4::Decoder<&'a [u8]>),
    Zstd(zstd::StreamDecoder<'a>),
}

impl<'a> Decoder<'a> {
    pub(super) fn new(codec: Codec, payload: &'a [u8]) -> io::Result<Self> {
        let source = match codec {
            Codec::None => Source::None(payload),
            Codec::Gzip => {
                Source::Gzip { member: Box::new(GzDecoder::new(payload)), is_first: true }
            }
            Codec::Snappy => Source::Snappy(Snappy::new(payload)?),
            Codec::Lz4 if lz4::check_frame(payload).is_ok() => {
                Source::Lz4(lz4::FrameDecoder::new(payload)?)
            }
            Codec::Lz4 => Source::OtherLz4(::lz4::Decoder::new(payload)?),
            Codec::Zstd => Source::Zstd(zstd::StreamDecoder::new(payload)?),
        };
        Ok(Self { source, output: OutputBuffer::take(), unread: 0..0 })
    }

    /// Whether more than one gzip member was read.
    pub(super) fn is_concatenated(&self) -> bool {
        matches!(self.source, Source::Gzip { is_first: false, .. })
    }
}

impl Source<'_> {
    /// Decompresses the next bytes to the start of `output`. Returns their number, or 0 at the end.
    fn step(&mut self, output: &mut OutputBuffer) -> io::Result<usize> {
        match self {
            Self::None(bytes) => bytes.read(output.first(STEP_BYTES)),
            Self::Gzip { member, is_first } => loop {
                let (read, rest) = (member.read(output.first(STEP_BYTES))?, *member.get_ref());
                if read > 0 || rest.is_empty() {
                    return Ok(read);
                }
                (**member, *is_first) = (GzDecoder::new(rest), false);
            },
            Self::Snappy(decoder) => decoder.step(output),
            Self::Lz4(decoder) => decoder.step(output),
            Self::OtherLz4(decoder) => decoder.read(output.first(STEP_BYTES)),
            Self::Zstd(decoder) => decoder.step(output.first(STEP_BYTES)),
        }
    }
}

impl BufRead for Decoder<'_> {
    #[inline]
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.unread.is_empty() {
            self.unread = 0..self.source.step(&mut self.output)?;
        }
        Ok(&self.output.bytes()[self.unread.clone()])
    }

    #[inline]
    fn consume(&mut self, count: usize) {
        self.unread.start += count;
    }
}

impl Read for Decoder<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}

/// One raw Snappy block, or the length-prefixed blocks of snappy-java's stream format.
struct Snappy<'a> {
    raw_block: Option<&'a [u8]>,
    stream: &'a [u8],
}

impl<'a> Snappy<'a> {
    fn new(payload: &'a [u8]) -> io::Result<Self> {
        Ok(match payload.strip_prefix(&SNAPPY_MAGIC) {
            // Two version numbers follow the magic.
            Some(stream) => {
                Self { raw_block: None, stream: stream.get(8..).ok_or_else(truncated)? }
            }
            None => Self { raw_block: Some(payload), stream: &[] },
        })
    }

    fn step(&mut self, output: &mut OutputBuffer) -> io::Result<usize> {
        loop {
            let block = match self.raw_block.take() {
                Some(block) => block,
                None if self.stream.is_empty() => return Ok(0),
                None => {
                    let length = u32::from_be_bytes(array(&mut self.stream)?) as usize;
                    self.stream.split_off(..length).ok_or_else(truncated)?
                }
            };
            let length = snap::raw::decompress_len(block)?;
            let is_possible = length <= block.len().saturating_mul(SNAPPY_RATIO_MAX);
            require(is_possible, "a block declares an impossible length")?;
            snap::raw::Decoder::new().decompress(block, output.first(length))?;
            if length > 0 {
                return Ok(length);
            }
        }
    }
}

/// Rejects framing that [`Decoder`] reads and the Java client does not.
pub(super) fn check_framing(codec: Codec, payload: &[u8]) -> io::Result<()> {
    match codec {
        Codec::None | Codec::Gzip | Codec::Zstd => Ok(()),
        Codec::Lz4 => lz4::check_frame(payload),
        Codec::Snappy => {
            let Some(mut stream) = payload.strip_prefix(&SNAPPY_MAGIC) else { return Ok(()) };
            require(i32::from_be_bytes(array(&mut stream)?) >= 1, "invalid stream version")
        }
    }
}

fn require(condition: bool, problem: &'static str) -> io::Result<()> {
    if condition { Ok(()) } else { Err(io::Error::other(problem)) }
}

fn array<const N: usize>(rest: &mut &[u8]) -> io::Result<[u8; N]> {
    let (first, remaining) = rest.split_first_chunk().ok_or_else(truncated)?;
    *rest = remaining;
    Ok(*first)
}

fn truncated() -> io::Error {
    io::Error::other("the stream is truncated")
}
