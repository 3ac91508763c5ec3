//! Tests of certificate verification by listeners and clients.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SignatureAlgorithm,
};
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::UnixTime;

use super::*;

const CA: IsCa = IsCa::Ca(BasicConstraints::Unconstrained);

struct TestCertificate {
    der: CertificateDer<'static>,
    params: CertificateParams,
    key: KeyPair,
}

impl TestCertificate {
    fn new(name: &str, is_ca: IsCa, issuer: Option<&Self>) -> Self {
        Self::with(name, &rcgen::PKCS_ECDSA_P256_SHA256, issuer, |params| params.is_ca = is_ca)
    }

    fn with(
        name: &str,
        algorithm: &'static SignatureAlgorithm,
        issuer: Option<&Self>,
        edit: impl FnOnce(&mut CertificateParams),
    ) -> Self {
        let mut params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        edit(&mut params);
        let key = KeyPair::generate_for(algorithm).unwrap();
        let certificate = match issuer {
            Some(it) => params.signed_by(&key, &Issuer::from_params(&it.params, &it.key)),
            None => params.self_signed(&key),
        };
        Self { der: certificate.unwrap().der().clone(), params, key }
    }

    /// A second certificate for the same name and key.
    fn reissued_by(&self, issuer: &Self) -> Self {
        let issuer = Issuer::from_params(&issuer.params, &issuer.key);
        let der = self.params.signed_by(&self.key, &issuer).unwrap().der().clone();
        let key = KeyPair::from_pem(&self.key.serialize_pem()).unwrap();
        Self { der, params: self.params.clone(), key }
    }

    fn pem(&self) -> String {
        let body = BASE64_STANDARD.encode(&self.der);
        format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n")
    }
}

fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000))
}

fn verifier(trusted: &[&TestCertificate], revoked: &[&TestCertificate]) -> ClientVerifier {
    let trusted: Vec<_> = trusted.iter().map(|it| it.der.clone()).collect();
    let revoked = revoked.iter().map(|it| certificate::fingerprint(&it.der)).collect();
    let provider = Arc::new(aws_lc_rs::default_provider());
    ClientVerifier::new(&trusted, &revoked, ClientAuth::Required, &provider).unwrap()
}

/// Whether a listener with this truststore accepts the certificate, and whether a client does.
fn accepts(trusted: &TestCertificate, leaf: &TestCertificate) -> [bool; 2] {
    let server_verifier = ServerVerifier {
        trust: Some(TrustStore::new(std::slice::from_ref(&trusted.der)).unwrap()),
        algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        ignores_host_name: false,
    };
    let name = ServerName::try_from("localhost").unwrap();
    [
        verifier(&[trusted], &[]).verify_client_cert(&leaf.der, &[], now()).is_ok(),
        server_verifier.verify_server_cert(&leaf.der, &[], &name, &[], now()).is_ok(),
    ]
}

#[test]
fn non_ca_entry_is_trusted_but_cannot_issue() {
    let ca = TestCertificate::new("ca", CA, None);
    let cannot_sign = TestCertificate::with("ca", &rcgen::PKCS_ECDSA_P256_SHA256, None, |params| {
        params.is_ca = CA;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    });
    for entry in [
        TestCertificate::new("alice", IsCa::ExplicitNoCa, None),
        TestCertificate::new("alice", IsCa::NoCa, None),
        TestCertificate::new("alice", IsCa::ExplicitNoCa, Some(&ca)),
        cannot_sign,
    ] {
        assert_eq!(accepts(&entry, &entry), [true; 2]);
        assert_eq!(
            accepts(&entry, &TestCertificate::new("admin", IsCa::NoCa, Some(&entry))),
            [false; 2]
        );
    }
    assert_eq!(accepts(&ca, &TestCertificate::new("admin", IsCa::NoCa, Some(&ca))), [true; 2]);
}

#[test]
fn an_entry_is_limited_by_its_validity_and_purpose() {
    let entry = |edit: fn(&mut CertificateParams)| {
        let entry = TestCertificate::with("alice", &rcgen::PKCS_ECDSA_P256_SHA256, None, edit);
        accepts(&entry, &entry)
    };
    assert_eq!(entry(|it| it.not_after = rcgen::date_time_ymd(2000, 1, 1)), [false; 2]);
    assert_eq!(entry(|it| it.not_before = rcgen::date_time_ymd(2040, 1, 1)), [false; 2]);
    assert_eq!(
        entry(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]),
        [false, true]
    );
}

#[test]
fn key_usages_are_checked_as_in_java() {
    let ca = TestCertificate::new("ca", CA, None);
    let leaf = |edit: fn(&mut CertificateParams)| {
        TestCertificate::with("alice", &rcgen::PKCS_ECDSA_P256_SHA256, Some(&ca), edit)
    };
    let any = leaf(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any]);
    assert_eq!(accepts(&ca, &any), [true; 2]);
    assert_eq!(accepts(&TestCertificate::new("ca", CA, None), &any), [false; 2]);
    let other = leaf(|it| it.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning]);
    assert_eq!(accepts(&ca, &other), [false; 2]);

    let rejection = |leaf: TestCertificate| {
        explain(&verifier(&[&ca], &[]).verify_client_cert(&leaf.der, &[], now()).unwrap_err())
    };
    let cannot_sign = rejection(leaf(|it| it.key_usages = vec![KeyUsagePurpose::KeyEncipherment]));
    assert!(cannot_sign.contains("lacks digitalSignature"), "{cannot_sign}");
    let critical = rejection(leaf(|it| {
        let mut policies = rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 32], vec![0x30, 0]);
        policies.set_criticality(true);
        it.custom_extensions.push(policies);
    }));
    assert!(critical.contains("without the critical flag"), "{critical}");
}

#[test]
fn revocation_covers_both_ecdsa_signatures_of_a_certificate() {
    for algorithm in [
        &rcgen::PKCS_ECDSA_P256_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ECDSA_P521_SHA512,
    ] {
        let ca = TestCertificate::with("ca", algorithm, None, |params| params.is_ca = CA);
        let verifier = verifier(&[&ca], &[]);
        // The encoding of s depends on its leading bits.
        for _ in 0..16 {
            let leaf = TestCertificate::new("alice", IsCa::NoCa, Some(&ca));
            let valid: Vec<_> = revocation::equivalents(&leaf.der)
                .filter(|it| verifier.verify_client_cert(&it[..].into(), &[], now()).is_ok())
                .collect();
            assert_eq!(valid.len(), 1, "{algorithm:?}");
            assert_ne!(valid[0], leaf.der[..]);
            let original = certificate::fingerprint(&leaf.der);
            assert!(revocation::fingerprints(&valid[0]).contains(&original));
        }
    }
}

#[test]
fn certificates_of_a_revoked_ca_are_rejected() {
    let (valid, revoked) =
        (TestCertificate::new("kept", CA, None), TestCertificate::new("revoked", CA, None));
    let verifier = verifier(&[&valid, &revoked], &[&revoked]);
    let is_accepted = |ca| {
        let leaf = TestCertificate::new("alice", IsCa::NoCa, Some(ca));
        verifier.verify_client_cert(&leaf.der, &[], now()).is_ok()
    };
    assert_eq!([is_accepted(&valid), is_accepted(&revoked)], [true, false]);
}

#[test]
fn a_revoked_ca_takes_the_truststore_entries_below_it_along() {
    let root = TestCertificate::new("root", CA, None);
    let policy = TestCertificate::new("policy", CA, Some(&root));
    let issuing = TestCertificate::new("issuing", CA, Some(&policy));
    let [leaf, pinned] = ["a", "b"].map(|it| TestCertificate::new(it, IsCa::NoCa, Some(&issuing)));
    // The successor has the same name, and is cross-signed.
    let new_root = TestCertificate::new("root", CA, None);
    let cross_signed = new_root.reissued_by(&root);
    let new_issuing = TestCertificate::new("issuing", CA, Some(&new_root));
    let new_leaf = TestCertificate::new("c", IsCa::NoCa, Some(&new_issuing));
    let trusted = [&pinned, &issuing, &policy, &root, &new_issuing, &cross_signed, &new_root];
    let accepted = |revoked: &[&TestCertificate]| {
        let verifier = verifier(&trusted, revoked);
        [&leaf, &pinned, &new_leaf]
            .map(|it| verifier.verify_client_cert(&it.der, &[], now()).is_ok())
    };
    assert_eq!(accepted(&[]), [true; 3]);
    for revoked in [&root, &policy, &issuing] {
        assert_eq!(accepted(&[revoked]), [false, false, true]);
    }
}

#[test]
fn another_certificate_for_the_key_of_a_revoked_ca_admits_nobody() {
    let root = TestCertificate::new("root", CA, None);
    let policy = TestCertificate::new("policy", CA, Some(&root));
    let issuing = TestCertificate::new("issuing", CA, Some(&policy));
    let chain = [issuing.der.clone(), policy.reissued_by(&root).der];
    for issuer in [&policy, &issuing] {
        let leaf = TestCertificate::new("a", IsCa::NoCa, Some(issuer));
        let is_accepted = |revoked: &[&TestCertificate]| {
            verifier(&[&root, &policy], revoked)
                .verify_client_cert(&leaf.der, &chain, now())
                .is_ok()
        };
        assert!(is_accepted(&[]) && !is_accepted(&[&policy]));
    }
}

#[test]
fn revocation_file_accepts_openssl_output() {
    let line = format!("sha256 Fingerprint={}AB\n# a comment\n", "AB:".repeat(31));
    assert!(revocation::parse(&line).unwrap().into_iter().eq(["ab".repeat(32)]));
    assert!(revocation::parse(&format!("SHA1 Fingerprint={}AB", "AB:".repeat(19))).is_err());
}

#[test]
fn the_leaf_is_the_certificate_that_matches_the_key() {
    let root = TestCertificate::new("root", CA, None);
    let intermediate = TestCertificate::new("intermediate", CA, Some(&root));
    let leaf = TestCertificate::new("leaf", IsCa::NoCa, Some(&intermediate));
    let options =
        TlsOptions { chain: Some(Source::Inline("chain", String::new())), ..TlsOptions::default() };
    let load = |order: &[&TestCertificate]| {
        let text = order.iter().map(|it| it.pem()).collect::<String>() + &leaf.key.serialize_pem();
        options.identity(&text, "", &aws_lc_rs::default_provider())
    };
    for order in [&[&root, &leaf, &intermediate, &root][..], &[&root, &intermediate, &leaf]] {
        let chain = load(order).unwrap().unwrap().cert;
        assert!(chain.iter().eq([&leaf.der, &intermediate.der, &root.der]));
    }
    assert!(load(&[&root]).unwrap_err().to_string().contains("does not match any certificate"));
}
