//! The log directory, and the replicas of partitions that each shard owns.

pub mod log_manager;
pub mod partition;
pub mod replica_manager;
pub mod router;
