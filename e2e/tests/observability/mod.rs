//! Observability tests against real brokers: consumer lag, `klamm doctor` findings and request
//! traces.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "real processes run in real time, beside real files"
)]

mod doctor;
mod lag;
mod traces;
