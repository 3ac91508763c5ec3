//! Encoding and decoding of the Kafka wire protocol.
//!
//! This crate does no I/O and does not interpret messages.
//!
//! | Protocol element | Code |
//! | --- | --- |
//! | Length prefix and header of a request or response | [`frame`] |
//! | Bodies: `FetchRequest`, `fetch::request::FetchTopic`, … | generated, one file per API |
//! | Records of the internal topics | [`consumer_offsets`], [`transaction_state`] |
//! | Messages embedded in other messages | [`embedded`] |
//! | Numbers, strings, arrays, tagged fields | [`codec`] |
//! | Zero-copy parsing of Produce and Fetch requests | [`visit`] |
//! | Record batches | [`record`] |
//! | API keys and versions | [`ApiKey`] |
//! | Error codes | [`ErrorCode`] |
//! | Klamm's own operations and tagged fields | [`private`] |

#![expect(
    clippy::disallowed_macros,
    reason = "the decoders' thread-locals are Send, and are moved out for each use"
)]

pub mod acl;
pub mod api_key;
pub mod codec;
pub mod error_code;
pub mod frame;
mod generated;
mod message;
pub mod mirror;
mod named_enum;
pub mod ownership;
pub mod position;
pub mod private;
pub mod queue;
pub mod record;
mod trace;
pub mod uuid;
pub mod visit;

pub use api_key::ApiKey;
pub use codec::{DecodeError, EncodeError, Reader, Records, Segments, Str, TaggedFields, Writer};
pub use error_code::ErrorCode;
pub use generated::*;
pub use message::{Message, Request, Response};
pub use private::Tag;
pub use trace::TraceContext;
pub use uuid::Uuid;
