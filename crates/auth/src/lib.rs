//! TLS, certificates and SASL mechanisms, for brokers and clients.
//!
//! Files, connections and time come from [`world`]. rustls and key generation use the system's random numbers.
//! No error message or `Debug` output of this crate contains a secret.

use error_report::{ErrorReport, ToReport};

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
pub struct Error(ErrorReport);

impl Error {
    /// An error with this message.
    pub fn new(message: impl std::fmt::Display) -> Self {
        Self(message.to_string().into())
    }

    /// Prefixes the error with its subject, such as a file or a setting.
    #[must_use]
    pub fn context(self, subject: impl std::fmt::Display) -> Self {
        Self(self.0.context(subject))
    }

    /// Says what to do about it.
    #[must_use]
    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self(self.0.with_hint(hint))
    }
}

impl ToReport for Error {
    fn to_report(&self) -> ErrorReport {
        self.0.clone()
    }
}
