//! Checks for banned source patterns: markers of unfinished work without an issue, tests that nothing
//! runs, and unbiased `select` macros.

use super::{Source, Violation};

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let mut violations = Vec::new();
    // Split up, so that this file does not match itself.
    let unfinished = ["TO", "DO"].concat();
    let markers = [["FIX", "ME"].concat(), ["XX", "X:"].concat(), ["#[ign", "ore"].concat()];
    for source in sources.iter().filter(|source| source.path.ends_with(".rs")) {
        for (number, line) in source.text.lines().enumerate() {
            let location = || format!("{}:{}", source.path, number + 1);
            if line.contains(&format!("{unfinished}:")) || line.contains(&format!("{unfinished} "))
            {
                violations.push(Violation::new(
                    location(),
                    "add an issue number, such as (#12), or finish the work",
                ));
            }
            let has_runner = ["test", "timings"]
                .iter()
                .any(|command| line.ends_with(&format!("`cargo xtask {command}` runs it\"]")));
            if !has_runner && markers.iter().any(|marker| line.contains(marker.as_str())) {
                violations.push(Violation::new(location(), "finish the work, or file an issue"));
            }
            if line.contains(&format!("{}!", "select")) && !line.trim_start().starts_with("//") {
                let body = source.text.lines().nth(number + 1).unwrap_or_default();
                if !line.contains("biased") && !body.contains("biased") {
                    violations.push(Violation::new(
                        location(),
                        "begin select! with `biased;` to keep simulations deterministic",
                    ));
                }
            }
        }
    }
    violations
}
