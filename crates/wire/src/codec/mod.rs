//! Primitive types of the Kafka protocol. The generated messages read and write bytes only through
//! this module.
//!
//! | Wire type | Rust type | File |
//! | --- | --- | --- |
//! | fixed and variable-length numbers | `i8` … `i64`, `u16`, `f64` | `reader.rs`, `writer.rs` |
//! | string | [`Str`], a validated slice of the frame | `text.rs` |
//! | bytes | [`bytes::Bytes`], a slice of the frame | |
//! | records | [`Records`], one or more slices | `records.rs` |
//! | unknown tagged fields | [`TaggedFields`] | `tagged.rs` |
//!
//! Input is untrusted: every length is checked against the remaining bytes before anything is
//! allocated. Lengths are also limited by [`MAX_ELEMENTS`], [`MAX_TAGS`] and [`MAX_STRING`].

mod error;
pub(crate) mod prelude;
mod reader;
mod records;
mod tagged;
mod text;
mod writer;

pub use error::{DecodeError, EncodeError};
pub use reader::Reader;
pub use records::Records;
pub use tagged::{TaggedField, TaggedFields};
pub use text::Str;
pub use writer::{Segments, Writer};

/// Maximum number of elements in an array, as in Kafka 4.4.
pub const MAX_ELEMENTS: usize = 1_000_000;

/// Maximum number of tagged fields in a struct, as in Kafka 4.4.
pub const MAX_TAGS: usize = 10_000;

/// Maximum length of a string in bytes, in both encodings.
pub const MAX_STRING: usize = i16::MAX as usize;

/// Checks that a field that is not in `version` has its default value.
pub(crate) fn absent(
    is_default: bool,
    field: &'static str,
    version: i16,
) -> Result<(), EncodeError> {
    if is_default { Ok(()) } else { Err(EncodeError::FieldNotInVersion { field, version }) }
}

/// Unwraps a field that is not nullable in `version`.
pub(crate) fn required<'a, T>(
    value: Option<&'a T>,
    field: &'static str,
    version: i16,
) -> Result<&'a T, EncodeError> {
    value.ok_or(EncodeError::NullNotInVersion { field, version })
}
