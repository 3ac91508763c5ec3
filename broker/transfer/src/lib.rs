//! Moves records out of logs and between brokers, and watches that this works.

pub mod log_reader;
pub mod readiness;
pub mod replication;
pub mod staging;
pub mod watchdog;
