//! The schema registry's REST API, sent over a Kafka connection. Only Klamm serves this.

pub use error_report::RegistryErrorKind;
use error_report::{ErrorReport, ToReport};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use wire::SchemaRegistryRequest;

use super::Admin;

/// An error from a schema registry request.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RegistryError {
    /// No broker responded.
    #[error(transparent)]
    Client(#[from] crate::Error),
    /// The registry returned an error.
    #[error(transparent)]
    Refused(ErrorReport<RegistryErrorKind>),
}

impl ToReport for RegistryError {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Client(error) => error.to_report(),
            Self::Refused(report) => report.to_report(),
        }
    }
}

impl RegistryError {
    /// Returns the kind of the error, if the registry responded.
    pub fn kind(&self) -> Option<RegistryErrorKind> {
        match self {
            Self::Client(_) => None,
            Self::Refused(report) => Some(report.kind),
        }
    }
}

/// Percent-encodes a subject as one path segment.
pub fn escape(subject: &str) -> String {
    const ESCAPED: &percent_encoding::AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(subject, ESCAPED).to_string()
}

impl Admin {
    /// Returns a subject's declared version, or else its latest.
    ///
    /// # Errors
    /// If the subject has no version, or cannot be read.
    pub async fn current_schema(&self, subject: &str) -> Result<Value, RegistryError> {
        let path = format!("/subjects/{}", escape(subject));
        match self.registry("GET", &format!("{path}/declared"), &Value::Null).await {
            Err(error) if error.kind() == Some(RegistryErrorKind::VersionNotFound) => {
                self.registry("GET", &format!("{path}/versions/latest"), &Value::Null).await
            }
            result => result,
        }
    }

    /// Sends a request with a JSON body, or `null` for none. `target` is a path and query.
    ///
    /// # Errors
    /// If the response status is not 200.
    pub async fn registry(
        &self,
        method: &str,
        target: &str,
        body: &Value,
    ) -> Result<Value, RegistryError> {
        let request = SchemaRegistryRequest {
            method: method.into(),
            target: target.into(),
            body: body.to_string().into(),
            ..Default::default()
        };
        let send = async || self.cluster.send_to_any(&request).await;
        // A repeated deletion could remove another version.
        let response =
            if method == "DELETE" { send().await? } else { self.cluster.retry(send).await? };
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if response.status == 200 {
            return Ok(body);
        }
        let message = body["message"].as_str().unwrap_or("the registry sent a malformed response");
        let code = body["error_code"].as_i64().unwrap_or(response.status.into());
        Err(RegistryError::Refused(
            ErrorReport::from_wire(message).with_kind(RegistryErrorKind::from_code(code)),
        ))
    }
}
