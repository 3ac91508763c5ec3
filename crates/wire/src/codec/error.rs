//! Decoding and encoding errors.

/// An error in decoding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends in the middle of a value.
    #[error("{needed} bytes expected, {remaining} left")]
    UnexpectedEnd {
        /// The minimum size of the value in bytes.
        needed: usize,
        /// The number of bytes remaining.
        remaining: usize,
    },
    /// Bytes remain after the end of the message.
    #[error("{0} unexpected bytes at the end of the message")]
    TrailingBytes(usize),
    #[error("invalid length: {0}")]
    InvalidLength(i64),
    /// The number of elements, tags or bytes exceeds its limit.
    #[error("{found} is above the limit of {limit}")]
    TooMany {
        /// The number declared in the input.
        found: usize,
        /// The maximum allowed.
        limit: usize,
    },
    /// A field is null but is not nullable in this version.
    #[error("null where a value is required")]
    UnexpectedNull,
    /// A varint does not fit its type.
    #[error("varint overflow")]
    VarintOverflow,
    /// A string is not valid UTF-8.
    #[error("string is not UTF-8")]
    InvalidUtf8,
    /// The message does not support the version.
    #[error("{message} has no version {version}")]
    UnsupportedVersion {
        /// The message's name.
        message: &'static str,
        /// The requested version.
        version: i16,
    },
}

/// An error in encoding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// A field that is not in this version has a value and is not ignorable.
    #[error("{field} is set, but version {version} has no such field")]
    FieldNotInVersion {
        /// `Struct.field`.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A field is null but is not nullable in this version.
    #[error("{field} must not be null at version {version}")]
    NullNotInVersion {
        /// `Struct.field`.
        field: &'static str,
        /// The requested version.
        version: i16,
    },
    /// Unknown tagged fields are set, but the version is not flexible.
    #[error("{message} holds tagged fields, which version {version} cannot carry")]
    TagsNotInVersion {
        /// The struct's name.
        message: &'static str,
        /// The requested version.
        version: i16,
    },
    /// A string, array or frame is too long for its length field.
    #[error("length {0} exceeds the maximum for its field")]
    TooLong(usize),
    /// The message does not support the version.
    #[error("{message} has no version {version}")]
    UnsupportedVersion {
        /// The message's name.
        message: &'static str,
        /// The requested version.
        version: i16,
    },
}
