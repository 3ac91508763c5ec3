//! The state of a partition's log, and the rules for appending, rolling, retention and compaction.
//! Nothing here does disk I/O.
//!
//! | Subject | Module |
//! | --- | --- |
//! | Start offset, end offset and high watermark | [`state`] |
//! | Batch validation | [`admit`] |
//! | Producer sequences and duplicate detection | [`producers`], [`snapshot`] |
//! | Open transactions | [`transactions`] |
//! | The leader epoch cache | [`epochs`] |
//! | What the journal has made durable, and when segments are flushed | [`durable`], [`writeback`] |
//! | Segment rolling | [`roll`] |
//! | Retention | [`retain`] |
//! | Freeing disk space | [`reclaim`] |
//! | Compaction | [`compact`] |
//!
//! The `storage` crate performs the resulting file operations.

pub mod admit;
pub mod checkpoint_text;
pub mod compact;
pub mod config;
pub mod durable;
pub mod epochs;
pub mod producers;
pub mod reclaim;
pub mod retain;
pub mod roll;
pub mod snapshot;
pub mod state;
pub mod transactions;
pub mod verification;
pub mod writeback;

pub use admit::{AdmitError, InvalidRecordDetail};
pub use config::{LogConfig, LogLimits, TieringConfig};
pub use epochs::{EpochStart, Epochs};
pub use producers::{Producers, SequenceError};
pub use state::LogState;
