//! Reads LZ4 frames of independent blocks, which are the only ones that Kafka clients write.
//!
//! The reference library decodes the blocks. Its frame decoder is not used for these frames,
//! because it allocates two buffers of the largest block size and copies the data twice.

use std::hash::Hasher;
use std::io;

use twox_hash::XxHash32;

use super::reuse::OutputBuffer;
use super::{STEP_BYTES, array, require, truncated};

const MAGIC: u32 = 0x184d_2204;

// The flags in a frame's header.
const DICTIONARY: u8 = 1;
const RESERVED: u8 = 1 << 1;
const CONTENT_CHECKSUM: u8 = 1 << 2;
const CONTENT_SIZE: u8 = 1 << 3;
const BLOCK_CHECKSUM: u8 = 1 << 4;
const INDEPENDENT: u8 = 1 << 5;

/// The flag in a block's length.
const UNCOMPRESSED: u32 = 1 << 31;

/// The parts of a frame, split off one by one.
struct Frame<'a> {
    flags: u8,
    /// The header between the magic and its checksum.
    descriptor: &'a [u8],
    descriptor_checksum: u8,
    rest: &'a [u8],
}

struct Block<'a> {
    bytes: &'a [u8],
    is_compressed: bool,
    checksum: Option<u32>,
}

impl<'a> Frame<'a> {
    fn parse(mut rest: &'a [u8]) -> io::Result<Self> {
        require(u32::from_le_bytes(array(&mut rest)?) == MAGIC, "not an LZ4 frame")?;
        let [flags, _block_size] = *rest.first_chunk().ok_or_else(truncated)?;
        require(flags & INDEPENDENT != 0, "linked blocks are not supported")?;
        require(flags & DICTIONARY == 0, "dictionaries are not supported")?;
        let len = if flags & CONTENT_SIZE == 0 { 2 } else { 10 };
        let descriptor = rest.split_off(..len).ok_or_else(truncated)?;
        let [descriptor_checksum] = array(&mut rest)?;
        Ok(Self { flags, descriptor, descriptor_checksum, rest })
    }

    /// Returns `None` at the end mark, after which only the content checksum is left.
    fn next_block(&mut self) -> io::Result<Option<Block<'a>>> {
        let word = u32::from_le_bytes(array(&mut self.rest)?);
        if word == 0 {
            let is_complete =
                self.rest.len() == if self.flags & CONTENT_CHECKSUM == 0 { 0 } else { 4 };
            require(is_complete, "the frame and the batch end at different positions")?;
            return Ok(None);
        }
        // Java takes an empty block for the end of the frame. A compressed block of one byte is empty too.
        require(word != UNCOMPRESSED && word != 1, "empty block")?;
        let bytes = self.rest.split_off(..(word & !UNCOMPRESSED) as usize).ok_or_else(truncated)?;
        let checksum = match self.flags & BLOCK_CHECKSUM {
            0 => None,
            _ => Some(u32::from_le_bytes(array(&mut self.rest)?)),
        };
        Ok(Some(Block { bytes, is_compressed: word & UNCOMPRESSED == 0, checksum }))
    }
}

/// Requires exactly one complete frame of independent blocks.
pub(super) fn check_frame(payload: &[u8]) -> io::Result<()> {
    let mut frame = Frame::parse(payload)?;
    while frame.next_block()?.is_some() {}
    Ok(())
}

/// Decodes a frame block by block, and verifies its checksums and sizes.
pub(super) struct FrameDecoder<'a> {
    frame: Frame<'a>,
    block_bytes_max: usize,
    content_hash: Option<XxHash32>,
    content_bytes: u64,
    has_ended: bool,
}

impl<'a> FrameDecoder<'a> {
    pub(super) fn new(payload: &'a [u8]) -> io::Result<Self> {
        let frame = Frame::parse(payload)?;
        require(frame.flags >> 6 == 1 && frame.flags & RESERVED == 0, "unknown frame version")?;
        let block_bytes_max = match frame.descriptor[1] {
            0x40 => 64 << 10,
            0x50 => 256 << 10,
            0x60 => 1 << 20,
            0x70 => 4 << 20,
            _ => return Err(io::Error::other("invalid maximum block size")),
        };
        let checksum = XxHash32::oneshot(0, frame.descriptor).to_le_bytes()[1];
        require(checksum == frame.descriptor_checksum, "wrong header checksum")?;
        let content_hash = (frame.flags & CONTENT_CHECKSUM != 0).then(|| XxHash32::with_seed(0));
        Ok(Self { frame, block_bytes_max, content_hash, content_bytes: 0, has_ended: false })
    }

    /// Decodes the next block to the start of `output`. Returns its size, or 0 at the end.
    pub(super) fn step(&mut self, output: &mut OutputBuffer) -> io::Result<usize> {
        while !self.has_ended {
            let Some(block) = self.frame.next_block()? else {
                self.check_content()?;
                self.has_ended = true;
                break;
            };
            let len = self.decode(&block, output)?;
            self.content_bytes += len as u64;
            if let Some(hash) = &mut self.content_hash {
                hash.write(&output.bytes()[..len]);
            }
            if len > 0 {
                return Ok(len);
            }
        }
        Ok(0)
    }

    fn decode(&self, block: &Block<'_>, output: &mut OutputBuffer) -> io::Result<usize> {
        require(
            block.bytes.len() <= self.block_bytes_max,
            "a block exceeds the maximum block size",
        )?;
        let is_intact = block.checksum.is_none_or(|it| it == XxHash32::oneshot(0, block.bytes));
        require(is_intact, "wrong block checksum")?;
        if !block.is_compressed {
            output.first(block.bytes.len()).copy_from_slice(block.bytes);
            return Ok(block.bytes.len());
        }
        // Some clients declare blocks of 4 MiB for any batch, so first try the buffer at hand.
        let mut capacity = output.bytes().len().clamp(STEP_BYTES, self.block_bytes_max);
        loop {
            let size = i32::try_from(capacity).ok();
            match ::lz4::block::decompress_to_buffer(block.bytes, size, output.first(capacity)) {
                Err(_) if capacity < self.block_bytes_max => {
                    capacity = (4 * capacity).min(self.block_bytes_max);
                }
                result => return result.map_err(|_| io::Error::other("a block is corrupt")),
            }
        }
    }

    fn check_content(&mut self) -> io::Result<()> {
        // A declared size of 0 means that it is unknown.
        let declared = self.frame.descriptor[2..].try_into().map_or(0, u64::from_le_bytes);
        require(declared == 0 || declared == self.content_bytes, "wrong content size")?;
        let Some(hash) = &self.content_hash else { return Ok(()) };
        let checksum = u32::from_le_bytes(array(&mut self.frame.rest)?);
        require(checksum == hash.finish_32(), "wrong content checksum")
    }
}
