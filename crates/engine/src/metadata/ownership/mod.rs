//! Who declares a topic, group, subject or user, and who may destroy it (ADR 0043).
//!
//! `rules` decides every destructive change, `settings` finds those among changes of settings, and `claims` records
//! the owners.

mod claims;
mod rules;
mod settings;
#[cfg(test)]
mod tests;

pub(super) use self::claims::protecting_orphan;
pub use self::rules::Refusal;
pub(super) use self::rules::{Facts, decide};

/// The topic setting that protects a topic from Kafka clients too.
pub(super) const DELETION_PROTECTION: &str = "klamm.deletion.protection";
