//! Tests of brokers that restart with corrupt or lost data on disk.

mod corruption;
mod unclean;
