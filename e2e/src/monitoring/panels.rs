//! Loads the panels of the chart's dashboards and runs their queries.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use super::prometheus::{Prometheus, Series};

const DASHBOARDS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/klamm-operator/dashboards");

/// A stat, chart, table or row.
pub(super) struct Panel {
    /// The panel in Grafana's format.
    json: Value,
    row: String,
}

/// The legend format and the resulting series of each query of a panel.
pub(super) type PanelResult = Vec<(String, Vec<Series>)>;

/// Returns a dashboard's title and its panels, from top to bottom.
///
/// # Errors
/// If the dashboard does not exist.
pub(super) fn load(dashboard: &str) -> Result<(String, Vec<Panel>)> {
    let path = Path::new(DASHBOARDS).join(format!("{dashboard}.json"));
    let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let mut json: Value = serde_json::from_str(&text)?;
    let panels = json["panels"].as_array_mut().map(std::mem::take).unwrap_or_default();
    let title = json["title"].as_str().unwrap_or_default().to_owned();
    let mut row = String::new();
    let panels = panels.into_iter().map(|json| {
        if json["type"] == "row" {
            json["title"].as_str().unwrap_or_default().clone_into(&mut row);
        }
        Panel { json, row: row.clone() }
    });
    Ok((title, panels.collect()))
}

impl Panel {
    /// Returns the panel's title.
    pub(super) fn title(&self) -> &str {
        self.text("/title")
    }

    /// Returns the title of the row that the panel belongs to.
    pub(super) fn row(&self) -> &str {
        &self.row
    }

    /// Returns the string at a JSON pointer, or an empty string.
    pub(super) fn text(&self, pointer: &str) -> &str {
        self.json.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the number at a JSON pointer.
    pub(super) fn number(&self, pointer: &str) -> Option<f64> {
        self.json.pointer(pointer).and_then(Value::as_f64)
    }

    /// Returns the array at a JSON pointer, or an empty one.
    pub(super) fn list(&self, pointer: &str) -> &[Value] {
        self.json.pointer(pointer).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
    }

    /// Runs the panel's queries as Grafana would, for a namespace and a Cluster or operator.
    /// `time_range` is in Unix seconds.
    ///
    /// # Errors
    /// If a query is invalid.
    pub(super) fn run_queries(
        &self,
        prometheus: &Prometheus,
        scope: [&str; 2],
        time_range: (f64, f64),
    ) -> Result<PanelResult> {
        let run_query = |target: &Value| -> Result<(String, Vec<Series>)> {
            let query = query(target, scope);
            let series = if self.text("/type") == "timeseries" {
                prometheus.query_range(time_range, &query)
            } else {
                prometheus.query_instant(&query)
            };
            let legend = target["legendFormat"].as_str().unwrap_or_default().to_owned();
            Ok((legend, series.with_context(|| self.title().to_owned())?))
        };
        self.list("/targets").iter().map(run_query).collect()
    }

    /// Whether a query returned only its `or vector(…)` fallback in the whole range. The count of
    /// alerts is exempt, because none should fire.
    ///
    /// # Errors
    /// As [`Self::run_queries`].
    pub(super) fn has_only_fallback(
        &self,
        prometheus: &Prometheus,
        scope: [&str; 2],
        time_range: (f64, f64),
    ) -> Result<bool> {
        for query in self.list("/targets").iter().map(|target| query(target, scope)) {
            if let Some((main_query, _)) = query.rsplit_once("or vector(")
                && !main_query.contains("ALERTS")
                && prometheus.query_range(time_range, main_query)?.is_empty()
            {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns a panel's query with Grafana's variables filled in.
fn query(target: &Value, [namespace, cluster]: [&str; 2]) -> String {
    let query = target["expr"].as_str().unwrap_or_default();
    query
        .replace("$__rate_interval", "20s")
        .replace("$namespace", namespace)
        .replace("$operator", namespace)
        .replace("$cluster", cluster)
        .replace("$topic", ".*")
        .replace("$group", ".*")
}

/// Expands a legend format such as `broker {{broker}}` for a series.
pub(super) fn legend_name(legend: &str, series: &Series) -> String {
    let fill = |name: String, (label, value): (&String, &String)| {
        name.replace(&format!("{{{{{label}}}}}"), value)
    };
    series.metric.iter().fold(legend.to_owned(), fill)
}

/// Whether every query of a panel returned data.
pub(super) fn has_data(result: &PanelResult) -> bool {
    result.iter().all(|(_, series)| series.iter().any(|series| !series.points().is_empty()))
}
