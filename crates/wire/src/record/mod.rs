//! Record batches: the bytes that producers send, brokers store and consumers read, all the same.
//!
//! | bytes | file |
//! | --- | --- |
//! | the 61-byte batch header (v2), its checksum, stamping in place | [`batch`] |
//! | the records behind it: varint fields, headers | [`item`] |
//! | gzip, snappy, lz4, zstd, each bounded | [`compress`] |
//! | validating records without holding them in memory | [`scan`] |
//! | making a batch | [`build`] |
//! | transaction markers | [`control`] |
//! | a batch with fewer records | [`thin`] |
//!
//! Nothing here panics on bytes from outside, and nothing allocates more than its stated bound.

pub mod batch;
pub mod build;
pub mod compress;
pub mod control;
mod decoder;
mod encoder;
pub mod filter;
pub mod records;
pub mod scan;

#[cfg(test)]
mod tests;

pub use batch::{Batch, BatchError, Batches, HEADER_LEN, Header, TimestampType};
pub use build::{BatchBuilder, NewRecord};
pub use compress::{Codec, CompressError, CompressionConfig, Limits};
pub use control::{ControlType, EndMarker};
pub use records::{Record, RecordError, RecordIter, Records};
pub use scan::{RecordSummary, ScanError};
