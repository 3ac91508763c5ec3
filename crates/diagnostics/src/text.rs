//! Formats quantities and untrusted text for people.

/// Formats a duration in the largest unit that gives a value of at least two.
pub fn age(ms: i64) -> String {
    const UNITS: [(i64, &str); 3] =
        [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes")];
    let unit = UNITS.iter().find(|(unit, _)| ms >= 2 * unit);
    match unit {
        Some((unit, name)) => format!("{} {name}", ms / unit),
        None if ms / 1000 == 1 => "1 second".to_owned(),
        None => format!("{} seconds", ms.max(0) / 1000),
    }
}

/// Formats a byte count with a binary unit: `1.5 MiB`.
pub fn bytes(count: i64) -> String {
    match u64::try_from(count) {
        Ok(count) => bytesize::ByteSize(count).to_string(),
        Err(_) => format!("{count} B"),
    }
}

/// Formats a lag. With records in partitions that have no commit, only its range is known.
pub fn lag(committed_lag: i64, uncommitted: i64, number: impl Fn(i64) -> String) -> String {
    match uncommitted {
        0 => number(committed_lag),
        _ => format!("{}..{}", number(committed_lag), number(committed_lag + uncommitted)),
    }
}

/// Formats a count with its noun: `1 partition`, `2 partitions`.
pub fn pluralize(count: usize, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}

/// Replaces control characters with spaces. Clients choose group and client ids, which may contain terminal escapes.
pub fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}
