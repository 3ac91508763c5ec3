//! Reads certificates, keys and tokens from a file or from a setting's value.

use std::fmt;
use std::path::Path;

use world::{Disk, OpenMode};

use crate::Error;
use crate::keystore::{self, Store};

/// The largest file or HTTP response that is read.
pub(crate) const BYTES_MAX: usize = 4 << 20;

/// The source of a certificate, key or token.
#[derive(Clone)]
pub enum Source {
    /// A setting's name, and the path that it holds.
    File(&'static str, String),
    /// A setting's name, and the text that it holds.
    Inline(&'static str, String),
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // A key may have been pasted in place of its path.
            Self::File(setting, path) if !path.contains("-----") => {
                write!(f, "{setting} ({path:?})")
            }
            Self::File(setting, _) | Self::Inline(setting, _) => f.write_str(setting),
        }
    }
}

impl Source {
    /// Reads the text.
    pub fn read(&self, disk: &dyn Disk) -> Result<String, Error> {
        self.decode(&self.read_bytes(disk)?, Store::Trust(""))
    }

    pub(crate) fn read_bytes(&self, disk: &dyn Disk) -> Result<Vec<u8>, Error> {
        match self {
            Self::Inline(_, text) => Ok(text.clone().into()),
            Self::File(_, path) => read_file(disk, path).map_err(|error| error.context(self)),
        }
    }

    /// Returns the content as text. PKCS #12 is converted to PEM, and other binary formats are
    /// rejected with a hint.
    pub(crate) fn decode(&self, bytes: &[u8], store: Store<'_>) -> Result<String, Error> {
        match self {
            Self::Inline(_, text) => Ok(text.clone()),
            Self::File(_, path) => decode(bytes, path, store).map_err(|error| error.context(self)),
        }
    }
}

fn read_file(disk: &dyn Disk, path: &str) -> Result<Vec<u8>, Error> {
    let failed =
        |error: std::io::Error| Error::new(format!("cannot read the file: {}", error.kind()));
    let file = disk.open(Path::new(path), OpenMode::Read).map_err(failed)?;
    let length = usize::try_from(file.len().map_err(failed)?).unwrap_or(usize::MAX);
    if length > BYTES_MAX {
        return Err(Error::new("the file is larger than 4 MiB"));
    }
    let mut bytes = vec![0; length];
    file.read_exact_at(&mut bytes, 0).map_err(failed)?;
    Ok(bytes)
}

fn decode(bytes: &[u8], path: &str, store: Store<'_>) -> Result<String, Error> {
    let path = format!("'{}'", path.replace('\'', r"'\''"));
    let (format, command) = match bytes {
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => (
            "a JKS or JCEKS keystore",
            format!(
                "keytool -importkeystore -srckeystore {path} -destkeystore store.p12 -deststoretype PKCS12"
            ),
        ),
        [0x30, 0x80, 2, 1, 3, ..]
        | [0x30, 0x82, _, _, 2, 1, 3, ..]
        | [0x30, 0x83, _, _, _, 2, 1, 3, ..] => return keystore::to_pem(bytes, store),
        [0x30, 0x82, _, _, 0x30, ..] => {
            ("a DER certificate", format!("openssl x509 -inform DER -in {path} -out store.pem"))
        }
        _ => return Ok(encoding_rs::UTF_8.decode(bytes).0.into_owned()),
    };
    Err(Error::new(format!("the file is {format}, but only PEM and PKCS #12 are supported"))
        .hint(format!("convert it with `{command}`")))
}

/// Restores the line breaks of PEM text that was indented, or joined into one line of a properties file.
pub(crate) fn normalize_pem(text: &str) -> String {
    let mut normalized = String::new();
    for block in text.split("-----BEGIN ").skip(1) {
        let (label, rest) = block.split_once("-----").unwrap_or_default();
        normalized += &format!("-----BEGIN {label}-----\n");
        match rest.split_once("-----END ") {
            Some((body, _)) => normalized.extend(body.split_whitespace()),
            // The PEM parser reports the missing END line.
            None => break,
        }
        normalized += &format!("\n-----END {label}-----\n");
    }
    normalized
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keystores_are_refused_with_a_quoted_command() {
        let error = |bytes| decode(bytes, "it's.jks", Store::Keys("")).unwrap_err().to_string();
        assert!(error(&[0xfe, 0xed, 0xfe, 0xed, 0]).contains(r"-srckeystore 'it'\''s.jks'"));
        assert!(error(&[0x30, 0x82, 9, 9, 2, 1, 3]).contains("`openssl pkcs12 -in"));
    }

    #[test]
    fn byte_order_marks_are_decoded() {
        for bytes in [&b"\xef\xbb\xbfa"[..], b"\xff\xfea\0", b"\xfe\xff\0a"] {
            assert_eq!(decode(bytes, "f", Store::Keys("")).unwrap(), "a");
        }
    }
}
