//! Extends the revocation of a CA to everything that its key has signed.
//!
//! Path building stops at the first truststore entry, and the client chooses the intermediates. So
//! a revoked CA's own certificate need not be part of the path of a certificate below it.

use std::collections::BTreeSet;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::CertificateDer;
use x509_cert::Certificate;
use x509_cert::der::asn1::Any;
use x509_cert::der::{Decode, Encode};

use super::revocation;
use super::trust::may_issue;
use crate::Error;
use crate::certificate::decode;

/// The CAs of a truststore whose fingerprints are revoked.
#[derive(Debug)]
pub(super) struct RevokedIssuers {
    issuers: Vec<Entry>,
    algorithms: WebPkiSupportedAlgorithms,
}

#[derive(Clone, Debug)]
struct Entry {
    der: CertificateDer<'static>,
    parsed: Certificate,
}

impl RevokedIssuers {
    /// Also returns the entries of the truststore that stay trusted.
    pub(super) fn new(
        truststore: &[CertificateDer<'static>],
        revoked: &BTreeSet<String>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<(Self, Vec<CertificateDer<'static>>), Error> {
        let mut trusted = truststore.iter().map(Entry::new).collect::<Result<Vec<_>, _>>()?;
        let is_listed = |entry: &mut Entry| {
            revocation::fingerprints(&entry.der).iter().any(|it| revoked.contains(it))
        };
        let listed = trusted.extract_if(.., is_listed);
        let this =
            Self { issuers: listed.filter(|it| may_issue(&it.parsed)).collect(), algorithms };
        let mut removed: Vec<_> = trusted.extract_if(.., |it| this.have_issued(&it.der)).collect();
        // A new root that the revoked one has cross-signed keeps its entries through its
        // self-signed certificate.
        let is_below = |entry: &Entry, issuers: &[Entry]| {
            issuers.iter().any(|it| it.has_issued(entry, algorithms))
        };
        while let Some(index) =
            trusted.iter().position(|it| is_below(it, &removed) && !is_below(it, &trusted))
        {
            removed.push(trusted.remove(index));
        }
        Ok((this, trusted.into_iter().map(|it| it.der).collect()))
    }

    /// Whether a revoked CA has signed the certificate, or may have because it cannot be parsed.
    pub(super) fn have_issued(&self, der: &CertificateDer<'_>) -> bool {
        if self.issuers.is_empty() {
            return false;
        }
        let Ok(entry) = Entry::new(der) else { return true };
        self.issuers.iter().any(|it| it.has_issued(&entry, self.algorithms))
    }
}

impl Entry {
    fn new(der: &CertificateDer<'_>) -> Result<Self, Error> {
        Ok(Self { parsed: decode(der)?, der: der.clone().into_owned() })
    }

    /// A replaced CA often keeps its name, so the signature decides. If that cannot be checked, as
    /// with SHA-1, the name does, except for a root.
    fn has_issued(&self, other: &Self, algorithms: WebPkiSupportedAlgorithms) -> bool {
        let fields = other.parsed.tbs_certificate();
        fields.issuer() == self.parsed.tbs_certificate().subject()
            && may_issue(&self.parsed)
            && self.has_signed(other, algorithms).unwrap_or(fields.issuer() != fields.subject())
    }

    /// Returns `None` if the signature's algorithm is not supported.
    fn has_signed(&self, other: &Self, algorithms: WebPkiSupportedAlgorithms) -> Option<bool> {
        let [content, algorithm, _] = Vec::<Any>::from_der(&other.der).ok()?.try_into().ok()?;
        let content = content.to_der().ok()?;
        let key_info = self.parsed.tbs_certificate().subject_public_key_info();
        let key = key_info.subject_public_key.as_bytes()?;
        let signature = other.parsed.signature().as_bytes()?;
        let candidates =
            algorithms.all.iter().filter(|it| it.signature_alg_id().as_ref() == algorithm.value());
        candidates.map(|it| it.verify_signature(key, &content, signature).is_ok()).max()
    }
}
