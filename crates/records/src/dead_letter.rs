//! The headers that say where a dead letter came from (KIP-1191).

use std::str::FromStr;

use client::ConsumedRecord;

const HEADER_PREFIX: &[u8] = b"__dlq.errors.";

/// Returns the value of the header `__dlq.errors.FIELD`, unless it is missing or malformed.
pub fn header<T: FromStr>(letter: &ConsumedRecord, field: &str) -> Option<T> {
    let (_, value) = letter
        .headers
        .iter()
        .rfind(|(name, _)| name.strip_prefix(HEADER_PREFIX) == Some(field.as_bytes()))?;
    str::from_utf8(value.as_ref()?).ok()?.parse().ok()
}

/// Whether a header was added to the dead letter, and not copied from the original.
pub(crate) fn is_added(name: &[u8]) -> bool {
    name.starts_with(HEADER_PREFIX)
}

/// Whether a dead letter holds the content of its original.
pub(crate) fn has_copy(letter: &ConsumedRecord) -> bool {
    letter.key.is_some()
        || letter.value.is_some()
        || letter.headers.iter().any(|(name, _)| !is_added(name))
}
