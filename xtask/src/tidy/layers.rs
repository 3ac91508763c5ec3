//! Checks the dependencies between workspace crates against the layers in ARCHITECTURE.md.

use anyhow::{Result, bail};

use super::{Source, Violation};

/// Each crate, with the workspace crates that it may depend on. A new edge needs an ADR.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str])] = &[
    ("wire", &["error-report"]),
    ("config", &["error-report"]),
    ("world", &["error-report"]),
    ("crds", &["error-report"]),
    ("collectors", &[]),
    ("patterns", &["error-report"]),
    ("error-report", &[]),
    ("http1", &["world"]),
    ("schemas", &["error-report", "patterns"]),
    ("launch", &[]),
    ("shared-features", &[]),
    ("engine", &["error-report", "wire", "config", "patterns"]),
    ("storage", &["error-report", "engine", "wire", "world", "config"]),
    ("auth", &["error-report", "http1", "world", "patterns"]),
    ("client", &["error-report", "http1", "auth", "wire", "world"]),
    ("diagnostics", &["error-report", "client", "crds", "wire", "world"]),
    ("records", &["error-report", "client", "crds", "patterns", "schemas", "wire", "world"]),
    ("loadgen", &["client", "wire", "world"]),
    ("bucket", &["error-report", "config", "world"]),
    (
        "console",
        &[
            "error-report",
            "http1",
            "auth",
            "client",
            "crds",
            "diagnostics",
            "records",
            "wire",
            "world",
        ],
    ),
    (
        "operator",
        &["error-report", "http1", "auth", "crds", "client", "config", "world", "collectors"],
    ),
    (
        "klamm",
        &[
            "error-report",
            "auth",
            "broker",
            "operator",
            "console",
            "diagnostics",
            "records",
            "loadgen",
            "patterns",
            "bucket",
            "crds",
            "client",
            "config",
            "world",
            "wire",
            "storage",
            "engine",
            "collectors",
            "schemas",
        ],
    ),
    ("sim", &["broker", "client", "engine", "storage", "wire", "config", "world"]),
    ("model", &["engine", "config", "wire"]),
    ("fuzz", &["auth", "wire"]),
    ("fuzz-schemas", &["schemas"]),
    ("wire-oracle", &["wire"]),
    ("e2e", &["auth", "client", "crds", "wire", "world", "storage", "engine", "config", "launch"]),
    ("bench", &["bucket", "client", "config", "world", "wire", "e2e", "launch", "loadgen"]),
    ("xtask", &["crds", "config", "wire"]),
];

/// The crates under `broker/`, lowest first. Each may depend on those before it.
const BROKER_CRATES: [&str; 8] = [
    "broker-base",
    "broker-cluster",
    "broker-replicas",
    "broker-tier",
    "broker-transfer",
    "broker-coordinators",
    "broker-mirror",
    "broker",
];
/// The other crates that all of them may depend on.
const BELOW_THE_BROKER: &[&str] = &[
    "error-report",
    "http1",
    "auth",
    "engine",
    "storage",
    "client",
    "wire",
    "config",
    "world",
    "collectors",
    "schemas",
    "patterns",
];

/// Returns the crates that a crate may depend on, or `None` unless it belongs to the workspace.
fn allowed_dependencies(name: &str) -> Option<Vec<&'static str>> {
    if let Some(position) = BROKER_CRATES.iter().position(|it| *it == name) {
        return Some([BELOW_THE_BROKER, &BROKER_CRATES[..position]].concat());
    }
    let row = ALLOWED_DEPENDENCIES.iter().find(|(crate_name, _)| *crate_name == name);
    row.map(|(_, allowed)| allowed.to_vec())
}

pub(super) fn check(sources: &[Source]) -> Result<Vec<Violation>> {
    let mut violations = Vec::new();
    for manifest in sources.iter().filter(|source| source.path.ends_with("/Cargo.toml")) {
        let Some(name) = value_of(&manifest.text, "name") else { continue };
        let Some(allowed) = allowed_dependencies(&name) else {
            bail!("{}: crate {name} has no row in xtask/src/tidy/layers.rs", manifest.path);
        };
        for dependency in dependencies(&manifest.text) {
            let is_workspace_crate = allowed_dependencies(&dependency).is_some();
            if is_workspace_crate && !allowed.contains(&dependency.as_str()) {
                let advice = format!("{name} may not use {dependency}; it may use {allowed:?}");
                violations.push(Violation::new(&manifest.path, advice));
            }
        }
    }
    Ok(violations)
}

fn value_of(manifest: &str, key: &str) -> Option<String> {
    let line = manifest.lines().find(|line| line.starts_with(&format!("{key} = ")))?;
    Some(line.split('"').nth(1)?.to_owned())
}

/// Returns the names under `[dependencies]`. Dev-dependencies are not restricted.
fn dependencies(manifest: &str) -> Vec<String> {
    let mut in_section = false;
    let mut names = Vec::new();
    for line in manifest.lines() {
        if line.starts_with('[') {
            in_section = line == "[dependencies]";
        } else if in_section && let Some((name, _)) = line.split_once(['.', ' ', '=']) {
            names.push(name.trim().to_owned());
        }
    }
    names
}
