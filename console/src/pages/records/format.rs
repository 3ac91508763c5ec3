//! The ways to show the bytes of a key or value.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use records::shown::{hex, uuid, without_colors};

use crate::http::Request;
use crate::problem::Result;

/// The fields that choose the formats of the key and the value.
pub(super) const FIELDS: [&str; 2] = ["keyFormat", "valueFormat"];
pub(super) const NAMES: [(&str, Format); 7] = [
    ("auto", Format::Auto),
    ("text", Format::Text),
    ("hex", Format::Hex),
    ("base64", Format::Base64),
    ("integer", Format::Integer),
    ("float", Format::Float),
    ("uuid", Format::Uuid),
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Format {
    /// With its schema, as text, as an integer or in hexadecimal, whichever fits first.
    #[default]
    Auto,
    Text,
    Hex,
    Base64,
    Integer,
    Float,
    Uuid,
}

pub(super) fn of_request(request: &Request) -> Result<[Format; 2]> {
    let [key, value] =
        FIELDS.map(|field| request.choice(field, &NAMES).map(Option::unwrap_or_default));
    Ok([key?, value?])
}

impl Format {
    pub(super) fn name(self) -> &'static str {
        NAMES[self as usize].0
    }

    /// Returns the first `limit` bytes as text, and the format that was used.
    pub(super) fn apply(self, data: &[u8], limit: usize) -> (String, Self) {
        let start = &data[..data.len().min(limit)];
        let text = match (self, data.len()) {
            (Self::Auto, _) if records::binary_integer(data).is_some() => {
                return Self::Integer.apply(data, limit);
            }
            (Self::Auto, _) => match str::from_utf8(data)
                .map(|it| without_colors(&it[..it.floor_char_boundary(limit)]))
            {
                Ok(text) if !text.contains(is_unprintable) => text,
                _ => return Self::Hex.apply(data, limit),
            },
            (Self::Text, _) => {
                String::from_utf8_lossy(start).chars().map(control_picture).collect()
            }
            (Self::Base64, _) => BASE64_STANDARD.encode(start),
            (Self::Integer, 1 | 2 | 4 | 8) => signed(data).to_string(),
            (Self::Float, 4) => f32::from_bits(signed(data) as u32).to_string(),
            (Self::Float, 8) => f64::from_bits(signed(data) as u64).to_string(),
            (Self::Uuid, 16) => uuid(data).unwrap_or_default(),
            _ => return (hex(start, " "), Self::Hex),
        };
        (text, self)
    }
}

/// Reads a big-endian integer.
fn signed(data: &[u8]) -> i64 {
    data[1..]
        .iter()
        .fold(data[0].cast_signed().into(), |number: i64, byte| number << 8 | i64::from(*byte))
}

pub(super) fn is_unprintable(character: char) -> bool {
    character.is_ascii_control() && !character.is_whitespace()
}

fn control_picture(character: char) -> char {
    const FIRST_PICTURE: u32 = 0x2400;
    if character >= ' ' || !is_unprintable(character) {
        return character;
    }
    char::from_u32(FIRST_PICTURE + u32::from(character)).unwrap_or(character)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_bytes_are_readable() {
        for (format, data, expected) in [
            (Format::Auto, &b"\x1b[1;31mERROR\x1b[0m x"[..], "ERROR x"),
            (Format::Auto, &(-42i64).to_be_bytes(), "-42"),
            (Format::Auto, b"\x00a", "00 61"),
            (Format::Text, b"\x00a", "␀a"),
            (Format::Float, &1.5f64.to_be_bytes(), "1.5"),
            (Format::Uuid, b"a", "61"),
        ] {
            assert_eq!(format.apply(data, 100).0, expected);
        }
    }
}
