//! The reader, the writer, the JSON form and the parsers that every command, page and route uses for records.

pub mod budget;
pub mod codec;
pub mod csv;
pub mod dead_letter;
pub mod filter;
pub mod input;
pub mod json;
pub mod position;
pub mod reader;
pub mod record_json;
pub mod redrive;
pub mod shown;
pub mod time;
pub mod units;
pub mod writer;

use std::fmt::Display;

use client::admin::schemas::RegistryError;
use error_report::{ErrorReport, ToReport};
use wire::ErrorCode;

/// The reason why an operation failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// A request to the brokers failed.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// A request to the schema registry failed.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// This crate found the problem.
    #[error(transparent)]
    Found(#[from] Problem),
}

/// A problem that this crate has found.
pub type Problem = ErrorReport<ProblemKind>;

/// What is wrong with an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// A topic, partition or record does not exist.
    NotFound,
    /// The input cannot be used.
    Invalid,
    /// The input is valid, but the operation could do harm in the cluster's current state.
    Refused,
    /// Something that the cluster stores cannot be read now, or is malformed.
    Unreadable,
    /// A cursor belongs to a topic that no longer exists.
    Gone,
    /// A position is not in the log.
    OutOfRange,
    /// A partition cannot be read at present.
    Unavailable,
}

impl ToReport for Error {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Client(error) => error.to_report(),
            Self::Registry(error) => error.to_report(),
            Self::Found(problem) => problem.to_report(),
        }
    }
}

impl Error {
    /// Whether the brokers were unavailable, so that another attempt may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Client(error) | Self::Registry(RegistryError::Client(error)) => {
                error.is_retriable()
            }
            Self::Registry(RegistryError::Refused(_)) | Self::Found(_) => false,
        }
    }

    /// Whether a broker or a partition is down, as opposed to something being missing or denied.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Client(error) | Self::Registry(RegistryError::Client(error)) => {
                let is_missing = matches!(
                    error.code(),
                    Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
                );
                let is_not_served =
                    matches!(error, client::Error::Disconnected { is_private: true, .. });
                error.is_retriable() && !is_missing && !is_not_served
            }
            Self::Registry(RegistryError::Refused(_)) => false,
            Self::Found(problem) => problem.kind == ProblemKind::Unavailable,
        }
    }

    fn new(kind: ProblemKind, cause: impl ToReport) -> Self {
        Problem::new(kind, cause).into()
    }

    fn with_hint(kind: ProblemKind, cause: impl ToReport, hint: impl Display) -> Self {
        Problem::new(kind, cause).and_hint(hint).into()
    }
}

/// Returns the problem of an input that cannot be parsed.
fn invalid(cause: impl ToReport) -> Problem {
    Problem::new(ProblemKind::Invalid, cause)
}

/// Reads what Kafka's serializers for `Integer` and `Long` write, unless it could be text.
pub fn binary_integer(data: &[u8]) -> Option<i64> {
    match *data {
        [first @ (0..9 | 0xff), b, c, d] => Some(i32::from_be_bytes([first, b, c, d]).into()),
        [0 | 0xff, ..] if data.len() == size_of::<i64>() => {
            data.first_chunk().copied().map(i64::from_be_bytes)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_of_a_cause_becomes_the_hint_of_the_problem() {
        let cause = ErrorReport::new((), "not exact").with_hint("put it in quotes");
        for (error, hint) in [
            (Error::new(ProblemKind::Invalid, &cause), "put it in quotes"),
            (invalid(&cause).into(), "put it in quotes"),
            (Error::with_hint(ProblemKind::Invalid, &cause, "retry"), "put it in quotes; retry"),
        ] {
            let Error::Found(problem) = error else { panic!("{error}") };
            assert_eq!((&*problem.message, problem.hint.as_deref()), ("not exact", Some(hint)));
        }
    }
}
