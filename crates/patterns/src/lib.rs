//! User-supplied regular expressions, interpreted as Kafka and Confluent's serializers interpret
//! them (ADR 0032).
//!
//! One parser reads both dialects. [`Re2`] always matches in linear time. A [`Java`] expression is
//! translated for a library where that keeps its meaning, and otherwise runs in a [`Matcher`],
//! which counts its steps.

mod backtrack;
mod examples;
mod parse;
mod program;
mod replace;
mod syntax;
mod translate;

use error_report::{ErrorReport, ToReport};

pub use self::backtrack::Captures;
use self::parse::Dialect;
pub use self::program::Matcher;
use self::syntax::Tree;
use self::translate::Target;

/// An error in parsing or matching a pattern.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.to_report())]
pub enum Error {
    /// The pattern is invalid. The dialect's own implementation rejects it too.
    Invalid(ErrorReport),
    /// The pattern uses this unsupported feature, or exceeds this limit.
    Unsupported(String),
    /// Matching exceeded its step or stack limit.
    TooComplex,
}

impl ToReport for Error {
    fn to_report(&self) -> ErrorReport {
        match self {
            Self::Invalid(error) => error.to_report(),
            Self::Unsupported(feature) => format!("{feature} is not supported").into(),
            Self::TooComplex => "matching takes too many steps".into(),
        }
    }
}

type Result<T> = std::result::Result<T, Error>;

/// An expression in the syntax of `java.util.regex`.
pub struct Java(Tree);

impl Java {
    /// Parses a pattern.
    pub fn parse(pattern: &str) -> Result<Self> {
        parse::parse(pattern, Dialect::Java).map(Self)
    }

    /// Compiles the expression for the backtracking matcher.
    pub fn matcher(&self) -> Matcher {
        Matcher::new(&self.0)
    }

    /// Returns a pattern for the `regex` crate that finds a match in the same texts, or `None` if
    /// it cannot be translated.
    pub fn to_linear_syntax(&self) -> Option<String> {
        translate::translate(&self.0.root, Target::Linear)
    }

    /// As [`Self::to_linear_syntax`], for the `fancy-regex` crate.
    pub fn to_fancy_syntax(&self) -> Option<String> {
        translate::translate(&self.0.root, Target::Fancy)
    }
}

/// An expression in the syntax of RE2/J, which must match a whole text.
#[derive(Debug)]
pub struct Re2 {
    regex: regex_lite::Regex,
    size: usize,
}

impl Re2 {
    /// Compiles a pattern within the first of `size_limits`, in bytes, that it fits.
    pub fn new(pattern: &str, size_limits: &[usize]) -> Result<Self> {
        let tree = parse::parse(pattern, Dialect::Re2)?;
        let text = translate::translate(&tree.root, Target::Lite).expect("RE2 is regular");
        let text = format!(r"\A(?:{text})\z");
        let compiled = size_limits.iter().find_map(|&size| {
            let mut builder = regex_lite::RegexBuilder::new(&text);
            let regex = builder.size_limit(size).nest_limit(5 * parse::DEPTH_MAX).build().ok()?;
            Some(Self { regex, size })
        });
        compiled.ok_or_else(|| {
            let limit = size_limits.last().unwrap_or(&0);
            Error::Unsupported(format!("a pattern that compiles to more than {limit} bytes"))
        })
    }

    /// Makes up a text for each of a pattern's first alternatives. Assertions are ignored.
    pub fn examples(pattern: &str) -> Result<Vec<String>> {
        Ok(examples::of(&parse::parse(pattern, Dialect::Re2)?.root))
    }

    /// Returns the size limit within which the pattern compiled. Matching costs at most this much
    /// for each byte of text.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Whether the pattern matches the whole text.
    pub fn matches(&self, text: &str) -> bool {
        self.regex.is_match(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(pattern: &str, text: &str) -> Result<bool> {
        Ok(Java::parse(pattern)?.matcher().find(text, &mut 10_000_000)?.is_some())
    }

    #[test]
    fn backtracking_stops_at_its_limits() {
        assert_eq!(search("^(a+)+b", &"a".repeat(60)), Err(Error::TooComplex));
        assert_eq!(search("(?=.*b)", &"a".repeat(100_000)), Err(Error::TooComplex));
        assert_eq!(search("^(a|b)*$", &"a".repeat(500_000)), Err(Error::TooComplex));
        assert_eq!(search("^(?!b)[ab]*$", &"a".repeat(1_000_000)), Ok(true));
    }

    #[test]
    fn unsupported_features_and_large_patterns_are_named() {
        let (deep, wide) = ("(".repeat(100_000), r"(?iu)[\x00-\x{10ffff}]".repeat(1000));
        for (pattern, cause) in [
            (r"\X", r"\X"),
            (r"\p{InGreek}", "InGreek"),
            (&deep, "nesting"),
            (&"[".repeat(100_000), "nesting"),
            (&wide, "large"),
            (&".".repeat(5000), "large"),
        ] {
            let error = search(pattern, "").unwrap_err();
            assert!(matches!(&error, Error::Unsupported(it) if it.contains(cause)), "{error}");
        }
        let error = Re2::new("(a{1000}){1000}", &[1 << 16]).unwrap_err();
        assert!(error.to_string().contains("65536 bytes"), "{error}");
    }

    #[test]
    fn the_deepest_nesting_compiles() {
        let depth = parse::DEPTH_MAX as usize;
        let pattern = "(a|b".repeat(depth) + &")*".repeat(depth);
        assert!(Re2::new(&pattern, &[1 << 16]).unwrap().matches("bba"));
        assert_eq!(search(&pattern, "bba"), Ok(true));
    }
}
