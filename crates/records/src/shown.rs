//! The texts that the console shows for bytes. Filters search them too, so that pasted text finds its record.

/// Writes bytes in hexadecimal.
pub fn hex(data: &[u8], separator: &str) -> String {
    data.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(separator)
}

/// Writes 16 bytes as a UUID.
pub fn uuid(data: &[u8]) -> Option<String> {
    (data.len() == 16)
        .then(|| [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex(&data[part], "")).join("-"))
}

/// Removes a terminal's escape sequences for colors.
pub fn without_colors(text: &str) -> String {
    let mut parts = text.trim_end_matches('\x1b').split("\x1b[");
    let first = parts.next();
    let others = parts.map(|part| {
        let rest = part.trim_start_matches(|it: char| it.is_ascii_digit() || it == ';');
        rest.strip_prefix(['m', 'K']).unwrap_or(rest)
    });
    first.into_iter().chain(others).collect()
}
