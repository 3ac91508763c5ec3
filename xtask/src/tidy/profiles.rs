//! Checks that the `shipped` profile optimizes the crates that `release` skips to save build time (ADR 0020).

use std::collections::BTreeMap;

use super::{Source, Violation};

const MANIFEST: &str = "Cargo.toml";

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let manifest = sources.iter().find(|source| source.path == MANIFEST);
    let names = manifest.map_or_else(Vec::new, |manifest| unoptimized_in_shipped(&manifest.text));
    let violation =
        |name| Violation::new(MANIFEST, format!("optimize {name} under [profile.shipped.package]"));
    names.into_iter().map(violation).collect()
}

fn unoptimized_in_shipped(manifest: &str) -> Vec<&str> {
    let mut levels = levels_in(manifest, "[profile.release.package]");
    levels.extend(levels_in(manifest, "[profile.shipped.package]"));
    levels.retain(|_, level| ["0", "1"].contains(level));
    levels.into_keys().collect()
}

/// Returns the optimization level of each crate in a table.
fn levels_in<'a>(manifest: &'a str, table: &str) -> BTreeMap<&'a str, &'a str> {
    let lines = manifest.lines().skip_while(|line| *line != table).skip(1);
    let lines = lines.take_while(|line| !line.starts_with('['));
    lines.filter_map(|line| line.split_once(".opt-level = ")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_level_must_be_overridden() {
        let manifest = "\
[profile.release.package]
cold.opt-level = 0
forgotten.opt-level = 1
hot.opt-level = 3

[profile.shipped.package]
cold.opt-level = \"s\"
";
        assert_eq!(unoptimized_in_shipped(manifest), ["forgotten"]);
    }
}
