//! Record batches, which have the same format when produced, stored and fetched.
//!
//! | Subject | Module |
//! | --- | --- |
//! | The 61-byte v2 batch header, its checksum and in-place updates | [`batch`] |
//! | Records: varint fields and headers | [`records`] |
//! | gzip, snappy, lz4 and zstd, with output limits | [`compress`] |
//! | Validating records without holding them in memory | [`scan`] |
//! | Building a batch | [`build`] |
//! | Transaction markers | [`control`] |
//! | Removing records from a batch | [`filter`] |
//!
//! These modules never panic on untrusted input, and never allocate more than their documented
//! limits.

pub mod batch;
pub mod build;
pub mod compress;
mod contiguous;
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
