//! Sizes, durations and other values that several kinds use.

pub mod duration;
pub mod quantity;
pub mod scalar;
