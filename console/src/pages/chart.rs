//! Line charts of recent history, as SVG.

use maud::{Html, html};

use super::widgets::count;
use crate::sample::History;

const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 140.0;
/// The shortest time that a chart spans.
const SPAN_MIN_MS: i64 = 60_000;

/// Rounds up to 2, 4 or 10 times a power of ten, so that half of it is a whole number too.
fn axis_max(value: f64) -> f64 {
    let power = 10_f64.powf(value.max(1.0).log10().floor());
    [2.0, 4.0, 10.0].into_iter().map(|it| it * power).find(|it| *it >= value).unwrap_or(value)
}

/// Draws the values at the given indexes, each with a label.
pub(super) fn chart<const N: usize>(
    title: &str,
    history: &History<N>,
    series: &[(usize, &str)],
) -> Html {
    let (first, last) = (history.front().map_or(0, |it| it.0), history.back().map_or(0, |it| it.0));
    let span = (last - first).max(SPAN_MIN_MS);
    let top = axis_max(
        history
            .iter()
            .flat_map(|(_, it)| series.iter().map(|(index, _)| it[*index]))
            .fold(0.0, f64::max),
    );
    let x = |at: i64| WIDTH * (1.0 - (last - at) as f64 / span as f64);
    let line = |index: usize| {
        let points = history
            .iter()
            .map(|(at, it)| format!("{:.1},{:.1}", x(*at), HEIGHT * (1.0 - it[index] / top)));
        points.collect::<Vec<_>>().join(" ")
    };
    html! {
        section.card.chart {
            div.legend {
                h2 { (title) }
                @for (color, (index, label)) in series.iter().enumerate() {
                    span class={ "key series-" (color) } {
                        (label) " " strong { (history.back().map_or("…".to_owned(), |(_, it)| count(it[*index].round() as i64))) }
                    }
                }
            }
            div.plot {
                div.axis aria-hidden="true" { @for part in [1.0, 0.5, 0.0] { span { (count((top * part) as i64)) } } }
                svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } preserveAspectRatio="none" role="img" aria-label={ (title) " over time" } {
                    @for part in [0.0, 0.5, 1.0] { line.grid x1="0" x2=(WIDTH) y1=(HEIGHT * part) y2=(HEIGHT * part) {} }
                    @for (color, (index, _)) in series.iter().enumerate() {
                        g class={ "series-" (color) } {
                            polygon points={ (x(first)) "," (HEIGHT) " " (line(*index)) " " (WIDTH) "," (HEIGHT) } {}
                            polyline points=(line(*index)) {}
                        }
                    }
                }
                div.span aria-hidden="true" { span { (diagnostics::text::age(span)) " ago" } span { "now" } }
            }
        }
    }
}
