//! A CA and the phases of its replacement: trust both, reissue, drop the old one.

use crds::security::{AuthorityPhase, AuthorityStatus, CertificateAuthority};
use serde::{Deserialize, Serialize};

use super::certificate::KeyPair;
use super::ledger::Ledger;
use super::secret::Data;
use crate::now::rfc3339;
use crate::platform_error::PlatformError;

const CA_DAYS: i32 = 3650;
const CERTIFICATE_DAYS: i32 = 365;
/// The shortest phase. Brokers under `klamm up` send no reports, and reload their files every second.
pub(super) const PHASE_MIN_MS: i64 = 3000;

/// The content of a CA's Secret.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Authority {
    pub(crate) signer: KeyPair,
    replacement: Option<Replacement>,
    /// The time at which all Users' Secrets were up to date in this phase. The overlap starts then.
    pub(super) distributed_ms: Option<i64>,
    /// The last `rotation` value that was acted on.
    rotation: Option<String>,
    pub(crate) ledger: Ledger,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Replacement {
    Trusting { next: KeyPair },
    Reissuing { previous: KeyPair },
}

/// The source of a CA's certificate.
pub(super) struct Source<'a> {
    /// `cluster` or `client`.
    pub(super) role: &'static str,
    pub(super) spec: &'a CertificateAuthority,
    /// The user's CA, if the spec names one.
    pub(super) imported: Option<KeyPair>,
}

impl Source<'_> {
    fn key_pair(&self, now_ms: i64) -> Result<KeyPair, PlatformError> {
        match &self.imported {
            Some(imported) => Ok(imported.clone()),
            None => {
                KeyPair::generate_ca(self.role, self.spec.validity_days.unwrap_or(CA_DAYS), now_ms)
            }
        }
    }
}

/// The lifetime of the certificates that a CA issues.
pub(crate) fn certificate_days(spec: Option<&CertificateAuthority>) -> i32 {
    spec.and_then(|it| it.certificate_validity_days).unwrap_or(CERTIFICATE_DAYS)
}

impl Authority {
    pub(super) fn create(source: &Source<'_>, now_ms: i64) -> Result<Self, PlatformError> {
        Ok(Self {
            signer: source.key_pair(now_ms)?,
            replacement: None,
            distributed_ms: None,
            rotation: source.spec.rotation.clone(),
            ledger: Ledger::default(),
        })
    }

    /// Starts a replacement if one is requested or due. One that is in progress finishes first.
    pub(super) fn start_replacement(
        &mut self,
        source: &Source<'_>,
        now_ms: i64,
    ) -> Result<(), PlatformError> {
        let requested = &source.spec.rotation;
        let is_needed = match &source.imported {
            Some(imported) => imported.sha256 != self.signer.sha256,
            None => {
                self.signer.is_due(now_ms) || (requested.is_some() && *requested != self.rotation)
            }
        };
        if is_needed && self.replacement.is_none() {
            self.replacement = Some(Replacement::Trusting { next: source.key_pair(now_ms)? });
            self.rotation = requested.clone().or(self.rotation.take());
            self.distributed_ms = None;
        }
        Ok(())
    }

    /// When the current phase may end. The overlap takes at most half of the old CA's remaining lifetime.
    pub(super) fn phase_end_ms(&self, overlap_ms: i64) -> Option<i64> {
        let since_ms = self.distributed_ms?;
        let remaining_ms = self.oldest().not_after_ms - since_ms;
        Some(since_ms + overlap_ms.min(remaining_ms / 2).max(PHASE_MIN_MS))
    }

    /// The CA that will sign next, or else the signer.
    pub(crate) fn newest(&self) -> &KeyPair {
        match &self.replacement {
            Some(Replacement::Trusting { next }) => next,
            Some(Replacement::Reissuing { .. }) | None => &self.signer,
        }
    }

    /// The CA that is being replaced, or else the signer.
    pub(super) fn oldest(&self) -> &KeyPair {
        match &self.replacement {
            Some(Replacement::Reissuing { previous }) => previous,
            Some(Replacement::Trusting { .. }) | None => &self.signer,
        }
    }

    /// Enters the next phase.
    pub(super) fn advance(&mut self) {
        match self.replacement.take() {
            Some(Replacement::Trusting { next }) => {
                let mut previous = std::mem::replace(&mut self.signer, next);
                previous.key.clear();
                self.replacement = Some(Replacement::Reissuing { previous });
            }
            // A user-provided CA can be renewed with the same key or configured again, which keeps
            // its certificates valid. Only the entries of a generated CA are removed.
            Some(Replacement::Reissuing { previous }) if previous.renew_at_ms.is_some() => {
                self.ledger.remove_issuer(&previous.sha256);
            }
            Some(Replacement::Reissuing { .. }) | None => {}
        }
        self.distributed_ms = None;
    }

    /// The trusted CAs, oldest first.
    pub(super) fn trusted(&self) -> Vec<&KeyPair> {
        match &self.replacement {
            None => vec![&self.signer],
            Some(Replacement::Trusting { next }) => vec![&self.signer, next],
            Some(Replacement::Reissuing { previous }) => vec![previous, &self.signer],
        }
    }

    /// The fingerprints of the trusted CAs that the user provided.
    pub(super) fn provided_fingerprints(&self) -> Vec<String> {
        let provided = self.trusted().into_iter().filter(|it| it.renew_at_ms.is_none());
        provided.map(|it| it.sha256.clone()).collect()
    }

    /// Returns the trust bundle for clients. OpenSSL needs the chain up to a root.
    pub(crate) fn public_bundle(&self) -> String {
        self.trusted().into_iter().map(KeyPair::full_chain).collect()
    }

    pub(crate) fn files(&self) -> Data {
        [("ca.crt".to_owned(), self.public_bundle())].into()
    }

    pub(super) fn phase(&self) -> AuthorityPhase {
        match self.replacement {
            None => AuthorityPhase::Stable,
            Some(Replacement::Trusting { .. }) => AuthorityPhase::Trusting,
            Some(Replacement::Reissuing { .. }) => AuthorityPhase::Reissuing,
        }
    }

    pub(super) fn status(&self) -> AuthorityStatus {
        AuthorityStatus {
            fingerprint: self.signer.sha256.clone(),
            not_after: rfc3339(self.signer.not_after_ms),
            phase: self.phase(),
        }
    }
}
