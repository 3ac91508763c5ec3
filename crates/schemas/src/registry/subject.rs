//! Subject names. `:.NAME:SUBJECT` is a subject in a context, and `:.NAME:` stands for the context
//! itself (ADR 0033).

use error_report::RegistryErrorKind as Kind;

use super::{ApiError, Result};

/// What serializers append to a topic's name to form a subject.
pub const SUBJECT_SUFFIXES: [&str; 2] = ["-value", "-key"];
const SUBJECT_BYTES_MAX: usize = 512;
/// Subjects in the default context are stored without this prefix.
pub(super) const DEFAULT_CONTEXT: &str = ":.:";
/// In a prefix of subjects, this stands for every context.
pub(super) const ALL_CONTEXTS: &str = ":*:";
/// Confluent's name for the settings that apply to every context.
const GLOBAL_CONTEXT: &str = ":.__GLOBAL:";

/// Splits a subject into its context, such as `:.sales:`, and its name. The default context is
/// empty.
pub fn split_subject(subject: &str) -> (&str, &str) {
    let subject = without_default_context(subject);
    let length = subject.strip_prefix(":.").and_then(|it| it.find(':')).map_or(0, |it| it + 3);
    subject.split_at(length)
}

/// Returns the topic whose ACLs apply to a subject. The subject's context prefix is ignored.
pub fn topic_of_subject(subject: &str) -> String {
    let subject = split_subject(subject).1;
    let topic = SUBJECT_SUFFIXES.iter().find_map(|it| subject.strip_suffix(it)).unwrap_or(subject);
    // Protobuf serializers use import paths as subjects, and a topic name cannot contain a slash.
    topic.replace('/', ".")
}

pub(super) fn without_default_context(mut subject: &str) -> &str {
    while let Some(rest) = subject.strip_prefix(DEFAULT_CONTEXT) {
        subject = rest;
    }
    subject
}

pub(super) fn context_of(subject: &str) -> &str {
    split_subject(subject).0
}

/// The stored form of a subject that is named within `context`.
pub(super) fn qualify(context: &str, subject: &str) -> String {
    match subject.strip_prefix(":.") {
        Some(rest) if !rest.contains(':') => parse_context(rest),
        Some(_) => without_default_context(subject).to_owned(),
        None => format!("{context}{subject}"),
    }
}

/// Reads `NAME`, `.NAME` or `:.NAME:`.
pub(super) fn parse_context(text: &str) -> String {
    let name = text.trim_matches(':');
    match name.strip_prefix('.').unwrap_or(name) {
        "" => String::new(),
        name => format!(":.{name}:"),
    }
}

/// The name of a context in a response, such as `.sales`.
pub(super) fn context_name(context: &str) -> &str {
    if context.is_empty() { "." } else { context.trim_matches(':') }
}

/// Whether the name refers to a context or the whole registry rather than a subject.
pub(super) fn is_context(subject: &str) -> bool {
    split_subject(subject).1.is_empty()
}

pub(super) fn check_subject(subject: &str) -> Result<()> {
    check_name(subject)?;
    if is_context(subject) { Err(invalid("it is empty")) } else { Ok(()) }
}

/// Checks a subject or a context.
pub(super) fn check_name(subject: &str) -> Result<()> {
    let (context, name) = split_subject(subject);
    if subject.len() > SUBJECT_BYTES_MAX {
        Err(invalid(&format!("it has more than {SUBJECT_BYTES_MAX} bytes")))
    } else if subject.contains(|it: char| it.is_control() || it == char::REPLACEMENT_CHARACTER) {
        Err(invalid("it must be UTF-8 without control characters"))
    } else if name.starts_with(":.") {
        Err(invalid("contexts cannot be nested"))
    } else if context == GLOBAL_CONTEXT {
        Err(invalid("the context .__GLOBAL is not supported").hint("use /config and /mode"))
    } else {
        Ok(())
    }
}

fn invalid(reason: &str) -> ApiError {
    ApiError::new(Kind::InvalidSubject, format!("Invalid subject: {reason}"))
}
