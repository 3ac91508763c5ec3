//! Programs that tests run against brokers.

pub mod connect;
pub mod console;
pub mod kcat;
pub mod postgres;
