//! Streaming compression, in the framing that every Kafka client reads.

use std::io::{self, Write};

use super::compress::{Codec, CompressionConfig, SNAPPY_MAGIC};

const SNAPPY_BLOCK_BYTES: usize = 32 << 10;

/// Compresses what is written to it into a buffer.
pub(super) enum Encoder {
    None(Vec<u8>),
    Gzip(flate2::write::GzEncoder<Vec<u8>>),
    Snappy { output: Vec<u8>, block: Vec<u8> },
    Lz4(lz4::Encoder<Vec<u8>>),
    Zstd(zstd::stream::write::Encoder<'static, Vec<u8>>),
}

impl Encoder {
    /// With the exact `size` of the input, high zstd levels allocate only the window that it needs.
    pub(super) fn new(
        CompressionConfig { codec, level }: CompressionConfig,
        size: Option<usize>,
    ) -> io::Result<Self> {
        Ok(match codec {
            Codec::None => Self::None(Vec::new()),
            Codec::Gzip => {
                let level = level.map(|level| level.clamp(1, 9).unsigned_abs());
                let level =
                    level.map_or_else(flate2::Compression::default, flate2::Compression::new);
                Self::Gzip(flate2::write::GzEncoder::new(Vec::new(), level))
            }
            Codec::Snappy => {
                let version = 1u32.to_be_bytes();
                Self::Snappy {
                    output: [&SNAPPY_MAGIC[..], &version, &version].concat(),
                    block: Vec::new(),
                }
            }
            Codec::Lz4 => Self::Lz4(
                lz4::EncoderBuilder::new()
                    .block_mode(lz4::BlockMode::Independent)
                    .block_size(lz4::BlockSize::Max64KB)
                    .block_checksum(lz4::liblz4::BlockChecksum::NoBlockChecksum)
                    .checksum(lz4::ContentChecksum::NoChecksum)
                    .build(Vec::new())?,
            ),
            Codec::Zstd => {
                let mut encoder =
                    zstd::stream::write::Encoder::new(Vec::new(), level.unwrap_or(3))?;
                encoder.set_pledged_src_size(size.map(|size| size as u64))?;
                Self::Zstd(encoder)
            }
        })
    }

    /// Bytes of output so far.
    pub(super) fn output_len(&self) -> usize {
        match self {
            Self::None(output) | Self::Snappy { output, .. } => output.len(),
            Self::Gzip(encoder) => encoder.get_ref().len(),
            Self::Lz4(encoder) => encoder.writer().len(),
            Self::Zstd(encoder) => encoder.get_ref().len(),
        }
    }

    pub(super) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::None(output) => output.write_all(bytes),
            Self::Gzip(encoder) => encoder.write_all(bytes),
            Self::Lz4(encoder) => encoder.write_all(bytes),
            Self::Zstd(encoder) => encoder.write_all(bytes),
            Self::Snappy { output, block } => {
                while let Some(part) = bytes.split_off(..SNAPPY_BLOCK_BYTES - block.len()) {
                    block.extend_from_slice(part);
                    flush_snappy(block, output)?;
                }
                block.write_all(bytes)
            }
        }
    }

    pub(super) fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::None(output) => Ok(output),
            Self::Gzip(encoder) => encoder.finish(),
            Self::Snappy { mut output, mut block } => {
                flush_snappy(&mut block, &mut output).map(|()| output)
            }
            Self::Lz4(encoder) => {
                let (output, result) = encoder.finish();
                result.map(|()| output)
            }
            Self::Zstd(encoder) => encoder.finish(),
        }
    }
}

fn flush_snappy(block: &mut Vec<u8>, output: &mut Vec<u8>) -> io::Result<()> {
    if !block.is_empty() {
        let compressed = snap::raw::Encoder::new().compress_vec(block)?;
        let length =
            u32::try_from(compressed.len()).expect("a block compresses to less than 64 KiB");
        output.extend_from_slice(&length.to_be_bytes());
        output.extend_from_slice(&compressed);
        block.clear();
    }
    Ok(())
}
