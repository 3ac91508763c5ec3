//! Summarizes rounds as the median of the per-pair ratios, with a confidence interval.

use std::fmt::Write as _;

use anyhow::{Result, ensure};

use self::Target::{AtLeast, AtMost};
use super::Round;

/// The largest fraction of the CPU that other processes may use on an idle machine.
pub(crate) const FOREIGN_CPU_MAX: f64 = 0.05;
/// The fewest pairs for which a ratio is reported.
pub(crate) const PAIRS_MIN: usize = 3;
pub(super) const TABLE_HEADER: &str =
    "| figure | klamm | kafka | ratio [95 %] | target |\n| --- | --- | --- | --- | --- |\n";
const RESAMPLES: usize = 10_000;
/// A higher median latency measures a growing backlog.
const OVERLOADED_MS: f64 = 100.0;

/// A bound for the ratio of Klamm to Kafka.
#[derive(Clone, Copy)]
pub(crate) enum Target {
    AtLeast(f64),
    AtMost(f64),
}

impl Target {
    pub(crate) fn evaluate(self, ratio: f64) -> String {
        let (sign, limit, is_met) = match self {
            AtLeast(limit) => ('≥', limit, ratio >= limit),
            AtMost(limit) => ('≤', limit, ratio <= limit),
        };
        format!("{sign} {limit} {}", if is_met { "met" } else { "NOT met" })
    }
}

/// A row of the table.
struct Metric {
    name: &'static str,
    unit: &'static str,
    value: fn(&Round) -> f64,
    /// Targets, by mode name.
    targets: &'static [(&'static str, Target)],
}

const METRICS: &[Metric] = &[
    Metric {
        name: "produce throughput",
        unit: "MB/s",
        value: |round| 1e3 / per_gb(round.produce.cost.seconds, round.produce.bytes),
        targets: &[("replicated", AtLeast(1.2)), ("cluster", AtLeast(2.4))],
    },
    Metric {
        name: "produce CPU",
        unit: "s/GB",
        value: |round| per_gb(round.produce.cost.server_cpu(), round.produce.bytes),
        targets: &[("replicated", AtMost(0.8)), ("cluster", AtMost(0.12))],
    },
    Metric {
        name: "… in user space",
        unit: "s/GB",
        value: |round| per_gb(round.produce.cost.server_user, round.produce.bytes),
        targets: &[],
    },
    Metric {
        name: "… with kernel threads",
        unit: "s/GB",
        value: |round| {
            per_gb(
                round.produce.cost.server_cpu() + round.produce.cost.kernel_cpu,
                round.produce.bytes,
            )
        },
        targets: &[],
    },
    Metric {
        name: "first fetch after producing",
        unit: "MB/s",
        value: |round| 1e3 / per_gb(round.first_fetch.cost.seconds, round.first_fetch.bytes),
        targets: &[("replicated", AtLeast(1.1)), ("fsync", AtLeast(1.1))],
    },
    Metric {
        name: "… its CPU",
        unit: "s/GB",
        value: |round| per_gb(round.first_fetch.cost.server_cpu(), round.first_fetch.bytes),
        targets: &[("replicated", AtMost(0.85)), ("fsync", AtMost(0.85))],
    },
    Metric {
        name: "fetch throughput",
        unit: "MB/s",
        value: |round| 1e3 / per_gb(round.fetch.cost.seconds, round.fetch.bytes),
        targets: &[("replicated", AtLeast(1.3))],
    },
    Metric {
        name: "fetch CPU",
        unit: "s/GB",
        value: |round| per_gb(round.fetch.cost.server_cpu(), round.fetch.bytes),
        targets: &[("replicated", AtMost(0.85))],
    },
    Metric {
        name: "CPU per unbatched record",
        unit: "µs",
        value: |round| round.small.cost.server_cpu() * 1e6 / round.small.records as f64,
        targets: &[("replicated", AtMost(0.3))],
    },
    Metric {
        name: "end-to-end p50",
        unit: "ms",
        value: |round| round.latency.p50_ms,
        targets: &[],
    },
    Metric {
        name: "end-to-end p99",
        unit: "ms",
        value: |round| round.latency.p99_ms,
        targets: &[("replicated", AtMost(0.2)), ("fsync", AtMost(0.5))],
    },
    Metric {
        name: "end-to-end p99.9",
        unit: "ms",
        value: |round| round.latency.p99_9_ms,
        targets: &[],
    },
    Metric {
        name: "p99 after deleting the bulk topic",
        unit: "ms",
        value: |round| round.after_delete.p99_ms,
        targets: &[("replicated", AtMost(0.5)), ("fsync", AtMost(1.0))],
    },
    Metric {
        name: "resident memory under load",
        unit: "MiB",
        value: |round| {
            round.costs().map(|it| it.server_resident).max().unwrap_or(0) as f64 / super::MIB
        },
        targets: &[("replicated", AtMost(0.1))],
    },
];

pub(super) fn per_gb(seconds: f64, bytes: u64) -> f64 {
    seconds * 1e9 / bytes as f64
}

/// Renders the results of one mode as a Markdown table.
///
/// # Errors
/// Fails if there are too few valid pairs for a ratio.
pub(crate) fn table(pairs: &[(Round, Round)]) -> Result<String> {
    ensure!(
        pairs.len() >= PAIRS_MIN,
        "only {} pairs are valid, {PAIRS_MIN} are needed for a ratio",
        pairs.len()
    );
    let mut text = String::from(TABLE_HEADER);
    let kafka_p50 = median(pairs.iter().map(|(_, kafka)| kafka.latency.p50_ms));
    for metric in METRICS {
        let values: Vec<(f64, f64)> = pairs
            .iter()
            .map(|(klamm, kafka)| ((metric.value)(klamm), (metric.value)(kafka)))
            .collect();
        if metric.unit == "ms" && kafka_p50 > OVERLOADED_MS {
            let klamm_median = median(values.iter().map(|(klamm, _)| *klamm));
            writeln!(text, "| {} | {klamm_median:.3} ms | overloaded | | |", metric.name)?;
            continue;
        }
        let target = metric.targets.iter().find(|(mode, _)| *mode == pairs[0].0.mode);
        text += &row(metric.name, metric.unit, &values, target.map(|(_, target)| *target));
    }
    let stolen = |round: &Round| {
        round.costs().map(|it| it.stolen_cpu).sum::<f64>()
            / round.costs().map(|it| it.seconds).sum::<f64>()
    };
    let klamm_median = median(pairs.iter().map(|(klamm, _)| stolen(klamm)));
    let kafka_median = median(pairs.iter().map(|(_, kafka)| stolen(kafka)));
    writeln!(text, "\nsteal time in cores: klamm {klamm_median:.2}, kafka {kafka_median:.2}")?;
    Ok(text)
}

/// Renders one row of a table from the values of Klamm and Kafka in each pair.
pub(super) fn row(name: &str, unit: &str, values: &[(f64, f64)], target: Option<Target>) -> String {
    let klamm = median(values.iter().map(|(klamm, _)| *klamm));
    let kafka = median(values.iter().map(|(_, kafka)| *kafka));
    let ratios: Vec<f64> = values.iter().map(|(klamm, kafka)| klamm / kafka).collect();
    let (low, high) = confidence_interval(&ratios);
    let ratio = median(ratios.into_iter());
    let verdict = target.map(|target| target.evaluate(ratio)).unwrap_or_default();
    format!(
        "| {name} | {klamm:.3} {unit} | {kafka:.3} {unit} | {ratio:.2} [{low:.2}, {high:.2}] | {verdict} |\n"
    )
}

/// Returns the median; for an even count, the mean of the two middle values.
pub(crate) fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => f64::NAN,
        odd if odd % 2 == 1 => values[middle],
        _ => f64::midpoint(values[middle - 1], values[middle]),
    }
}

/// Returns the 95% bootstrap confidence interval of the median, using a fixed seed.
fn confidence_interval(values: &[f64]) -> (f64, f64) {
    let mut state = 1_u64;
    let mut pick = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let index = (state >> 33) % values.len() as u64;
        values[usize::try_from(index).unwrap_or(0)]
    };
    let mut medians: Vec<f64> =
        (0..RESAMPLES).map(|_| median(values.iter().map(|_| pick()))).collect();
    medians.sort_by(f64::total_cmp);
    (medians[RESAMPLES / 40], medians[RESAMPLES - 1 - RESAMPLES / 40])
}

#[cfg(test)]
mod tests {
    use super::{confidence_interval, median};

    #[test]
    fn median_of_odd_and_even_counts() {
        assert!((median([3.0, 1.0, 2.0].into_iter()) - 2.0).abs() < f64::EPSILON);
        assert!((median([4.0, 1.0, 2.0, 3.0].into_iter()) - 2.5).abs() < f64::EPSILON);
    }

    #[test]
    fn interval_contains_the_median_and_is_a_point_for_equal_values() {
        let (low, high) = confidence_interval(&[0.4, 0.5, 0.6, 0.5, 0.5]);
        assert!(low <= 0.5 && (0.5..=0.6).contains(&high));
        let (low, high) = confidence_interval(&[0.5; 5]);
        assert!((high - low).abs() < f64::EPSILON);
    }
}
