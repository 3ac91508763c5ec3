//! Sizes in Kubernetes quantity notation, such as `10Gi`, `500M` and `1.5Gi`.

use std::sync::LazyLock;

use error_report::hinted;
use regex_lite::Regex;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// A size string, stored as written. [`Quantity::bytes`] parses it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Quantity(#[serde(deserialize_with = "crate::scalar::text")] pub String);

/// The error returned when a string is not a valid [`Quantity`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", hinted(format!("{:?} is not a valid size", self.0), "a number and a unit, for example 10Gi or 500M"))]
pub struct QuantityError(String);

const PATTERN: &str = r"^[0-9]{1,15}(\.[0-9]{1,3})?(Ki|Mi|Gi|Ti|Pi|Ei|k|M|G|T|P|E)?$";

impl Quantity {
    /// Parses the size into bytes, rounding fractions up.
    ///
    /// # Errors
    /// If the string is malformed, or the size exceeds `i64::MAX` bytes.
    pub fn bytes(&self) -> Result<i64, QuantityError> {
        static FORM: LazyLock<Regex> = LazyLock::new(|| Regex::new(PATTERN).expect("it is valid"));
        match super::units::bytes(&self.0) {
            Some(bytes) if FORM.is_match(&self.0) => Ok(bytes),
            _ => Err(QuantityError(self.0.clone())),
        }
    }
}

impl JsonSchema for Quantity {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Quantity".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "x-kubernetes-int-or-string": true,
            "maxLength": 24, "pattern": PATTERN, "minimum": 0, "maximum": 999_999_999_999_999_i64,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_parsed_as_in_kubernetes() {
        for (text, bytes) in [
            ("0", 0),
            ("10", 10),
            ("10Gi", 10 << 30),
            ("1.5Gi", 3 << 29),
            ("1.1Gi", 1_181_116_007),
            ("500M", 500_000_000),
            ("0.001", 1),
            ("1k", 1000),
            ("7Ei", 7 << 60),
        ] {
            assert_eq!(Quantity(text.to_owned()).bytes(), Ok(bytes), "{text}");
        }
        for text in ["", "Gi", "10GB", "-1", "1.Gi", "1e3", "10 Gi", "9Ei", "1.2345", "ten"] {
            assert!(Quantity(text.to_owned()).bytes().is_err(), "{text}");
        }
    }
}
