//! The error of a command: an `error: …` line, an optional `hint: …` line, and an exit code.
//!
//! | Code | Meaning |
//! | --- | --- |
//! | 0 | Success, or the reader closed standard output |
//! | 1 | The command ran and failed |
//! | 2 | The command line is invalid |

use std::fmt;
use std::io;
use std::process::ExitCode;

use client::admin::schemas::RegistryError;
use error_report::{ErrorReport, ToReport};

/// The reason why a command failed.
#[derive(Clone, Debug)]
pub(crate) struct Failure(ErrorReport<Kind>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Failed,
    /// A broker has failed for a reason other than its settings.
    BrokerFailed,
    Usage,
    /// The reader closed the output. This is not reported as a failure.
    OutputClosed,
}

impl Failure {
    /// Returns a runtime failure, with exit code 1.
    pub(crate) fn new(cause: impl ToReport) -> Self {
        Self::of_kind(Kind::Failed, cause)
    }

    pub(crate) fn of_kind(kind: Kind, cause: impl ToReport) -> Self {
        Self(ErrorReport::new(kind, cause))
    }

    /// Returns a usage error, with exit code 2.
    pub(crate) fn usage(cause: impl ToReport) -> Self {
        Self::of_kind(Kind::Usage, cause)
    }

    /// Sets the hint.
    #[must_use]
    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self(self.0.with_hint(hint))
    }

    /// Sets the hint, unless there already is one.
    #[must_use]
    pub(crate) fn or_hint(self, hint: &str) -> Self {
        Self(self.0.or_hint(hint))
    }

    /// Puts what has failed before the message.
    #[must_use]
    pub(crate) fn context(self, context: impl fmt::Display) -> Self {
        Self(self.0.context(context))
    }

    pub(crate) fn kind(&self) -> Kind {
        self.0.kind
    }

    /// Returns the message without the hint.
    pub(crate) fn message(&self) -> &str {
        &self.0.message
    }

    /// Whether the command ends without an error message.
    pub(crate) fn is_silent(&self) -> bool {
        self.kind() == Kind::OutputClosed
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        match self.kind() {
            Kind::Failed | Kind::BrokerFailed => ExitCode::from(1),
            Kind::Usage => ExitCode::from(2),
            Kind::OutputClosed => ExitCode::SUCCESS,
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error: {}", self.message())?;
        match &self.0.hint {
            Some(hint) => write!(f, "\nhint: {hint}"),
            None => Ok(()),
        }
    }
}

impl From<diagnostics::names::Mistake> for Failure {
    fn from(mistake: diagnostics::names::Mistake) -> Self {
        Self::usage(mistake)
    }
}

impl From<client::Error> for Failure {
    fn from(error: client::Error) -> Self {
        let failure = Self::new(&error);
        match error.hint() {
            Some(hint) => failure.or_hint(hint),
            None => failure,
        }
    }
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Client(error) => error.into(),
            RegistryError::Refused(report) => Self(report.with_kind(Kind::Failed)),
        }
    }
}

impl From<records::Error> for Failure {
    fn from(error: records::Error) -> Self {
        match error {
            records::Error::Client(error) => error.into(),
            records::Error::Registry(error) => error.into(),
            records::Error::Found(problem) => Self(problem.with_kind(Kind::Failed)),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Self::of_kind(Kind::OutputClosed, "the output was closed");
        }
        Self::new(format!("cannot write the output: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_of_the_cause_is_printed_on_its_own_line() {
        let failure = Failure::new(error_report::hinted("the port is taken", "choose another"));
        assert_eq!(failure.to_string(), "error: the port is taken\nhint: choose another");
    }

    #[test]
    fn the_error_code_of_a_broker_is_not_part_of_its_hint() {
        let code = wire::ErrorCode::PolicyViolation.number();
        let message = wire::Str::from("it is mirrored; hint: cut over");
        let result = client::Error::check(code, || "orders-0".to_owned(), Some(&message));
        let failure = Failure::from(result.unwrap_err());
        assert_eq!(
            failure.to_string(),
            "error: orders-0: it is mirrored (POLICY_VIOLATION)\nhint: cut over"
        );
    }

    #[test]
    fn broken_pipe_is_not_a_failure() {
        let failure = Failure::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert_eq!(failure.kind(), Kind::OutputClosed);
    }
}
