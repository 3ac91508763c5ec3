//! Verifies the certificates of servers and clients, using the `World` clock.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};
use world::Clock;

use super::ClientAuth;
use super::revoked_issuers::RevokedIssuers;
use super::trust::{
    CLIENT_AUTH, SERVER_AUTH, TrustStore, check_key_usage, has_chain_for_any_purpose,
};
use crate::certificate::fingerprint;

static SYSTEM_ROOTS: LazyLock<RootCertStore> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
});

pub(super) struct WorldTime(pub(super) Arc<dyn Clock>);

impl WorldTime {
    pub(super) fn now(&self) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_millis(self.0.wall_ms().try_into().unwrap_or(0)))
    }
}

impl fmt::Debug for WorldTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WorldTime")
    }
}

impl TimeProvider for WorldTime {
    fn current_time(&self) -> Option<UnixTime> {
        Some(self.now())
    }
}

/// The standard checks of rustls, with the optional host name check that Kafka's settings offer.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    /// `None` uses the system's CAs.
    pub(super) trust: Option<TrustStore>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    pub(super) ignores_host_name: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        let trust = self.trust.as_ref();
        match trust.and_then(|it| it.verify_entry(leaf, SERVER_AUTH, now)) {
            Some(result) => result?,
            None => {
                let roots = trust.map_or_else(|| LazyLock::force(&SYSTEM_ROOTS), |it| &it.roots);
                let (chain, algorithms) = ((leaf, intermediates), self.algorithms.all);
                if let Err(error) = verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    roots,
                    intermediates,
                    now,
                    algorithms,
                ) && !has_chain_for_any_purpose(roots, chain, SERVER_AUTH, algorithms, now)
                {
                    return Err(error);
                }
            }
        }
        if !self.ignores_host_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Accepts the entries of a truststore that are not revoked, and the certificates that the CAs among them have issued.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    /// The fingerprints of the truststore entries that are not revoked.
    pub(super) entries: Arc<BTreeSet<String>>,
    trust: TrustStore,
    revoked_issuers: RevokedIssuers,
    /// `None` if no entry is a CA.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    client_auth: ClientAuth,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClientVerifier {
    pub(super) fn new(
        truststore: &[CertificateDer<'static>],
        revoked: &BTreeSet<String>,
        client_auth: ClientAuth,
        provider: &Arc<CryptoProvider>,
    ) -> Result<Self, crate::Error> {
        let algorithms = provider.signature_verification_algorithms;
        let (revoked_issuers, entries) = RevokedIssuers::new(truststore, revoked, algorithms)?;
        let trust = TrustStore::new(&entries)?;
        let chains = (!trust.roots.is_empty()).then(|| {
            let (roots, provider) = (Arc::clone(&trust.roots), Arc::clone(provider));
            WebPkiClientVerifier::builder_with_provider(roots, provider).build()
        });
        Ok(Self {
            entries: Arc::new(entries.iter().map(|der| fingerprint(der)).collect()),
            chains: chains.transpose().map_err(crate::Error::new)?,
            trust,
            client_auth,
            revoked_issuers,
            algorithms,
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn offer_client_auth(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.revoked_issuers.have_issued(leaf) {
            return Err(CertificateError::Revoked.into());
        }
        let mut intermediates = intermediates.to_vec();
        intermediates.retain(|it| !self.revoked_issuers.have_issued(it));
        let intermediates = &intermediates[..];
        match (self.trust.verify_entry(leaf, CLIENT_AUTH, now), &self.chains) {
            (Some(result), _) => Ok(result.map(|()| ClientCertVerified::assertion())?),
            (None, Some(chains)) => {
                let (roots, chain) = (&self.trust.roots, (leaf, intermediates));
                if let Err(error) = chains.verify_client_cert(leaf, intermediates, now)
                    && !has_chain_for_any_purpose(
                        roots,
                        chain,
                        CLIENT_AUTH,
                        self.algorithms.all,
                        now,
                    )
                {
                    return Err(error);
                }
                check_key_usage(leaf)?;
                Ok(ClientCertVerified::assertion())
            }
            (None, None) => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
