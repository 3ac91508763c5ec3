//! Streaming decompression, and the framing rules that Kafka consumers enforce.
//!
//! Memory does not depend on the decompressed size. It is the codec's window: 32 KiB for gzip, one block for LZ4
//! (at most 4 MiB) and Snappy (at most 22 times its compressed size), and what a zstd frame declares (at most 128 MiB).

use std::io::{self, Read};

use flate2::bufread::GzDecoder;

use super::compress::{Codec, SNAPPY_MAGIC};

/// The window of zstd's highest level, which is also the Java client's limit.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;
/// A Snappy copy of three bytes expands to at most 64.
const SNAPPY_RATIO_MAX: usize = 22;
const LZ4_MAGIC: u32 = 0x184d_2204;

/// Reads the decompressed payload of a batch.
pub(super) enum Decoder<'a> {
    None(&'a [u8]),
    Gzip { member: Box<GzDecoder<&'a [u8]>>, is_first: bool },
    Snappy(Snappy<'a>),
    Lz4(lz4::Decoder<&'a [u8]>),
    Zstd(zstd::stream::read::Decoder<'static, &'a [u8]>),
}

impl<'a> Decoder<'a> {
    pub(super) fn new(codec: Codec, payload: &'a [u8]) -> io::Result<Self> {
        Ok(match codec {
            Codec::None => Self::None(payload),
            Codec::Gzip => Self::Gzip { member: Box::new(GzDecoder::new(payload)), is_first: true },
            Codec::Snappy => Self::Snappy(Snappy::new(payload)?),
            Codec::Lz4 => Self::Lz4(lz4::Decoder::new(payload)?),
            Codec::Zstd => {
                let mut decoder = zstd::stream::read::Decoder::with_buffer(payload)?;
                decoder.window_log_max(ZSTD_WINDOW_LOG_MAX)?;
                Self::Zstd(decoder)
            }
        })
    }

    /// Whether more than one gzip member was read.
    pub(super) fn is_concatenated(&self) -> bool {
        matches!(self, Self::Gzip { is_first: false, .. })
    }
}

impl Read for Decoder<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::None(bytes) => bytes.read(buffer),
            Self::Gzip { member, is_first } => loop {
                let (read, rest) = (member.read(buffer)?, *member.get_ref());
                if read > 0 || buffer.is_empty() || rest.is_empty() {
                    return Ok(read);
                }
                (**member, *is_first) = (GzDecoder::new(rest), false);
            },
            Self::Snappy(decoder) => decoder.read(buffer),
            Self::Lz4(decoder) => decoder.read(buffer),
            Self::Zstd(decoder) => decoder.read(buffer),
        }
    }
}

/// One raw Snappy block, or the length-prefixed blocks of snappy-java's stream format.
pub(super) struct Snappy<'a> {
    rest: &'a [u8],
    block: io::Cursor<Vec<u8>>,
}

impl<'a> Snappy<'a> {
    fn new(payload: &'a [u8]) -> io::Result<Self> {
        let mut this = Self { rest: &[], block: io::Cursor::default() };
        match payload.strip_prefix(&SNAPPY_MAGIC) {
            // Two version numbers follow the magic.
            Some(stream) => this.rest = stream.get(8..).ok_or_else(truncated)?,
            None => this.decode(payload)?,
        }
        Ok(this)
    }

    fn decode(&mut self, block: &[u8]) -> io::Result<()> {
        let length = snap::raw::decompress_len(block)?;
        if length > block.len().saturating_mul(SNAPPY_RATIO_MAX) {
            return Err(io::Error::other("a block declares an impossible length"));
        }
        self.block.set_position(0);
        self.block.get_mut().resize(length, 0);
        snap::raw::Decoder::new().decompress(block, self.block.get_mut())?;
        Ok(())
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.block.read(buffer)?;
            if read > 0 || buffer.is_empty() || self.rest.is_empty() {
                return Ok(read);
            }
            let length = u32::from_be_bytes(array(&mut self.rest)?) as usize;
            let block = self.rest.split_off(..length).ok_or_else(truncated)?;
            self.decode(block)?;
        }
    }
}

/// Rejects framing that [`Decoder`] reads and the Java client does not.
pub(super) fn check_framing(codec: Codec, payload: &[u8]) -> io::Result<()> {
    match codec {
        Codec::None | Codec::Gzip | Codec::Zstd => Ok(()),
        Codec::Lz4 => check_lz4_frame(payload),
        Codec::Snappy => {
            let Some(mut stream) = payload.strip_prefix(&SNAPPY_MAGIC) else { return Ok(()) };
            require(i32::from_be_bytes(array(&mut stream)?) >= 1, "invalid stream version")
        }
    }
}

/// Requires exactly one complete frame of independent blocks.
fn check_lz4_frame(mut rest: &[u8]) -> io::Result<()> {
    const DICTIONARY: u8 = 1;
    const CONTENT_CHECKSUM: u8 = 1 << 2;
    const CONTENT_SIZE: u8 = 1 << 3;
    const BLOCK_CHECKSUM: u8 = 1 << 4;
    const INDEPENDENT: u8 = 1 << 5;
    const UNCOMPRESSED: u32 = 1 << 31;
    require(u32::from_le_bytes(array(&mut rest)?) == LZ4_MAGIC, "not an LZ4 frame")?;
    let [flags, _block_size] = array(&mut rest)?;
    require(flags & INDEPENDENT != 0, "linked blocks are not supported")?;
    require(flags & DICTIONARY == 0, "dictionaries are not supported")?;
    let optional = |flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
    rest.split_off(..optional(CONTENT_SIZE, 8) + 1).ok_or_else(truncated)?;
    loop {
        let word = u32::from_le_bytes(array(&mut rest)?);
        if word == 0 {
            let is_complete = rest.len() == optional(CONTENT_CHECKSUM, 4);
            return require(is_complete, "the frame and the batch end at different positions");
        }
        // Java takes an empty block for the end of the frame. A compressed block of one byte is empty too.
        require(word != UNCOMPRESSED && word != 1, "empty block")?;
        let length = (word & !UNCOMPRESSED) as usize;

        rest.split_off(..length + optional(BLOCK_CHECKSUM, 4)).ok_or_else(truncated)?;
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
