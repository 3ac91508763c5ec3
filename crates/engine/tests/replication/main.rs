//! Randomized tests of the controller, leaders and followers together, under process, machine and
//! disk failures.

#![expect(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

mod cluster;
mod node;
mod properties;
