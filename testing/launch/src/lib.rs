//! The one way in which tests and benchmarks start Klamm and other programs, wait for them and stop them.
//!
//! It is separate from `e2e`, so that `cargo test` need not build that.

#![allow(clippy::disallowed_methods, reason = "it runs real processes in real time")]

mod klamm;
mod ports;
pub mod process;

pub use klamm::{Broker, isolated, up};
pub use ports::{free_address, free_port, free_ports};
pub use process::{Process, start};
