//! Tests of brokers that restart with corrupt or lost data on disk.

mod capacity;
mod copies;
mod corruption;
mod journal;
pub(crate) mod logs;
mod slow;
mod unclean;
