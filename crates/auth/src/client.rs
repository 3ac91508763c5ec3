//! A client's TLS and SASL settings, read from the properties of Java or librdkafka clients.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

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
    URLENCODE,
];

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
        /// The password.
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
            if let Some((name, _)) =
                group.into_iter().find_map(|names| properties.find(names)).filter(|_| !is_used)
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
    /// A token that is never renewed.
    pub fn fixed(token: String) -> Self {
        Self { endpoint: Endpoint::File(Source::Inline("the token", token)), post: None }
    }

    /// Gets a current token.
    pub async fn token(&self, world: &World) -> Result<String, Error> {
        let body = self.endpoint.fetch(world, self.post.clone()).await?;
        if self.post.is_none() {
            return Ok(body.trim().to_owned());
        }
        let response: serde_json::Value = serde_json::from_str(&body).unwrap_or_default();
        response["access_token"]
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| Error::new("the token endpoint returned no access_token"))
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
                return Ok(Login::Token(TokenSource { endpoint, post }));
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
}
