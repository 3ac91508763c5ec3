//! The result of an operation on the platform. Secrets and certificates use it too.

use std::pin::Pin;

/// What a platform gives back for work that takes time.
pub type PlatformFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, PlatformError>> + 'a>>;

/// Why the platform did not do what was asked. It is tried again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlatformError {
    /// A right is missing.
    #[error("{0}")]
    Forbidden(String),
    /// What is declared cannot be had here: a name is somebody else's, or a value is refused.
    #[error("{0}")]
    Invalid(String),
    /// Anything else.
    #[error("{0}")]
    Failed(String),
}
