//! Checks that product code spawns no task outside the supervisor without saying when it ends (ADR 0048).

use super::{Source, Violation};
use crate::product;

/// Implements spawning and the supervisor.
const EXEMPT: &str = "crates/world/";

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for source in sources.iter().filter(|source| !source.path.starts_with(EXEMPT)) {
        if product::classify(&source.path) != Some(product::Part::Product) {
            continue;
        }
        for line in unexplained_spawns(product::without_tests(&source.text)) {
            violations.push(Violation::new(
                format!("{}:{line}", source.path),
                "give a permanent task a name and a policy with TaskSupervisor; if this one ends by \
                 itself, say when in a comment above it that starts with `Ends`",
            ));
        }
    }
    violations
}

/// Returns the line numbers of the calls that lack the comment.
fn unexplained_spawns(code: &str) -> Vec<usize> {
    let mut lines = Vec::new();
    let mut is_explained = false;
    for (index, line) in code.lines().map(str::trim_start).enumerate() {
        if line.starts_with("//") {
            is_explained |= line.starts_with("// Ends ");
            continue;
        }
        if line.contains("spawn_local(") && !is_explained {
            lines.push(index + 1);
        }
        is_explained = false;
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::unexplained_spawns;

    #[test]
    fn a_comment_explains_only_the_next_call() {
        let code = "// Ends with\n// the request.\nspawn_local(a);\nspawn_local(b);\n// Polls.\ntokio::task::spawn_local(c);";
        assert_eq!(unexplained_spawns(code), [4, 6]);
    }
}
