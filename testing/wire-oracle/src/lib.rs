//! Differential tests of `wire` against Kafka's Java classes and the `kafka-protocol` crate.
//!
//! Nothing here is shipped. The tests have their own crate so that `wire`, which most crates depend
//! on, compiles without these reference implementations.
//!
//! ```text
//! seed ─ random.rs ─ bytes ─┬─ wire decodes, encodes ──────────────── same bytes
//!           (schema)        ├─ kafka-protocol decodes, encodes ────── same bytes
//!                           └─ Java decodes, encodes, prints JSON ─── same bytes, same fields
//! seed ─ Java's setters ─ bytes, JSON ─ wire decodes, encodes ─────── same bytes, same fields
//! ```
//!
//! `tree.rs` checks for "same fields" by comparing Rust's `Debug` output with Kafka's JSON.

mod generated;
pub mod java;
pub mod random;
pub mod registry;
pub mod schema;
pub mod tree;

pub use registry::{Entry, messages};
