//! Tests of the reconcilers against a real broker, in simulated time. They share one executable to
//! save link time.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod groups;
mod reverts;
mod system;
mod tenancy;
mod topics;
