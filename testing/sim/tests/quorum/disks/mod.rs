//! Tests of brokers that restart with corrupt or lost data on disk.

mod capacity;
mod corruption;
mod journal;
mod unclean;
