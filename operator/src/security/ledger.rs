//! The unexpired certificates that were issued to Users.
//!
//! A certificate is recorded before it is handed out. It can therefore be revoked even if it has since been renewed, or
//! its Secret was edited or deleted.

use std::collections::BTreeMap;

use error_report::hinted;
use serde::{Deserialize, Serialize};

use super::certificate::KeyPair;
use crate::platform_error::PlatformError;

/// Keeps the ledger within the 1 MiB limit of a Secret.
const ENTRIES_MAX: usize = 3000;

/// Issued certificates by fingerprint.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ledger(BTreeMap<String, Entry>);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    username: String,
    issuer: String,
    not_after_ms: i64,
    revoked: bool,
}

impl Ledger {
    pub(crate) fn record(&mut self, username: &str, issued: &KeyPair) -> Result<(), PlatformError> {
        if self.0.len() >= ENTRIES_MAX && !self.0.contains_key(&issued.sha256) {
            return Err(PlatformError::Invalid(hinted(
                format!(
                    "the client CA has issued its limit of {ENTRIES_MAX} unexpired certificates"
                ),
                "replace it with security.clientCA.rotation and a short overlap",
            )));
        }
        let entry = Entry {
            username: username.to_owned(),
            issuer: issued.issuer.clone(),
            not_after_ms: issued.not_after_ms,
            revoked: false,
        };
        self.0.entry(issued.sha256.clone()).or_insert(entry);
        Ok(())
    }

    /// Revokes all certificates of a user, except the one with the fingerprint `keep`.
    pub(crate) fn revoke(&mut self, username: &str, keep: Option<&str>) {
        for (sha256, entry) in &mut self.0 {
            entry.revoked |= entry.username == username && keep != Some(sha256);
        }
    }

    pub(crate) fn is_valid(&self, username: &str, sha256: &str) -> bool {
        self.0.get(sha256).is_some_and(|it| it.username == username && !it.revoked)
    }

    pub(super) fn has_certificate(&self, username: &str, issuer: &str) -> bool {
        self.0.values().any(|it| it.username == username && it.issuer == issuer && !it.revoked)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn revoked(&self) -> Vec<String> {
        self.0.iter().filter(|(_, it)| it.revoked).map(|(sha256, _)| sha256.clone()).collect()
    }

    pub(super) fn remove_expired(&mut self, now_ms: i64) {
        // A broker's clock may be behind.
        self.0.retain(|_, it| it.not_after_ms + super::certificate::DAY_MS > now_ms);
    }

    /// Merges the entries of `other` that already exist here or whose issuer passes
    /// `accepts_issuer`. A revocation in either ledger wins.
    pub(super) fn merge(&mut self, other: &Self, accepts_issuer: impl Fn(&str) -> bool) {
        for (sha256, entry) in &other.0 {
            match self.0.get_mut(sha256) {
                Some(existing) => existing.revoked |= entry.revoked,
                None if accepts_issuer(&entry.issuer) => {
                    self.0.insert(sha256.clone(), entry.clone());
                }
                None => {}
            }
        }
    }

    pub(super) fn remove_issuer(&mut self, issuer: &str) {
        self.0.retain(|_, it| it.issuer != issuer);
    }
}
