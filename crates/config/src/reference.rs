//! Generates `docs/reference/settings.md` from the setting tables.

use std::fmt::Write;

use crate::rows::{broker, client_metrics, group, topic};
use crate::setting::{Effect, Kind, Setting, UpdateMode, Validator};

const PREAMBLE: &str = "\
<!-- Generated from the tables in crates/config. `KLAMM_UPDATE=1 cargo test -p config` regenerates it. -->

# Settings

Every key is Kafka's, or begins with `klamm.`. *Default* is the value when the key is not set; `null`
means that there is none. An unknown key is an error, with the nearest known one as a hint.

## Precedence

The highest layer that sets a key takes precedence.

| Layer | Where it comes from |
| --- | --- |
| topic or group | CreateTopics, AlterConfigs, `klamm topic`, the `Topic` resource |
| this broker, dynamic | AlterConfigs on broker `ID` |
| all brokers, dynamic | AlterConfigs on the broker resource with an empty name |
| command line | `--set key=value` |
| environment | `KLAMM_LOG_DIRS` is `log.dirs`; `KLAMM_SHARDS` is `klamm.shards` |
| Kafka's environment | only with `klamm broker --kafka-env`: `KAFKA_LOG_DIRS` and `KAFKA_CFG_LOG_DIRS` are `log.dirs`; `CLUSTER_ID` is `klamm.cluster.id` |
| file | `klamm broker --config FILE`, in Java's `.properties` syntax; `${env:NAME}` in a value expands to that variable |
| default | the tables below |

A topic or group that does not set a key takes the value of its *broker-wide names*, from left to right.
";

/// Renders the settings reference as Markdown.
pub fn reference_markdown() -> String {
    let mut out = PREAMBLE.to_owned();
    let is_effective = |row: &&Setting| row.effect == Effect::Effective;
    section(&mut out, "Topic settings", topic::rows().filter(is_effective), false);
    section(&mut out, "Group settings", group::rows().filter(is_effective), false);
    section(&mut out, "Client metrics subscription settings", client_metrics::rows(), false);
    section(&mut out, "Broker settings", broker::rows().filter(is_effective), true);
    out.push_str(
        "\n# Settings without effect\n\nKlamm accepts and reports these settings so that files \
         and tools made for Kafka work. The last column says why a setting has no effect, or that \
         only its default is accepted.\n",
    );
    ignored_section(&mut out, "Topic settings without effect", topic::rows());
    ignored_section(&mut out, "Broker settings without effect", broker::rows());
    ignored_section(&mut out, "Group settings without effect", group::rows());
    out
}

fn section(
    out: &mut String,
    title: &str,
    rows: impl Iterator<Item = &'static Setting>,
    with_update: bool,
) {
    let _ = write!(out, "\n## {title}\n");
    for row in sorted(rows) {
        let _ = write!(out, "\n### `{}`\n\n{}\n\n", row.key, row.doc.trim());
        let _ = write!(out, "{}, default {}", type_name(row.kind), default(row));
        if !matches!(row.valid, Validator::Any) {
            let _ = write!(out, "; {}", row.expected());
        }
        if !row.aliases.is_empty() {
            let names: Vec<_> = row.aliases.iter().map(|a| format!("`{}`", a.key)).collect();
            let label = if with_update { "also" } else { "broker-wide" };
            let _ = write!(out, "; {label}: {}", names.join(", "));
        }
        if with_update {
            let update = match row.update {
                UpdateMode::ReadOnly => "read at startup",
                UpdateMode::PerBroker => "dynamic, per broker",
                UpdateMode::ClusterWide => "dynamic, cluster-wide",
            };
            let _ = write!(out, "; {update}");
        }
        out.push_str(".\n");
    }
}

fn ignored_section(out: &mut String, title: &str, rows: impl Iterator<Item = &'static Setting>) {
    let _ = write!(out, "\n## {title}\n\n| Key | Default | Meaning in Kafka | Reason |\n");
    out.push_str("| --- | --- | --- | --- |\n");
    for row in sorted(rows) {
        let reason = match row.effect {
            Effect::Effective => continue,
            Effect::Ignored(reason) => reason.to_owned(),
            Effect::Refused(reason) => format!("default only: {reason}"),
        };
        let _ =
            writeln!(out, "| `{}` | {} | {} | {reason} |", row.key, default(row), row.doc.trim());
    }
}

fn sorted(rows: impl Iterator<Item = &'static Setting>) -> Vec<&'static Setting> {
    let mut rows: Vec<_> = rows.collect();
    rows.sort_by_key(|row| row.key);
    rows
}

fn default(row: &Setting) -> String {
    match row.default {
        None => "null".to_owned(),
        Some("") => "empty".to_owned(),
        Some(text) => format!("`{text}`"),
    }
}

fn type_name(kind: Kind) -> &'static str {
    match kind {
        Kind::Boolean => "boolean",
        Kind::String => "string",
        Kind::Int => "int",
        Kind::Short => "short",
        Kind::Long => "long",
        Kind::Double => "double",
        Kind::List => "list",
        Kind::Class => "class",
        Kind::Password => "password",
    }
}
