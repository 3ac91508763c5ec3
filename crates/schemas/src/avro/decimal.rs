//! Converts Avro's `decimal` logical type from and to decimal notation.

use num_bigint::BigInt;
use serde_json::{Map, Value};

use crate::error::{bail, ensure};
use crate::{Error, Result};

/// The maximum number of digits, because conversion takes quadratic time. It equals PostgreSQL's
/// largest declared precision.
const DIGITS_MAX: usize = 1000;
/// A JSON number with a fraction is read as a double, which keeps this many digits.
const NUMBER_DIGITS_MAX: usize = 15;

const BYTES_HINT: &str = "Avro's JSON encoding writes a decimal as bytes, which the HTTP API reads with `decimals=bytes`";

#[derive(Clone, Copy)]
pub(super) struct Decimal {
    precision: usize,
    scale: usize,
}

impl Decimal {
    /// Reads the decimal type of a schema. As the specification requires, an invalid logical type
    /// is ignored.
    pub(super) fn from_schema(schema: &Map<String, Value>) -> Option<Self> {
        let number = |value: &Value| usize::try_from(value.as_u64()?).ok();
        let precision = number(schema.get("precision")?)?;
        let scale = schema.get("scale").map_or(Some(0), number)?;
        (schema.get("logicalType")? == "decimal"
            && precision > 0
            && scale <= precision.min(DIGITS_MAX))
        .then_some(Self { precision, scale })
    }

    /// Formats the value as a JSON string, because many JSON parsers round numbers.
    pub(super) fn print(self, bytes: &[u8]) -> Result<Value> {
        ensure!(bytes.len() <= DIGITS_MAX, "the decimal has more than {DIGITS_MAX} bytes");
        let text = BigInt::from_signed_bytes_be(bytes).to_string();
        let (sign, digits) = text.split_at(usize::from(text.starts_with('-')));
        let digits = format!("{digits:0>width$}", width = self.scale + 1);
        let (integer, fraction) = digits.split_at(digits.len() - self.scale);
        Ok(format!("{sign}{integer}{}{fraction}", if self.scale > 0 { "." } else { "" }).into())
    }

    /// Returns the unscaled value in two's complement, extended to `size` bytes if that is given.
    /// Never rounds.
    pub(super) fn encode(self, value: &Value, size: Option<usize>) -> Result<Vec<u8>> {
        let text = match value {
            Value::String(text) => text.clone(),
            _ if value.is_f64() => value.as_f64().unwrap_or_default().to_string(),
            _ => value.to_string(),
        };
        let (sign, unsigned) = text.split_at(usize::from(text.starts_with('-')));
        let (integer, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        if integer.is_empty()
            || !integer.bytes().chain(fraction.bytes()).all(|it| it.is_ascii_digit())
        {
            return Err(Error::new("expected a decimal such as \"12.34\"").hint(BYTES_HINT));
        }
        if integer.len() > 1 && integer.starts_with('0') {
            return Err(Error::new("a decimal has no leading zero").hint(BYTES_HINT));
        }
        let (fraction, scale) = (fraction.trim_end_matches('0'), self.scale);
        ensure!(fraction.len() <= scale, "more than {scale} digits follow the decimal point");
        let digits = format!("{integer}{fraction:0<scale$}");
        let (digits, precision) = (digits.trim_start_matches('0'), self.precision.min(DIGITS_MAX));
        ensure!(digits.len() <= precision, "the decimal has more than {precision} digits");
        if value.is_f64() && digits.len() > NUMBER_DIGITS_MAX {
            let error = Error::new("a JSON number cannot hold this decimal exactly");
            return Err(error.hint("put it in quotes"));
        }
        let unscaled: BigInt = format!("{sign}0{digits}").parse().expect("it has only digits");
        let bytes = unscaled.to_signed_bytes_be();
        let size = size.unwrap_or(bytes.len());
        if size < bytes.len() || size > DIGITS_MAX {
            bail!("the decimal cannot be written in {size} bytes");
        }
        let padding = size - bytes.len();
        Ok([vec![if bytes[0] < 0x80 { 0 } else { 0xff }; padding], bytes].concat())
    }
}
