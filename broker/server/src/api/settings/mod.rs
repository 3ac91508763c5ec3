//! Settings of topics, brokers, loggers, groups and client metrics subscriptions.

mod log_levels;
mod resource;

pub use log_levels::LogLevels;

pub(super) mod alter_configs;
pub(super) mod describe_configs;
pub(super) mod incremental_alter_configs;
pub(super) mod loggers;
