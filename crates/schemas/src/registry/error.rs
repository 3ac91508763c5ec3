//! The error codes of the REST API. The first three digits of a code are the HTTP status.

use serde_json::json;

use super::Response;

pub(super) const BAD_REQUEST: u32 = 400;
pub(super) const FORBIDDEN: u32 = 40301;
pub(super) const SUBJECT_NOT_FOUND: u32 = 40401;
pub(super) const VERSION_NOT_FOUND: u32 = 40402;
pub(super) const SCHEMA_NOT_FOUND: u32 = 40403;
pub(super) const SUBJECT_SOFT_DELETED: u32 = 40404;
pub(super) const SUBJECT_NOT_SOFT_DELETED: u32 = 40405;
pub(super) const VERSION_SOFT_DELETED: u32 = 40406;
pub(super) const VERSION_NOT_SOFT_DELETED: u32 = 40407;
pub(super) const CONFIG_NOT_SET: u32 = 40408;
pub(super) const MODE_NOT_SET: u32 = 40409;
pub(super) const INCOMPATIBLE: u32 = 409;
pub(super) const INVALID_SCHEMA: u32 = 42201;
pub(super) const INVALID_VERSION: u32 = 42202;
pub(super) const INVALID_COMPATIBILITY: u32 = 42203;
pub(super) const INVALID_MODE: u32 = 42204;
pub(super) const NOT_PERMITTED: u32 = 42205;
pub(super) const REFERENCED: u32 = 42206;
pub(super) const INVALID_SUBJECT: u32 = 42208;
pub(super) const CONTEXT_NOT_EMPTY: u32 = 42211;

/// A failed request.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    code: u32,
    message: String,
}

impl ApiError {
    /// Creates an error. `code` has three or five digits.
    pub fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// The registry's log cannot be read or written now.
    pub fn unavailable(reason: &str) -> Self {
        Self::new(50001, format!("The schema registry is unavailable: {reason}"))
    }

    /// The request exceeds [`super::Request::BODY_BYTES_MAX`].
    pub fn too_large() -> Self {
        Self::new(
            413,
            format!("The request is larger than {} bytes", super::Request::BODY_BYTES_MAX),
        )
    }

    /// The request would change a registry that cannot be changed.
    pub fn not_permitted(message: impl Into<String>) -> Self {
        Self::new(NOT_PERMITTED, message)
    }
}

impl From<crate::Error> for ApiError {
    fn from(error: crate::Error) -> Self {
        Self::new(INVALID_SCHEMA, format!("Invalid schema: {error}"))
    }
}

impl From<ApiError> for Response {
    fn from(ApiError { code, message }: ApiError) -> Self {
        let status = if code < 1000 { code } else { code / 100 } as u16;
        Self { status, body: json!({"error_code": code, "message": message}).to_string() }
    }
}
