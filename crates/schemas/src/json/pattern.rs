//! Compiles the patterns of a JSON Schema with Java's semantics, because Java serializers validate
//! with them. A pattern that is invalid in Java is read as ECMA-262, the specification's dialect.

use error_report::ToReport;
use jsonschema::{PatternOptions, PatternSyntax, Validator};
use patterns::{Java, Matcher};
use serde_json::{Value, json};

use super::pattern_size::size;

use crate::limits::RECORD_STEPS_MAX;
use crate::{Budget, Result};

/// Up to this size, a pattern costs a few steps per byte for any input. Each further unit of size
/// adds one step.
const SMALL_SIZE: usize = 32;
pub(super) const CACHE_BYTES_MAX: usize = 512 << 10;

pub(super) struct Pattern {
    /// A schema with only this pattern, if it can be matched in linear time.
    linear: Option<Validator>,
    /// The backtracking matcher, if the pattern is valid in Java.
    matcher: Option<Matcher>,
    /// The steps for matching one byte in linear time.
    steps_per_byte: usize,
}

impl Pattern {
    pub(super) fn new(text: &str, compiled_bytes_max: usize) -> Result<Self> {
        let compile = |pattern: &str, syntax| {
            let options = PatternOptions::regex().syntax(syntax);
            let options = options.size_limit(compiled_bytes_max).dfa_size_limit(CACHE_BYTES_MAX);
            let schema = json!({"pattern": pattern});
            let builder = jsonschema::draft7::options().should_validate_formats(false);
            builder.with_pattern_options(options).build(&schema).ok()
        };
        // A larger pattern does not compile.
        let steps_per_byte = 4 + size(text).min(1 << 20).saturating_sub(SMALL_SIZE);
        let java = match Java::parse(text) {
            Ok(java) => java,
            Err(error) => match compile(&escape_hyphens(text), PatternSyntax::Ecma262) {
                None => {
                    let context = format!("invalid pattern \"{text:.200}\"");
                    return Err(error.to_report().context(context).into());
                }
                linear => return Ok(Self { linear, matcher: None, steps_per_byte }),
            },
        };
        let linear = java.to_linear_syntax().and_then(|it| compile(&it, PatternSyntax::Engine));
        Ok(Self { linear, matcher: Some(java.matcher()), steps_per_byte })
    }

    pub(super) fn is_java(&self) -> bool {
        self.matcher.is_some()
    }

    pub(super) fn is_linear(&self) -> bool {
        self.linear.is_some()
    }

    /// Returns the memory use of the backtracking matcher.
    pub(super) fn matcher_bytes(&self) -> usize {
        self.matcher.as_ref().map_or(0, Matcher::memory_bytes)
    }

    /// Whether a value is not a string, or contains a match. [`Self::charge`] must have succeeded
    /// for the value.
    pub(super) fn allows(&self, value: &Value) -> bool {
        match (&self.linear, &self.matcher, value) {
            (Some(linear), ..) => linear.is_valid(value),
            (_, Some(matcher), Value::String(text)) => {
                matcher.find(text, &mut { RECORD_STEPS_MAX }).is_ok_and(|it| it.is_some())
            }
            _ => true,
        }
    }

    /// Charges the steps of a search to the budget. The cost of backtracking is known only by
    /// running the search. With `backtracks`, the library may use either algorithm, so both are
    /// charged.
    pub(super) fn charge(&self, text: &str, backtracks: bool, budget: &mut Budget) -> Result {
        if self.is_linear() || backtracks {
            budget.spend(text.len().saturating_mul(self.steps_per_byte))?;
        }
        match &self.matcher {
            Some(matcher) if backtracks || !self.is_linear() => {
                // This trial gets half of the budget. The other half is for the real search.
                let granted = budget.remaining() / 2;
                let mut steps = granted;
                let result = matcher.find(text, &mut steps);
                budget.spend(result.map_or(usize::MAX, |_| 2 * (granted - steps)))
            }
            _ => Ok(()),
        }
    }
}

/// Escapes hyphens next to a class. In `[\w-.]`, the hyphen is a character and not a range.
pub(super) fn escape_hyphens(pattern: &str) -> String {
    let is_class =
        |text: &str| matches!(text.as_bytes(), [b'\\', it, ..] if b"wWdDsS".contains(it));
    let (mut out, mut rest) = (String::new(), pattern);
    let (mut is_in_set, mut follows_class) = (false, false);
    while !rest.is_empty() {
        let length = rest.chars().take(1 + usize::from(rest.starts_with('\\'))).map(char::len_utf8);
        let (token, after) = rest.split_at(length.sum());
        match token {
            "[" => is_in_set = true,
            "]" => is_in_set = false,
            "-" if is_in_set && (follows_class || is_class(after)) => out.push('\\'),
            _ => {}
        }
        out += token;
        (follows_class, rest) = (is_class(token), after);
    }
    out
}
