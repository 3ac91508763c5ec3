//! Real clients, Kafka's tools and the command line against a broker with TLS, SASL and ACLs.

#![allow(clippy::disallowed_methods, reason = "tests of real processes")]

mod cli;
mod clients;
mod java;
mod kafka_tools;
mod keystores;
mod patterns;
mod subjects;

use anyhow::Result;
use e2e::security::SecuredBroker;

fn start(overrides: &[&str]) -> Result<SecuredBroker> {
    SecuredBroker::start(&e2e::server::klamm_binary()?, overrides)
}

/// Asserts that `text` contains `part`.
#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "expected {part:?} in:\n{text}");
}
