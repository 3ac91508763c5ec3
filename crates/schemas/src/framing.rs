//! The framing that identifies a record's schema: Confluent's prefix before the payload, or the
//! same bytes in a header.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::bail;
use crate::{Error, Result};

/// The header that may name the schema of the key.
pub const KEY_HEADER: &[u8] = b"__key_schema_id";
/// The header that may name the schema of the value.
pub const VALUE_HEADER: &[u8] = b"__value_schema_id";

/// A schema's 128-bit globally unique ID, formatted as a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Guid(pub [u8; 16]);

impl From<Guid> for String {
    fn from(guid: Guid) -> Self {
        let hex = format!("{:032x}", u128::from_be_bytes(guid.0));
        [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
    }
}

impl TryFrom<String> for Guid {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        match u128::from_str_radix(&text.replace('-', ""), 16) {
            Ok(bits) if text.len() == 36 => Ok(Self(bits.to_be_bytes())),
            _ => bail!("{text:?} is not a GUID"),
        }
    }
}

/// Identifies a registered schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SchemaId {
    /// A four-byte schema ID, which follows magic byte 0.
    Number(i32),
    /// A GUID, which follows magic byte 1.
    Guid(Guid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(guid) => f.write_str(&String::from(*guid)),
        }
    }
}

/// A key or value without its schema id.
#[derive(Clone, Copy)]
pub struct Payload<'a> {
    /// The Protobuf message indexes, if they are in a header. Otherwise `data` starts with them.
    pub(crate) indexes: Option<&'a [u8]>,
    pub(crate) data: &'a [u8],
}

impl<'a> Payload<'a> {
    /// A payload that has no prefix.
    pub fn plain(data: &'a [u8]) -> Self {
        Self { indexes: Some(&[0]), data }
    }
}

/// Separates a key or value from its schema ID. As in deserializers, the header takes precedence.
///
/// # Errors
/// If there is no schema ID.
#[inline]
pub fn split<'a>(data: &'a [u8], header: Option<&'a [u8]>) -> Result<(SchemaId, Payload<'a>)> {
    let parsed = match header.unwrap_or(data) {
        [0, rest @ ..] => rest
            .split_first_chunk()
            .map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest)),
        [1, rest @ ..] => {
            rest.split_first_chunk().map(|(id, rest)| (SchemaId::Guid(Guid(*id)), rest))
        }
        _ => None,
    };
    match (parsed, header) {
        (Some((id, rest)), Some(_)) => Ok((id, Payload { indexes: Some(rest), data })),
        (Some((id, rest)), None) => Ok((id, Payload { indexes: None, data: rest })),
        (None, Some(_)) => bail!("the schema id header is malformed"),
        (None, None) => bail!("no schema id: expected a zero byte and a four-byte id"),
    }
}

pub(crate) fn prefix(id: i32) -> Vec<u8> {
    [&[0], &id.to_be_bytes()[..]].concat()
}
