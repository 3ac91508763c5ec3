//! Tells the product's Rust code from its tests, tools and generated files.

/// What a Rust file is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// It is compiled into the binary, apart from its inline tests.
    Product,
    Tests,
    /// Benchmarks and project commands.
    Tools,
    Generated,
}

/// The crates that only test. Before 0.4.0, some of them were under `crates/`.
const TEST_DIRS: [&str; 8] = [
    "testing/",
    "e2e/",
    "fuzz/",
    "crates/sim/",
    "crates/model/",
    "crates/wire-oracle/",
    "crates/launch/",
    "crates/world/src/simulated/",
];
const TOOL_DIRS: [&str; 3] = ["bench/", "xtask/", "patches/"];

/// Classifies a file by its path in the repository. Returns `None` unless it is Rust.
pub(crate) fn classify(path: &str) -> Option<Part> {
    let names: Vec<&str> = path.strip_suffix(".rs")?.split('/').collect();
    let is_test_name = |name: &&str| {
        matches!(
            *name,
            "tests" | "testing" | "benches" | "examples" | "fake" | "fixture" | "fixtures"
        ) || name.ends_with("_test")
            || name.ends_with("_tests")
            || name.starts_with("test_")
    };
    Some(if names.contains(&"generated") {
        Part::Generated
    } else if TOOL_DIRS.iter().any(|dir| path.starts_with(dir)) {
        Part::Tools
    } else if TEST_DIRS.iter().any(|dir| path.starts_with(dir)) || names.iter().any(is_test_name) {
        Part::Tests
    } else {
        Part::Product
    })
}

/// Returns a file's text up to its inline test module, which comes last.
pub(crate) fn without_tests(text: &str) -> &str {
    let is_inline_module = |rest: &str| {
        let item = rest.lines().find(|line| !line.starts_with('#'));
        item.is_some_and(|item| item.contains("mod ") && item.ends_with('{'))
    };
    let mut attributes = text.match_indices("\n#[cfg(test)]\n").map(|(at, _)| at + 1);
    attributes.find(|at| is_inline_module(&text[*at..])).map_or(text, |at| &text[..at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_classified_by_their_paths() {
        for (path, part) in [
            ("broker/cluster/src/node.rs", Some(Part::Product)),
            ("broker/cluster/src/quorum/log_store_test.rs", Some(Part::Tests)),
            ("operator/src/kubernetes/tests/pods.rs", Some(Part::Tests)),
            ("crates/world/src/simulated/disk.rs", Some(Part::Tests)),
            ("testing/wire-oracle/src/generated/mod.rs", Some(Part::Generated)),
            ("xtask/src/dashboards/tests.rs", Some(Part::Tools)),
            ("README.md", None),
        ] {
            assert_eq!(classify(path), part, "{path}");
        }
    }

    #[test]
    fn only_an_inline_test_module_ends_the_product_code() {
        let product = "mod a;\n#[cfg(test)]\nmod b;\n\nfn c() {}\n\n";
        assert_eq!(without_tests(product), product);
        assert_eq!(without_tests(&format!("{product}#[cfg(test)]\nmod tests {{\n}}\n")), product);
    }
}
