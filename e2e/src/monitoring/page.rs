//! Renders a dashboard as a plain HTML page, so that it can be reviewed without Grafana.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::panels::{Panel, PanelResult, legend_name};
use super::prometheus::Series;
use crate::cache;

/// The browser's executable, as named on Debian.
const BROWSER: &str = "chromium";
/// The colours of successive lines.
const COLOURS: [&str; 8] =
    ["#3b74c2", "#e0902f", "#3d8b40", "#a352cc", "#d0443e", "#2aa5a0", "#8a6d3b", "#7a8290"];
/// The height of a unit of Grafana's grid, in pixels.
const GRID_HEIGHT: u32 = 30;
/// The width of a grid column, including its gap.
const COLUMN_WIDTH: f64 = 65.0;
/// The height of a chart's plot area and the width of its axis.
const CHART: (f64, f64) = (170.0, 70.0);

const STYLE: &str = "\
body{margin:12px;width:1560px;font:13px sans-serif;background:#f4f5f5;color:#222}\
h1{font-size:18px}main{display:grid;grid-template-columns:repeat(24,1fr);gap:6px}\
section{background:#fff;border:1px solid #ddd;padding:6px;overflow:hidden}\
h2{font-size:13px;margin:0 0 4px}\
.row{background:none;border:none;padding:2px}.row h2{font-size:15px}\
.tile{color:#fff}.tile p{font-size:30px;margin:30px 0;text-align:center}svg{display:block;font-size:11px;fill:#666}\
small{color:#555}small span{white-space:nowrap;margin-right:8px}td,th{text-align:left;padding:3px 18px 3px 0}";

/// Renders a dashboard. `time_range` is in Unix seconds.
pub(super) fn html(title: &str, panels: &[(Panel, PanelResult)], time_range: (f64, f64)) -> String {
    let mut body = String::new();
    for (panel, result) in panels {
        let grid_pos = |name: &str| panel.number(&format!("/gridPos/{name}")).unwrap_or(0.0);
        let position = format!(
            "grid-column:{}/span {};grid-row:{}/span {}",
            grid_pos("x") + 1.0,
            grid_pos("w"),
            grid_pos("y") + 1.0,
            grid_pos("h")
        );
        let (class, extra_style, content) = match panel.text("/type") {
            "row" => ("row", String::new(), String::new()),
            "stat" => {
                let (colour, text) = tile(panel, result);
                ("tile", format!(";background:{colour}"), format!("<p>{}</p>", escape(&text)))
            }
            "table" => ("table", String::new(), table(panel, result)),
            _ => ("chart", String::new(), chart(panel, result, time_range)),
        };
        let (description, name) = (escape(panel.text("/description")), escape(panel.title()));
        body += &format!(
            r#"<section class="{class}" style="{position}{extra_style}" title="{description}">"#
        );
        body += &format!("<h2>{name}</h2>{content}</section>\n");
    }
    let (title, style) = (escape(title), format!("{STYLE}main{{grid-auto-rows:{GRID_HEIGHT}px}}"));
    let head = format!("<meta charset=\"utf-8\"><title>{title}</title><style>{style}</style>");
    format!("<!doctype html>{head}<h1>{title}</h1><main>\n{body}</main>\n")
}

/// Takes a screenshot of a page. Prints a message and returns `None` if no browser is installed.
///
/// # Errors
/// If the browser fails.
pub(super) fn screenshot(page: &Path, height: u32) -> Result<Option<PathBuf>> {
    if cache::is_skipped("the screenshots", &[BROWSER])? {
        return Ok(None);
    }
    let (profile, screenshot) = (tempfile::tempdir()?, page.with_extension("png"));
    let mut browser = Command::new(BROWSER);
    browser.args(["--headless", "--disable-gpu", "--disable-quic", "--no-first-run"]);
    browser.args(["--disable-background-networking", "--disable-component-update"]);
    browser.args(["--disable-sync", "--hide-scrollbars"]);
    if fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0) {
        // Chromium refuses to start as root without this flag.
        browser.arg("--no-sandbox");
    }
    browser.arg(format!("--user-data-dir={}", profile.path().display()));
    browser.arg(format!("--window-size=1600,{height}"));
    browser.arg(format!("--screenshot={}", screenshot.display()));
    cache::run(browser.arg(format!("file://{}", page.canonicalize()?.display())))?;
    Ok(Some(screenshot))
}

/// Returns the height of a page in pixels.
pub(super) fn height(panels: &[(Panel, PanelResult)]) -> u32 {
    let end = |(panel, _): &(Panel, PanelResult)| {
        panel.number("/gridPos/y").unwrap_or(0.0) + panel.number("/gridPos/h").unwrap_or(0.0)
    };
    // Include the gaps and the heading.
    panels.iter().map(end).fold(0.0, f64::max) as u32 * (GRID_HEIGHT + 6) + 80
}

/// Returns the colour and text of a stat panel.
fn tile(panel: &Panel, result: &PanelResult) -> (String, String) {
    let mut all = result.iter().flat_map(|(_, series)| series).flat_map(Series::points);
    let Some((_, value)) = all.next_back() else {
        return ("#999".to_owned(), "no data".to_owned());
    };
    let mut steps = panel.list("/fieldConfig/defaults/thresholds/steps").iter();
    let reached = steps.rfind(|step| step["value"].as_f64().is_none_or(|from| value >= from));
    let colour = match reached.and_then(|step| step["color"].as_str()) {
        Some("green") => "#3d8b40",
        Some("orange") => "#e0902f",
        Some("red") => "#d0443e",
        _ => "#3b74c2",
    };
    let mut mappings = panel.list("/fieldConfig/defaults/mappings").iter().rev();
    let mapped =
        mappings.find(|mapped| mapped["options"]["from"].as_f64().is_some_and(|it| value >= it));
    let mapped = mapped.and_then(|mapped| mapped["options"]["result"]["text"].as_str());
    let text = mapped.map_or_else(|| format_value(value, unit(panel)), str::to_owned);
    (colour.to_owned(), text)
}

fn table(panel: &Panel, result: &PanelResult) -> String {
    let mut series: Vec<&Series> = result.iter().flat_map(|(_, series)| series).collect();
    let value = |series_item: &Series| series_item.points().last().map_or(0.0, |(_, value)| *value);
    series.sort_by(|a, b| value(b).total_cmp(&value(a)));
    let heading = panel.text("/transformations/0/options/renameByName/Value");
    let names = series.first().into_iter().flat_map(|it| it.metric.keys());
    let mut html = "<table><tr>".to_owned();
    html.extend(names.map(|name| format!("<th>{}</th>", escape(name))));
    html += &format!("<th>{}</th></tr>", escape(heading));
    for row in series {
        let cells = row.metric.values().map(|value| format!("<td>{}</td>", escape(value)));
        let value =
            if heading.is_empty() { String::new() } else { format_value(value(row), unit(panel)) };
        html += &format!("<tr>{}<td>{value}</td></tr>", cells.collect::<String>());
    }
    html + "</table>"
}

fn chart(panel: &Panel, result: &PanelResult, (start, end): (f64, f64)) -> String {
    let lines: Vec<(String, Vec<(f64, f64)>)> = result
        .iter()
        .flat_map(|(legend, all)| all.iter().map(move |it| (legend_name(legend, it), it.points())))
        .filter(|(_, points)| !points.is_empty())
        .collect();
    let max = lines.iter().flat_map(|(_, points)| points).map(|(_, it)| *it).fold(0.0, f64::max);
    let top = axis_max(max);
    let (height, left) = CHART;
    let width = panel.number("/gridPos/w").unwrap_or(0.0) * COLUMN_WIDTH - left - 24.0;
    let view = format!("-{left} -10 {} {}", width + left, height + 30.0);
    let mut svg = format!(r#"<svg viewBox="{view}" text-anchor="end">"#);
    for fraction in [0.0, 0.5, 1.0] {
        let (y, value) = (height * (1.0 - fraction), format_value(top * fraction, unit(panel)));
        svg += &format!(r##"<path d="M0 {y}H{width}" stroke="#e4e4e4"/>"##);
        svg += &format!(r#"<text x="-6" y="{y}" dy="4">{value}</text>"#);
    }
    let ago = format_value((end - start).round(), "s");
    svg += &format!(r#"<text y="{height}" dy="14" text-anchor="start">{ago} ago</text>"#);
    svg += &format!(r#"<text x="{width}" y="{height}" dy="14">now</text>"#);
    let coordinates = |(timestamp, value): &(f64, f64)| {
        format!(
            "{:.1},{:.1}",
            (timestamp - start) / (end - start) * width,
            height - value / top * height
        )
    };
    let mut names = Vec::new();
    for ((name, points), colour) in lines.iter().zip(COLOURS.iter().cycle()) {
        let polyline = points.iter().map(coordinates).collect::<Vec<_>>().join(" ");
        svg += &format!(
            r#"<polyline points="{polyline}" fill="none" stroke="{colour}" stroke-width="1.5"/>"#
        );
        names.push(format!(
            r#"<span><b style="color:{colour}">&#9632;</b> {}</span>"#,
            escape(name)
        ));
    }
    format!("{svg}</svg><small>{}</small>", names.join(" "))
}

/// Returns an axis maximum above `value` whose midpoint is a round number.
fn axis_max(value: f64) -> f64 {
    let value = if value > 0.0 { value } else { 1.0 };
    let step = 2.0 * 10_f64.powf(value.log10().floor());
    ((value / step).floor() + 1.0) * step
}

fn unit(panel: &Panel) -> &str {
    panel.text("/fieldConfig/defaults/unit")
}

/// Formats a value in a Grafana unit.
fn format_value(value: f64, unit: &str) -> String {
    let scaled = |value: f64, step: f64, names: [&str; 5]| {
        let (mut value, mut names) = (value, names.into_iter());
        while value.abs() >= step && names.len() > 1 {
            value /= step;
            names.next();
        }
        format!("{} {}", format_number(value), names.next().unwrap_or_default())
    };
    match unit {
        "percentunit" => format!("{} %", format_number(value * 100.0)),
        "bytes" => scaled(value, 1024.0, ["B", "KiB", "MiB", "GiB", "TiB"]),
        "Bps" => scaled(value, 1000.0, ["B/s", "kB/s", "MB/s", "GB/s", "TB/s"]),
        "reqps" | "cps" | "ops" => format!("{} /s", format_number(value)),
        "currencyUSD" => format!("$ {value:.2}"),
        "s" if value < 1.0 => format!("{} ms", format_number(value * 1000.0)),
        "s" if value >= 86_400.0 => format!("{} days", format_number(value / 86_400.0)),
        "s" if value >= 120.0 => format!("{} min", format_number(value / 60.0)),
        "s" => format!("{} s", format_number(value)),
        _ => scaled(value, 1000.0, ["", "K", "M", "G", "T"]).trim_end().to_owned(),
    }
}

/// Formats a number with about three significant digits.
fn format_number(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 || value.fract() == 0.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::format_value;

    #[test]
    fn values_are_formatted_with_their_unit() {
        for (value, unit, expected) in [
            (0.0, "short", "0"),
            (12_345.0, "short", "12.3 K"),
            (0.123, "percentunit", "12.3 %"),
            (3.0 * 1024.0 * 1024.0, "bytes", "3 MiB"),
            (0.0042, "s", "4.20 ms"),
            (90.0, "s", "90 s"),
            (172_800.0, "s", "2 days"),
        ] {
            assert_eq!(format_value(value, unit), expected);
        }
    }
}
