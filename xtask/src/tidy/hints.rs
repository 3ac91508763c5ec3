//! Checks that a hint is a field of its error, and is decoded only where it enters a process (ADR 0047).

use super::{Source, Violation};

/// The files that may call `ErrorReport::from_wire`.
const DECODERS: &[&str] = &[
    // Responses of brokers.
    "broker/tier/src/leader/commit.rs",
    "cli/src/commands/mirror/status.rs",
    "crates/client/src/admin/protection/owners.rs",
    "crates/client/src/admin/schemas.rs",
    "crates/client/src/error.rs",
    "crates/client/src/login.rs",
    "crates/diagnostics/src/facts/mirrors.rs",
    "crates/diagnostics/src/facts/startup.rs",
    // Messages of conditions.
    "crates/diagnostics/src/findings/resources.rs",
    "operator/src/cluster/copied_volumes.rs",
    "operator/src/connect/dependents.rs",
    // Messages of CEL rules.
    "crds/src/rules/mod.rs",
    // Errors of openraft.
    "broker/cluster/src/quorum/leadership/mod.rs",
];

/// The code that may write a hint into a text, because the text only becomes a response, a condition, an Event, a
/// CEL rule's message or a log line.
const WIRE_TEXT: &[&str] = &[
    "broker/base/src/security/",
    "broker/cluster/src/quorum/",
    "broker/replicas/src/",
    "broker/server/src/api/",
    "broker/tier/src/",
    "crates/engine/src/group/",
    "crates/engine/src/log/",
    "crates/engine/src/metadata/",
    "crds/src/rules/",
    "crds/src/yaml.rs",
    "operator/src/",
];

/// The product's code.
const CHECKED_DIRS: [&str; 6] = ["broker/", "cli/", "console/", "crates/", "crds/", "operator/"];

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let mut violations = Vec::new();
    for Source { path, text, .. } in sources.iter().filter(|source| is_checked(&source.path)) {
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        let mut report = |position: usize, advice: &str| {
            let line = code[..position].matches('\n').count() + 1;
            violations.push(Violation::new(format!("{path}:{line}"), advice));
        };
        if let Some(position) = code.find("ErrorReport::from_wire")
            && !DECODERS.contains(&path.as_str())
        {
            report(position, "pass the ErrorReport itself; only text from outside is decoded");
        }
        for (position, _) in code.match_indices("\"; hint: \"") {
            report(position, "use ErrorReport to read or change a hint");
        }
        if !WIRE_TEXT.iter().any(|prefix| path.starts_with(prefix)) {
            for position in hints_outside_logs(code) {
                report(position, "put the hint in the error's field, as `hinted` does");
            }
        }
    }
    violations
}

fn is_checked(path: &str) -> bool {
    let is_test =
        path.contains("/tests/") || path.ends_with("/tests.rs") || path.ends_with("_test.rs");
    path.ends_with(".rs")
        && CHECKED_DIRS.iter().any(|dir| path.starts_with(dir))
        && !path.starts_with("crates/error-report/")
        && !is_test
}

/// Finds each `hint:` after a semicolon, also on the next line of a string, unless a `tracing` macro logs it.
fn hints_outside_logs(code: &str) -> impl Iterator<Item = usize> {
    code.match_indices("hint:").map(|(position, _)| position).filter(|position| {
        let before = &code[..*position];
        let is_in_text = before.ends_with("; ") || before.trim_end().ends_with("; \\");
        is_in_text && !ends_in_log_macro(before)
    })
}

fn ends_in_log_macro(code: &str) -> bool {
    let Some((_, call)) = code.rsplit_once("tracing::") else { return false };
    let Some((name, arguments)) = call.split_once("!(") else { return false };
    let mut depth = 1;
    for character in arguments.chars() {
        match character {
            '(' => depth += 1,
            ')' if depth == 1 => return false,
            ')' => depth -= 1,
            _ => {}
        }
    }
    name.chars().all(|it| it.is_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_line_may_have_a_hint_in_its_text() {
        for (code, expected) in [
            ("Err(format!(\"full; hint: free space\"))", 1),
            ("Err(\"full; \\\n    hint: free space\")", 1),
            ("tracing::warn!(path = %path.display(), \"full; hint: free space\");", 0),
            ("tracing::warn!(\"full\");\nErr(\"full; hint: free space\")", 1),
            ("Report { hint: None }", 0),
        ] {
            assert_eq!(hints_outside_logs(code).count(), expected, "{code}");
        }
    }
}
