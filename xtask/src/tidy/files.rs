//! Checks the size, header comment and name of source files, and the size of directories.

use std::collections::{BTreeMap, BTreeSet};

use super::{Source, Violation};

/// The line limit of a file. A longer one probably covers several topics; aim for 600.
const LINES_MAX: usize = 1_000;
/// The limit for source files in a directory, excluding `mod.rs`, `lib.rs` and `main.rs`.
const ENTRIES_MAX: usize = 20;
/// File names that do not describe their contents.
const VAGUE_NAMES: &[&str] =
    &["utils", "util", "helpers", "helper", "common", "misc", "impls", "types", "manager"];

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut dirs: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for source in sources.iter().filter(|source| is_handwritten(&source.path)) {
        let lines = source.text.lines().count();
        if lines > LINES_MAX {
            let advice = format!("{lines} lines, at most {LINES_MAX}: split it by topic");
            violations.push(Violation::new(&source.path, advice));
        }
        if !source.text.starts_with("//!") && !source.text.starts_with("#!") {
            violations.push(Violation::new(
                &source.path,
                "start the file with a //! comment that describes it",
            ));
        }
        // Clippy cannot allow task-locals in a crate and still reject these.
        if source.path.starts_with("broker/") && source.text.contains("thread_local!") {
            let advice = "a shard moves between threads, so use no thread-local (ADR 0007)";
            violations.push(Violation::new(&source.path, advice));
        }
        let (dir, file) = source.path.rsplit_once('/').unwrap_or(("", &source.path));
        let stem = file.trim_end_matches(".rs");
        if VAGUE_NAMES.contains(&stem) {
            violations.push(Violation::new(&source.path, "name the file after its contents"));
        }
        if !matches!(stem, "mod" | "lib" | "main") {
            dirs.entry(dir).or_default().insert(stem);
        }
    }
    for (dir, entries) in dirs {
        if entries.len() > ENTRIES_MAX {
            let advice = format!("{} entries, at most {ENTRIES_MAX}", entries.len());
            violations.push(Violation::new(dir, advice));
        }
    }
    violations
}

fn is_handwritten(path: &str) -> bool {
    path.ends_with(".rs") && !path.contains("/generated/") && !path.contains("/generated.rs")
}
