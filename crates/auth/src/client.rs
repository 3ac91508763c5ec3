//! A client's TLS and SASL settings, read from the properties of Java or librdkafka clients.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use world::World;

use crate::sasl::scram::Hash;
use crate::sasl::{Mechanism, jaas};
use crate::tls::{Tls, TlsOptions};
use crate::{Endpoint, Error, Source};

// The alternative names of each property. Those that end in `.location` hold a path.
type Names = &'static [&'static str];
const PROTOCOL: Names = &["security.protocol"];
const TRUST: Names =
    &["ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem"];
const CHAIN: Names = &[
    "ssl.keystore.location",
    "ssl.keystore.certificate.chain",
    "ssl.certificate.location",
    "ssl.certificate.pem",
];
const KEY: Names = &["ssl.keystore.key", "ssl.key.location", "ssl.key.pem"];
/// Accepted but ignored: the store's format is detected from its content.
const STORE_TYPES: Names = &["ssl.keystore.type", "ssl.truststore.type"];
const KEYSTORE_PASSWORD: Names = &["ssl.keystore.password"];
const TRUSTSTORE_PASSWORD: Names = &["ssl.truststore.password"];
const VERSIONS: Names = &["ssl.enabled.protocols"];
const IDENTIFICATION: Names = &["ssl.endpoint.identification.algorithm"];
const SERVER_NAME: Names = &["klamm.ssl.server.name"];
const MECHANISM: Names = &["sasl.mechanism", "sasl.mechanisms"];
const JAAS: Names = &["sasl.jaas.config"];
const USERNAME: Names = &["sasl.username"];
const PASSWORD: Names = &["sasl.password"];
const TOKEN_URL: Names = &["sasl.oauthbearer.token.endpoint.url"];
const TOKEN_CA: Names = &["https.ca.location"];
const CLIENT_ID: Names =
    &["sasl.oauthbearer.client.credentials.client.id", "sasl.oauthbearer.client.id"];
const CLIENT_SECRET: Names =
    &["sasl.oauthbearer.client.credentials.client.secret", "sasl.oauthbearer.client.secret"];
const SCOPE: Names = &["sasl.oauthbearer.scope"];
const EXTENSIONS: Names = &["sasl.oauthbearer.extensions"];
const URLENCODE: Names = &["sasl.oauthbearer.header.urlencode"];
const TLS: &[Names] = &[
    TRUST,
    CHAIN,
    KEY,
    STORE_TYPES,
    KEYSTORE_PASSWORD,
    TRUSTSTORE_PASSWORD,
    VERSIONS,
    IDENTIFICATION,
    SERVER_NAME,
];
const SASL: &[Names] = &[
    MECHANISM,
    JAAS,
    USERNAME,
    PASSWORD,
    TOKEN_URL,
    TOKEN_CA,
    CLIENT_ID,
    CLIENT_SECRET,
    SCOPE,
    EXTENSIONS,
    URLENCODE,
];
/// How long a token is reused if its lifetime is unknown, or a broker has rejected it.
const TOKEN_REUSE_MIN: Duration = Duration::from_secs(10);

/// How a client secures its connections. The default is plaintext without a login.
#[derive(Clone, Default)]
pub struct ClientSecurity {
    /// TLS, if it is used.
    pub tls: Option<Arc<Tls>>,
    /// The name to verify in place of the host that is connected to.
    pub server_name: Option<String>,
    /// SASL, if it is used.
    pub login: Option<Arc<Login>>,
}

/// SASL credentials.
pub enum Login {
    /// PLAIN or SCRAM.
    Password {
        /// The SCRAM hash function, or `None` for PLAIN.
        scram: Option<Hash>,
        /// The user name.
        user: String,
        password: String,
    },
    /// OAUTHBEARER.
    Token(TokenSource),
}

/// A file with a token, or a token endpoint with client credentials.
pub struct TokenSource {
    endpoint: Endpoint,
    /// The `Authorization` header and the form body of the token request. `None` for a file.
    post: Option<(String, String)>,
    /// The SASL extensions (KIP-342).
    extensions: BTreeMap<String, String>,
    /// The endpoint's last token. Connections that open together wait for one request.
    cached: tokio::sync::Mutex<Option<CachedToken>>,
}

/// The bounds of the pause after a failed token request.
const TOKEN_BACKOFF_MIN: Duration = Duration::from_millis(250);
const TOKEN_BACKOFF_MAX: Duration = Duration::from_secs(20);

/// Times are monotonic.
struct CachedToken {
    token: Result<String, Error>,
    requested_at: Duration,
    reuse_for: Duration,
}

impl fmt::Debug for ClientSecurity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mechanism = self.login.as_deref().map(Login::mechanism);
        f.debug_struct("ClientSecurity")
            .field("tls", &self.tls.is_some())
            .field("sasl", &mechanism)
            .finish()
    }
}

impl ClientSecurity {
    /// Whether [`Self::from_properties`] reads this property.
    pub fn is_known_property(key: &str) -> bool {
        TLS.iter().chain(SASL).chain([&PROTOCOL]).any(|names| names.contains(&key))
    }

    /// Reads the settings, and the certificate files that they name.
    pub fn from_properties(
        properties: &BTreeMap<String, String>,
        world: &World,
    ) -> Result<Self, Error> {
        let properties = Properties(properties);
        let protocol = properties.get(PROTOCOL).unwrap_or("PLAINTEXT").to_ascii_uppercase();
        let (has_tls, has_sasl) = match protocol.as_str() {
            "PLAINTEXT" => (false, false),
            "SSL" => (true, false),
            "SASL_PLAINTEXT" => (false, true),
            "SASL_SSL" => (true, true),
            _ => {
                return Err(Error::new(
                    "security.protocol must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL",
                ));
            }
        };
        for (is_used, group, layer) in
            [(has_tls, [TRUST, CHAIN, KEY], "TLS"), (has_sasl, [JAAS, USERNAME, TOKEN_URL], "SASL")]
        {
            if !is_used
                && let Some((name, _)) = group.into_iter().find_map(|names| properties.find(names))
            {
                return Err(Error::new(format!(
                    "{name} is set, but security.protocol={protocol} does not use {layer}"
                )));
            }
        }
        Ok(Self {
            tls: has_tls.then(|| properties.tls(world)).transpose()?.map(Arc::new),
            server_name: properties.get(SERVER_NAME).map(str::to_owned),
            login: has_sasl.then(|| properties.login()).transpose()?.map(Arc::new),
        })
    }
}

impl Login {
    /// Returns the SASL mechanism for these credentials.
    pub fn mechanism(&self) -> Mechanism {
        match self {
            Self::Password { scram, .. } => scram.map_or(Mechanism::Plain, Mechanism::Scram),
            Self::Token(_) => Mechanism::OAuthBearer,
        }
    }
}

impl TokenSource {
    /// A token that only [`Self::replace`] renews.
    pub fn fixed(token: String) -> Self {
        let endpoint = Endpoint::File(Source::Inline("the token", token));
        Self { endpoint, post: None, extensions: BTreeMap::new(), cached: Default::default() }
    }

    /// Makes later connections use this token.
    pub async fn replace(&self, token: String) {
        *self.cached.lock().await = Some(CachedToken {
            token: Ok(token),
            requested_at: Duration::ZERO,
            reuse_for: Duration::MAX,
        });
    }

    /// Gets a current token. One from an endpoint is reused for half of its lifetime.
    pub async fn token(&self, world: &World) -> Result<String, Error> {
        if self.post.is_none() {
            if let Some(replacement) = &*self.cached.lock().await {
                return replacement.token.clone();
            }
            return Ok(self.endpoint.fetch(world, None).await?.trim().to_owned());
        }
        let mut cached = self.cached.lock().await;
        let now = world.clock.tick();
        if let Some(cached) =
            cached.as_ref().filter(|it| now.saturating_sub(it.requested_at) < it.reuse_for)
        {
            return cached.token.clone();
        }
        let last_backoff = cached
            .as_ref()
            .filter(|it| it.token.is_err())
            .map_or(Duration::ZERO, |it| it.reuse_for);
        let next = self.request_token(world).await.unwrap_or_else(|error| CachedToken {
            token: Err(error),
            requested_at: world.clock.tick(),
            reuse_for: (2 * last_backoff).clamp(TOKEN_BACKOFF_MIN, TOKEN_BACKOFF_MAX),
        });
        cached.insert(next).token.clone()
    }

    async fn request_token(&self, world: &World) -> Result<CachedToken, Error> {
        let requested_at = world.clock.tick();
        let body = self.endpoint.fetch(world, self.post.clone()).await?;
        let missing = || Error::new("the token endpoint returned no access_token");
        let response: serde_json::Value = serde_json::from_str(&body).map_err(|_| missing())?;
        let token = response["access_token"].as_str().ok_or_else(missing)?.to_owned();
        let reuse_for = response["expires_in"]
            .as_u64()
            .map_or(TOKEN_REUSE_MIN, |seconds| Duration::from_secs(seconds) / 2);
        Ok(CachedToken { token: Ok(token), requested_at, reuse_for })
    }

    /// Replaces the token soon, because a broker has rejected it.
    pub async fn on_rejected(&self) {
        if let Some(cached) = &mut *self.cached.lock().await {
            cached.reuse_for = cached.reuse_for.min(TOKEN_REUSE_MIN);
        }
    }

    /// Returns the client's first message (RFC 7628).
    pub fn initial_response(&self, token: &str) -> String {
        let mut pairs = vec![format!("auth=Bearer {token}")];
        pairs.extend(self.extensions.iter().map(|(key, value)| format!("{key}={value}")));
        format!("n,,\x01{}\x01\x01", pairs.join("\x01"))
    }
}

struct Properties<'a>(&'a BTreeMap<String, String>);

impl Properties<'_> {
    fn find(&self, names: Names) -> Option<(&'static str, &str)> {
        names
            .iter()
            .find_map(|name| Some((*name, self.0.get(*name).filter(|it| !it.is_empty())?.as_str())))
    }

    fn get(&self, names: Names) -> Option<&str> {
        self.find(names).map(|(_, value)| value.trim())
    }

    fn source(&self, names: Names) -> Option<Source> {
        let (name, value) = self.find(names)?;
        let source = if name.ends_with(".location") { Source::File } else { Source::Inline };
        Some(source(name, value.trim().to_owned()))
    }

    fn tls(&self, world: &World) -> Result<Tls, Error> {
        let versions = self.get(VERSIONS).into_iter().flat_map(|it| it.split(','));
        let options = TlsOptions {
            chain: self.source(CHAIN),
            key: self.source(KEY),
            trust: self.source(TRUST),
            keystore_password: self.get(KEYSTORE_PASSWORD).unwrap_or_default().to_owned(),
            truststore_password: self.get(TRUSTSTORE_PASSWORD).unwrap_or_default().to_owned(),
            protocols: versions.map(|it| it.trim().to_owned()).collect(),
            ignores_host_name: self
                .0
                .get(IDENTIFICATION[0])
                .is_some_and(|it| matches!(it.trim(), "" | "none")),
            ..TlsOptions::default()
        };
        Tls::new(&options, &options.read(&*world.disk)?, &world.clock)
    }

    /// Reads librdkafka's list of extensions, and Java's `extension_` options.
    fn extensions(
        &self,
        jaas: &BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, Error> {
        let options = jaas
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix("extension_")?, value.as_str())));
        let listed = self.get(EXTENSIONS).into_iter().flat_map(|list| list.split(','));
        let mut extensions = BTreeMap::new();
        for (key, value) in
            options.chain(listed.map(|pair| pair.trim().split_once('=').unwrap_or((pair, ""))))
        {
            let is_key =
                !key.is_empty() && key != "auth" && key.bytes().all(|it| it.is_ascii_alphabetic());
            let is_value =
                !value.is_empty() && value.bytes().all(|it| it.is_ascii_graphic() || it == b' ');
            if !is_key || !is_value {
                return Err(Error::new(
                    "a SASL extension needs a name of letters, other than auth, and a value of printable ASCII",
                ));
            }
            extensions.insert(key.to_owned(), value.to_owned());
        }
        Ok(extensions)
    }

    fn login(&self) -> Result<Login, Error> {
        let jaas = self.get(JAAS).map(jaas::parse).transpose()?.unwrap_or_default();
        let missing = |names: Names| Error::new(format!("{} is required", names[0]));
        let value = |names: Names, option: &str| {
            let value = self
                .find(names)
                .map(|(_, value)| value.to_owned())
                .or_else(|| jaas.get(option).cloned());
            value.ok_or_else(|| {
                Error::new(format!("{}, or {option} in sasl.jaas.config, is required", names[0]))
            })
        };
        let scram = match Mechanism::parse(self.get(MECHANISM).ok_or_else(|| missing(MECHANISM))?)?
        {
            Mechanism::Plain => None,
            Mechanism::Scram(hash) => Some(hash),
            Mechanism::OAuthBearer => {
                let url = self.get(TOKEN_URL).ok_or_else(|| missing(TOKEN_URL))?;
                let endpoint = Endpoint::parse(TOKEN_URL[0], url, self.source(TOKEN_CA))?;
                let mut post = None;
                if let Endpoint::Http(..) = endpoint {
                    let mut pair =
                        [value(CLIENT_ID, "clientId")?, value(CLIENT_SECRET, "clientSecret")?];
                    match self.get(URLENCODE).map(str::to_ascii_lowercase).as_deref() {
                        Some("true") => pair = pair.map(|it| form_encode(&it)),
                        Some("false") | None => {}
                        Some(_) => {
                            return Err(Error::new("expected true or false").context(URLENCODE[0]));
                        }
                    }
                    let pair = pair.join(":");
                    let mut form = "grant_type=client_credentials".to_owned();
                    if let Ok(scope) = value(SCOPE, "scope") {
                        form += &format!("&scope={}", form_encode(&scope));
                    }
                    post = Some((format!("Basic {}", STANDARD.encode(pair)), form));
                }
                let extensions = self.extensions(&jaas)?;
                return Ok(Login::Token(TokenSource {
                    endpoint,
                    post,
                    extensions,
                    cached: Default::default(),
                }));
            }
        };
        Ok(Login::Password {
            scram,
            user: value(USERNAME, "username")?.trim().to_owned(),
            password: value(PASSWORD, "password")?,
        })
    }
}

/// Encodes text as `application/x-www-form-urlencoded`.
fn form_encode(text: &str) -> String {
    let encoded = text.bytes().map(|byte| match byte {
        b' ' => "+".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b"*-._".contains(&byte) => char::from(byte).into(),
        _ => format!("%{byte:02X}"),
    });
    encoded.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_credentials_are_url_encoded_on_request() {
        let credentials = |urlencode: &str| {
            let properties = [
                (MECHANISM, "OAUTHBEARER"),
                (TOKEN_URL, "http://localhost/token"),
                (CLIENT_ID, "a:b"),
                (CLIENT_SECRET, "c+d é"),
                (URLENCODE, urlencode),
            ];
            let properties = properties.map(|(names, it)| (names[0].to_owned(), it.to_owned()));
            let Login::Token(source) = Properties(&properties.into()).login()? else { panic!() };
            let header = source.post.unwrap().0;
            Ok::<_, Error>(STANDARD.decode(header.strip_prefix("Basic ").unwrap()).unwrap())
        };
        assert_eq!(credentials("").unwrap(), "a:b:c+d é".as_bytes());
        assert_eq!(credentials("True").unwrap(), b"a%3Ab:c%2Bd+%C3%A9");
        assert!(credentials("yes").is_err());
    }

    #[tokio::test]
    async fn the_pause_after_a_failed_token_request_doubles() {
        let world = World::real(world::real::RealOptions::default());
        let source = TokenSource {
            post: Some(Default::default()),
            ..TokenSource::fixed("not JSON".to_owned())
        };
        let failure = |reuse_for, requested_at| {
            Some(CachedToken { token: Err(Error::new("earlier")), requested_at, reuse_for })
        };
        *source.cached.lock().await = failure(TOKEN_BACKOFF_MIN, Duration::MAX);
        assert_eq!(source.token(&world).await, Err(Error::new("earlier")));
        *source.cached.lock().await = failure(TOKEN_BACKOFF_MIN, world.clock.tick());
        world.clock.sleep(2 * TOKEN_BACKOFF_MIN).await;
        assert!(source.token(&world).await.unwrap_err().to_string().contains("access_token"));
        assert_eq!(source.cached.lock().await.as_ref().unwrap().reuse_for, 2 * TOKEN_BACKOFF_MIN);
    }

    #[test]
    fn extensions_are_sent_in_both_spellings_and_cannot_add_fields() {
        let message = |key: &str, value: &str| {
            let properties =
                [(MECHANISM[0], "OAUTHBEARER"), (TOKEN_URL[0], "file:///token"), (key, value)];
            let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let Login::Token(source) = Properties(&properties.into()).login()? else { panic!() };
            Ok::<_, Error>(source.initial_response("t"))
        };
        let expected = "n,,\x01auth=Bearer t\x01cluster=a\x01pool=b\x01\x01";
        assert_eq!(message(EXTENSIONS[0], "cluster=a, pool=b").unwrap(), expected);
        let jaas = r#"org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required extension_cluster="a" extension_pool="b";"#;
        assert_eq!(message(JAAS[0], jaas).unwrap(), expected);
        for invalid in ["auth=x", "a=b\x01auth=x", "a", "a-b=c"] {
            assert!(message(EXTENSIONS[0], invalid).is_err(), "{invalid}");
        }
    }
}
