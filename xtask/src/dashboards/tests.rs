//! Checks that the generated dashboards are up to date, and that all referenced metrics and alerts
//! exist.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::panel::Dashboard;
use super::{cluster, operator, topics};

fn dashboards() -> [Dashboard; 3] {
    [cluster::dashboard(), topics::dashboard(), operator::dashboard()]
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is in the workspace root")
}

fn read(path: &str) -> String {
    let path = root().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Lists the files in a directory.
fn files(dir: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(root().join(dir)).expect("the directory exists");
    entries.map(|entry| entry.expect("the entry is readable").path()).collect()
}

#[test]
fn dashboards_are_up_to_date() {
    for dashboard in dashboards() {
        let file = format!("charts/klamm-operator/dashboards/{}.json", dashboard.name);
        let (path, expected) = (root().join(&file), dashboard.render());
        serde_json::from_str::<serde_json::Value>(&expected).expect("the dashboard is valid JSON");
        if std::env::var_os("KLAMM_UPDATE").is_some() {
            std::fs::create_dir_all(path.parent().expect("a parent directory"))
                .expect("the directory can be created");
            std::fs::write(&path, &expected).expect("the repository is writable");
        }
        let actual = std::fs::read_to_string(&path).unwrap_or_default();
        let hint = "KLAMM_UPDATE=1 cargo test -p xtask dashboards";
        assert!(actual == expected, "{file} is stale; hint: {hint}");
    }
}

/// Links between dashboards pass variables on by name.
#[test]
fn variables_with_the_same_name_have_the_same_query() {
    let mut known = BTreeMap::new();
    for (name, query) in dashboards().iter().flat_map(|it| it.variables) {
        let first = *known.entry(*name).or_insert(*query);
        assert_eq!(first, *query, "{name}");
    }
}

/// Returns the identifiers in `text` that start with `prefix`.
fn identifiers<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    text.match_indices(prefix).filter_map(move |(start, _)| {
        let is_identifier_char = |it: char| it.is_ascii_alphanumeric() || it == '_';
        let before = text[..start].chars().next_back();
        let end = text[start..]
            .find(|it: char| !is_identifier_char(it))
            .map_or(text.len(), |end| start + end);
        (!before.is_some_and(is_identifier_char)).then_some(&text[start..end])
    })
}

/// Strips a histogram suffix from a series name, giving the name in the metrics reference.
fn metric_name(series: &str) -> &str {
    let suffixes = ["_bucket", "_sum", "_count"];
    suffixes.into_iter().find_map(|suffix| series.strip_suffix(suffix)).unwrap_or(series)
}

#[test]
fn all_referenced_metrics_exist() {
    let reference = read("docs/reference/metrics.md");
    let known: BTreeSet<&str> = identifiers(&reference, "klamm_").collect();
    let mut paths = [files("charts/klamm-operator/rules"), files("docs/runbooks")].concat();
    let others = ["docs/operations/monitor.md", "charts/klamm-operator/templates/keda.yaml"];
    paths.extend(others.map(|it| root().join(it)));
    let read = |path: &PathBuf| std::fs::read_to_string(path).expect("the file is readable");
    let generated = dashboards();
    for text in generated.iter().map(Dashboard::render).chain(paths.iter().map(read)) {
        for series in identifiers(&text, "klamm_").filter(|it| *it != "klamm_io_cluster") {
            let is_known = known.contains(series) || known.contains(metric_name(series));
            assert!(
                is_known,
                "{series} is not in docs/reference/metrics.md; hint: regenerate that first"
            );
        }
    }
}

#[test]
fn each_alert_has_a_runbook_and_a_test() {
    let mut pages = BTreeSet::new();
    for name in ["brokers", "operator"] {
        let rules = read(&format!("charts/klamm-operator/rules/{name}.yaml"));
        let rule_tests = read(&format!("charts/klamm-operator/rules/{name}_test.yaml"));
        for rule in rules.split("- alert: ").skip(1) {
            let alert = rule.lines().next().unwrap_or_default();
            let field = |name: &str| {
                let value = rule.lines().find_map(|line| line.trim().strip_prefix(name));
                value.unwrap_or_else(|| panic!("{alert} has no {name}"))
            };
            let (page, severity) = (field("runbook_url: "), field("labels: "));
            assert!(read(page).contains(&format!("`{alert}`")), "{page} does not mention {alert}");
            assert!(["{severity: critical}", "{severity: warning}"].contains(&severity), "{alert}");
            assert!(
                rule_tests.contains(&format!("alertname=\"{alert}\"")),
                "no rule test fires {alert}"
            );
            pages.insert(root().join(page));
        }
    }
    let index = read("docs/runbooks/README.md");
    for page in files("docs/runbooks") {
        let name = page.file_name().and_then(std::ffi::OsStr::to_str).unwrap_or_default();
        if name != "README.md" {
            assert!(pages.contains(&page), "no alert links to {name}");
            assert!(index.contains(&format!("({name})")), "the index does not list {name}");
        }
    }
}
