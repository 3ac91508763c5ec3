//! Compiles a pattern. It means what it does in Java, whose serializers validate with it. If Java cannot read it, it
//! means what it does in ECMA-262, the specification's dialect.

use jsonschema::{PatternOptions, PatternSyntax, Validator};
use patterns::{Java, Matcher};
use serde_json::{Value, json};

use super::pattern_size::size;
use crate::error::bail;
use crate::limits::RECORD_STEPS_MAX;
use crate::{Budget, Result};

/// Up to this size, a pattern costs a few steps per byte whatever the input. Each further part of it adds one.
const SMALL_SIZE: usize = 32;
pub(super) const CACHE_BYTES_MAX: usize = 512 << 10;

pub(super) struct Pattern {
    /// A schema with only this pattern, if it can be matched in linear time.
    linear: Option<Validator>,
    /// Present if it is read as in Java.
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
                None => bail!("invalid pattern \"{text:.200}\": {error}"),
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

    /// The memory of its backtracking matcher.
    pub(super) fn matcher_bytes(&self) -> usize {
        self.matcher.as_ref().map_or(0, Matcher::memory_bytes)
    }

    /// Whether a value is no string, or contains a match. [`Self::charge`] must have succeeded for it.
    pub(super) fn allows(&self, value: &Value) -> bool {
        match (&self.linear, &self.matcher, value) {
            (Some(linear), ..) => linear.is_valid(value),
            (_, Some(matcher), Value::String(text)) => {
                matcher.find(text, &mut { RECORD_STEPS_MAX }).is_ok_and(|it| it.is_some())
            }
            _ => true,
        }
    }

    /// Takes the steps of a search from the budget. Those of backtracking are known only by trying it. With `backtracks`,
    /// the library may search in either way.
    pub(super) fn charge(&self, text: &str, backtracks: bool, budget: &mut Budget) -> Result {
        if self.is_linear() || backtracks {
            budget.spend(text.len().saturating_mul(self.steps_per_byte))?;
        }
        match &self.matcher {
            Some(matcher) if backtracks || !self.is_linear() => {
                // The other half is for the search itself.
                let granted = budget.remaining() / 2;
                let mut steps = granted;
                let result = matcher.find(text, &mut steps);
                budget.spend(result.map_or(usize::MAX, |_| 2 * (granted - steps)))
            }
            _ => Ok(()),
        }
    }
}

/// In `[\w-.]`, the hyphen is a character and not a range, because one of its neighbours is a class.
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
