//! What every part of the broker uses: the network layer, memory budgets, security, counters, the published metadata and the data directory.

pub mod data_dir;
pub mod disk_stamps;
pub mod errors;
pub mod health;
pub mod ids;
pub mod lifecycle;
pub mod log_config;
pub mod log_limiter;
pub mod memory;
pub mod metadata;
pub mod metrics;
pub mod net;
pub mod peer;
pub mod previous_broker_epoch;
pub mod security;
pub mod trace;
