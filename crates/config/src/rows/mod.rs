//! The setting tables. Each row defines one setting, and a new setting is declared only here.

pub mod broker;
pub mod client_metrics;
pub mod compat;
pub mod defaults;
pub mod group;
pub mod group_coordinator;
pub mod security;
pub mod topic;
