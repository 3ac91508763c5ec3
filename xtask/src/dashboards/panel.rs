//! Dashboard building blocks, and their JSON encoding for Grafana 11 and later.
//!
//! In a query, `{of}` or `{of,state="live"}` is expanded with the dashboard's label selector.

use serde_json::{Value, json};

/// A Grafana dashboard.
pub(super) struct Dashboard {
    /// The file name, and the suffix of the dashboard's uid.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) description: &'static str,
    /// The label matchers that replace `selector` in queries.
    pub(super) selector: &'static str,
    /// Template variables, each with the query that lists its values. A name that ends with `*`
    /// allows multiple values.
    pub(super) variables: &'static [(&'static str, &'static str)],
    pub(super) rows: Vec<Row>,
}

/// A titled row of panels.
pub(super) struct Row {
    pub(super) title: &'static str,
    pub(super) panels: Vec<Panel>,
}

/// A stat, time series or table panel.
pub(super) struct Panel {
    title: &'static str,
    /// A Grafana unit id.
    unit: &'static str,
    description: &'static str,
    panel_type: PanelType,
    width: u32,
    /// The legend and the query of each series.
    queries: Vec<(&'static str, String)>,
    thresholds: &'static [Threshold],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum PanelType {
    Stat,
    TimeSeries,
    Table,
}

/// A threshold's lower bound, its colour, and the text shown instead of the number, if not empty.
pub(super) type Threshold = (f64, &'static str, &'static str);

/// For counts that must be zero.
pub(super) const RED_IF_ANY: &[Threshold] = &[(0.0, "green", ""), (1.0, "red", "")];
/// For counts that need attention if they are not zero.
pub(super) const ORANGE_IF_ANY: &[Threshold] = &[(0.0, "green", ""), (1.0, "orange", "")];
/// For the used fraction of a limited resource.
pub(super) const USAGE_THRESHOLDS: &[Threshold] =
    &[(0.0, "green", ""), (0.8, "orange", ""), (0.9, "red", "")];
/// For values that are neither good nor bad.
const NEUTRAL: &[Threshold] = &[(0.0, "blue", "")];

/// The width of Grafana's grid.
const COLUMNS: u32 = 24;

impl Panel {
    /// Creates a panel that shows the current value.
    pub(super) fn stat(
        title: &'static str,
        unit: &'static str,
        description: &'static str,
        query: &str,
    ) -> Self {
        Self::new((title, unit, description), PanelType::Stat, 3, ("", query.to_owned()))
    }

    /// Creates a panel that plots values over time.
    pub(super) fn time_series(
        title: &'static str,
        unit: &'static str,
        description: &'static str,
        legend: &'static str,
        query: impl Into<String>,
    ) -> Self {
        Self::new((title, unit, description), PanelType::TimeSeries, 8, (legend, query.into()))
    }

    /// Creates a table with a row for each current series, largest value first. The value column is
    /// hidden if `heading` is empty.
    pub(super) fn table(
        title: &'static str,
        unit: &'static str,
        description: &'static str,
        heading: &'static str,
        query: &str,
    ) -> Self {
        Self::new((title, unit, description), PanelType::Table, 8, (heading, query.to_owned()))
    }

    fn new(
        (title, unit, description): (&'static str, &'static str, &'static str),
        panel_type: PanelType,
        width: u32,
        query: (&'static str, String),
    ) -> Self {
        Self {
            title,
            unit,
            description,
            panel_type,
            width,
            queries: vec![query],
            thresholds: NEUTRAL,
        }
    }

    /// Adds a query to the panel.
    pub(super) fn with_query(mut self, legend: &'static str, query: impl Into<String>) -> Self {
        self.queries.push((legend, query.into()));
        self
    }

    /// Sets the width, in grid columns.
    pub(super) fn with_width(mut self, width: u32) -> Self {
        self.width = width;
        self
    }

    /// Sets the thresholds that colour the values.
    pub(super) fn with_thresholds(mut self, thresholds: &'static [Threshold]) -> Self {
        self.thresholds = thresholds;
        self
    }

    fn height(&self) -> u32 {
        if self.panel_type == PanelType::Stat { 4 } else { 8 }
    }

    fn json(&self, selector: &str, grid_pos: &Value, id: usize) -> Value {
        let (kind, format) = match self.panel_type {
            PanelType::Stat => ("stat", "time_series"),
            PanelType::TimeSeries => ("timeseries", "time_series"),
            PanelType::Table => ("table", "table"),
        };
        let is_instant = self.panel_type != PanelType::TimeSeries;
        let target = |((legend, query), letter): (&(&str, String), char)| {
            json!({
                "refId": letter.to_string(),
                "datasource": datasource(),
                "expr": expand_selector(query, selector),
                "legendFormat": legend,
                "format": format,
                "instant": is_instant,
                "range": !is_instant,
            })
        };
        let targets: Vec<Value> = self.queries.iter().zip('A'..).map(target).collect();
        let mut panel = json!({
            "id": id,
            "type": kind,
            "title": self.title,
            "description": self.description,
            "gridPos": grid_pos,
            "datasource": datasource(),
            "targets": targets,
            "fieldConfig": { "defaults": self.field_config(), "overrides": [] },
            "options": self.options(),
        });
        if self.panel_type == PanelType::Table {
            let heading = self.queries[0].0;
            let hidden = json!({ "Time": true, "Value": heading.is_empty() });
            let organize = json!({ "excludeByName": hidden, "renameByName": { "Value": heading } });
            panel["transformations"] = json!([{ "id": "organize", "options": organize }]);
        }
        panel
    }

    /// Returns the field defaults: unit, thresholds and value mappings.
    fn field_config(&self) -> Value {
        let threshold = |(index, (from, colour, _)): (usize, &Threshold)| json!({ "color": colour, "value": (index > 0).then_some(from) });
        let thresholds: Vec<Value> = self.thresholds.iter().enumerate().map(threshold).collect();
        let ends =
            self.thresholds.iter().skip(1).map(|(from, _, _)| Some(from - 0.5)).chain([None]);
        let labelled =
            self.thresholds.iter().zip(ends).filter(|((_, _, text), _)| !text.is_empty());
        let mapping = |((from, colour, text), to): (&Threshold, Option<f64>)| {
            let result = json!({ "text": text, "color": colour });
            json!({ "type": "range", "options": { "from": from, "to": to, "result": result } })
        };
        // Otherwise a missing value gets the first threshold's colour and looks healthy.
        let grey =
            json!({ "match": "null+nan", "result": { "text": "not known", "color": "gray" } });
        let unknown = (self.panel_type == PanelType::Stat)
            .then(|| json!({ "type": "special", "options": grey }));
        let mut field_config = json!({
            "unit": self.unit,
            "min": 0,
            "noValue": "nothing",
            "thresholds": { "mode": "absolute", "steps": thresholds },
            "mappings": labelled.map(mapping).chain(unknown).collect::<Vec<_>>(),
        });
        if self.panel_type == PanelType::TimeSeries {
            let threshold_style = if self.thresholds.len() > 1 { "dashed" } else { "off" };
            field_config["color"] = json!({ "mode": "palette-classic" });
            field_config["custom"] = json!({
                "lineWidth": 1,
                "fillOpacity": 10,
                "showPoints": "never",
                "thresholdsStyle": { "mode": threshold_style },
            });
        }
        field_config
    }

    fn options(&self) -> Value {
        match self.panel_type {
            PanelType::Stat => json!({
                "colorMode": "background",
                "graphMode": "none",
                "justifyMode": "auto",
                "orientation": "auto",
                "textMode": "auto",
                "wideLayout": true,
                "showPercentChange": false,
                "percentChangeColorMode": "standard",
                "reduceOptions": { "calcs": ["lastNotNull"], "fields": "", "values": false },
            }),
            PanelType::TimeSeries => json!({
                "legend": { "displayMode": "list", "placement": "bottom", "showLegend": true, "calcs": [] },
                "tooltip": { "mode": "multi", "sort": "desc" },
            }),
            PanelType::Table => json!({
                "showHeader": true,
                "frameIndex": 0,
                "sortBy": [{ "displayName": self.queries[0].0, "desc": true }],
            }),
        }
    }
}

impl Dashboard {
    /// Renders the JSON file with one line per panel, which keeps diffs small.
    pub(super) fn render(&self) -> String {
        let head = json!({
            "uid": format!("klamm-{}", self.name),
            "title": self.title,
            "description": self.description,
            "tags": ["klamm"],
            "schemaVersion": 41,
            "editable": true,
            "annotations": { "list": [] },
            "graphTooltip": 1,
            "refresh": "30s",
            "time": { "from": "now-1h", "to": "now" },
            "links": [{
                "type": "dashboards",
                "title": "Klamm",
                "tags": ["klamm"],
                "includeVars": true,
                "keepTime": true,
                "asDropdown": false,
                "targetBlank": false,
                "icon": "dashboard",
                "tooltip": "",
            }],
            "templating": { "list": self.template_variables() },
        });
        let mut text = "{\n".to_owned();
        for (key, value) in head.as_object().into_iter().flatten() {
            text += &format!("  \"{key}\": {value},\n");
        }
        let panels: Vec<String> = self.panels().iter().map(Value::to_string).collect();
        text + "  \"panels\": [\n    " + &panels.join(",\n    ") + "\n  ]\n}\n"
    }

    /// Lays out the panels row by row, from left to right.
    fn panels(&self) -> Vec<Value> {
        let (mut panels, mut y) = (Vec::new(), 0);
        for row in &self.rows {
            panels.push(json!({
                "id": panels.len() + 1,
                "type": "row",
                "title": row.title,
                "gridPos": { "x": 0, "y": y, "w": COLUMNS, "h": 1 },
                "collapsed": false,
                "panels": [],
            }));
            y += 1;
            let (mut x, mut height) = (0, 0);
            for panel in &row.panels {
                if x + panel.width > COLUMNS {
                    (x, y, height) = (0, y + height, 0);
                }
                let grid_pos = json!({ "x": x, "y": y, "w": panel.width, "h": panel.height() });
                panels.push(panel.json(self.selector, &grid_pos, panels.len() + 1));
                x += panel.width;
                height = height.max(panel.height());
            }
            y += height;
        }
        panels
    }

    fn template_variables(&self) -> Vec<Value> {
        let prometheus =
            json!({ "name": "datasource", "type": "datasource", "query": "prometheus" });
        let variable = |(name, query): &(&str, &str)| {
            let (name, is_multi) = match name.strip_suffix('*') {
                Some(name) => (name, true),
                None => (*name, false),
            };
            let query = expand_selector(query, self.selector);
            let mut variable = json!({
                "name": name,
                "type": "query",
                "datasource": datasource(),
                "definition": query,
                "query": { "query": query, "refId": "StandardVariableQuery" },
                "refresh": 2,
                "sort": 1,
                "multi": is_multi,
                "includeAll": is_multi,
            });
            if is_multi {
                variable["allValue"] = json!(".*");
                variable["current"] = json!({ "text": "All", "value": "$__all" });
            }
            variable
        };
        [prometheus].into_iter().chain(self.variables.iter().map(variable)).collect()
    }
}

/// Replaces the `{of` placeholder in a query with the selector.
fn expand_selector(query: &str, selector: &str) -> String {
    query.replace("{of", &format!("{{{selector}"))
}

fn datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

/// Returns a query for the rate of each series of a counter.
pub(super) fn rate(counter: &str) -> String {
    ["rate(", counter, "{of}[$__rate_interval])"].concat()
}

/// Relabels a query's series by broker id. A broker's address changes on restart, and may be reused
/// by another broker.
pub(super) fn by_broker(value: &str) -> String {
    let ids = "max by (namespace, pod, instance, broker) (klamm_broker_info{of})";
    format!("max by (broker) ({value} * on (namespace, pod, instance) group_left (broker) {ids})")
}

/// Returns a query for the total rate of a counter on each broker.
pub(super) fn rate_by_broker(counter: &str) -> String {
    by_broker(&format!("sum by (namespace, pod, instance) ({})", rate(counter)))
}
