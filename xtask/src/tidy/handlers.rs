//! Checks that the broker's API dispatch table and its handler files match, with one file per API
//! key.

use std::collections::BTreeSet;

use super::{Source, Violation};

const DISPATCH_FILE: &str = "broker/server/src/api/mod.rs";
/// The ways a handler is declared. One that submits its work before it awaits is not an `async fn`.
const HANDLER_SIGNATURES: [&str; 2] = ["pub(crate) async fn handle(", "pub(crate) fn handle("];

pub(super) fn check(sources: &[Source]) -> Vec<Violation> {
    let Some(dispatch) = sources.iter().find(|source| source.path == DISPATCH_FILE) else {
        return vec![Violation::new(DISPATCH_FILE, "the dispatch table is missing")];
    };
    // Rows have the form `ApiName => module::file,`.
    let listed: BTreeSet<String> = dispatch
        .text
        .lines()
        .filter_map(|line| {
            let (api, handler) = line.trim().strip_suffix(',')?.split_once(" => ")?;
            let (module, file) = handler.split_once("::")?;
            let is_row = api.chars().all(char::is_alphanumeric) && !file.contains([':', '(', ' ']);
            is_row.then(|| format!("broker/server/src/api/{module}/{file}.rs"))
        })
        .collect();
    let present: BTreeSet<String> = sources
        .iter()
        .filter(|source| HANDLER_SIGNATURES.iter().any(|signature| source.text.contains(signature)))
        .map(|source| source.path.clone())
        .filter(|path| path.starts_with("broker/server/src/api/"))
        .collect();
    let mut violations = Vec::new();
    if listed.is_empty() {
        violations
            .push(Violation::new(DISPATCH_FILE, "no row `ApiName => module::file,` was found"));
    }
    for path in listed.difference(&present) {
        violations
            .push(Violation::new(path, "listed in the dispatch table, but there is no handler"));
    }
    for path in present.difference(&listed) {
        violations.push(Violation::new(path, "the handler is not in the dispatch table"));
    }
    violations
}
