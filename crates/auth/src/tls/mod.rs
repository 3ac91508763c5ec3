//! TLS for both ends of a connection. A [`Tls`] is immutable; reloading builds a new one.

mod revocation;
mod revoked_issuers;
mod stream;
#[cfg(test)]
mod tests;
mod trust;
mod verify;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use world::{Clock, Disk, Stream};

pub use self::stream::ReadAhead;
use self::stream::TlsStream;
use self::trust::TrustStore;
use self::verify::{ClientVerifier, ServerVerifier, WorldTime};
use crate::keystore::Store;
use crate::{Certificate, Error, Source, certificate};

/// Whether a server asks for a client certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// No certificate is requested.
    #[default]
    None,
    /// A client without a certificate is anonymous.
    Requested,
    /// A client without a certificate is rejected.
    Required,
}

/// The TLS settings of a listener or a client.
#[derive(Clone, Default)]
pub struct TlsOptions {
    /// The certificate chain, in any order.
    pub chain: Option<Source>,
    /// The private key, unless it is stored with the chain.
    pub key: Option<Source>,
    /// The trusted CAs and certificates. If unset, servers, but never clients, are verified against
    /// the system's CAs.
    pub trust: Option<Source>,
    /// The password of `chain` and `key`, if they are PKCS #12.
    pub keystore_password: String,
    /// The password of `trust`, if it is PKCS #12.
    pub truststore_password: String,
    /// Fingerprints of client certificates to reject, one per line.
    pub revoked: Option<Source>,
    /// Whether clients present certificates.
    pub client_auth: ClientAuth,
    /// `TLSv1.2` or `TLSv1.3`; empty enables both.
    pub protocols: Vec<String>,
    /// IANA names of cipher suites; empty enables all that are supported.
    pub cipher_suites: Vec<String>,
    /// Whether a server's certificate may be for another host. Its issuer is always verified.
    pub ignores_host_name: bool,
}

/// The contents of the files that [`TlsOptions`] names.
#[derive(PartialEq, Eq)]
pub struct Material([Vec<u8>; 4]);

impl TlsOptions {
    /// Reads the files.
    pub fn read(&self, disk: &dyn Disk) -> Result<Material, Error> {
        let read = |source: &Option<Source>| {
            source.as_ref().map_or(Ok(Vec::new()), |it| it.read_bytes(disk))
        };
        Ok(Material([
            read(&self.chain)?,
            read(&self.key)?,
            read(&self.trust)?,
            read(&self.revoked)?,
        ]))
    }

    /// Decodes the files to text. This is separate from reading, because decrypting a keystore is
    /// slow and files are polled.
    fn decode(
        &self,
        Material([chain, key, trust, revoked]): &Material,
    ) -> Result<[String; 4], Error> {
        let text = |source: &Option<Source>, bytes, store| {
            source.as_ref().map_or(Ok(String::new()), |it| it.decode(bytes, store))
        };
        let (keys, trusted) =
            (Store::Keys(&self.keystore_password), Store::Trust(&self.truststore_password));
        Ok([
            text(&self.chain, chain, keys)?,
            text(&self.key, key, keys)?,
            text(&self.trust, trust, trusted)?,
            text(&self.revoked, revoked, trusted)?,
        ])
    }

    fn provider(&self) -> Result<CryptoProvider, Error> {
        let mut provider = aws_lc_rs::default_provider();
        let name = |suite: &rustls::SupportedCipherSuite| {
            format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
        };
        let supported: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        if let Some(unknown) = self.cipher_suites.iter().find(|it| !supported.contains(it)) {
            let supported = supported.join(", ");
            return Err(Error::new(format!("ssl.cipher.suites: {unknown:?} is not supported"))
                .hint(format!("use {supported}")));
        }
        provider
            .cipher_suites
            .retain(|it| self.cipher_suites.is_empty() || self.cipher_suites.contains(&name(it)));
        Ok(provider)
    }

    fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        [("TLSv1.3", &rustls::version::TLS13), ("TLSv1.2", &rustls::version::TLS12)]
            .into_iter()
            .filter(|(name, _)| {
                self.protocols.is_empty() || self.protocols.iter().any(|it| it == name)
            })
            .map(|(_, version)| version)
            .collect()
    }

    fn identity(
        &self,
        chain: &str,
        key: &str,
        provider: &CryptoProvider,
    ) -> Result<Option<CertifiedKey>, Error> {
        let (chain_source, key_source, key) = match (&self.chain, &self.key) {
            (None, None) => return Ok(None),
            (None, Some(source)) => {
                return Err(Error::new("the key has no certificate").context(source));
            }
            (Some(source), None) => (source, source, chain),
            (Some(chain_source), Some(key_source)) => (chain_source, key_source, key),
        };
        let chain = certificate::chain(chain).map_err(|error| error.context(chain_source))?;
        let key = certificate::private_key(key).map_err(|error| error.context(key_source))?;
        let invalid = |error| Error::new(explain(&error)).context(chain_source);
        let has_issued_another = |ca: &CertificateDer<'_>| {
            chain.iter().any(|it| it[..] != ca[..] && certificate::has_issued(ca, it))
        };
        for leaf in &chain {
            let chain = certificate::order_chain(leaf, &chain);
            match CertifiedKey::from_der(chain, key.clone_key(), provider) {
                Ok(identity) => return Ok(Some(identity)),
                Err(rustls::Error::InconsistentKeys(_)) => {}
                // An old CA may have a form that is not acceptable for a leaf.
                Err(rustls::Error::InvalidCertificate(_)) if has_issued_another(leaf) => {}
                Err(error) => return Err(invalid(error)),
            }
        }
        Err(Error::new("the private key does not match any certificate").context(chain_source))
    }
}

/// Loaded certificates and keys.
pub struct Tls {
    /// The local certificate.
    pub certificate: Option<Certificate>,
    /// The entries of the truststore.
    pub trusted: Arc<[Certificate]>,
    /// The fingerprints of rejected client certificates.
    pub revoked: BTreeSet<String>,
    server: Option<Arc<ServerConfig>>,
    client: Arc<ClientConfig>,
    client_verifier: Arc<ClientVerifier>,
    time: Arc<WorldTime>,
}

/// A client certificate that was verified.
pub struct Peer {
    /// The leaf certificate.
    pub certificate: Certificate,
    chain: Vec<CertificateDer<'static>>,
    /// The fingerprints under which a certificate of the chain can be revoked.
    fingerprints: Vec<String>,
    /// The truststore entries against which the chain was last verified.
    trusted: Arc<BTreeSet<String>>,
}

impl Tls {
    /// Validates the material, and builds the configurations.
    pub fn new(
        options: &TlsOptions,
        material: &Material,
        clock: &Arc<dyn Clock>,
    ) -> Result<Self, Error> {
        let [chain, key, trust, revoked] = &options.decode(material)?;
        let (provider, versions) = (Arc::new(options.provider()?), options.versions());
        let time = Arc::new(WorldTime(Arc::clone(clock)));
        let identity = options.identity(chain, key, &provider)?;
        let certificate =
            identity.as_ref().map(|it| Certificate::parse(&it.cert[0])).transpose()?;
        let identity = identity.map(|it| Arc::new(SingleCertAndKey::from(it)));
        let (entries, trusted) = match &options.trust {
            Some(source) => truststore(trust).map_err(|error| error.context(source))?,
            None => Default::default(),
        };
        let revoked = match &options.revoked {
            Some(source) => revocation::parse(revoked).map_err(|error| error.context(source))?,
            None => BTreeSet::new(),
        };
        let client_verifier =
            Arc::new(ClientVerifier::new(&entries, &revoked, options.client_auth, &provider)?);
        let server = ServerConfig::builder_with_details(Arc::clone(&provider), time.clone())
            .with_protocol_versions(&versions)
            .map_err(Error::new)?
            .with_client_cert_verifier(client_verifier.clone());
        let server = identity.clone().map(|identity| {
            let mut server = server.with_cert_resolver(identity);
            // A resumed session would skip the check of the client's certificate.
            server.session_storage = Arc::new(NoServerSessionStorage {});
            server.send_tls13_tickets = 0;
            Arc::new(server)
        });
        let server_verifier = ServerVerifier {
            trust: options.trust.as_ref().map(|_| TrustStore::new(&entries)).transpose()?,
            algorithms: provider.signature_verification_algorithms,
            ignores_host_name: options.ignores_host_name,
        };
        let client = ClientConfig::builder_with_details(provider, time.clone())
            .with_protocol_versions(&versions)
            .map_err(Error::new)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(server_verifier));
        let client = Arc::new(match identity {
            Some(identity) => client.with_client_cert_resolver(identity),
            None => client.with_no_client_auth(),
        });
        Ok(Self {
            certificate,
            trusted: trusted.into(),
            revoked,
            server,
            client,
            client_verifier,
            time,
        })
    }

    /// Runs the server's side of the handshake. The caller sets the deadline. A rejection is `InvalidData`.
    pub async fn accept(&self, stream: ReadAhead) -> io::Result<(Box<dyn Stream>, Option<Peer>)> {
        let config =
            self.server.clone().ok_or_else(|| io::Error::other("no certificate is configured"))?;
        let stream =
            Box::pin(TlsAcceptor::from(config).accept(stream)).await.map_err(explain_io)?;
        let peer =
            stream.get_ref().1.peer_certificates().filter(|chain| !chain.is_empty()).map(|chain| {
                let mut peer = Peer {
                    certificate: Certificate::parse(&chain[0])?,
                    chain: chain.to_vec(),
                    fingerprints: chain
                        .iter()
                        .flat_map(|it| revocation::fingerprints(it))
                        .collect(),
                    trusted: Arc::clone(&self.client_verifier.entries),
                };
                self.recheck(&mut peer).map(|()| peer)
            });
        let peer =
            peer.transpose().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok((Box::new(TlsStream::new(stream.into())), peer))
    }

    /// Runs the client's side of the handshake. The caller sets the deadline. A rejection is `InvalidData`.
    pub async fn connect(
        &self,
        stream: Box<dyn Stream>,
        host: &str,
    ) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())
            .map_err(io::Error::other)?;
        let handshake = Box::pin(
            TlsConnector::from(Arc::clone(&self.client)).connect(name, ReadAhead::new(stream)),
        );
        Ok(Box::new(TlsStream::new(handshake.await.map_err(explain_io)?.into())))
    }

    /// Checks that the certificate of an open connection is still acceptable.
    pub fn recheck(&self, peer: &mut Peer) -> Result<(), Error> {
        let rejected = |reason: &str| {
            Error::new(format!("the certificate of {} {reason}", peer.certificate.subject))
        };
        if peer.fingerprints.iter().any(|it| self.revoked.contains(it)) {
            return Err(rejected("is revoked"));
        }
        if self.time.0.wall_ms() > peer.certificate.not_after_ms {
            return Err(rejected("has expired"));
        }
        // Verifying signatures is slow, and only needed after an entry was removed or revoked.
        let trusted = &self.client_verifier.entries;
        if !Arc::ptr_eq(&peer.trusted, trusted) && !peer.trusted.is_subset(trusted) {
            self.client_verifier
                .verify_client_cert(&peer.chain[0], &peer.chain[1..], self.time.now())
                .map_err(|_| rejected("is no longer trusted"))?;
        }
        peer.trusted = Arc::clone(trusted);
        Ok(())
    }
}

fn truststore(pem: &str) -> Result<(Vec<CertificateDer<'static>>, Vec<Certificate>), Error> {
    let entries = certificate::chain(pem)?;
    let parsed = entries.iter().map(|der| Certificate::parse(der)).collect::<Result<_, _>>()?;
    Ok((entries, parsed))
}

fn explain_io(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => io::Error::new(error.kind(), explain(inner)),
        None => error,
    }
}

/// Describes a TLS error, with a plain explanation for common misconfigurations.
fn explain(error: &rustls::Error) -> String {
    const CAUSES: &[(&str, &str)] = &[
        ("UnknownIssuer", "the peer's certificate is not signed by a trusted CA"),
        ("UnknownCA", "the peer does not trust the CA of our certificate"),
        ("CertificateRequired", "the listener requires a client certificate"),
        ("InvalidContentType", "the peer does not use TLS"),
        (
            "UnsupportedCertVersion",
            "X.509 version 1 is not supported; reissue the certificate with an extension such as subjectAltName",
        ),
        (
            "CaUsedAsEndEntity",
            "the peer presented a CA certificate; issue one with basicConstraints=CA:FALSE",
        ),
        (
            "UnsupportedCriticalExtension",
            "a certificate has a critical extension that is not supported, such as certificatePolicies; reissue it without the critical flag",
        ),
        (
            "UnsupportedSignatureAlgorithm",
            "a certificate has an unsupported signature, such as SHA-1, or RSA-PSS with a salt that is not as long as its digest",
        ),
        ("BadSignature", "a signature is wrong, or its RSA key has fewer than 2048 bits"),
        (
            "MissingDigitalSignature",
            "the key usage of the peer's certificate lacks digitalSignature",
        ),
    ];
    let text = error.to_string();
    CAUSES
        .iter()
        .find(|(name, _)| text.contains(name))
        .map_or(text, |(name, cause)| format!("{cause} ({name})"))
}
