//! An error in a schema or a payload, with the field that it concerns.

use std::fmt;

const TEXT_BYTES_MAX: usize = 512;

/// Why a schema or a payload is invalid, or two schemas are incompatible.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(Box<Details>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Details {
    path: String,
    reason: String,
}

impl Error {
    /// An error that concerns no particular field. Long text is shortened.
    #[cold]
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(Box::new(Details { path: String::new(), reason: shorten(&reason.to_string()) }))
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

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.path.is_empty() {
            write!(f, "field {}: ", self.0.path)?;
        }
        f.write_str(&self.0.reason)
    }
}

impl std::error::Error for Error {}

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
