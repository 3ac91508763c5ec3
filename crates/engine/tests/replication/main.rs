//! Randomized tests of the controller, leaders and followers together, under process, machine and
//! disk failures.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod cluster;
mod node;
mod properties;
