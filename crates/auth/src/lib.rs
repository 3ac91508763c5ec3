//! TLS, certificates and SASL mechanisms, for brokers and clients.
//!
//! Files, connections and time come from [`world`]. rustls and key generation use the system's random numbers.
//! No error message or `Debug` output of this crate contains a secret.

pub mod ca;
mod certificate;
mod client;
mod http;
mod keystore;
mod mapping;
pub mod sasl;
mod source;
mod subject;
pub mod tls;

pub use certificate::Certificate;
pub use client::{ClientSecurity, Login, TokenSource};
pub use http::Endpoint;
pub use mapping::{PrincipalMapping, UserName};
pub use source::Source;

/// A configuration or authentication failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl Error {
    /// An error with this message.
    pub fn new(message: impl std::fmt::Display) -> Self {
        Self(message.to_string())
    }

    /// Prefixes the error with its subject, such as a file or a setting.
    #[must_use]
    pub fn context(self, subject: impl std::fmt::Display) -> Self {
        Self(format!("{subject}: {}", self.0))
    }
}
