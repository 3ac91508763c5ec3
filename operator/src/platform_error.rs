//! The result of an operation on the platform. Secrets and certificates use it too.

use std::pin::Pin;

/// What a platform gives back for work that takes time.
pub type PlatformFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, PlatformError>> + 'a>>;

/// The error of a platform operation. The operation is retried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlatformError {
    /// A permission is missing.
    #[error("{0}")]
    Forbidden(String),
    /// This platform cannot satisfy the spec: a name is taken, or a value is rejected.
    #[error("{0}")]
    Invalid(String),
    /// Any other error.
    #[error("{0}")]
    Failed(String),
}
