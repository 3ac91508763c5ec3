//! Links and repository paths in Markdown files point to something that exists.

use std::path::Path;

use super::{Source, Violation};

pub(super) fn check(root: &Path, sources: &[Source]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for source in sources.iter().filter(|source| source.path.ends_with(".md")) {
        let page = root.join(&source.path);
        for (number, line) in prose(&source.text) {
            let links = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
            let spans = line.split('`').skip(1).step_by(2);
            let broken = links
                .filter(|link| !resolves(&page, link))
                .chain(spans.filter(|span| is_missing_path(root, sources, span)));
            let location = format!("{}:{number}", source.path);
            violations
                .extend(broken.map(|it| Violation::new(&location, format!("{it} does not exist"))));
        }
    }
    violations
}

/// The numbered lines outside code blocks.
fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(text.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Whether the link's file and anchor exist. External links are not checked.
fn resolves(page: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    let has_anchor =
        |text: String| prose(&text).any(|(_, line)| line.starts_with('#') && slug(line) == anchor);
    link.contains("://")
        || (anchor.is_empty() && target.exists())
        || std::fs::read_to_string(&target).is_ok_and(has_anchor)
}

/// The anchor that GitHub gives a heading.
fn slug(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|it| it.is_alphanumeric() || "-_".contains(*it)).collect()
}

/// A code span names a repository path if it names a Rust file, or starts with a top-level directory. Leading directories may
/// be left out.
fn is_missing_path(root: &Path, sources: &[Source], span: &str) -> bool {
    let is_plain = span.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it));
    let is_top_level = |dir: &str| {
        sources.iter().any(|it| it.path.split_once('/').is_some_and(|(first, _)| first == dir))
    };
    let is_path = (span.ends_with(".rs") && span != ".rs")
        || span.split_once('/').is_some_and(|(dir, _)| is_top_level(dir));
    let part = format!("/{}/", span.trim_end_matches('/'));
    is_plain
        && is_path
        && !root.join(span).exists()
        && !sources.iter().any(|it| format!("{}/", it.path).contains(&part))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_links_anchors_and_paths_are_reported() {
        let text = "[a](../README.md#klamm) [b](gone.md) [c](../README.md#gone) [d](https://example.com)\n\
                    `docs/README.md` `docs/gone` `gone.rs` `and/or`\n```\n`docs/in-a-block`\n```";
        let page = Source { path: "docs/page.md".to_owned(), text: text.to_owned() };
        let reported = check(crate::suite::root(), &[page]);
        let reported: Vec<&str> =
            reported.iter().map(|it| it.advice.trim_end_matches(" does not exist")).collect();
        assert_eq!(reported, ["gone.md", "../README.md#gone", "docs/gone", "gone.rs"]);
    }
}
