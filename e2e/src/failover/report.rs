//! Summarizes failover trials: percentiles per product and fault, followed by every measurement.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::{FaultKind, Target, TrialResult};

/// Formats the results as a table.
pub fn report(trials: &[TrialResult]) -> String {
    let mut rows: BTreeMap<(&str, Target), Vec<f64>> = BTreeMap::new();
    let mut controllers: BTreeMap<(&str, Target), usize> = BTreeMap::new();
    for trial in trials {
        let row = (label(trial.kind), trial.target);
        rows.entry(row).or_default().push(trial.gap_ms);
        *controllers.entry(row).or_default() += usize::from(trial.was_controller);
        rows.entry(("broker returns", trial.target)).or_default().push(trial.return_gap_ms);
        if let Some(gap) = trial.elect_gap_ms {
            rows.entry(("ElectLeaders", trial.target)).or_default().push(gap);
        }
    }
    let mut text =
        "| event | brokers | trials | on the controller | p50 ms | p95 ms | p99 ms | worst ms |\n\
                    | --- | --- | --- | --- | --- | --- | --- | --- |\n"
            .to_owned();
    for ((event, target), gaps) in &mut rows {
        gaps.sort_by(f64::total_cmp);
        let controller =
            controllers.get(&(*event, *target)).map_or_else(|| "".to_owned(), ToString::to_string);
        let [p50, p95, p99, worst] =
            [0.5, 0.95, 0.99, 1.0].map(|quantile| percentile(gaps, quantile));
        let _ = writeln!(
            text,
            "| {event} | {} | {} | {controller} | {p50:.0} | {p95:.0} | {p99:.0} | {worst:.0} |",
            target.name(),
            gaps.len(),
        );
    }
    for ((event, target), gaps) in &rows {
        let gaps: Vec<String> = gaps.iter().map(|gap| format!("{gap:.0}")).collect();
        let _ = write!(text, "\n{event}, {}: {}", target.name(), gaps.join(" "));
    }
    text + "\n"
}

fn label(kind: FaultKind) -> &'static str {
    match kind {
        FaultKind::Kill => "kill -9",
        FaultKind::StopCont => "SIGSTOP",
        FaultKind::Isolate => "network partition",
        FaultKind::Terminate => "controlled shutdown",
    }
}

/// Returns the nearest-rank percentile of `sorted`.
fn percentile(sorted: &[f64], quantile: f64) -> f64 {
    let rank = (quantile * sorted.len() as f64).ceil() as usize;
    sorted.get(rank.max(1) - 1).copied().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use super::percentile;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let gaps: Vec<f64> = (1..=20).map(f64::from).collect();
        assert_eq!(
            [0.5, 0.95, 0.99, 1.0].map(|quantile| percentile(&gaps, quantile)),
            [10.0, 19.0, 20.0, 20.0]
        );
        assert_eq!(percentile(&[7.0], 0.5), 7.0);
    }
}
