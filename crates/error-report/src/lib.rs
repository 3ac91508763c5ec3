//! An error as a user sees it: a kind, a message and a hint (ADR 0047).
//!
//! Inside a process, the hint is a field. A Kafka response, a condition and a log line each have one string for an
//! error, which is written as `MESSAGE; hint: HINT`. Code decides by the kind, because wording may change.

mod registry;

use std::fmt::{self, Display};
use std::io;

pub use registry::RegistryErrorKind;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

const HINT_SEPARATOR: &str = "; hint: ";

/// What went wrong, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ErrorReport<K = ()> {
    /// What callers match on, such as an error code or an HTTP status.
    pub kind: K,
    /// The cause.
    pub message: String,
    /// The next step.
    pub hint: Option<String>,
}

/// An error that may have a hint, or a plain message.
///
/// An enum that implements this has `#[error("{}", self.to_report())]`, so that its text includes the hint.
pub trait ToReport {
    /// Returns the message and the hint.
    fn to_report(&self) -> ErrorReport;
}

/// Creates an error with a hint, which follows any that the cause has.
pub fn hinted(cause: impl ToReport, hint: impl Display) -> ErrorReport {
    cause.to_report().and_hint(hint)
}

impl ErrorReport {
    /// Decodes an error that has arrived as one string. If several layers have each added a hint, they become one.
    ///
    /// Call this only where the string enters the process. `cargo xtask tidy` has the list of those places.
    pub fn from_wire(text: &str) -> Self {
        match text.split_once(HINT_SEPARATOR) {
            Some((message, hints)) => hinted(message, hints.replace(HINT_SEPARATOR, "; ")),
            None => text.into(),
        }
    }
}

impl<K> ErrorReport<K> {
    /// Creates an error with the message and the hint of `cause`.
    pub fn new(kind: K, cause: impl ToReport) -> Self {
        cause.to_report().with_kind(kind)
    }

    /// Replaces the kind, where one layer's error becomes another's.
    pub fn with_kind<L>(self, kind: L) -> ErrorReport<L> {
        ErrorReport { kind, message: self.message, hint: self.hint }
    }

    /// Replaces the hint.
    #[must_use]
    pub fn with_hint(self, hint: impl Into<String>) -> Self {
        Self { hint: Some(hint.into()), ..self }
    }

    /// Adds a hint after any that the cause has given.
    #[must_use]
    pub fn and_hint(self, hint: impl Display) -> Self {
        let hint = match &self.hint {
            Some(first) => format!("{first}; {hint}"),
            None => hint.to_string(),
        };
        self.with_hint(hint)
    }

    /// Sets the hint, unless there is one.
    #[must_use]
    pub fn or_hint(self, hint: impl Into<String>) -> Self {
        if self.hint.is_some() { self } else { self.with_hint(hint) }
    }

    /// Puts what has failed before the message, with a colon.
    #[must_use]
    pub fn context(self, context: impl Display) -> Self {
        Self { message: format!("{context}: {}", self.message), ..self }
    }

    /// Adds a detail in parentheses to the message, such as the name of an error code.
    #[must_use]
    pub fn with_detail(self, detail: impl Display) -> Self {
        Self { message: format!("{} ({detail})", self.message), ..self }
    }
}

impl<K> Display for ErrorReport<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.hint {
            Some(hint) => write!(f, "{HINT_SEPARATOR}{hint}"),
            None => Ok(()),
        }
    }
}

impl<K: fmt::Debug> std::error::Error for ErrorReport<K> {}

/// In JSON, an error is one string.
impl Serialize for ErrorReport {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ErrorReport {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::from_wire(&String::deserialize(deserializer)?))
    }
}

impl From<String> for ErrorReport {
    fn from(message: String) -> Self {
        Self { kind: (), message, hint: None }
    }
}

impl From<&str> for ErrorReport {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

impl<K> ToReport for ErrorReport<K> {
    fn to_report(&self) -> ErrorReport {
        ErrorReport { kind: (), message: self.message.clone(), hint: self.hint.clone() }
    }
}

impl<T: ToReport + ?Sized> ToReport for &T {
    fn to_report(&self) -> ErrorReport {
        T::to_report(self)
    }
}

impl ToReport for str {
    fn to_report(&self) -> ErrorReport {
        self.into()
    }
}

impl ToReport for String {
    fn to_report(&self) -> ErrorReport {
        self.as_str().into()
    }
}

impl ToReport for fmt::Arguments<'_> {
    fn to_report(&self) -> ErrorReport {
        self.to_string().into()
    }
}

/// An I/O error has a hint if it was created from a report.
impl ToReport for io::Error {
    fn to_report(&self) -> ErrorReport {
        match self.get_ref().and_then(|inner| inner.downcast_ref::<ErrorReport>()) {
            Some(report) => report.clone(),
            None => self.to_string().into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn context_and_details_stay_out_of_the_hint() {
        let report = hinted("it is mirrored", "cut over").context("orders").with_detail("POLICY");
        assert_eq!(report.to_string(), "orders: it is mirrored (POLICY); hint: cut over");
        assert_eq!(ErrorReport::from_wire(&report.to_string()), report);
    }

    #[test]
    fn the_hints_of_several_layers_become_one() {
        let report = hinted(hinted("full", "free space"), "restart").or_hint("unused");
        assert_eq!(report.hint.as_deref(), Some("free space; restart"));
        assert_eq!(ErrorReport::from_wire("full; hint: free space; hint: restart"), report);
    }

    #[test]
    fn a_message_is_not_searched_for_a_hint() {
        assert_eq!(ErrorReport::new((), "no key \"a; hint: b\"").hint, None);
    }

    #[test]
    fn an_io_error_keeps_the_hint() {
        let report = hinted("invalid UTF-16", "add --raw");
        assert_eq!(io::Error::other(report.clone()).to_report(), report);
    }
}
