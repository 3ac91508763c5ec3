//! Fuzzes a running broker with mutations of valid request frames.
//!
//! ```text
//! captured.rs  from real clients ─┐
//! samples.rs   from our encoder ──┴─ bases ─ mutate.rs ─ frames ─ send.rs ─ broker ─ /metrics
//! ```
//!
//! Captured frames are stored in `e2e/fixtures/frames.txt`. `cargo xtask frames --record` records
//! them again.

pub mod broker;
pub mod captured;
mod group_samples;
pub mod mutate;
pub mod record;
pub mod samples;
pub mod security_samples;
pub mod send;
mod share_samples;
mod transaction_samples;

use anyhow::{Context, Result};
use bytes::Bytes;
use wire::frame::{LENGTH_BYTES, RequestHead};
use wire::{ApiKey, Reader};

/// Decodes a response frame of a version into its `Debug` form.
pub type FormatResponse = fn(Bytes, i16) -> Result<String>;

/// A valid request as sent on the wire, including its length prefix.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The client or encoder that produced the frame.
    pub source: String,
    /// The request's API.
    pub key: ApiKey,
    /// The request's version.
    pub version: i16,
    /// The complete frame.
    pub bytes: Vec<u8>,
    /// The offset of the body in `bytes`.
    pub body_offset: usize,
    /// Decodes its response. Captured frames have none.
    pub format_response: Option<FormatResponse>,
}

impl Frame {
    /// Parses the request header of `bytes`.
    ///
    /// # Errors
    /// If the header is invalid.
    pub fn new(source: &str, bytes: Vec<u8>) -> Result<Self> {
        let content =
            bytes.get(LENGTH_BYTES..).context("the frame is shorter than a length prefix")?;
        let mut reader = Reader::new(Bytes::copy_from_slice(content));
        let RequestHead { key, version, .. } = RequestHead::decode(&mut reader)?;
        let body_offset = bytes.len() - reader.remaining();
        Ok(Self {
            source: source.to_owned(),
            key,
            version,
            bytes,
            body_offset,
            format_response: None,
        })
    }
}
