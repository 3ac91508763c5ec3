//! The properties of the workloads other than the default one.

pub mod copies;
pub mod drills;
pub mod groups;
pub mod mirror;
pub mod queues;
pub mod recovery;
pub mod transactions;
