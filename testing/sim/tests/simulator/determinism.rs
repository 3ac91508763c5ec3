//! Checks that a run of real brokers and clients is fully determined by its seed: two runs produce
//! the same trace.

use sim::klamm::{Klamm, Workload};
use sim::panics::PanicRecorder;
use sim::runner::{self, Outcome};

/// Enough for a whole run, so that the first difference can be reported.
const MAX_TRACE_LINES: usize = 500_000;

#[test]
fn same_seed_produces_the_same_trace_with_a_real_broker() {
    let panics = PanicRecorder::install();
    let run = |seed| runner::run(&Klamm::new(1), seed, MAX_TRACE_LINES, &panics);
    for seed in [5, 6] {
        let (first, second): (Outcome, Outcome) = (run(seed), run(seed));
        assert_eq!(first.violations, [], "seed {seed}");
        assert!(
            first.is_significant(),
            "seed {seed}: {:?}, {} acknowledged",
            first.elapsed,
            first.acked
        );
        assert_eq!(first.trace.first_difference(&second.trace), None, "seed {seed}");
    }
    let (first, other) = (run(5), run(6));
    assert!(
        first.trace.first_difference(&other.trace).is_some(),
        "different seeds must produce different traces"
    );
}

#[test]
fn the_transaction_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::Transactions);
}

#[test]
fn the_undelete_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::Undeletes);
    // The controller's clock is an hour behind while it deletes a topic.
    let system = Klamm::new(3).with_workload(Workload::Undeletes);
    assert_eq!(runner::run(&system, 345, 0, &PanicRecorder::install()).violations, []);
}

#[test]
fn the_group_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::Groups);
}

#[test]
fn the_queue_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::Queues);
}

#[test]
fn the_recovery_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::Recovery);
}

#[test]
fn the_mirror_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::Mirror);
}

#[test]
fn the_lasting_fault_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::LastingFaults);
}

#[test]
fn the_outage_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::Outages);
}

fn check(workload: Workload) {
    let panics = PanicRecorder::install();
    let run =
        |seed, lines| runner::run(&Klamm::new(3).with_workload(workload), seed, lines, &panics);
    for seed in 0..12 {
        assert_eq!(run(seed, 0).violations, [], "seed {seed}");
    }
    let (first, second) = (run(1, MAX_TRACE_LINES), run(1, MAX_TRACE_LINES));
    assert_eq!(first.trace.first_difference(&second.trace), None);
}

#[test]
fn the_drill_workload_is_deterministic_and_keeps_its_properties() {
    check(Workload::Drills);
}

#[test]
fn the_workload_of_copied_disks_is_deterministic_and_keeps_its_properties() {
    check(Workload::Copies);
    for seed in 0..6 {
        let system = Klamm::new(1).with_workload(Workload::Copies);
        assert_eq!(runner::run(&system, seed, 0, &PanicRecorder::install()).violations, []);
    }
}
