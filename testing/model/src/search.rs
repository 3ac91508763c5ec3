//! Explores all histories of a scenario.

use std::collections::BTreeSet;

use stateright::{Checker, Expectation, HasDiscoveries, Model};

use crate::model::Replication;
use crate::mutant::Mutant;
use crate::scenario::Scenario;
use crate::state::Action;

/// The statistics of a search that found no violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchStats {
    /// The number of unique states.
    pub states: usize,
    /// The number of transitions.
    pub transitions: usize,
    /// The maximum search depth.
    pub depth: usize,
    /// The reachability properties that were satisfied.
    pub sometimes: BTreeSet<&'static str>,
}

/// A violated property and its counterexample.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The property's name.
    pub property: &'static str,
    /// The actions that lead to the violation.
    pub history: Vec<Action>,
}

/// Explores all histories of the unmodified protocol in `scenario`.
///
/// # Errors
/// Returns a counterexample if a property is violated.
pub fn search(scenario: &Scenario) -> Result<SearchStats, Violation> {
    let model = Replication::new(*scenario, None);
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let mut sometimes = BTreeSet::new();
    for (property, path) in checker.discoveries() {
        if checker.model().property(property).expectation != Expectation::Sometimes {
            return Err(Violation { property, history: path.into_actions() });
        }
        sometimes.insert(property);
    }
    assert!(checker.is_done(), "a search without violations is exhaustive");
    let (states, transitions) = (checker.unique_state_count(), checker.state_count());
    Ok(SearchStats { states, transitions, depth: checker.max_depth(), sometimes })
}

/// Returns a history in which `mutant` violates `property`, if there is one.
pub fn counterexample(
    scenario: &Scenario,
    mutant: Mutant,
    property: &'static str,
) -> Option<Vec<Action>> {
    let model = Replication::new(*scenario, Some(mutant));
    let goal = HasDiscoveries::AllOf(BTreeSet::from([property]));
    let checker = model.checker().finish_when(goal).spawn_bfs().join();
    Some(checker.discovery(property)?.into_actions())
}
