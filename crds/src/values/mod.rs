//! Sizes, durations and other values that several kinds use.

pub mod duration;
pub mod limit;
pub mod quantity;
pub mod scalar;
pub mod units;
