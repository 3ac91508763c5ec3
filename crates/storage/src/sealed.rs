//! Checksummed ("sealed") text files. The first line is a comment with the CRC-32C of the rest.

use wire::record::batch::crc32c;

/// Returns `text` with its checksum line prepended.
pub fn seal(text: &str) -> String {
    format!("{}\n{text}", checksum_line(text))
}

/// Returns the text after the checksum line, or `None` if the checksum does not match.
pub fn unseal(bytes: &[u8]) -> Option<&str> {
    let (first, text) = str::from_utf8(bytes).ok()?.split_once('\n')?;
    (first == checksum_line(text)).then_some(text)
}

fn checksum_line(text: &str) -> String {
    format!("# crc32c={:08x}", crc32c(text.as_bytes()))
}
