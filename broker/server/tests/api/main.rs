//! Tests every API at every advertised version, by exchanging frames with a running broker over a
//! real socket.

mod client_metrics;
mod cluster;
mod connections;
mod data;
mod elections;
mod features;
mod fetching;
mod groups;
mod harness;
mod kafka;
mod listeners;
mod logs;
mod maintenance;
mod members;
mod metrics;
mod offsets;
mod pipelining;
mod producers;
mod quorum;
mod reassignments;
mod settings;
mod topics;
mod unsupported_features;
