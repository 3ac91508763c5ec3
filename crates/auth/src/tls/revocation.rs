//! Parses the list of revoked certificates, and computes the fingerprints under which a certificate
//! may be listed.
//!
//! If (r, s) is a valid ECDSA signature, so is (r, n - s), where n is the order of the curve. The
//! holder of a certificate can therefore give it a second fingerprint without any key.

use std::collections::BTreeSet;

use x509_cert::der::asn1::{Any, BitStringRef, UintRef};
use x509_cert::der::{Decode, Encode};

use crate::Error;
use crate::certificate::fingerprint;

/// The orders of P-256, P-384 and P-521. A certificate does not name the curve of its issuer.
const CURVE_ORDERS: [&str; 3] = [
    "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551",
    "ffffffffffffffffffffffffffffffffffffffffffffffffc7634d81f4372ddf581a0db248b0a77aecec196accc52973",
    "01fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffa\
     51868783bf2f966b7fcc0148f709a5d03bb5c9b8899c47aebb6fb71e91386409",
];

/// Reads the first word of each line, in hex with or without colons, or a line of `openssl x509 -fingerprint`.
pub(super) fn parse(text: &str) -> Result<BTreeSet<String>, Error> {
    let mut revoked = BTreeSet::new();
    for (number, line) in (1..).zip(text.replace("\r\n", "\n").split(['\n', '\r'])) {
        let line = line.trim().to_ascii_lowercase();
        let line = line.strip_prefix("sha256 fingerprint=").unwrap_or(&line);
        let Some(word) = line.split_whitespace().next().filter(|word| !word.starts_with('#'))
        else {
            continue;
        };
        let hex = word.replace(':', "");
        if hex.len() != 64 || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Error::new(format!(
                "line {number} does not start with a SHA-256 fingerprint"
            )));
        }
        revoked.insert(hex);
    }
    Ok(revoked)
}

/// The fingerprints of a certificate and of its equivalent encodings.
pub(super) fn fingerprints(der: &[u8]) -> Vec<String> {
    equivalents(der).map(|it| fingerprint(&it)).chain([fingerprint(der)]).collect()
}

/// The certificate with its other ECDSA signature, for each curve that the issuer may use.
pub(super) fn equivalents(der: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    CURVE_ORDERS.iter().filter_map(move |order| {
        let [content, algorithm, signature] = Vec::<Any>::from_der(der).ok()?.try_into().ok()?;
        let bits: BitStringRef<'_> = signature.decode_as().ok()?;
        let [r, s] = Vec::<UintRef<'_>>::from_der(bits.as_bytes()?).ok()?.try_into().ok()?;
        let negated = subtract(order, s.as_bytes())?;
        let pair = vec![r, UintRef::new(&negated).ok()?].to_der().ok()?;
        let signature = Any::encode_from(&BitStringRef::from_bytes(&pair).ok()?).ok()?;
        vec![content, algorithm, signature].to_der().ok()
    })
}

/// Subtracts a big-endian number from one in hex. Returns `None` if the result would be negative.
fn subtract(hex: &str, number: &[u8]) -> Option<Vec<u8>> {
    let (mut digits, mut borrow) = (number.iter().rev(), 0);
    let mut result = vec![0; hex.len() / 2];
    for (index, out) in result.iter_mut().enumerate().rev() {
        let minuend = i16::from_str_radix(&hex[2 * index..][..2], 16).ok()?;
        let difference = minuend - digits.next().map_or(0, |it| i16::from(*it)) - borrow;
        borrow = i16::from(difference < 0);
        *out = (difference + 256 * borrow) as u8;
    }
    (borrow == 0 && digits.next().is_none()).then_some(result)
}
