//! The result of an operation on the platform. Secrets and certificates use it too.

use std::pin::Pin;

use error_report::{ErrorReport, ToReport};

/// What a platform gives back for work that takes time.
pub type PlatformFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, PlatformError>> + 'a>>;

/// The error of a platform operation. The operation is retried.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum PlatformError {
    /// A permission is missing.
    Forbidden(ErrorReport),
    /// This platform cannot satisfy the spec: a name is taken, or a value is rejected.
    Invalid(ErrorReport),
    /// Any other error.
    Failed(ErrorReport),
}

impl ToReport for PlatformError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Forbidden(report) | Self::Invalid(report) | Self::Failed(report) => {
                report.clone()
            }
        }
    }
}
