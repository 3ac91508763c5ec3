//! TLS for both ends of a connection. A [`Tls`] is immutable; reloading builds a new one.

mod stream;
mod verify;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use world::{Clock, Disk, Stream};

pub use self::stream::ReadAhead;
use self::stream::TlsStream;
use self::verify::{ServerVerifier, WorldTime};
use crate::{Certificate, Error, Source, certificate};

/// Whether a server asks for a client certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// It does not.
    #[default]
    None,
    /// A client without one is anonymous.
    Requested,
    /// A client without one is rejected.
    Required,
}

/// The TLS settings of a listener or a client.
#[derive(Clone, Default)]
pub struct TlsOptions {
    /// The certificate chain, leaf first.
    pub chain: Option<Source>,
    /// The private key, unless it is stored with the chain.
    pub key: Option<Source>,
    /// The trusted CAs. Servers, but never clients, are verified against the system's if this is unset.
    pub trust: Option<Source>,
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
pub struct Material([String; 4]);

impl TlsOptions {
    /// Reads the files.
    pub fn read(&self, disk: &dyn Disk) -> Result<Material, Error> {
        let read =
            |source: &Option<Source>| source.as_ref().map_or(Ok(String::new()), |it| it.read(disk));
        Ok(Material([
            read(&self.chain)?,
            read(&self.key)?,
            read(&self.trust)?,
            read(&self.revoked)?,
        ]))
    }

    fn provider(&self) -> Result<CryptoProvider, Error> {
        let mut provider = aws_lc_rs::default_provider();
        let name = |suite: &rustls::SupportedCipherSuite| {
            format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
        };
        let supported: Vec<String> = provider.cipher_suites.iter().map(name).collect();
        if let Some(unknown) = self.cipher_suites.iter().find(|it| !supported.contains(it)) {
            let supported = supported.join(", ");
            return Err(Error::new(format!(
                "ssl.cipher.suites: {unknown:?} is not supported; hint: use {supported}"
            )));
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
                return Err(Error::new("the key has no certificate").about(source));
            }
            (Some(source), None) => (source, source, chain),
            (Some(chain_source), Some(key_source)) => (chain_source, key_source, key),
        };
        let chain = certificate::chain(chain).map_err(|error| error.about(chain_source))?;
        let key = certificate::private_key(key).map_err(|error| error.about(key_source))?;
        CertifiedKey::from_der(chain, key, provider)
            .map(Some)
            .map_err(|error| Error::new(explain(&error)).about(chain_source))
    }
}

/// Loaded certificates and keys.
pub struct Tls {
    /// This end's certificate.
    pub certificate: Option<Certificate>,
    /// The configured CAs.
    pub trusted: Arc<[Certificate]>,
    /// The fingerprints of rejected client certificates.
    pub revoked: BTreeSet<String>,
    server: Option<Arc<ServerConfig>>,
    client: Arc<ClientConfig>,
    client_verifier: Arc<dyn ClientCertVerifier>,
    time: Arc<WorldTime>,
}

/// A client certificate that was verified.
pub struct Peer {
    /// The leaf.
    pub certificate: Certificate,
    chain: Vec<CertificateDer<'static>>,
    /// The CAs against which it was last verified.
    trusted: Arc<[Certificate]>,
}

impl Tls {
    /// Validates the material, and builds the configurations.
    pub fn new(
        options: &TlsOptions,
        material: &Material,
        clock: &Arc<dyn Clock>,
    ) -> Result<Self, Error> {
        let Material([chain, key, trust, revoked]) = material;
        let (provider, versions) = (Arc::new(options.provider()?), options.versions());
        let time = Arc::new(WorldTime(Arc::clone(clock)));
        let identity = options.identity(chain, key, &provider)?;
        let certificate =
            identity.as_ref().map(|it| Certificate::parse(&it.cert[0])).transpose()?;
        let identity = identity.map(|it| Arc::new(SingleCertAndKey::from(it)));
        let (roots, trusted) = match &options.trust {
            Some(source) => roots(trust).map_err(|error| error.about(source))?,
            None => (Arc::new(RootCertStore::empty()), Vec::new()),
        };
        let verifier =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let client_verifier = match options.client_auth {
            ClientAuth::None => WebPkiClientVerifier::no_client_auth(),
            ClientAuth::Requested => {
                verifier.allow_unauthenticated().build().map_err(Error::new)?
            }
            ClientAuth::Required => verifier.build().map_err(Error::new)?,
        };
        let server = ServerConfig::builder_with_details(Arc::clone(&provider), time.clone())
            .with_protocol_versions(&versions)
            .map_err(Error::new)?
            .with_client_cert_verifier(Arc::clone(&client_verifier));
        let server = identity.clone().map(|identity| {
            let mut server = server.with_cert_resolver(identity);
            // A resumed session would skip the check of the client's certificate.
            server.session_storage = Arc::new(NoServerSessionStorage {});
            server.send_tls13_tickets = 0;
            Arc::new(server)
        });
        let server_verifier = ServerVerifier {
            roots: options.trust.is_some().then_some(roots),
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
        let revoked = match &options.revoked {
            Some(source) => fingerprints(revoked).map_err(|error| error.about(source))?,
            None => BTreeSet::new(),
        };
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
                let certificate = Certificate::parse(&chain[0])?;
                let mut peer =
                    Peer { certificate, chain: chain.to_vec(), trusted: Arc::clone(&self.trusted) };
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
        let rejected = |why: &str| {
            Error::new(format!("the certificate of {} {why}", peer.certificate.subject))
        };
        if self.revoked.contains(&peer.certificate.sha256) {
            return Err(rejected("is revoked"));
        }
        if self.time.0.wall_ms() > peer.certificate.not_after_ms {
            return Err(rejected("has expired"));
        }
        // Verifying signatures is slow, and only needed after a CA was removed.
        if !Arc::ptr_eq(&peer.trusted, &self.trusted)
            && peer.trusted.iter().any(|ca| !self.trusted.contains(ca))
        {
            self.client_verifier
                .verify_client_cert(&peer.chain[0], &peer.chain[1..], self.time.now())
                .map_err(|_| rejected("is no longer trusted"))?;
        }
        peer.trusted = Arc::clone(&self.trusted);
        Ok(())
    }
}

fn roots(pem: &str) -> Result<(Arc<RootCertStore>, Vec<Certificate>), Error> {
    let (mut roots, mut trusted) = (RootCertStore::empty(), Vec::new());
    for der in certificate::chain(pem)? {
        trusted.push(Certificate::parse(&der)?);
        roots.add(der).map_err(Error::new)?;
    }
    Ok((Arc::new(roots), trusted))
}

/// Reads the first word of each line, in hex with or without colons.
fn fingerprints(text: &str) -> Result<BTreeSet<String>, Error> {
    let mut all = BTreeSet::new();
    for (number, line) in (1..).zip(text.replace("\r\n", "\n").split(['\n', '\r'])) {
        let Some(word) = line.split_whitespace().next().filter(|word| !word.starts_with('#'))
        else {
            continue;
        };
        let hex = word.replace(':', "").to_ascii_lowercase();
        if hex.len() != 64 || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Error::new(format!(
                "line {number} does not start with a SHA-256 fingerprint"
            )));
        }
        all.insert(hex);
    }
    Ok(all)
}

fn explain_io(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(inner) => io::Error::new(error.kind(), explain(inner)),
        None => error,
    }
}

/// Describes the common mistakes in a user's terms.
fn explain(error: &rustls::Error) -> String {
    const CAUSES: &[(&str, &str)] = &[
        ("KeyMismatch", "the private key does not match the first certificate"),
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
    ];
    let text = error.to_string();
    CAUSES
        .iter()
        .find(|(name, _)| text.contains(name))
        .map_or(text, |(name, cause)| format!("{cause} ({name})"))
}
