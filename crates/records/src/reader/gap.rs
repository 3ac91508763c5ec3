//! What a read has left out, and why.

use std::fmt;
use std::ops::Range;

use error_report::{ErrorReport, ToReport};
use serde_json::{Value, json};

/// Why records were left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// Retention or a trim was faster than the read.
    Deleted,
    /// A batch is corrupt or too large.
    Unreadable,
    /// The filter could not be applied to these records.
    NotFiltered,
    /// They are in or behind an open transaction. The cursor stays before them.
    OpenTransaction,
    /// The partition cannot be read at present. The cursor stays where it is.
    Unavailable,
}

impl Reason {
    /// Whether the cursor has moved past such a gap, so that it is reported only once.
    pub fn is_passed(self) -> bool {
        matches!(self, Self::Deleted | Self::Unreadable | Self::NotFiltered)
    }

    /// Its name in the HTTP API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Deleted => "deleted",
            Self::Unreadable => "unreadable",
            Self::NotFiltered => "notFiltered",
            Self::OpenTransaction => "openTransaction",
            Self::Unavailable => "unavailable",
        }
    }

    /// Completes a sentence that starts with a number.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Deleted => "offset(s) were deleted before they could be read",
            Self::Unreadable => "offset(s) cannot be read",
            Self::NotFiltered => "record(s) could not be checked against the filter",
            Self::OpenTransaction => "offset(s) are hidden by an open transaction",
            Self::Unavailable => "partition(s) cannot be read at present",
        }
    }
}

/// Records of one partition that were left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Why they were left out.
    pub reason: Reason,
    /// The partition's index.
    pub partition: i32,
    /// The offsets among which records are missing, if they are known.
    pub offsets: Option<Range<i64>>,
    /// How many of those are affected. An unavailable partition counts as one.
    pub count: i64,
    /// The first error, if there was one.
    pub cause: ErrorReport,
}

impl Gap {
    pub(super) fn new(reason: Reason, partition: i32, offsets: Range<i64>, cause: String) -> Self {
        Self {
            reason,
            partition,
            count: offsets.end - offsets.start,
            offsets: Some(offsets),
            cause: cause.into(),
        }
    }

    pub(super) fn unavailable(partition: i32, cause: impl ToReport) -> Self {
        Self {
            reason: Reason::Unavailable,
            partition,
            offsets: None,
            count: 1,
            cause: cause.to_report(),
        }
    }

    /// Names the partition, the offsets and the cause.
    pub fn place(&self) -> ErrorReport {
        let offsets =
            self.offsets.as_ref().map(|it| format!(", offsets {} to {}", it.start, it.end - 1));
        let place = format!("partition {}{}", self.partition, offsets.unwrap_or_default());
        if self.cause.message.is_empty() { place.into() } else { self.cause.clone().context(place) }
    }

    /// Its form in the HTTP API.
    pub fn to_json(&self) -> Value {
        let mut gap = json!({ "reason": self.reason.name(), "partition": self.partition, "message": self.to_string() });
        if let Some(offsets) = &self.offsets {
            gap["firstOffset"] = offsets.start.to_string().into();
            gap["lastOffset"] = (offsets.end - 1).to_string().into();
            gap["count"] = self.count.into();
        }
        gap
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ({})", self.count, self.reason.meaning(), self.place())
    }
}
