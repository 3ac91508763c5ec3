//! Text files that begin with a checksum of the rest, as a comment line.

use wire::record::batch::crc32c;

/// The contents of a file that holds `text`.
pub fn seal(text: &str) -> String {
    format!("{}\n{text}", first_line(text))
}

/// The text in a file; `None` if the checksum does not match.
pub fn unseal(bytes: &[u8]) -> Option<&str> {
    let (first, text) = str::from_utf8(bytes).ok()?.split_once('\n')?;
    (first == first_line(text)).then_some(text)
}

fn first_line(text: &str) -> String {
    format!("# crc32c={:08x}", crc32c(text.as_bytes()))
}
