//! Counts the names that users and other versions depend on, mostly from the generated reference pages.

use std::collections::BTreeSet;

use super::{File, Row, row};
use crate::product::{Part, classify, without_tests};

/// The code that names the files of a data directory, by parts of its path.
const DATA_DIRECTORY_CODE: [&str; 7] = [
    "crates/storage/src/",
    "/src/quorum/",
    "/src/server/",
    "/read/disk_cache.rs",
    "/src/disk_stamps/",
    "/src/data_dir.rs",
    "/src/previous_broker_epoch.rs",
];

pub(super) fn rows(files: &[File]) -> Vec<Row> {
    let text = |path: &str| files.iter().find(|file| file.path == path).map_or("", |it| &it.text);
    let product = |is_selected: fn(&str) -> bool| {
        let files = files.iter().filter(move |it| is_selected(&it.path));
        let files = files.filter(|it| classify(&it.path) == Some(Part::Product));
        files.map(|it| without_tests(&it.text))
    };

    let settings = entries(text("docs/reference/settings.md"));
    let settings: BTreeSet<&str> = settings.map(|(_, name)| name).collect();
    let own_settings = settings.iter().filter(|name| name.starts_with("klamm.")).count();
    let resources = |endings: &[&str]| {
        let entries = entries(text("docs/reference/resources.md"));
        entries.filter(|(heading, _)| endings.iter().any(|it| heading.ends_with(it))).count()
    };
    let findings = product(|path| path.contains("/findings/")).flat_map(finding_names);
    let rules =
        files.iter().filter(|it| it.path.starts_with("charts/") && it.path.contains("/rules/"));
    let alerts: usize = rules.map(|it| it.text.matches("- alert: ").count()).sum();
    let is_private_api =
        |it: &&File| it.path.starts_with("crates/wire/specs/") && it.path.ends_with("Request.json");
    let features = text("crates/engine/src/metadata/features.rs");
    let levels = features.split_once("name: METADATA_VERSION, levels: ").map(|(_, rest)| rest);
    let highest = levels.and_then(|it| it.split_once("..=")?.1.split(' ').next());
    let level = highest.and_then(|it| it.parse::<u16>().ok());
    let file_names = product(|path| DATA_DIRECTORY_CODE.iter().any(|it| path.contains(it)))
        .flat_map(|code| constants(code, "&str"))
        .filter(|(_, value)| !value.contains([' ', '/']));
    vec![
        row("Settings (`klamm.*`)", format!("{} ({own_settings})", settings.len())),
        row("Flags", flag_count(text("docs/reference/cli.md"))),
        row("CRD fields", resources(&[" spec", " status"])),
        row("Condition reasons", resources(&[" reasons"])),
        row("Doctor findings", findings.collect::<BTreeSet<_>>().len()),
        row("Alerts", alerts),
        row("Private APIs", files.iter().filter(is_private_api).count()),
        row("Metadata level", level.map_or("-".to_owned(), |it| it.to_string())),
        row("Data directory names and suffixes", file_names.count()),
    ]
}

/// Returns the names that start a table row or a heading of a reference page, each with the heading above it.
fn entries(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut heading = "";
    page.lines().filter_map(move |line| {
        let entry = ["| `", "### `", "- `"].iter().find_map(|start| line.strip_prefix(start));
        if entry.is_none() && line.starts_with('#') {
            heading = line;
        }
        Some((heading, entry?.split_once('`')?.0))
    })
}

/// Counts each flag once per meaning, although many commands share some.
fn flag_count(page: &str) -> usize {
    let options =
        page.lines().filter(|line| line.starts_with("      --") || line.starts_with("  -"));
    let meanings = options.filter_map(|line| {
        let words = line[line.find("--")?..].split_whitespace();
        // The description is wrapped at different words, so only its start is compared.
        Some(words.take(5).collect::<Vec<_>>())
    });
    meanings.collect::<BTreeSet<_>>().len()
}

/// Returns the literals that look like the name of a finding, such as `"one-rack"`.
fn finding_names(code: &str) -> impl Iterator<Item = &str> {
    let is_name = |text: &&str| {
        text.contains('-')
            && text
                .split('-')
                .all(|word| !word.is_empty() && word.bytes().all(|it| it.is_ascii_lowercase()))
    };
    code.lines().flat_map(|line| line.split('"').skip(1).step_by(2)).filter(is_name)
}

/// Returns the name and value of each constant of this type.
fn constants<'a>(code: &'a str, type_name: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    code.lines().filter_map(move |line| {
        let (name, rest) = line.split_once("const ")?.1.split_once(": ")?;
        Some((name, rest.strip_prefix(type_name)?.strip_prefix(" = ")?.strip_suffix(';')?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_have_the_heading_above_them() {
        let page =
            "### Topic spec\n| Field |\n| `partitions` | 1 |\n## Settings\n### `a.b`\n### `c`\n";
        let expected =
            [("### Topic spec", "partitions"), ("## Settings", "a.b"), ("## Settings", "c")];
        assert_eq!(entries(page).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_flag_that_commands_share_counts_once() {
        let page = "  -o, --output <FORMAT>  Output format\n      --output <FORMAT>     Output format\n      --output <FILE>  Where to write\n";
        assert_eq!(flag_count(page), 2);
    }
}
