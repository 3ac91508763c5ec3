//! Campaigns of many seeds. Each run is stored as one line of JSON, so that a campaign can be
//! interrupted and resumed. A campaign also fails if a fault was never injected or a property was
//! never evaluated.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::checks;
use crate::faults::{FaultKind, tiers};
use crate::runner::Outcome;

/// The result of one run, as a line of the campaign's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// The commit that was tested.
    pub commit: String,
    /// The number of brokers.
    pub brokers: usize,
    /// The random seed.
    pub seed: u64,
    /// The trace's hash, in hexadecimal.
    pub hash: String,
    /// The simulated duration in milliseconds.
    pub elapsed_ms: u64,
    /// The number of acknowledged records.
    pub acked: u64,
    /// Whether the run had enough activity to count towards coverage.
    #[serde(rename = "counts")]
    pub is_significant: bool,
    /// How often each kind of fault was injected.
    pub faults: BTreeMap<String, u64>,
    /// How often each property was evaluated.
    pub evaluated: BTreeMap<String, u64>,
    /// The violations, each as `property: message`.
    #[serde(rename = "broken")]
    pub violations: Vec<String>,
}

impl Trial {
    /// Summarizes the outcome of one run.
    pub fn new(commit: &str, brokers: usize, seed: u64, outcome: &Outcome) -> Self {
        let owned = |counts: &BTreeMap<&'static str, u64>| {
            counts.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect()
        };
        Self {
            commit: commit.to_owned(),
            brokers,
            seed,
            hash: format!("{:016x}", outcome.trace.hash()),
            elapsed_ms: u64::try_from(outcome.elapsed.as_millis()).unwrap_or(u64::MAX),
            acked: outcome.acked,
            is_significant: outcome.is_significant(),
            faults: owned(&outcome.faults),
            evaluated: owned(&outcome.evaluated),
            violations: outcome
                .violations
                .iter()
                .map(|(name, message)| format!("{name}: {message}"))
                .collect(),
        }
    }

    /// Whether the run violated `property`.
    pub fn violates(&self, property: &str) -> bool {
        self.violations
            .iter()
            .any(|message| message.split_once(':').is_some_and(|(name, _)| name == property))
    }
}

/// The aggregated results of a campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The numbers of significant and insignificant runs.
    pub trials: (u64, u64),
    /// The number of acknowledged records.
    pub acked: u64,
    /// How often each kind of fault was injected, in significant runs.
    pub faults: BTreeMap<String, u64>,
    /// How often each property was evaluated, in significant runs.
    pub evaluated: BTreeMap<String, u64>,
    /// The seeds that violated a property.
    pub failed_seeds: Vec<u64>,
}

impl Totals {
    /// Aggregates the trials of the default workload with the given number of brokers.
    pub fn from_trials(trials: &[Trial], brokers: usize) -> Self {
        Self::with_checks(trials, brokers, &checks::ALL)
    }

    /// Aggregates the trials of a workload that has these properties.
    pub fn with_checks(trials: &[Trial], brokers: usize, checks: &[checks::Check]) -> Self {
        let mut totals = Self::default();
        for kind in FaultKind::applicable(brokers) {
            totals.faults.insert(kind.name().to_owned(), 0);
        }
        for check in checks {
            totals.evaluated.insert(check.name.to_owned(), 0);
        }
        for trial in trials {
            // A violation counts even in an insignificant run.
            if !trial.violations.is_empty() {
                totals.failed_seeds.push(trial.seed);
            }
            if !trial.is_significant {
                totals.trials.1 += 1;
                continue;
            }
            totals.trials.0 += 1;
            totals.acked += trial.acked;
            for (name, count) in &trial.faults {
                *totals.faults.entry(name.clone()).or_default() += count;
            }
            for (name, count) in &trial.evaluated {
                *totals.evaluated.entry(name.clone()).or_default() += count;
            }
        }
        totals
    }

    /// Also requires that each of the tiered storage faults has occurred.
    pub fn expect_bucket_faults(&mut self) {
        for name in tiers::BUCKET_FAULTS {
            self.faults.entry(name.to_owned()).or_default();
        }
    }

    /// Expects the faults of a script instead of those of a schedule.
    pub fn expect_only(&mut self, faults: &[&str]) {
        let count =
            |name: &&str| ((*name).to_owned(), self.faults.get(*name).copied().unwrap_or(0));
        self.faults = faults.iter().map(count).collect();
    }

    /// Returns the campaign's coverage gaps and failed seeds. Empty if it passed.
    pub fn failures(&self) -> Vec<String> {
        let missing = |counts: &BTreeMap<String, u64>, verb: &str| -> Vec<String> {
            let zero = counts.iter().filter(|(_, count)| **count == 0);
            zero.map(|(name, _)| format!("{name} was never {verb}")).collect()
        };
        let mut failures = missing(&self.faults, "struck");
        failures.extend(missing(&self.evaluated, "evaluated"));
        failures.extend(self.failed_seeds.iter().map(|seed| format!("seed {seed} failed")));
        failures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trial(seed: u64) -> Trial {
        let names = FaultKind::ALL.iter().map(|kind| (kind.name().to_owned(), 1));
        let checks = checks::ALL.iter().map(|check| (check.name.to_owned(), 2));
        Trial {
            commit: "c".to_owned(),
            brokers: 3,
            seed,
            hash: "0".to_owned(),
            elapsed_ms: 10_000,
            acked: 200,
            is_significant: true,
            faults: names.collect(),
            evaluated: checks.collect(),
            violations: Vec::new(),
        }
    }

    #[test]
    fn campaign_fails_if_a_fault_or_property_was_never_exercised() {
        assert_eq!(Totals::from_trials(&[trial(1)], 3).failures(), [""; 0]);
        let mut incomplete = trial(1);
        incomplete.faults.remove("pause");
        incomplete.evaluated.insert("recovers".to_owned(), 0);
        let failures = Totals::from_trials(&[incomplete], 3).failures();
        assert_eq!(failures, ["pause was never struck", "recovers was never evaluated"]);
    }

    #[test]
    fn bucket_campaign_fails_if_a_tiered_storage_fault_never_occurred() {
        let mut trial = trial(1);
        trial.faults.extend(tiers::BUCKET_FAULTS.map(|name| (name.to_owned(), 1)));
        trial.faults.remove("crash_in_commit");
        let mut totals = Totals::from_trials(&[trial], 3);
        totals.expect_bucket_faults();
        assert_eq!(totals.failures(), ["crash_in_commit was never struck"]);
    }

    #[test]
    fn violation_fails_the_campaign_even_in_an_insignificant_run() {
        let failed =
            Trial { is_significant: false, violations: vec!["x: y".to_owned()], ..trial(7) };
        let totals = Totals::from_trials(&[trial(1), failed], 3);
        assert_eq!(totals.failures(), ["seed 7 failed"]);
        assert_eq!((totals.trials, totals.acked), ((1, 1), 200));
    }
}
