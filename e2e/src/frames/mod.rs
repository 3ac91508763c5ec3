//! Mutated frames: valid requests, changed in ways that no client would, sent to a running broker.
//!
//! ```text
//! captured.rs  from real clients ─┐
//! samples.rs   from our encoder ──┴─ bases ─ mutate.rs ─ frames ─ send.rs ─ broker ─ /metrics
//! ```
//!
//! Captured frames lie in `e2e/fixtures/frames.txt`; `cargo xtask frames --record` takes them anew.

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

/// A valid request as it goes over a socket, length prefix included.
#[derive(Clone, Debug)]
pub struct Frame {
    /// Who wrote it.
    pub source: String,
    /// What it asks for.
    pub key: ApiKey,
    /// The version of its body.
    pub version: i16,
    /// All of it.
    pub bytes: Vec<u8>,
    /// Where its body begins.
    pub body_offset: usize,
    /// Decodes its response. Captured frames have none.
    pub format_response: Option<FormatResponse>,
}

impl Frame {
    /// Reads the head off `bytes`.
    ///
    /// # Errors
    /// When they do not begin as a request does.
    pub fn new(source: &str, bytes: Vec<u8>) -> Result<Self> {
        let content = bytes.get(LENGTH_BYTES..).context("shorter than a length")?;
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
