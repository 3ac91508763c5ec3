//! Parses certificates and private keys.

use aws_lc_rs::digest::{SHA256, digest};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use x509_cert::der::Decode;
use x509_cert::time::Time;

use crate::source::normalize_pem;
use crate::{Error, subject};

/// The parsed fields of an X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// The fingerprint, in lowercase hex.
    pub sha256: String,
    /// The subject's distinguished name as Java writes it (RFC 2253).
    pub subject: String,
    /// The subject in the legacy format of earlier releases (ADR 0027).
    pub(crate) legacy_subject: String,
    /// The issuer's distinguished name.
    pub issuer: String,
    /// The start of its validity, in milliseconds since the Unix epoch.
    pub not_before_ms: i64,
    /// The end of its validity.
    pub not_after_ms: i64,
}

impl Certificate {
    /// Parses all certificates in PEM text. There must be at least one.
    pub fn parse_pem(pem: &[u8]) -> Result<Vec<Self>, Error> {
        chain(&String::from_utf8_lossy(pem))?.iter().map(|der| Self::parse(der)).collect()
    }

    pub(crate) fn parse(der: &[u8]) -> Result<Self, Error> {
        let parsed = decode(der)?;
        let fields = parsed.tbs_certificate();
        let ms =
            |time: Time| i64::try_from(time.to_unix_duration().as_millis()).unwrap_or(i64::MAX);
        Ok(Self {
            sha256: fingerprint(der),
            subject: subject::format(fields.subject()),
            legacy_subject: subject::format_legacy(fields.subject()),
            issuer: subject::format(fields.issuer()),
            not_before_ms: ms(fields.validity().not_before),
            not_after_ms: ms(fields.validity().not_after),
        })
    }
}

/// The SHA-256 digest of a certificate, in lowercase hex.
pub(crate) fn fingerprint(der: &[u8]) -> String {
    digest(&SHA256, der).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Whether the subject of `ca` is the issuer of `issued`. Signatures are not checked.
pub(crate) fn has_issued(ca: &[u8], issued: &[u8]) -> bool {
    match (decode(ca), decode(issued)) {
        (Ok(ca), Ok(issued)) => ca.tbs_certificate().subject() == issued.tbs_certificate().issuer(),
        _ => false,
    }
}

/// Returns `leaf`, its issuers in order, and then the rest of `all` without duplicates.
pub(crate) fn order_chain(
    leaf: &CertificateDer<'static>,
    all: &[CertificateDer<'static>],
) -> Vec<CertificateDer<'static>> {
    let mut ordered = vec![leaf.clone()];
    loop {
        let rest = || all.iter().filter(|it| !ordered.contains(it));
        let last = &ordered[ordered.len() - 1];
        let Some(next) = rest().find(|it| has_issued(it, last)).or_else(|| rest().next()) else {
            return ordered;
        };
        ordered.push(next.clone());
    }
}

pub(crate) fn chain(pem: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    check_unencrypted(pem)?;
    let pem = normalize_pem(pem);
    match CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(chain) if chain.is_empty() => Err(Error::new("no PEM certificate was found")),
        Ok(chain) => Ok(chain),
        Err(_) => Err(Error::new("the PEM data is truncated or malformed")),
    }
}

pub(crate) fn private_key(pem: &str) -> Result<PrivateKeyDer<'static>, Error> {
    check_unencrypted(pem)?;
    PrivateKeyDer::from_pem_slice(normalize_pem(pem).as_bytes())
        .map_err(|_| Error::new("no valid PEM private key was found"))
}

fn check_unencrypted(pem: &str) -> Result<(), Error> {
    if pem.contains("BEGIN ENCRYPTED") || pem.contains("4,ENCRYPTED") {
        return Err(Error::new("the private key is encrypted")
            .hint("decrypt it with `openssl pkey -in FILE -out key.pem`"));
    }
    Ok(())
}

pub(crate) fn decode(der: &[u8]) -> Result<x509_cert::Certificate, Error> {
    x509_cert::Certificate::from_der(der)
        .map_err(|error| Error::new(error).context("invalid certificate"))
}
