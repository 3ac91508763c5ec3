//! Coordinators of groups, transactions, queues and schemas, and the admission of writes.

pub mod admission;
pub mod coordinator;
pub mod registry;
pub mod share;
pub mod transactions;
