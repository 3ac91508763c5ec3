//! What a dashboard is made of, and how Grafana (11 and later) wants to be told.
//!
//! A query is about the chosen Cluster where it says `{of}`, or `{of,state="live"}`.

use serde_json::{Value, json};

/// A page of Grafana.
pub(super) struct Dashboard {
    /// Its file, and the end of its address.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) about: &'static str,
    /// What `{of}` stands for.
    pub(super) of: &'static str,
    /// What a person chooses: a name, and the query that lists what there is. One that ends with `*` may be several.
    pub(super) variables: &'static [(&'static str, &'static str)],
    pub(super) rows: Vec<Row>,
}

/// Panels under a heading.
pub(super) struct Row {
    pub(super) title: &'static str,
    pub(super) panels: Vec<Panel>,
}

/// One figure, chart or table.
pub(super) struct Panel {
    title: &'static str,
    /// As Grafana calls it.
    unit: &'static str,
    about: &'static str,
    shape: Shape,
    width: u32,
    /// What each line is called, and what it asks.
    queries: Vec<(&'static str, String)>,
    steps: &'static [Step],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Tile,
    Lines,
    Table,
}

/// From which value on a colour holds, and the words that stand there for the number, if any do.
pub(super) type Step = (f64, &'static str, &'static str);

/// One is too many.
pub(super) const NONE: &[Step] = &[(0.0, "green", ""), (1.0, "red", "")];
/// One is worth a look.
pub(super) const FEW: &[Step] = &[(0.0, "green", ""), (1.0, "orange", "")];
/// A share of something that must not run out.
pub(super) const SHARE: &[Step] = &[(0.0, "green", ""), (0.8, "orange", ""), (0.9, "red", "")];
/// A number that is neither good nor bad.
const PLAIN: &[Step] = &[(0.0, "blue", "")];

/// Grafana divides a page into so many columns.
const COLUMNS: u32 = 24;

impl Panel {
    /// One number, now.
    pub(super) fn tile(
        title: &'static str,
        unit: &'static str,
        about: &'static str,
        query: &str,
    ) -> Self {
        Self::new((title, unit, about), Shape::Tile, 3, ("", query.to_owned()))
    }

    /// How it went.
    pub(super) fn lines(
        title: &'static str,
        unit: &'static str,
        about: &'static str,
        legend: &'static str,
        query: impl Into<String>,
    ) -> Self {
        Self::new((title, unit, about), Shape::Lines, 8, (legend, query.into()))
    }

    /// What there is now, a line for each, the largest value first. Values without a heading are not shown.
    pub(super) fn table(
        title: &'static str,
        unit: &'static str,
        about: &'static str,
        heading: &'static str,
        query: &str,
    ) -> Self {
        Self::new((title, unit, about), Shape::Table, 8, (heading, query.to_owned()))
    }

    fn new(
        (title, unit, about): (&'static str, &'static str, &'static str),
        shape: Shape,
        width: u32,
        query: (&'static str, String),
    ) -> Self {
        Self { title, unit, about, shape, width, queries: vec![query], steps: PLAIN }
    }

    /// Another line in the same chart.
    pub(super) fn and(mut self, legend: &'static str, query: impl Into<String>) -> Self {
        self.queries.push((legend, query.into()));
        self
    }

    /// So many columns wide.
    pub(super) fn wide(mut self, width: u32) -> Self {
        self.width = width;
        self
    }

    /// Coloured by how good it is.
    pub(super) fn judged(mut self, steps: &'static [Step]) -> Self {
        self.steps = steps;
        self
    }

    fn height(&self) -> u32 {
        if self.shape == Shape::Tile { 4 } else { 8 }
    }

    fn json(&self, of: &str, place: &Value, id: usize) -> Value {
        let (kind, format) = match self.shape {
            Shape::Tile => ("stat", "time_series"),
            Shape::Lines => ("timeseries", "time_series"),
            Shape::Table => ("table", "table"),
        };
        let is_now = self.shape != Shape::Lines;
        let target = |((legend, query), letter): (&(&str, String), char)| {
            json!({
                "refId": letter.to_string(),
                "datasource": source(),
                "expr": about(query, of),
                "legendFormat": legend,
                "format": format,
                "instant": is_now,
                "range": !is_now,
            })
        };
        let targets: Vec<Value> = self.queries.iter().zip('A'..).map(target).collect();
        let mut panel = json!({
            "id": id,
            "type": kind,
            "title": self.title,
            "description": self.about,
            "gridPos": place,
            "datasource": source(),
            "targets": targets,
            "fieldConfig": { "defaults": self.field(), "overrides": [] },
            "options": self.options(),
        });
        if self.shape == Shape::Table {
            let heading = self.queries[0].0;
            let hidden = json!({ "Time": true, "Value": heading.is_empty() });
            let tidy = json!({ "excludeByName": hidden, "renameByName": { "Value": heading } });
            panel["transformations"] = json!([{ "id": "organize", "options": tidy }]);
        }
        panel
    }

    /// How values are written and coloured.
    fn field(&self) -> Value {
        let step = |(at, (from, colour, _)): (usize, &Step)| json!({ "color": colour, "value": (at > 0).then_some(from) });
        let steps: Vec<Value> = self.steps.iter().enumerate().map(step).collect();
        let ends = self.steps.iter().skip(1).map(|(from, _, _)| Some(from - 0.5)).chain([None]);
        let words = self.steps.iter().zip(ends).filter(|((_, _, text), _)| !text.is_empty());
        let word = |((from, colour, text), to): (&Step, Option<f64>)| {
            let result = json!({ "text": text, "color": colour });
            json!({ "type": "range", "options": { "from": from, "to": to, "result": result } })
        };
        // Else what nobody tells has the colour of the first step, and looks well.
        let grey =
            json!({ "match": "null+nan", "result": { "text": "not known", "color": "gray" } });
        let unknown =
            (self.shape == Shape::Tile).then(|| json!({ "type": "special", "options": grey }));
        let mut field = json!({
            "unit": self.unit,
            "min": 0,
            "noValue": "nothing",
            "thresholds": { "mode": "absolute", "steps": steps },
            "mappings": words.map(word).chain(unknown).collect::<Vec<_>>(),
        });
        if self.shape == Shape::Lines {
            let limits = if self.steps.len() > 1 { "dashed" } else { "off" };
            field["color"] = json!({ "mode": "palette-classic" });
            field["custom"] = json!({
                "lineWidth": 1,
                "fillOpacity": 10,
                "showPoints": "never",
                "thresholdsStyle": { "mode": limits },
            });
        }
        field
    }

    fn options(&self) -> Value {
        match self.shape {
            Shape::Tile => json!({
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
            Shape::Lines => json!({
                "legend": { "displayMode": "list", "placement": "bottom", "showLegend": true, "calcs": [] },
                "tooltip": { "mode": "multi", "sort": "desc" },
            }),
            Shape::Table => json!({
                "showHeader": true,
                "frameIndex": 0,
                "sortBy": [{ "displayName": self.queries[0].0, "desc": true }],
            }),
        }
    }
}

impl Dashboard {
    /// Its file: a line for each panel, so that a change of one is a change of one.
    pub(super) fn file(&self) -> String {
        let head = json!({
            "uid": format!("klamm-{}", self.name),
            "title": self.title,
            "description": self.about,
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
            "templating": { "list": self.choices() },
        });
        let mut text = "{\n".to_owned();
        for (key, value) in head.as_object().into_iter().flatten() {
            text += &format!("  \"{key}\": {value},\n");
        }
        let panels: Vec<String> = self.panels().iter().map(Value::to_string).collect();
        text + "  \"panels\": [\n    " + &panels.join(",\n    ") + "\n  ]\n}\n"
    }

    /// Row after row, each from left to right.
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
                let place = json!({ "x": x, "y": y, "w": panel.width, "h": panel.height() });
                panels.push(panel.json(self.of, &place, panels.len() + 1));
                x += panel.width;
                height = height.max(panel.height());
            }
            y += height;
        }
        panels
    }

    fn choices(&self) -> Vec<Value> {
        let prometheus =
            json!({ "name": "datasource", "type": "datasource", "query": "prometheus" });
        let choice = |(name, query): &(&str, &str)| {
            let (name, may_be_several) = match name.strip_suffix('*') {
                Some(name) => (name, true),
                None => (*name, false),
            };
            let query = about(query, self.of);
            let mut choice = json!({
                "name": name,
                "type": "query",
                "datasource": source(),
                "definition": query,
                "query": { "query": query, "refId": "StandardVariableQuery" },
                "refresh": 2,
                "sort": 1,
                "multi": may_be_several,
                "includeAll": may_be_several,
            });
            if may_be_several {
                choice["allValue"] = json!(".*");
                choice["current"] = json!({ "text": "All", "value": "$__all" });
            }
            choice
        };
        [prometheus].into_iter().chain(self.variables.iter().map(choice)).collect()
    }
}

/// The query with what `{of` stands for.
fn about(query: &str, of: &str) -> String {
    query.replace("{of", &format!("{{{of}"))
}

fn source() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

/// How fast a counter grows, each of its series by itself.
pub(super) fn rate(counter: &str) -> String {
    ["rate(", counter, "{of}[$__rate_interval])"].concat()
}

/// A value of each broker, by the broker's id: its address is another one after a restart, and may be another broker's.
pub(super) fn by_broker(value: &str) -> String {
    let ids = "max by (namespace, pod, instance, broker) (klamm_broker_info{of})";
    format!("max by (broker) ({value} * on (namespace, pod, instance) group_left (broker) {ids})")
}

/// The sum of a counter's rates of each broker.
pub(super) fn rate_by_broker(counter: &str) -> String {
    by_broker(&format!("sum by (namespace, pod, instance) ({})", rate(counter)))
}
