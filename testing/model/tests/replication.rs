//! Checks that the replication protocol holds in every interleaving, and that every mutant is
//! detected.
//!
//! `cargo test -p model -- --nocapture` prints the size of each search and each mutant's
//! counterexample.

use std::collections::BTreeSet;

use model::{DEEP_SCENARIOS, Mutant, Replication, SCENARIOS, counterexample, search};
use stateright::{Expectation, Model};

fn property_names(expected: &Expectation) -> BTreeSet<&'static str> {
    let properties = Replication::new(SCENARIOS[0], None).properties();
    let matching = properties.iter().filter(|property| property.expectation == *expected);
    matching.map(|property| property.name).collect()
}

#[test]
fn every_interleaving_is_safe_and_recovers() {
    let mut covered = BTreeSet::new();
    for scenario in SCENARIOS {
        let stats =
            search(scenario).unwrap_or_else(|violation| panic!("{scenario:?}: {violation:#?}"));
        println!("{}: {} states, {} transitions", scenario.name, stats.states, stats.transitions);
        covered.extend(stats.sometimes);
    }
    assert_eq!(
        covered,
        property_names(&Expectation::Sometimes),
        "a coverage property was never reached"
    );
}

#[test]
fn every_mutant_violates_its_expected_property() {
    for (mutant, property, name) in Mutant::ALL {
        let mut scenarios = SCENARIOS.iter().chain(DEEP_SCENARIOS);
        let scenario = scenarios.find(|it| it.name == name).expect("the scenario exists");
        let history = counterexample(scenario, mutant, property);
        let history =
            history.unwrap_or_else(|| panic!("{mutant:?} was not detected by: {property}"));
        println!("{mutant:?} violates \"{property}\" after {history:?}");
    }
    let violated: BTreeSet<_> = Mutant::ALL.iter().map(|(_, property, _)| *property).collect();
    assert_eq!(
        violated,
        property_names(&Expectation::Always),
        "every safety property needs a mutant that violates it"
    );
}
