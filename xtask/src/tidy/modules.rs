//! Checks that the top-level modules of the larger crates import each other in no cycle.
//!
//! The check is textual and relies on rustfmt's layout. It ignores comments and `tests` modules.

use std::collections::{BTreeMap, BTreeSet};

use super::{Source, Violation};

/// The folders whose crates are checked.
const ACYCLIC: [&str; 4] = ["broker/", "cli/", "crates/engine/", "operator/"];

/// For each module, the names that it imports from the crate root, each with one importing file.
type Imports<'a> = BTreeMap<&'a str, BTreeMap<String, &'a str>>;

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let checked = sources.iter().filter(|it| ACYCLIC.iter().any(|dir| it.path.starts_with(dir)));
    let crates: BTreeSet<&str> =
        checked.filter_map(|it| Some(it.path.split_once("/src/")?.0)).collect();
    let roots = crates.into_iter().map(|dir| format!("{dir}/src/"));
    roots.flat_map(|root| check_cycles(&imports(sources, &root))).collect()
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
        let code = code.replace(&"super::".repeat(depth), "crate::");
        let targets = code.split("crate::").skip(1).flat_map(first_segments);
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

    fn cycles_with(text: &str) -> usize {
        violations(&[("cli/src/a/b.rs", text), ("cli/src/c.rs", "use crate::a::A;")])
    }

    #[test]
    fn every_form_of_import_counts() {
        for text in [
            "use crate::c::C;",
            "use crate::{\n    d::{A, B},\n    c,\n};",
            "fn f() { crate::c::start(); }",
            "use super::super::c::C;",
        ] {
            assert_eq!(cycles_with(text), 2, "{text}");
        }
    }

    #[test]
    fn comments_and_tests_do_not_count() {
        for text in ["use super::c;", "/// See [`crate::c`].", "mod tests {\n    use crate::c;\n}"]
        {
            assert_eq!(cycles_with(text), 0, "{text}");
        }
    }

    #[test]
    fn every_import_in_a_cycle_is_reported() {
        for root in ["broker/tier/src", "cli/src", "crates/engine/src", "operator/src"] {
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
