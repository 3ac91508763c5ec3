//! Human-readable durations, such as `7d`, `1h30m` and `500ms`.

use std::sync::LazyLock;
use std::time::Duration;

use error_report::hinted;
use regex_lite::Regex;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// A duration string, stored as written. [`Span::millis`] parses it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Span(pub String);

/// The error returned when a string is not a valid [`Span`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", hinted(format!("{:?} is not a valid duration", self.0), "numbers with w, d, h, m, s or ms, for example 7d or 1h30m"))]
pub struct SpanError(String);

const LENGTH_MAX: usize = 32;
const PATTERN: &str = r"^([0-9]{1,9}(ms|s|m|h|d|w))+$";

impl Span {
    /// Parses the duration into milliseconds.
    ///
    /// # Errors
    /// If the string is malformed. A valid one has at most 32 characters and nine digits per
    /// number, which cannot overflow 64 bits.
    pub fn millis(&self) -> Result<i64, SpanError> {
        static FORM: LazyLock<Regex> = LazyLock::new(|| Regex::new(PATTERN).expect("it is valid"));
        match super::units::milliseconds(&self.0) {
            Some(ms) if self.0.len() <= LENGTH_MAX && FORM.is_match(&self.0) => Ok(ms),
            _ => Err(SpanError(self.0.clone())),
        }
    }

    /// Parses the string into a [`Duration`].
    ///
    /// # Errors
    /// The errors of [`Span::millis`].
    pub fn duration(&self) -> Result<Duration, SpanError> {
        self.millis().map(|ms| Duration::from_millis(ms.unsigned_abs()))
    }
}

impl JsonSchema for Span {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Span".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "maxLength": LENGTH_MAX, "pattern": PATTERN })
    }
}

/// A [`Span`], or `Manual` to wait for a manual action. Stored as written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SpanOrManual(pub String);

/// The pattern of a [`Span`], extended with `Manual`.
const PATTERN_OR_MANUAL: &str = r"^(Manual|([0-9]{1,9}(ms|s|m|h|d|w))+)$";

impl SpanOrManual {
    /// Returns the duration, or `None` for `Manual`.
    pub fn duration(&self) -> Option<Duration> {
        // The schema rejects other strings. Treat them as `Manual`, so that nothing happens
        // automatically.
        Span(self.0.clone()).duration().ok()
    }
}

impl JsonSchema for SpanOrManual {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "SpanOrManual".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "maxLength": LENGTH_MAX, "pattern": PATTERN_OR_MANUAL })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_and_invalid_values_have_no_duration() {
        let duration = |text: &str| SpanOrManual(text.to_owned()).duration();
        assert_eq!(duration("2h"), Some(Duration::from_secs(7200)));
        assert_eq!((duration("Manual"), duration("soon")), (None, None));
    }

    #[test]
    fn units_are_summed_and_invalid_durations_are_rejected() {
        for (text, ms) in [
            ("7d", 604_800_000),
            ("1h30m", 5_400_000),
            ("500ms", 500),
            ("1w2d", 777_600_000),
            ("0s", 0),
            ("1m1ms", 60_001),
            ("30m1h1h", 9_000_000),
        ] {
            assert_eq!(Span(text.to_owned()).millis(), Ok(ms), "{text}");
        }
        for text in ["", "7", "d", "7 d", "1.5h", "-1h", "7D", "1h30", "9999999999s", "7й"] {
            assert!(Span(text.to_owned()).millis().is_err(), "{text}");
        }
    }
}
