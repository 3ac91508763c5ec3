//! Keeps one connector in a Connect's workers as its Connector declares it (ADR 0037).

use std::time::Duration;

use crds::connect::connector::ConnectorReason;

pub(crate) mod apply;
mod config;
mod plan;
mod status;
#[cfg(test)]
mod tests;
mod values;

pub(crate) use config::{check_group, sink_group};

/// The reason and message of a `Ready` condition.
pub(crate) type Problem = (ConnectorReason, String);

/// What is remembered between reconciles. Losing it only repeats a check or shortens a backoff.
#[derive(Default)]
pub(crate) struct Memory {
    failures: plan::Failures,
    /// The digest of a rejected configuration, the reason, and when to validate it again.
    rejected: Option<(String, Problem, Duration)>,
    /// Since when the workers have lacked a new value.
    undelivered_since: Option<Duration>,
}
