//! Programs that tests run against brokers.

pub mod console;
pub mod kcat;
