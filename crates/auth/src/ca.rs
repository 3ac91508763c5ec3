//! A certificate authority with ECDSA P-256 keys.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
};
use x509_cert::der::{Tag, Tagged};
use x509_cert::ext::pkix::SubjectKeyIdentifier;

use crate::Error;
use crate::certificate::{chain, decode, private_key};

/// The end of the year 9999, the last time that X.509 can express.
const TIME_MAX_MS: i64 = 253_402_300_799_000;

/// A certificate and its private key.
#[derive(Clone, PartialEq, Eq)]
pub struct Identity {
    /// The certificate, as PEM.
    pub certificate: String,
    /// The key, as PKCS #8 PEM.
    pub key: String,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").field("certificate", &self.certificate).finish_non_exhaustive()
    }
}

/// When a certificate is valid, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The start of the validity period.
    pub not_before_ms: i64,
    /// The end of the validity period.
    pub not_after_ms: i64,
}

/// Creates a self-signed CA with a new key.
pub fn create(common_name: &str, validity: Validity) -> Result<Identity, Error> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(Error::new)?;
    let certificate = ca_params(common_name, validity)?.self_signed(&key).map_err(Error::new)?;
    Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// Issues a client certificate with a new key. With `hosts` (DNS names or IP addresses) it is a server certificate
/// as well.
pub fn issue(
    ca: &Identity,
    common_name: &str,
    hosts: &[String],
    validity: Validity,
) -> Result<Identity, Error> {
    let ca_certificate = decode(&chain(&ca.certificate)?[0])?;
    let issuer = issuer(&ca_certificate, &ca.key)?;
    let mut params = params(common_name, hosts, validity)?;
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if !hosts.is_empty() {
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(Error::new)?;
    let certificate = params.signed_by(&key, &issuer).map_err(Error::new)?;
    if decode(certificate.der())?.tbs_certificate().issuer()
        != ca_certificate.tbs_certificate().subject()
    {
        return Err(Error::new(
            "cannot issue from a CA whose subject repeats an attribute or uses a legacy encoding",
        ));
    }
    Ok(Identity { certificate: certificate.pem(), key: key.serialize_pem() })
}

/// Verifiers compare the issuer's name and key id byte by byte, so both are copied from the CA's certificate.
fn issuer(
    certificate: &x509_cert::Certificate,
    key: &str,
) -> Result<Issuer<'static, KeyPair>, Error> {
    let fields = certificate.tbs_certificate();
    let key = KeyPair::try_from(&private_key(key)?).map_err(Error::new)?;
    if key.public_key_raw() != fields.subject_public_key_info().subject_public_key.raw_bytes() {
        return Err(Error::new("the CA's key does not match its certificate"));
    }
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    for attribute in fields.subject().iter() {
        let text = String::from_utf8_lossy(attribute.value.value()).into_owned();
        let value = match attribute.value.tag() {
            Tag::PrintableString => DnValue::PrintableString(text.try_into().map_err(Error::new)?),
            Tag::Ia5String => DnValue::Ia5String(text.try_into().map_err(Error::new)?),
            _ => DnValue::Utf8String(text),
        };
        let oid = attribute.oid.arcs().map(u64::from).collect();
        params.distinguished_name.push(DnType::CustomDnType(oid), value);
    }
    if let Some((_, id)) = fields.get_extension::<SubjectKeyIdentifier>().map_err(Error::new)? {
        params.key_identifier_method = KeyIdMethod::PreSpecified(id.0.as_bytes().to_vec());
    }
    Ok(Issuer::new(params, key))
}

fn ca_params(common_name: &str, validity: Validity) -> Result<CertificateParams, Error> {
    let mut params = params(common_name, &[], validity)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn params(
    common_name: &str,
    hosts: &[String],
    validity: Validity,
) -> Result<CertificateParams, Error> {
    let time = |ms: i64| {
        rcgen::date_time_ymd(1970, 1, 1)
            + Duration::from_secs(ms.clamp(0, TIME_MAX_MS).unsigned_abs() / 1000)
    };
    let mut params = CertificateParams::new(hosts).map_err(Error::new)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.not_before = time(validity.not_before_ms);
    params.not_after = time(validity.not_after_ms);
    Ok(params)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Certificate;

    #[test]
    fn issued_certificate_parses_with_any_pem_whitespace() {
        let validity = Validity { not_before_ms: 1000, not_after_ms: 4_000_000_000_000 };
        let pem = issue(&create("test ca", validity).unwrap(), "a,OU=b", &[], validity)
            .unwrap()
            .certificate;
        for separator in ["\n", "\r\n", " ", "", "\n    "] {
            let parsed =
                Certificate::parse_pem(pem.replace('\n', separator).as_bytes()).unwrap().remove(0);
            assert_eq!((&*parsed.subject, &*parsed.issuer), (r"CN=a\,OU\=b", "CN=test ca"));
            assert_eq!(parsed.not_after_ms, validity.not_after_ms);
        }
        assert!(Certificate::parse_pem(format!("{pem}{}", &pem[..100]).as_bytes()).is_err());
    }

    #[test]
    fn external_ca_issues_only_with_its_own_key() {
        let validity = Validity { not_before_ms: 0, not_after_ms: 1000 };
        let mut params = ca_params("corp", validity).unwrap();
        params
            .distinguished_name
            .push(DnType::CountryName, DnValue::PrintableString("AT".try_into().unwrap()));
        let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
        let ca = Identity {
            certificate: params.self_signed(&key).unwrap().pem(),
            key: key.serialize_pem(),
        };
        let issued = issue(&ca, "broker", &["*.demo.svc".into()], validity).unwrap();
        assert_eq!(
            Certificate::parse_pem(issued.certificate.as_bytes()).unwrap()[0].issuer,
            "C=AT,CN=corp"
        );
        assert!(issue(&Identity { key: issued.key, ..ca }, "broker", &[], validity).is_err());
    }
}
