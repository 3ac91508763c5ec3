//! Checks that `docs/dependencies.md` justifies every direct dependency, and lists no others.

use anyhow::{Context, Result};

use super::{Source, Violation};

pub(super) fn check(sources: &[Source]) -> Result<Vec<Violation>> {
    let text = |path: &str| {
        let source = sources.iter().find(|source| source.path == path);
        source.map(|source| source.text.as_str()).with_context(|| format!("{path} is missing"))
    };
    let manifest = text("Cargo.toml")?;
    let reasons = text("docs/dependencies.md")?;
    let declared: Vec<&str> = manifest
        .lines()
        .skip_while(|line| *line != "[workspace.dependencies]")
        .skip(1)
        .take_while(|line| !line.starts_with('['))
        .filter(|line| !line.starts_with('#') && !line.contains("path ="))
        .filter_map(|line| line.split_once(" =").map(|(name, _)| name))
        .collect();
    let mut violations = Vec::new();
    for name in &declared {
        if !reasons.contains(&format!("| `{name}` |")) {
            violations.push(Violation::new("docs/dependencies.md", format!("no row for `{name}`")));
        }
    }
    for line in reasons.lines().filter(|line| line.starts_with("| `")) {
        let name = line.trim_start_matches("| `").split('`').next().unwrap_or_default();
        if !declared.contains(&name) {
            violations
                .push(Violation::new("docs/dependencies.md", format!("`{name}` is not used")));
        }
    }
    Ok(violations)
}
