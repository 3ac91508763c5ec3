//! Allocation-free parsers for the hot path: Produce and Fetch requests.
//!
//! Other messages use the generated decoders. Responses need no special handling, because
//! [`crate::Writer`] references their records without copying.
//!
//! A visitor validates the whole body first, so a malformed request is rejected before any part of
//! it is processed, and iterating over its partitions cannot fail. It borrows the frame and returns
//! records as byte ranges, so that the broker can split the frame's buffer per batch without
//! copying.

mod cursor;
pub mod fetch;
pub mod produce;

pub use fetch::Fetch;
pub use produce::Produce;

use crate::Uuid;

/// A reference to a topic in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicRef<'a> {
    /// By name (Produce and Fetch up to version 12).
    Name(&'a str),
    /// By ID (from version 13).
    Id(Uuid),
}
