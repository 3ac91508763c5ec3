//! Authenticates an HTTP `Authorization` header by converting it to a SASL message: Basic to PLAIN,
//! and Bearer to OAUTHBEARER.

use auth::Error;
use auth::sasl::Mechanism;
use base64::prelude::{BASE64_STANDARD, Engine};
use engine::metadata::Image;

use super::{Sasl, Security, Session};

impl Session {
    /// Replaces the session's identity. Basic needs a listener with PLAIN or SCRAM, and Bearer one with OAUTHBEARER.
    pub async fn authenticate_http(
        &self,
        security: &Security,
        image: Option<&Image>,
        header: &str,
    ) -> Result<(), Error> {
        let (scheme, credentials) = header.split_once(' ').unwrap_or_default();
        let mechanisms = &self.listener.mechanisms;
        self.identity.take();
        self.sasl.replace(Sasl::Failed);
        let (mechanism, message) = match scheme.to_ascii_lowercase().as_str() {
            "basic" if mechanisms.iter().any(|it| *it != Mechanism::OAuthBearer) => {
                let pair = BASE64_STANDARD.decode(credentials.trim()).unwrap_or_default();
                (
                    Mechanism::Plain,
                    format!("\0{}", String::from_utf8_lossy(&pair).replacen(':', "\0", 1)),
                )
            }
            "bearer" if mechanisms.contains(&Mechanism::OAuthBearer) => (
                Mechanism::OAuthBearer,
                format!("n,,\x01auth=Bearer {}\x01\x01", credentials.trim()),
            ),
            _ => {
                let reason = "the authentication scheme is not enabled";
                security.audit.login_failed(self, None, reason);
                return Err(Error::new(reason));
            }
        };
        self.sasl.replace(Sasl::Started(mechanism));
        self.authenticate(security, image, message.as_bytes())
            .await
            .map(drop)
            .map_err(|(_, error)| error)
    }
}
