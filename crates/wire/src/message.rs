//! Traits for protocol messages, and the pairing of requests with responses.

use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::ApiKey;
use crate::codec::{DecodeError, EncodeError, Reader, Str, Writer};

/// A versioned value: a request, a response, a header, or a record's key or value.
pub trait Message: Sized {
    /// The message's name in Kafka, such as `FetchRequest`.
    const NAME: &'static str;
    /// The API key, or the record type of a coordinator's key and value.
    const KEY: Option<i16>;
    /// The supported versions.
    const VERSIONS: RangeInclusive<i16>;
    /// The first version with compact lengths and tagged fields (KIP-482); `i16::MAX` if there is
    /// none.
    const FLEXIBLE_FROM: i16;

    /// Decodes one message at `version`, leaving any remaining bytes. Fields that are not in the
    /// version get their defaults.
    fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Encodes the message at `version`. A field that is not in the version must have its default
    /// value, unless Kafka marks it as ignorable.
    fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// Decodes a message and fails if any bytes remain.
    fn decode_exact(bytes: Bytes, version: i16) -> Result<Self, DecodeError> {
        let mut r = Reader::new(bytes);
        let message = Self::decode(&mut r, version)?;
        r.finish()?;
        Ok(message)
    }

    /// Encodes the message at `version`, without a header.
    fn to_bytes(&self, version: i16) -> Result<Bytes, EncodeError> {
        let mut w = Writer::new();
        self.encode(&mut w, version)?;
        Ok(w.into_bytes())
    }
}

/// A request message.
pub trait Request: Message {
    /// The request's API.
    const API_KEY: ApiKey;
    /// The response type, which uses the same version as the request.
    type Response: Response;
}

/// A response message.
pub trait Response: Message {
    const API_KEY: ApiKey;

    /// Returns every error code, including those that mean success, with its message. The
    /// response's own code comes first if it has one, and each item's before those of its parts.
    fn errors(&self) -> impl Iterator<Item = (i16, Option<&Str>)>;

    /// Like [`Self::errors`], without the messages.
    fn error_codes(&self) -> impl Iterator<Item = i16> {
        self.errors().map(|(code, _)| code)
    }

    /// Sets the throttle time, if the response has the field.
    fn set_throttle_time(&mut self, _ms: i32) {}
}

/// Implements [`Message`] with the generated struct's `read` and `write`.
macro_rules! message {
    ($name:ident, $key:expr, $versions:expr, $flexible:expr) => {
        impl crate::Message for $name {
            const NAME: &'static str = stringify!($name);
            const KEY: Option<i16> = $key;
            const VERSIONS: std::ops::RangeInclusive<i16> = $versions;
            const FLEXIBLE_FROM: i16 = $flexible;

            fn decode(r: &mut Reader, version: i16) -> Result<Self, DecodeError> {
                if !Self::VERSIONS.contains(&version) {
                    let message = Self::NAME;
                    return Err(DecodeError::UnsupportedVersion { message, version });
                }
                Self::read(r, version)
            }

            fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
                if !Self::VERSIONS.contains(&version) {
                    let message = Self::NAME;
                    return Err(EncodeError::UnsupportedVersion { message, version });
                }
                self.write(w, version)
            }
        }
    };
}
pub(crate) use message;

/// Implements [`Request`].
macro_rules! request {
    ($name:ident, $api:ident, $response:ty) => {
        impl crate::Request for $name {
            const API_KEY: crate::ApiKey = crate::ApiKey::$api;
            type Response = $response;
        }
    };
}
pub(crate) use request;
