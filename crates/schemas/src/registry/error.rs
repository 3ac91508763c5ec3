//! The errors of the REST API.

use std::fmt::Display;

use error_report::{ErrorReport, RegistryErrorKind as Kind};
use serde_json::json;

use super::Response;

/// A failed request.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ApiError(ErrorReport<Kind>);

impl ApiError {
    /// Creates an error without a hint.
    pub fn new(kind: Kind, message: impl Display) -> Self {
        Self(ErrorReport::new(kind, message.to_string()))
    }

    /// Says what to do about it.
    #[must_use]
    pub fn hint(self, hint: impl Into<String>) -> Self {
        Self(self.0.with_hint(hint))
    }

    /// The registry's log cannot be read or written now.
    pub fn unavailable(reason: impl Display) -> Self {
        Self::new(Kind::Unavailable, format!("The schema registry is unavailable: {reason}"))
    }

    /// The request exceeds [`super::Request::BODY_BYTES_MAX`].
    pub fn too_large() -> Self {
        Self::new(
            Kind::TooLarge,
            format!("The request is larger than {} bytes", super::Request::BODY_BYTES_MAX),
        )
    }

    /// The request would change a registry that cannot be changed.
    pub fn not_permitted(message: impl Display) -> Self {
        Self::new(Kind::NotPermitted, message)
    }
}

impl From<crate::Error> for ApiError {
    fn from(error: crate::Error) -> Self {
        Self(ErrorReport::new(Kind::InvalidSchema, error).context("Invalid schema"))
    }
}

impl From<ApiError> for Response {
    fn from(ApiError(report): ApiError) -> Self {
        let body = json!({"error_code": report.kind.code(), "message": report.to_string()});
        Self { status: report.kind.status(), body: body.to_string() }
    }
}
