//! Who declares a topic, group, subject or user, and who may destroy it (ADR 0043).
//!
//! `rules` decides every destructive change, `settings` finds those among changes of settings, and `claims` records
//! the owners.

mod claims;
mod rules;
mod settings;
#[cfg(test)]
mod tests;

pub use self::claims::alter_owners;
pub(super) use self::claims::{protecting_orphan, revoked_orphans, without_memory};
pub use self::rules::Refusal;
pub(super) use self::rules::{Facts, decide};
pub use self::settings::SettingsGuard;

/// The topic setting that protects a topic from Kafka clients too.
pub(super) const DELETION_PROTECTION: &str = "klamm.deletion.protection";
