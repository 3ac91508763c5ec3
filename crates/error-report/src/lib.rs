//! An error as a user sees it: a kind, a message and a hint (ADR 0047).
//!
//! A Kafka response, a condition and a log line each have one string for an error, which is written as
//! `MESSAGE; hint: HINT`. Only this crate takes that string apart. Code decides by the kind, because wording may change.

mod registry;

use std::fmt::{self, Display};

pub use registry::RegistryErrorKind;

const HINT_SEPARATOR: &str = "; hint: ";

/// What went wrong, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorReport<K = ()> {
    /// What callers match on, such as an error code or an HTTP status.
    pub kind: K,
    /// The cause.
    pub message: String,
    /// The next step.
    pub hint: Option<String>,
}

impl ErrorReport {
    /// Reads an error's text, where the kind is kept elsewhere.
    pub fn parse(text: impl Display) -> Self {
        Self::parse_as((), text)
    }
}

impl<K> ErrorReport<K> {
    /// Creates an error without a hint. The message is not searched for one.
    pub fn new(kind: K, message: impl Display) -> Self {
        Self { kind, message: message.to_string(), hint: None }
    }

    /// Reads an error's text. If several layers have each added a hint, they become one.
    pub fn parse_as(kind: K, text: impl Display) -> Self {
        let text = text.to_string();
        match text.split_once(HINT_SEPARATOR) {
            Some((message, hints)) => Self {
                kind,
                message: message.to_owned(),
                hint: Some(hints.replace(HINT_SEPARATOR, "; ")),
            },
            None => Self { kind, message: text, hint: None },
        }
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

impl<K> From<ErrorReport<K>> for String {
    fn from(report: ErrorReport<K>) -> Self {
        report.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_detail_stays_out_of_the_hint() {
        let report =
            ErrorReport::parse("it is mirrored; hint: cut over").with_detail("POLICY_VIOLATION");
        assert_eq!(report.to_string(), "it is mirrored (POLICY_VIOLATION); hint: cut over");
        assert_eq!(ErrorReport::parse(&report), report);
    }

    #[test]
    fn the_hints_of_several_layers_become_one() {
        let report = ErrorReport::parse("full; hint: free space; hint: restart").or_hint("unused");
        assert_eq!(report.hint.as_deref(), Some("free space; restart"));
        assert_eq!(report.and_hint("wait").hint.as_deref(), Some("free space; restart; wait"));
    }
}
