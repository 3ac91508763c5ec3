//! The panels of the chart's dashboards, as Grafana reads them, and what Prometheus says to each.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use super::prometheus::{Prometheus, Series};

const DASHBOARDS: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../charts/klamm-operator/dashboards");

/// A figure, a chart, a table or a heading, with all that Grafana is told of it.
pub(super) struct Panel(Value);

/// What Prometheus says to a panel: to each query, what its series are called, and these.
pub(super) type PanelResult = Vec<(String, Vec<Series>)>;

/// What a dashboard shows, from top to bottom.
///
/// # Errors
/// When there is no such dashboard.
pub(super) fn load(dashboard: &str) -> Result<(String, Vec<Panel>)> {
    let path = Path::new(DASHBOARDS).join(format!("{dashboard}.json"));
    let text = std::fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let mut json: Value = serde_json::from_str(&text)?;
    let panels = json["panels"].as_array_mut().map(std::mem::take).unwrap_or_default();
    let title = json["title"].as_str().unwrap_or_default().to_owned();
    Ok((title, panels.into_iter().map(Panel).collect()))
}

impl Panel {
    /// What stands above it.
    pub(super) fn title(&self) -> &str {
        self.text("/title")
    }

    /// What Grafana is told at this place, if it is a text.
    pub(super) fn text(&self, pointer: &str) -> &str {
        self.0.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }

    /// The same of a number.
    pub(super) fn number(&self, pointer: &str) -> Option<f64> {
        self.0.pointer(pointer).and_then(Value::as_f64)
    }

    /// The same of a list.
    pub(super) fn list(&self, pointer: &str) -> &[Value] {
        self.0.pointer(pointer).and_then(Value::as_array).map(Vec::as_slice).unwrap_or_default()
    }

    /// Asks what Grafana would, of a Cluster in a namespace or of the operator there; both ends of the time are in
    /// seconds since 1970.
    ///
    /// # Errors
    /// When a query is wrong.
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

    /// Whether it had nothing in all this time but the number that stands where there are no data. The count of alerts is
    /// left out: none is to fire.
    ///
    /// # Errors
    /// As [`Self::ask`].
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

/// A query of a panel, with Grafana's variables filled in.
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

/// What a series is called where the legend reads `broker {{broker}}`.
pub(super) fn legend_name(legend: &str, series: &Series) -> String {
    let fill = |name: String, (label, value): (&String, &String)| {
        name.replace(&format!("{{{{{label}}}}}"), value)
    };
    series.metric.iter().fold(legend.to_owned(), fill)
}

/// Whether somebody looking at the panel would see something.
pub(super) fn has_data(result: &PanelResult) -> bool {
    result.iter().all(|(_, series)| series.iter().any(|series| !series.points().is_empty()))
}
