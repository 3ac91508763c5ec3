//! HTTP/1.1 over the streams of [`world`], so that it also runs in the simulator (ADR 0047).

pub mod client;
pub mod probes;
pub mod server;
