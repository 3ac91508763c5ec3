//! The four compression codecs of record batches, with limits on the decompressed size.
//!
//! Snappy has two formats: raw (librdkafka, Go clients) and snappy-java's stream format (a 16-byte
//! header, then length-prefixed blocks). Both are read. The stream format is written, because every
//! client can read it.

use std::borrow::Cow;
use std::io::Read;

use super::decoder::{self, Decoder};
use super::encoder::Encoder;

/// The compression codec of a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Codec {
    /// No compression.
    #[default]
    None,
    /// RFC 1952, one or more members.
    Gzip,
    /// Snappy, raw or in snappy-java's stream format.
    Snappy,
    /// The LZ4 frame format.
    Lz4,
    /// RFC 8878 (KIP-110).
    Zstd,
}

/// A codec and its compression level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CompressionConfig {
    pub codec: Codec,
    /// The level: 1 to 9 for gzip, up to 22 for zstd, or `None` for the default. The other codecs
    /// ignore it.
    pub level: Option<i32>,
}

impl From<Codec> for CompressionConfig {
    fn from(codec: Codec) -> Self {
        Self { codec, level: None }
    }
}

/// Limits on the output of a codec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum output size in bytes.
    pub output_max: usize,
}

impl Default for Limits {
    /// The largest batch that the format allows.
    fn default() -> Self {
        Self { output_max: super::batch::BATCH_LEN_MAX }
    }
}

/// A compression or decompression error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompressError {
    /// The attribute bits are not a known codec.
    #[error("compression codec {0} does not exist")]
    UnknownCodec(i16),
    /// The data is not valid for the codec.
    #[error("invalid {codec} data: {detail}")]
    Corrupt {
        codec: Codec,
        /// The codec's error message.
        detail: String,
    },
    /// The output exceeds the size limit.
    #[error("records with compression {codec} exceed the limit of {limit} bytes")]
    TooLarge {
        codec: Codec,
        /// The limit in bytes.
        limit: usize,
    },
}

impl Codec {
    /// Reads the codec from attribute bits 0 to 2.
    ///
    /// # Errors
    /// If their value is 5, 6 or 7.
    pub fn from_bits(attributes: i16) -> Result<Self, CompressError> {
        match attributes & 0b111 {
            0 => Ok(Self::None),
            1 => Ok(Self::Gzip),
            2 => Ok(Self::Snappy),
            3 => Ok(Self::Lz4),
            4 => Ok(Self::Zstd),
            other => Err(CompressError::UnknownCodec(other)),
        }
    }

    /// Returns the codec's attribute bits.
    pub fn bits(self) -> i16 {
        self as i16
    }

    /// Returns the codec's name in Kafka's configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

impl std::fmt::Display for Codec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// The start of snappy-java's stream format.
pub(super) const SNAPPY_MAGIC: [u8; 8] = *b"\x82SNAPPY\0";

/// Checks the framing rules that consumers enforce beyond the codec's specification.
///
/// # Errors
/// If the Java client could not read the payload.
pub fn check_framing(codec: Codec, payload: &[u8]) -> Result<(), CompressError> {
    decoder::check_framing(codec, payload).map_err(|error| corrupt(codec, error))
}

/// Decompresses a whole payload into memory. For records from clients, the broker uses
/// [`super::scan`] instead.
///
/// # Errors
/// If the payload is corrupt or the output exceeds `limits`.
pub fn decompress(
    codec: Codec,
    compressed: &[u8],
    limits: Limits,
) -> Result<Cow<'_, [u8]>, CompressError> {
    if codec == Codec::None {
        return Ok(Cow::Borrowed(compressed));
    }
    let limit = limits.output_max;
    // Typical records fit without growing the buffer.
    let mut uncompressed = Vec::with_capacity(compressed.len().saturating_mul(4).min(limit));
    Decoder::new(codec, compressed)
        .and_then(|decoder| {
            decoder.take((limit as u64).saturating_add(1)).read_to_end(&mut uncompressed)
        })
        .map_err(|error| corrupt(codec, error))?;
    if uncompressed.len() > limit {
        return Err(CompressError::TooLarge { codec, limit });
    }
    Ok(Cow::Owned(uncompressed))
}

/// Compresses `uncompressed` in a format that every client can read.
///
/// # Errors
/// If the encoder fails, which happens only when it runs out of memory.
pub fn compress(
    config: impl Into<CompressionConfig>,
    uncompressed: &[u8],
) -> Result<Cow<'_, [u8]>, CompressError> {
    let config = config.into();
    if config.codec == Codec::None {
        return Ok(Cow::Borrowed(uncompressed));
    }
    let codec_error = |error| corrupt(config.codec, error);
    let mut encoder = Encoder::new(config, Some(uncompressed.len())).map_err(codec_error)?;
    encoder.write(uncompressed).map_err(codec_error)?;
    encoder.finish().map(Cow::Owned).map_err(codec_error)
}

pub(super) fn corrupt(codec: Codec, error: impl std::fmt::Display) -> CompressError {
    CompressError::Corrupt { codec, detail: error.to_string() }
}
