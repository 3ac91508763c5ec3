//! Assigns each message to a generated file.
//!
//! The directories mirror those of the broker's handlers, so that a message is easy to find from
//! its handler.

use anyhow::{Context, bail};

use super::names::snake;
use super::spec::{Kind, Spec};

/// The directory of each API, by key. The generator fails for a key that is not listed.
const DIRS: [(&str, &[i16]); 16] = [
    ("data", &[0, 1, 2, 21, 23, 10_012, 10_014, 10_027]),
    ("group", &[10, 11, 12, 13, 14, 15, 16, 42, 68, 69]),
    ("offsets", &[8, 9, 47, 10_000]),
    ("txn", &[22, 24, 25, 26, 27, 28, 61, 65, 66]),
    ("topics", &[19, 20, 34, 35, 37, 43, 45, 46, 75]),
    ("settings", &[32, 33, 44, 48, 49, 74]),
    ("cluster", &[3, 18, 55, 57, 58, 60, 64, 71, 72]),
    ("security", &[17, 29, 30, 31, 36, 38, 39, 40, 41, 50, 51]),
    ("quorum", &[80, 81, 10_001, 10_002]),
    ("controller", &[56, 62, 63, 67, 10_013, 10_017, 10_022]),
    (
        "maintenance",
        &[10_003, 10_004, 10_005, 10_006, 10_007, 10_008, 10_009, 10_010, 10_011, 10_021],
    ),
    ("mirrors", &[10_018, 10_019, 10_020]),
    ("protection", &[10_023, 10_024, 10_025, 10_026]),
    ("share", &[76, 77, 78, 79, 84, 85, 90, 91, 92]),
    ("streams", &[88, 89]),
    ("schemas", &[10_015, 10_016]),
];

/// APIs that Klamm neither serves nor sends: KRaft's own protocol, the separate share coordinator, log
/// directory assignment and topology descriptions. They get an `ApiKey`, so that errors can name them, but no messages.
const UNUSED_APIS: [i16; 12] = [52, 53, 54, 59, 70, 73, 82, 83, 86, 87, 93, 94];

/// The messages that share one file.
pub(super) struct Module<'a> {
    pub(super) dir: &'static str,
    /// The file name without its extension.
    pub(super) stem: String,
    /// Each message with the name of its inner module, which is empty if the message has the file
    /// to itself.
    pub(super) messages: Vec<(&'static str, &'a Spec)>,
}

/// Sorts the messages that Klamm uses into files.
pub(super) fn group_into_modules(specs: &[Spec]) -> anyhow::Result<Vec<Module<'_>>> {
    let mut modules: Vec<Module<'_>> = Vec::new();
    for spec in specs.iter().filter(|spec| spec.key.is_none_or(|key| !UNUSED_APIS.contains(&key))) {
        let (dir, inner) = locate(spec).with_context(|| spec.name.clone())?;
        let suffix = match inner {
            "request" => "Request",
            "response" => "Response",
            "key" => "Key",
            "value" => "Value",
            _ => "",
        };
        let stem = snake(spec.name.strip_suffix(suffix).unwrap_or(&spec.name));
        match modules.iter_mut().find(|m| m.dir == dir && m.stem == stem) {
            Some(module) => module.messages.push((inner, spec)),
            None => modules.push(Module { dir, stem, messages: vec![(inner, spec)] }),
        }
    }
    modules.sort_by(|a, b| (a.dir, &a.stem).cmp(&(b.dir, &b.stem)));
    Ok(modules)
}

fn locate(spec: &Spec) -> anyhow::Result<(&'static str, &'static str)> {
    let is_transaction_log = spec.name.starts_with("TransactionLog");
    let log = if is_transaction_log { "transaction_state" } else { "consumer_offsets" };
    Ok(match spec.kind {
        Kind::Request => (api_dir(spec)?, "request"),
        Kind::Response => (api_dir(spec)?, "response"),
        Kind::Header => ("header", ""),
        Kind::Data => ("embedded", ""),
        Kind::CoordinatorKey => (log, "key"),
        Kind::CoordinatorValue => (log, "value"),
    })
}

fn api_dir(spec: &Spec) -> anyhow::Result<&'static str> {
    let key = spec.key.context("a request or response without an API key")?;
    match DIRS.iter().find(|(_, keys)| keys.contains(&key)) {
        Some((dir, _)) => Ok(dir),
        None => bail!("API key {key} has no directory; hint: add it to DIRS in layout.rs"),
    }
}

/// Whether a directory holds requests and responses.
pub(super) fn is_api(dir: &str) -> bool {
    DIRS.iter().any(|(name, _)| *name == dir)
}
