//! Checks imports between top-level modules: those of the broker and of its tiered storage go only to
//! lower layers, and those of the CLI, the engine and the operator form no cycle.
//!
//! The check is textual and relies on rustfmt's layout. It ignores comments and `tests` modules.

use std::collections::{BTreeMap, BTreeSet};

use super::{Source, Violation};

/// The broker's modules, lowest layer first. Modules of one layer may not import each other.
const BROKER_LAYERS: &[&[&str]] = &[
    &["log_limiter", "security"],
    &[
        "data_dir",
        "disk_stamps",
        "errors",
        "health",
        "ids",
        "lifecycle",
        "metrics",
        "peer",
        "previous_broker_epoch",
        "router",
        "trace",
    ],
    &["log_config", "memory", "metadata"],
    &["net", "quorum"],
    &["node"],
    &["peer_connections"],
    &["controller", "log_manager"],
    &["controller_client", "partition"],
    &["replica_manager"],
    &["tier"],
    &["log_reader", "readiness", "replication", "watchdog"],
    &["coordinator", "registry", "staging"],
    &["transactions"],
    &["admission"],
    &["mirror", "share"],
    &["shard"],
    &["api"],
    &["exporter"],
    &["server"],
];

/// The same for the modules of tiered storage.
const TIER_LAYERS: &[&[&str]] = &[
    &["keys", "limits"],
    &["damage", "requests"],
    &["owner", "transfers"],
    &["read", "replication"],
    &["audit", "collect", "recovery"],
    &["backup"],
    &["storage"],
    &["disk"],
    &["leader", "tasks"],
];
const TIER_ROOT: &str = "broker/src/tier/";

const ACYCLIC_CRATES: [&str; 3] = ["cli/src/", "crates/engine/src/", "operator/src/"];

/// For each module, the names that it imports from the crate root, each with one importing file.
type Imports<'a> = BTreeMap<&'a str, BTreeMap<String, &'a str>>;

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let mut violations =
        check_layers(&imports(sources, "broker/src/"), "broker/src/", BROKER_LAYERS);
    violations.extend(check_layers(&imports(sources, TIER_ROOT), TIER_ROOT, TIER_LAYERS));
    for root in ACYCLIC_CRATES {
        violations.extend(check_cycles(&imports(sources, root)));
    }
    violations
}

fn check_layers(imports: &Imports<'_>, root: &str, layers: &[&[&str]]) -> Vec<Violation> {
    let layer = |module: &str| layers.iter().position(|layer| layer.contains(&module));
    let mut violations = Vec::new();
    for (module, targets) in imports {
        let Some(own_layer) = layer(module) else {
            let advice = "assign it a layer in xtask/src/tidy/modules.rs";
            violations.push(Violation::new(format!("{root}{module}"), advice));
            continue;
        };
        for (target, path) in targets {
            // A name without a layer is a re-export of the crate root, which is above all layers.
            if layer(target).is_none_or(|other| other >= own_layer) {
                let advice =
                    format!("`{module}` imports `{target}`, which is not in a lower layer");
                violations.push(Violation::new(*path, advice));
            }
        }
    }
    violations
}

fn check_cycles(imports: &Imports<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    for (module, targets) in imports {
        for (target, path) in targets {
            if depends_on(imports, target, module) {
                let advice = format!("`{module}` imports `{target}`, which depends on `{module}`");
                violations.push(Violation::new(*path, advice));
            }
        }
    }
    violations
}

fn depends_on(imports: &Imports<'_>, from: &str, to: &str) -> bool {
    let (mut pending, mut visited) = (vec![from], BTreeSet::new());
    while let Some(module) = pending.pop() {
        if visited.insert(module)
            && let Some(targets) = imports.get(module)
        {
            pending.extend(targets.keys().map(String::as_str));
        }
    }
    visited.contains(to)
}

fn imports<'a>(sources: &'a [Source], root: &str) -> Imports<'a> {
    let mut imports = Imports::new();
    for source in sources {
        let path = source.path.strip_prefix(root).and_then(|path| path.strip_suffix(".rs"));
        let Some(path) = path
            .filter(|path| !matches!(*path, "lib" | "main" | "mod") && !path.ends_with("/tests"))
        else {
            continue;
        };
        let segments: Vec<&str> = path.trim_end_matches("/mod").split('/').collect();
        let code = production_code(&source.text);
        // A `_test.rs` file is a child of the module that it tests.
        let depth = segments.len() + usize::from(path.ends_with("_test"));
        let prefix = if root == TIER_ROOT { "crate::tier::" } else { "crate::" };
        let code = code.replace(&"super::".repeat(depth), prefix);
        let targets = code.split(prefix).skip(1).flat_map(first_segments);
        let others = targets.filter(|target| *target != segments[0]);
        imports
            .entry(segments[0])
            .or_default()
            .extend(others.map(|target| (target.to_owned(), source.path.as_str())));
    }
    imports
}

fn production_code(text: &str) -> String {
    let mut in_tests = false;
    let lines = text.lines().filter(|line| {
        in_tests = *line == "mod tests {" || (in_tests && *line != "}");
        !in_tests && !line.trim_start().starts_with("//")
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// The first segment of the path that `text` starts with, or of each path in a leading `{...}` group.
fn first_segments(text: &str) -> Vec<&str> {
    let mut starts = vec![text];
    let mut depth = 0;
    for (at, character) in text.char_indices() {
        depth += i32::from(character == '{') - i32::from(character == '}');
        match (depth, character) {
            (..=0, _) => break,
            (1, '{' | ',') => starts.push(text[at + 1..].trim_start()),
            _ => {}
        }
    }
    let ends_name = |c: char| !c.is_alphanumeric() && !matches!(c, '_' | '*');
    let names = starts.into_iter().filter_map(|start| start.split(ends_name).next());
    names.filter(|name| !name.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(files: &[(&str, &str)]) -> usize {
        let source = |&(path, text): &(&str, &str)| Source { path: path.into(), text: text.into() };
        check(&files.iter().map(source).collect::<Vec<_>>()).len()
    }

    #[test]
    fn upward_and_same_layer_imports_are_reported() {
        for text in [
            "use crate::shard::Shard;",
            "use crate::{\n    ids::{A, B},\n    shard,\n};",
            "fn f() { crate::api::start(); }",
            "use super::super::shard::Shard;",
            "use crate::StartError;",
            "use crate::*;",
            "use crate::controller_client::AskError;",
        ] {
            assert_eq!(violations(&[("broker/src/partition/flush.rs", text)]), 1, "{text}");
        }
    }

    #[test]
    fn downward_imports_comments_and_tests_are_allowed() {
        for text in [
            "use crate::{ids::{A, B}, node};",
            "use super::Partition;",
            "/// See [`crate::shard`].",
            "mod tests {\n    use crate::shard;\n}",
        ] {
            assert_eq!(violations(&[("broker/src/partition/flush.rs", text)]), 0, "{text}");
        }
    }

    #[test]
    fn a_new_broker_module_needs_a_layer() {
        assert_eq!(violations(&[("broker/src/shared/mod.rs", "")]), 1);
    }

    #[test]
    fn every_import_in_a_cycle_is_reported() {
        for root in ["cli/src", "crates/engine/src", "operator/src"] {
            let paths = ["a.rs", "b/mod.rs", "c/d.rs"].map(|path| format!("{root}/{path}"));
            let files = [
                (&*paths[0], "use crate::b;"),
                (&paths[1], "use super::c;"),
                (&paths[2], "use crate::a::A;"),
            ];
            assert_eq!(violations(&files[..2]), 0, "{root}");
            assert_eq!(violations(&files), 3, "{root}");
        }
    }
}
