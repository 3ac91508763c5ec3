//! Certificates with their keys, and when they are renewed.

use std::collections::BTreeSet;
use std::fmt;

use auth::ca::{self, Identity, Validity};
use serde::{Deserialize, Serialize};

use super::Secret;
use crate::now::rfc3339;
use crate::platform_error::PlatformError;

pub(crate) const DAY_MS: i64 = 86_400_000;
/// Certificates are backdated for peers whose clocks are behind.
const BACKDATE_MS: i64 = 3_600_000;
const PEM_END: &str = "-----END CERTIFICATE-----";

/// A certificate and its private key, in PEM.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct KeyPair {
    pub(crate) certificate: String,
    /// The chain of issuer certificates. Brokers never trust these: they may have signed other CAs.
    pub(crate) chain: String,
    pub(crate) key: String,
    pub(crate) sha256: String,
    /// The fingerprint of the CA that the operator signed it with; empty for a CA.
    pub(crate) issuer: String,
    pub(crate) names: BTreeSet<String>,
    /// The time to renew the certificate; `None` if the user provided it.
    pub(crate) renew_at_ms: Option<i64>,
    pub(crate) not_after_ms: i64,
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyPair").field("sha256", &self.sha256).finish_non_exhaustive()
    }
}

impl KeyPair {
    /// Generates a CA. Its subject is unique, because some clients look up issuers by name alone.
    pub(crate) fn generate_ca(role: &str, days: i32, now_ms: i64) -> Result<Self, PlatformError> {
        let validity = validity(now_ms, now_ms + i64::from(days) * DAY_MS);
        let identity =
            ca::create(&format!("klamm {role} CA {now_ms}"), validity).map_err(issue_error)?;
        Self::parse(identity, now_ms).map_err(issue_error)
    }

    /// Reads a CA in cert-manager's layout, and checks that it can sign.
    pub(crate) fn import_ca(secret: &Secret, now_ms: i64) -> Result<Self, PlatformError> {
        let (first, rest) = secret
            .require("tls.crt")?
            .split_once(PEM_END)
            .ok_or_else(|| secret.invalid("tls.crt holds no PEM certificate"))?;
        let identity = Identity {
            certificate: format!("{first}{PEM_END}\n"),
            key: secret.require("tls.key")?.to_owned(),
        };
        let mut ca = Self::parse(identity, now_ms).map_err(|error| secret.invalid(error))?;
        if ca.not_after_ms <= now_ms {
            return Err(secret.invalid(format!("the CA expired at {}", rfc3339(ca.not_after_ms))));
        }
        for pem in [rest.trim(), secret.data.get("ca.crt").map_or("", |it| it.trim())] {
            if !ca.full_chain().contains(pem) {
                ca.chain = format!("{}{pem}\n", ca.chain);
            }
        }
        ca.renew_at_ms = None;
        ca.issue("klamm-check", &BTreeSet::new(), 1, now_ms)
            .map_err(|error| secret.invalid(error))?;
        Ok(ca)
    }

    /// Signs a certificate that expires no later than this CA.
    pub(crate) fn issue(
        &self,
        common_name: &str,
        names: &BTreeSet<String>,
        days: i32,
        now_ms: i64,
    ) -> Result<Self, PlatformError> {
        let not_after_ms = self.not_after_ms.min(now_ms + i64::from(days) * DAY_MS);
        let ca = Identity { certificate: self.certificate.clone(), key: self.key.clone() };
        let hosts: Vec<String> = names.iter().cloned().collect();
        let identity = ca::issue(&ca, common_name, &hosts, validity(now_ms, not_after_ms))
            .map_err(issue_error)?;
        Ok(Self {
            chain: if self.chain.is_empty() { String::new() } else { self.full_chain() },
            issuer: self.sha256.clone(),
            names: names.clone(),
            ..Self::parse(identity, now_ms).map_err(issue_error)?
        })
    }

    /// Whether `ca` signed this certificate for these names, and renewing it is not due or would not extend it.
    pub(crate) fn is_current(&self, ca: &Self, names: &BTreeSet<String>, now_ms: i64) -> bool {
        let needs_renewal = self.is_due(now_ms) && self.not_after_ms < ca.not_after_ms;
        self.issuer == ca.sha256 && names.is_subset(&self.names) && !needs_renewal
    }

    pub(crate) fn is_due(&self, now_ms: i64) -> bool {
        self.renew_at_ms.is_none_or(|at| at <= now_ms)
    }

    pub(crate) fn full_chain(&self) -> String {
        format!("{}{}", self.certificate, self.chain)
    }

    /// The chain and the key, as a PEM keystore holds them.
    pub(crate) fn keystore(&self) -> String {
        self.full_chain() + &self.key
    }

    fn parse(identity: Identity, now_ms: i64) -> Result<Self, String> {
        let parsed = auth::Certificate::parse_pem(identity.certificate.as_bytes());
        let parsed = parsed.map_err(|error| error.to_string())?;
        let parsed = parsed.into_iter().next().ok_or("there is no certificate")?;
        Ok(Self {
            certificate: identity.certificate,
            chain: String::new(),
            key: identity.key,
            sha256: parsed.sha256,
            issuer: String::new(),
            names: BTreeSet::new(),
            renew_at_ms: Some(now_ms + (parsed.not_after_ms - now_ms) / 3 * 2),
            not_after_ms: parsed.not_after_ms,
        })
    }
}

fn validity(now_ms: i64, not_after_ms: i64) -> Validity {
    Validity { not_before_ms: now_ms.min(not_after_ms) - BACKDATE_MS, not_after_ms }
}

fn issue_error(error: impl fmt::Display) -> PlatformError {
    PlatformError::Invalid(format!("cannot issue a certificate: {error}").into())
}
