//! A model test of ownership and protection. Two teams apply, change and delete resources of every kind that name the
//! same few objects, while people use the console and the command line's requests, and the operator restarts.
//!
//! The brokers, the reconcilers and the console are real, and run in simulated time. `KLAMM_SEEDS=0..500` selects the sequences.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod entrances;
mod manifests;
mod oracle;
mod platform;
mod reverts;
mod snapshot;
mod steps;
mod system;
mod worker;

use std::collections::BTreeSet;
use std::ops::Range;

use crds::Kind;
use world::simulated::{SeededRng, Simulation, SimulationOptions};

use self::snapshot::Snapshot;
use self::steps::Step;
use self::system::System;

const STEPS: usize = 40;

/// Runs one sequence, and returns the kinds of which a resource was ready.
async fn run_sequence(simulation: &Simulation) -> BTreeSet<Kind> {
    let seed = simulation.seed();
    let mut rng = SeededRng::new(seed, &["steps"]);
    let mut system = System::start(simulation).await;
    let mut history = Vec::new();
    let mut ready = BTreeSet::new();
    let mut before = Snapshot::take(&system).await;
    for _ in 0..STEPS {
        let step = Step::random(&mut rng, &before.resources);
        let result = Box::pin(step.run(&mut system)).await;
        history.push(format!("{step}: {result}"));
        let check = |before: &Snapshot, after: &Snapshot, step: &Step| {
            let violations = oracle::violations(before, after, step);
            assert!(violations.is_empty(), "seed {seed}:\n{}\n{violations:#?}", history.join("\n"));
        };
        // The operator would hide some damage by repairing it.
        let mut cause = &step;
        if !step.needs_operator() {
            let after = Snapshot::take(&system).await;
            check(&before, &after, &step);
            (before, cause) = (after, &Step::Wait);
        }
        if rng.chance(1, 4) {
            system.interrupt_operator(&mut rng).await;
        }
        system.settle().await;
        let after = Snapshot::take(&system).await;
        check(&before, &after, cause);
        ready.extend(
            after.resources.iter().filter(|(_, it)| oracle::is_ready(it)).map(|(key, _)| key.kind),
        );
        before = after;
    }
    ready
}

fn seeds() -> Range<u64> {
    let range = std::env::var("KLAMM_SEEDS").unwrap_or_else(|_| "0..6".to_owned());
    let (first, end) = range.split_once("..").unwrap();
    first.parse().unwrap()..end.parse().unwrap()
}

#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn nothing_that_is_protected_or_another_teams_is_harmed() {
    let mut ready = BTreeSet::new();
    for seed in seeds() {
        let simulation = Simulation::new(SimulationOptions::new(seed));
        ready.extend(simulation.run(Box::pin(run_sequence(&simulation))));
    }
    assert_eq!(ready, Kind::dependents().collect(), "the sequences must exercise every kind");
}
