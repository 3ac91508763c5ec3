//! The contents of a truststore: CAs, which can issue certificates, and directly trusted
//! certificates, which cannot.

use std::sync::Arc;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use rustls::{CertificateError, DistinguishedName, OtherError, RootCertStore};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeId, KeyPurposeIdIter};
use x509_cert::Version;
use x509_cert::der::Encode;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage};

use crate::Error;
use crate::certificate::decode;

pub(super) const SERVER_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
pub(super) const CLIENT_AUTH: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
const ANY_PURPOSE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

#[derive(Debug)]
pub(super) struct TrustStore {
    /// The entries that may issue certificates. rustls does not check the constraints of a root.
    pub(super) roots: Arc<RootCertStore>,
    /// The issuer names that are sent to a client, to help it choose a certificate.
    pub(super) hints: Vec<DistinguishedName>,
    entries: Vec<(CertificateDer<'static>, x509_cert::Certificate)>,
}

impl TrustStore {
    pub(super) fn new(certificates: &[CertificateDer<'static>]) -> Result<Self, Error> {
        let (mut roots, mut hints, mut entries) = (RootCertStore::empty(), Vec::new(), Vec::new());
        for der in certificates {
            let parsed = decode(der)?;
            let fields = parsed.tbs_certificate();
            let issuer = if may_issue(&parsed) {
                roots.add(der.clone()).map_err(Error::new)?;
                fields.subject()
            } else {
                fields.issuer()
            };
            hints.push(DistinguishedName::from(issuer.to_der().map_err(Error::new)?));
            entries.push((der.clone(), parsed));
        }
        Ok(Self { roots: Arc::new(roots), hints, entries })
    }

    /// Verifies a peer's certificate that is itself a truststore entry. Returns `None` for any
    /// other certificate, which needs a chain to one of the roots.
    pub(super) fn verify_entry(
        &self,
        leaf: &CertificateDer<'_>,
        purpose: ObjectIdentifier,
        now: UnixTime,
    ) -> Option<Result<(), CertificateError>> {
        let (_, entry) = self.entries.iter().find(|(der, _)| der[..] == leaf[..])?;
        let fields = entry.tbs_certificate();
        let has_purpose = fields.get_extension::<ExtendedKeyUsage>().is_ok_and(|usage| {
            usage.is_none_or(|(_, it)| it.0.contains(&purpose) || it.0.contains(&ANY_PURPOSE))
        });
        Some(if now.as_secs() < fields.validity().not_before.to_unix_duration().as_secs() {
            Err(CertificateError::NotValidYet)
        } else if now.as_secs() > fields.validity().not_after.to_unix_duration().as_secs() {
            Err(CertificateError::Expired)
        } else if !has_purpose {
            Err(CertificateError::InvalidPurpose)
        } else {
            Ok(())
        })
    }
}

/// Whether there is a chain to one of `roots` if `anyExtendedKeyUsage` counts as the purpose. Java accepts that, and
/// rustls does not.
pub(super) fn has_chain_for_any_purpose(
    roots: &RootCertStore,
    (leaf, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
    purpose: ObjectIdentifier,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    now: UnixTime,
) -> bool {
    EndEntityCert::try_from(leaf).is_ok_and(|leaf| {
        let usage = PurposeOrAny(purpose);
        leaf.verify_for_usage(algorithms, &roots.roots, intermediates, now, usage, None, None)
            .is_ok()
    })
}

struct PurposeOrAny(ObjectIdentifier);

impl ExtendedKeyUsageValidator for PurposeOrAny {
    fn validate(&self, purposes: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        let purposes = purposes.collect::<Result<Vec<_>, _>>()?;
        let is_listed =
            |it: &ObjectIdentifier| purposes.contains(&KeyPurposeId::new(it.as_bytes()));
        let is_allowed = purposes.is_empty() || is_listed(&self.0) || is_listed(&ANY_PURPOSE);
        is_allowed.then_some(()).ok_or(webpki::Error::ExtensionValueInvalid)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("the key usage lacks digitalSignature")]
struct MissingDigitalSignature;

/// A client proves its identity with a signature, so its certificate must allow that. rustls does not check it.
pub(super) fn check_key_usage(leaf: &CertificateDer<'_>) -> Result<(), CertificateError> {
    let parsed = decode(leaf).map_err(|_| CertificateError::BadEncoding)?;
    match parsed.tbs_certificate().get_extension::<KeyUsage>() {
        Ok(Some((_, usage))) if !usage.digital_signature() => {
            Err(CertificateError::Other(OtherError(Arc::new(MissingDigitalSignature))))
        }
        _ => Ok(()),
    }
}

/// Whether a certificate is a CA. A version 1 certificate has no extensions, so it counts as a CA
/// if it is its own issuer.
pub(super) fn may_issue(certificate: &x509_cert::Certificate) -> bool {
    let fields = certificate.tbs_certificate();
    if fields.version() != Version::V3 {
        return fields.subject() == fields.issuer();
    }
    let (constraints, usage) =
        (fields.get_extension::<BasicConstraints>(), fields.get_extension::<KeyUsage>());
    constraints.is_ok_and(|it| it.is_some_and(|(_, it)| it.ca))
        && usage.is_ok_and(|it| it.is_none_or(|(_, it)| it.key_cert_sign()))
}
