//! Reads files that users name: regular files, pipes or standard input, in the encodings that editors write.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::{Encoding, UTF_8};
use error_report::{ErrorReport, hinted};

/// The largest manifest or properties file.
const TEXT_BYTES_MAX: u64 = 16 << 20;
/// The path that stands for standard input.
pub(crate) const STDIN: &str = "-";

/// The length of `path` if it is a regular file. Anything else can be read only once.
pub(crate) fn length(path: &Path) -> Option<u64> {
    if path == STDIN {
        return None;
    }
    let metadata = path.metadata().ok()?;
    metadata.is_file().then_some(metadata.len())
}

/// The message for a file that cannot be read.
pub(crate) fn unreadable(path: &Path, cause: impl std::fmt::Display) -> ErrorReport {
    format!("cannot read {}: {cause}", path.display()).into()
}

/// Opens `path` for reading.
#[expect(clippy::disallowed_methods, reason = "world::Disk cannot stream from a pipe")]
pub(crate) fn open(path: &Path) -> Result<Box<dyn Read + Send>, ErrorReport> {
    if path == STDIN {
        return Ok(Box::new(io::stdin()));
    }
    Ok(Box::new(File::open(path).map_err(|error| unreadable(path, error))?))
}

/// Reads `path` to its end, or fails if it has more than `limit` bytes.
pub(crate) fn bytes(path: &Path, limit: u64) -> Result<Vec<u8>, ErrorReport> {
    let too_large =
        || unreadable(path, format_args!("it exceeds the limit of {} MiB", limit >> 20));
    if length(path).is_some_and(|length| length > limit) {
        return Err(too_large());
    }
    let mut bytes = Vec::new();
    open(path)?.take(limit + 1).read_to_end(&mut bytes).map_err(|error| unreadable(path, error))?;
    if bytes.len() as u64 > limit { Err(too_large()) } else { Ok(bytes) }
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark.
pub(crate) fn decode(path: &Path, bytes: &[u8]) -> Result<String, ErrorReport> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if is_malformed || text.contains('\0') {
        return Err(not_text(path, encoding));
    }
    Ok(text.into_owned())
}

/// Reads a text file.
pub(crate) fn text(path: &Path) -> Result<String, ErrorReport> {
    decode(path, &bytes(path, TEXT_BYTES_MAX)?)
}

/// Like [`text`], but the encoding of comments does not matter. Java writes them in ISO 8859-1.
pub(crate) fn properties(path: &Path) -> Result<String, ErrorReport> {
    let bytes = bytes(path, TEXT_BYTES_MAX)?;
    let (text, encoding, _) = UTF_8.decode(&bytes);
    let is_malformed = |line: &str| {
        !line.trim_start().starts_with(['#', '!'])
            && line.contains(['\0', char::REPLACEMENT_CHARACTER])
    };
    if text.split(['\r', '\n']).any(is_malformed) {
        return Err(not_text(path, encoding));
    }
    Ok(text.into_owned())
}

fn not_text(path: &Path, encoding: &'static Encoding) -> ErrorReport {
    hinted(format!("{} is not {} text", path.display(), encoding.name()), "save it as UTF-8")
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn read(
        reader: fn(&Path) -> Result<String, ErrorReport>,
        content: &[u8],
    ) -> Result<String, ErrorReport> {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(content).unwrap();
        reader(file.path())
    }

    #[test]
    fn common_encodings_are_decoded() {
        for content in [
            &b"a\xc3\xa4"[..],
            b"\xef\xbb\xbfa\xc3\xa4",
            b"\xff\xfea\0\xe4\0",
            b"\xfe\xff\0a\0\xe4",
        ] {
            assert_eq!(read(text, content).unwrap(), "aä");
            assert_eq!(read(properties, content).unwrap(), "aä");
        }
        assert!(read(properties, b"# M\xe4rz\na=1").unwrap().ends_with("\na=1"));
        assert!(read(properties, b"#\ra=\xe4").unwrap_err().message.contains("is not UTF-8"));
        assert!(read(text, b"a\xe4").unwrap_err().message.contains("is not UTF-8"));
        assert!(read(properties, b"a\0=\0").unwrap_err().message.contains("is not UTF-8"));
    }

    #[test]
    fn endless_input_is_refused_at_the_limit() {
        let error = text(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(error.message, "cannot read /dev/zero: it exceeds the limit of 16 MiB");
    }
}
