//! The tables. One row is one setting; a new one is added here and nowhere else.

pub mod broker;
pub mod client_metrics;
pub mod compat;
pub mod defaults;
pub mod group;
pub mod group_coordinator;
pub mod security;
pub mod topic;
