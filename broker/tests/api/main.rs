//! Every API at every version that is advertised, against a running broker on a real socket: what goes
//! out and comes back is frames.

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
