//! Generates `docs/reference/metrics.md` from the metric tables.

use std::fmt::Write;

use crate::{Metric, PREFIX, Section};

const PREAMBLE: &str = "\
<!-- Generated. `KLAMM_UPDATE=1 cargo test -p klamm metrics` updates it. -->

# Metrics

Metrics are served at `/metrics` in the Prometheus text format. A metric that does not apply is
omitted: for example, a broker without a bucket has no bucket metrics.
";

/// The documented metrics of one program.
pub struct Program {
    pub name: &'static str,
    /// An introduction to its metrics, in Markdown.
    pub description: &'static str,
    /// The metrics, grouped by subject.
    pub chapters: Vec<Chapter>,
}

/// A group of related metrics in the reference.
pub struct Chapter {
    pub title: &'static str,
    pub metrics: Vec<&'static Metric>,
}

impl<S: 'static> From<&Section<S>> for Chapter {
    fn from(section: &Section<S>) -> Self {
        let metrics = section.rows.iter().map(|row| &row.metric).collect();
        Self { title: section.title, metrics }
    }
}

/// Renders the metrics reference for these programs as Markdown.
pub fn reference(programs: &[Program]) -> String {
    let mut out = PREAMBLE.to_owned();
    for Program { name, description, chapters } in programs {
        // Writing to a string cannot fail.
        let _ = write!(out, "\n## {name}\n\n{}\n", description.trim());
        for Chapter { title, metrics } in chapters {
            let _ = write!(out, "\n### {title}\n\n| Metric | Kind | Labels | Description |\n");
            out.push_str("| --- | --- | --- | --- |\n");
            for metric in metrics {
                let labels: Vec<_> = metric.labels.iter().map(|it| format!("`{it}`")).collect();
                let Metric { name, kind, help, .. } = metric;
                let kind = match metric.unit() {
                    Some(unit) => format!("{kind}, {unit}"),
                    None => kind.to_string(),
                };
                let labels = labels.join(", ");
                let _ = writeln!(out, "| `{PREFIX}{name}` | {kind} | {labels} | {help} |");
            }
        }
    }
    out
}
