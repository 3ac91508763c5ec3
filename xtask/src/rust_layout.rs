//! Finds items in Rust code by the way that rustfmt lays them out.

use std::ops::Range;

/// Returns the indexes of the lines between the braces of the item that starts in line `start`.
pub(crate) fn body(lines: &[&str], start: usize) -> Option<Range<usize>> {
    let indent = &lines[start][..lines[start].len() - lines[start].trim_start().len()];
    let opening = (start..lines.len()).find(|at| lines[*at].ends_with(['{', ';', '}']))?;
    if !lines[opening].ends_with('{') {
        return None;
    }
    let closing = (opening..lines.len()).find(|at| lines[*at].strip_prefix(indent) == Some("}"))?;
    Some(opening + 1..closing)
}

pub(crate) fn without_visibility(item: &str) -> &str {
    match item.strip_prefix("pub") {
        Some(rest) if rest.starts_with('(') => rest.split_once(") ").map_or(item, |(_, it)| it),
        Some(rest) if rest.starts_with(' ') => &rest[1..],
        _ => item,
    }
}

/// Whether an item without its visibility is a function.
pub(crate) fn is_function(item: &str) -> bool {
    ["fn ", "async fn ", "const fn ", "unsafe fn "].iter().any(|start| item.starts_with(start))
}
