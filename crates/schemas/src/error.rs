//! An error in a schema or a payload, with the field that it concerns.

use std::fmt;

use error_report::{ErrorReport, ToReport};

const TEXT_BYTES_MAX: usize = 512;

/// Why a schema or a payload is invalid, or two schemas are incompatible.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub struct Error(Box<Details>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Details {
    path: String,
    reason: String,
    hint: Option<String>,
}

impl Error {
    /// An error that concerns no particular field. Long text is shortened.
    #[cold]
    pub fn new(reason: impl fmt::Display) -> Self {
        let reason = shorten(&reason.to_string());
        Self(Box::new(Details { path: String::new(), reason, hint: None }))
    }

    /// Says what to do about it.
    #[cold]
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.0.hint = Some(hint.into());
        self
    }

    /// Prepends a field name to the path.
    #[cold]
    pub(crate) fn at(mut self, field: &str) -> Self {
        let path = &self.0.path;
        let separator = if path.is_empty() || path.starts_with('[') { "" } else { "." };
        self.0.path = shorten(&format!("{}{separator}{path}", shorten(field)));
        self
    }

    /// Prepends an array index to the path.
    #[cold]
    pub(crate) fn at_index(self, index: usize) -> Self {
        self.at(&format!("[{index}]"))
    }
}

impl From<ErrorReport> for Error {
    fn from(report: ErrorReport) -> Self {
        let mut error = Self::new(report.message);
        error.0.hint = report.hint;
        error
    }
}

impl ToReport for Error {
    fn to_report(&self) -> ErrorReport {
        let Details { path, reason, hint } = &*self.0;
        let report = ErrorReport { kind: (), message: reason.clone(), hint: hint.clone() };
        if path.is_empty() { report } else { report.context(format_args!("field {path}")) }
    }
}

/// Makes text from a client fit on one line of a log or terminal.
fn shorten(text: &str) -> String {
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    text[..end].replace(char::is_control, " ") + if end < text.len() { "..." } else { "" }
}

macro_rules! bail {
    ($($message:tt)*) => {
        return Err($crate::Error::new(format_args!($($message)*)))
    };
}

macro_rules! ensure {
    ($condition:expr, $($message:tt)*) => {
        if !$condition {
            $crate::error::bail!($($message)*);
        }
    };
}

pub(crate) use {bail, ensure};
