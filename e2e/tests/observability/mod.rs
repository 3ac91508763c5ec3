//! Observability tests against real brokers: consumer lag, `klamm doctor` findings and request
//! traces.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "end-to-end tests use real processes, time and files"
)]

mod doctor;
mod lag;
mod traces;
