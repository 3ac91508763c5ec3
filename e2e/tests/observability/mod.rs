//! What people are told of real brokers is true: how far groups are behind, what is wrong, and where a request went.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "real processes run in real time, beside real files"
)]

mod doctor;
mod lag;
mod traces;
