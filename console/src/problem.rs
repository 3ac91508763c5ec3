//! The error of a request: an HTTP status, a cause and an optional hint.

use std::fmt::Display;

use client::admin::schemas::RegistryError;
use error_report::{ErrorReport, ToReport};
use hyper::StatusCode;
use records::ProblemKind;
use wire::ErrorCode;

pub(crate) type Result<T> = std::result::Result<T, Problem>;

#[derive(Clone, Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) message: String,
    pub(crate) hint: Option<String>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, cause: impl ToReport) -> Self {
        let ErrorReport { message, hint, .. } = cause.to_report();
        Self { status, message, hint }
    }

    /// Says what to do about it, after any hint that its cause has given.
    pub(crate) fn hint(self, hint: impl Display) -> Self {
        let hint = match self.hint {
            Some(first) => format!("{first}; {hint}"),
            None => hint.to_string(),
        };
        Self { hint: Some(hint), ..self }
    }

    pub(crate) fn invalid(cause: impl ToReport) -> Self {
        Self::new(StatusCode::UNPROCESSABLE_ENTITY, cause)
    }

    pub(crate) fn not_found(cause: impl ToReport) -> Self {
        Self::new(StatusCode::NOT_FOUND, cause)
    }

    pub(crate) fn forbidden(cause: impl ToReport) -> Self {
        Self::new(StatusCode::FORBIDDEN, cause)
    }

    pub(crate) fn unauthorized(cause: impl ToReport) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, cause)
    }

    pub(crate) fn unavailable(cause: impl ToReport) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, cause)
    }

    pub(crate) fn too_many(cause: impl ToReport) -> Self {
        Self::new(StatusCode::TOO_MANY_REQUESTS, cause)
    }

    pub(crate) fn is_outage(&self) -> bool {
        self.status == StatusCode::SERVICE_UNAVAILABLE
    }

    /// Whether the user lacks a right, or the cluster a feature. Trying again would not help.
    pub(crate) fn is_withheld(&self) -> bool {
        matches!(self.status, StatusCode::FORBIDDEN | StatusCode::NOT_IMPLEMENTED)
    }

    /// The body of an error in the HTTP API.
    pub(crate) fn to_json(&self) -> serde_json::Value {
        serde_json::json!({ "error_code": self.status.as_u16(), "message": self.message, "hint": self.hint })
    }
}

impl From<client::Error> for Problem {
    fn from(error: client::Error) -> Self {
        use client::Error::{Authentication, CorruptBatch, Disconnected, Unsupported};
        let status = match (&error, error.code()) {
            (Authentication { .. }, _) => StatusCode::UNAUTHORIZED,
            (Disconnected { is_private: true, .. }, _) => {
                let cause = "the brokers do not serve this on the console's listener";
                return Self::new(StatusCode::NOT_IMPLEMENTED, cause)
                    .hint("it needs an internal listener, or a Klamm cluster with ACLs");
            }
            (Unsupported { .. }, _) | (_, Some(ErrorCode::SecurityDisabled)) => {
                StatusCode::NOT_IMPLEMENTED
            }
            (CorruptBatch { .. }, _) => StatusCode::BAD_GATEWAY,
            (_, Some(code)) if code.name().ends_with("AUTHORIZATION_FAILED") => {
                let needs = match code {
                    ErrorCode::TopicAuthorizationFailed => {
                        "; producing needs Write on the topic, and reading needs Read"
                    }
                    ErrorCode::GroupAuthorizationFailed => {
                        "; a group's offsets need Describe to see, and Read to change"
                    }
                    _ => "",
                };
                return Self::forbidden(&error)
                    .hint(format!("ask an administrator for the missing ACL{needs}"));
            }
            (
                _,
                Some(
                    ErrorCode::UnknownTopicOrPartition
                    | ErrorCode::UnknownTopicId
                    | ErrorCode::GroupIdNotFound,
                ),
            ) => StatusCode::NOT_FOUND,
            (_, Some(ErrorCode::TopicAlreadyExists | ErrorCode::NonEmptyGroup)) => {
                StatusCode::CONFLICT
            }
            (_, Some(ErrorCode::OffsetOutOfRange)) => {
                let hint = "to move only that partition, read with `partition` and `from=beginning` alone, and commit that cursor";
                return Self {
                    hint: Some(hint.to_owned()),
                    ..Self::new(StatusCode::RANGE_NOT_SATISFIABLE, error)
                };
            }
            (_, Some(_)) if !error.is_retriable() => StatusCode::UNPROCESSABLE_ENTITY,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        // The client's own hints name flags of the command line.
        Self::new(status, error)
    }
}

impl From<RegistryError> for Problem {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Client(error) => error.into(),
            RegistryError::Refused(ErrorReport { kind, message, hint }) => {
                let status = StatusCode::from_u16(kind.status()).unwrap_or(StatusCode::BAD_GATEWAY);
                Self { status, message, hint }
            }
        }
    }
}

impl From<records::Error> for Problem {
    fn from(error: records::Error) -> Self {
        match error {
            records::Error::Client(error) => error.into(),
            records::Error::Registry(error) => error.into(),
            records::Error::Found(ErrorReport { kind, message, hint }) => match kind {
                // These hints name commands.
                ProblemKind::NotFound => {
                    Self { status: StatusCode::NOT_FOUND, message, hint: None }
                }
                ProblemKind::Gone => Self { status: StatusCode::GONE, message, hint },
                ProblemKind::OutOfRange => {
                    Self { status: StatusCode::RANGE_NOT_SATISFIABLE, message, hint }
                }
                ProblemKind::Unavailable => {
                    Self { status: StatusCode::SERVICE_UNAVAILABLE, message, hint }
                }
                ProblemKind::Invalid | ProblemKind::Refused | ProblemKind::Unreadable => {
                    Self { status: StatusCode::UNPROCESSABLE_ENTITY, message, hint }
                }
            },
        }
    }
}
