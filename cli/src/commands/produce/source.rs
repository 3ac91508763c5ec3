//! One input of `klamm produce`, read in chunks. Text is decompressed and converted to UTF-8 if its first bytes call for it.

use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Decoder, Encoding, UTF_8};
use error_report::{ErrorReport, hinted};
use flate2::read::MultiGzDecoder;
use indicatif::ProgressBar;

use crate::{output, user_file};

const CHUNK_BYTES: usize = 256 * 1024;
const GZIP: &[u8] = b"\x1f\x8b\x08";
/// The first bytes of files that are not text, and what they are.
const BINARY_FILES: [(&[u8], &str); 7] = [
    (b"\x28\xb5\x2f\xfd", "compressed with zstd"),
    (b"\xfd7zXZ\0", "compressed with xz"),
    (b"BZh91AY&SY", "compressed with bzip2"),
    (b"PK\x03\x04", "a ZIP archive or a spreadsheet"),
    (b"\xd0\xcf\x11\xe0", "a spreadsheet or another Office document"),
    (b"PAR1\x15", "a Parquet file"),
    (b"Obj\x01", "an Avro container file"),
];

/// What to do with a byte-order mark.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BomPolicy {
    /// Remove it, and convert UTF-16 to UTF-8. The input must be text.
    Decode,
    /// Keep it, and warn: the input may be binary.
    Warn,
    /// Keep it.
    Keep,
}

/// A file, a pipe or standard input.
pub(super) struct Source {
    pub(super) name: String,
    reader: Box<dyn Read + Send>,
    /// `None` once the start of the input has been examined.
    bom_policy: Option<BomPolicy>,
    decoder: Option<Decoder>,
}

impl Source {
    pub(super) fn open(
        path: &Path,
        bom_policy: BomPolicy,
        progress: &ProgressBar,
    ) -> Result<Self, ErrorReport> {
        let name = if path == user_file::STDIN {
            "standard input".to_owned()
        } else {
            path.display().to_string()
        };
        Ok(Self {
            name,
            reader: Box::new(progress.wrap_read(user_file::open(path)?)),
            bom_policy: Some(bom_policy),
            decoder: None,
        })
    }

    /// The next bytes, or `None` at the end. Performs blocking I/O.
    pub(super) fn next_chunk(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut chunk = self.read()?;
        if self.bom_policy == Some(BomPolicy::Decode) {
            chunk = self.unpack(chunk)?;
        }
        let is_end = chunk.is_empty();
        if let Some(bom_policy @ (BomPolicy::Decode | BomPolicy::Warn)) = self.bom_policy.take() {
            self.read_bom(&mut chunk, bom_policy)?;
        }
        if let Some(decoder) = &mut self.decoder {
            let capacity = decoder.max_utf8_buffer_length(chunk.len()).expect("a chunk is small");
            let mut text = String::with_capacity(capacity);
            let (_, _, is_malformed) = decoder.decode_to_string(&chunk, &mut text, is_end);
            if is_malformed {
                return Err(io::Error::other(hinted(
                    "invalid UTF-16",
                    "--raw sends the bytes unchanged",
                )));
            }
            chunk = text.into_bytes();
        }
        Ok((!is_end).then_some(chunk))
    }

    /// Returns the first bytes of the text, given those of the input.
    fn unpack(&mut self, mut start: Vec<u8>) -> io::Result<Vec<u8>> {
        if start.starts_with(GZIP) {
            let rest = std::mem::replace(&mut self.reader, Box::new(io::empty()));
            self.reader = Box::new(MultiGzDecoder::new(io::Cursor::new(start).chain(rest)));
            start = self.read()?;
        }
        match BINARY_FILES.iter().find(|(magic, _)| start.starts_with(magic)) {
            Some((_, kind)) => Err(io::Error::other(hinted(
                format!("it is {kind}"),
                "convert it to text first, or send it as one record with --whole",
            ))),
            None => Ok(start),
        }
    }

    fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut chunk = vec![0; CHUNK_BYTES];
        let length = loop {
            match self.reader.read(&mut chunk) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        chunk.truncate(length);
        Ok(chunk)
    }

    /// Records are bytes, so only a mark makes this convert them.
    fn read_bom(&mut self, chunk: &mut Vec<u8>, bom_policy: BomPolicy) -> io::Result<()> {
        // A pipe may deliver the byte-order mark in pieces.
        if matches!(chunk[..], [0xef | 0xfe | 0xff] | [0xef, 0xbb]) {
            self.reader.by_ref().take(2).read_to_end(chunk)?;
        }
        let warn = |text: &str| output::warning(format_args!("{}: {text}", self.name));
        match Encoding::for_bom(chunk) {
            Some(_) if bom_policy == BomPolicy::Warn => {
                warn("the byte-order mark is sent as part of the first record");
            }
            Some((encoding, length)) => {
                chunk.drain(..length);
                if encoding != UTF_8 {
                    warn("converting UTF-16 to UTF-8; --raw sends the bytes unchanged");
                    self.decoder = Some(encoding.new_decoder_without_bom_handling());
                }
            }
            None => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads `bytes`, delivered in two pieces.
    fn read(bytes: &'static [u8], split: usize, bom_policy: BomPolicy) -> io::Result<Vec<u8>> {
        let reader = Box::new(bytes[..split].chain(&bytes[split..]));
        let mut source =
            Source { name: String::new(), reader, bom_policy: Some(bom_policy), decoder: None };
        let mut output = Vec::new();
        while let Some(chunk) = source.next_chunk()? {
            output.extend(chunk);
        }
        Ok(output)
    }

    #[test]
    fn text_with_a_bom_is_decoded_to_utf8_at_any_chunk_boundary() {
        for bytes in [&b"\xef\xbb\xbf\xc3\xa4\n"[..], b"\xff\xfe\xe4\0\n\0", b"\xfe\xff\0\xe4\0\n"]
        {
            for split in 0..bytes.len() {
                assert_eq!(read(bytes, split, BomPolicy::Decode).unwrap(), "ä\n".as_bytes());
                assert_eq!(read(bytes, split, BomPolicy::Warn).unwrap(), bytes);
                assert_eq!(read(bytes, split, BomPolicy::Keep).unwrap(), bytes);
            }
        }
        assert_eq!(read(b"\xff\x01\xe4", 1, BomPolicy::Decode).unwrap(), b"\xff\x01\xe4");
        assert!(read(b"\xff\xfea\0b", 0, BomPolicy::Decode).is_err());
    }
}
