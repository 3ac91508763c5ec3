//! A model of a running cluster, collected through its Kafka and HTTP APIs, and the problems that can be found in it.
//!
//! `klamm top`, `klamm doctor` and `klamm report` are built on this crate. It does not print or read files.

pub mod facts;
pub mod findings;
pub mod names;
pub mod shell;
pub mod text;
