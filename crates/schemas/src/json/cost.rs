//! Estimates the work of validating a document before it starts, because the validator cannot be
//! interrupted.
//!
//! Each value is charged once for every subschema that may apply to it. The validator caches the
//! results of references, so a subschema that is reached in several ways counts once.

use std::collections::BTreeSet;

use serde_json::Value;

use super::graph::{ANY_CHILD, Graph, Node};
use crate::{Budget, Result};

pub(super) const STEPS_PER_VALUE: usize = 10;

const EXPLANATION_STEPS_MAX: usize = 200_000;

pub(super) fn charge(graph: &Graph, document: &Value, budget: &mut Budget) -> Result {
    Estimate { graph, budget, is_cached: true }.value(vec![0], "", document).map(drop)
}

/// Whether the budget allows locating the cause of a failure. Doing so takes memory for each path
/// to a subschema.
pub(super) fn can_explain(graph: &Graph, document: &Value, budget: &mut Budget) -> bool {
    let explanation_budget = &mut Budget::new(EXPLANATION_STEPS_MAX);
    let result = Estimate { graph, budget: explanation_budget, is_cached: false }.value(
        vec![0],
        "",
        document,
    );
    budget.spend(explanation_budget.used()).and(result).is_ok()
}

struct Estimate<'a> {
    graph: &'a Graph,
    budget: &'a mut Budget,
    is_cached: bool,
}

impl Estimate<'_> {
    /// Charges the budget for validating `value` against the subschemas in `pending`. Returns the
    /// number of steps that comparing the value with another one takes.
    fn value(&mut self, mut pending: Vec<usize>, key: &str, value: &Value) -> Result<usize> {
        let (mut nodes, mut visited) = (Vec::new(), BTreeSet::new());
        while let Some(index) = pending.pop() {
            self.budget.spend(STEPS_PER_VALUE)?;
            if !self.is_cached || visited.insert(index) {
                nodes.push(&self.graph.nodes[index]);
                pending.extend(self.graph.nodes[index].in_place());
            }
        }
        let text_bytes = key.len() + value.as_str().map_or(0, str::len);
        let mut size = 1 + text_bytes / 16;
        let members = value.as_object().into_iter().flatten().map(|(key, it)| (key.as_str(), it));
        let items = value.as_array().into_iter().flatten().map(|it| ("", it));
        for (index, (key, child)) in members.chain(items).enumerate() {
            self.budget.spend(nodes.len())?;
            for pattern in nodes.iter().flat_map(|it| &it.name_patterns) {
                self.budget.spend(1)?;
                pattern.charge(key, self.graph.names_backtrack, self.budget)?;
            }
            let child_schema = |node: &Node| {
                if value.is_array() {
                    node.all("prefixItems").nth(index)
                } else {
                    node.property(key)
                }
            };
            size += self.value(
                nodes
                    .iter()
                    .flat_map(|it| it.children_of(&ANY_CHILD).chain(child_schema(it)))
                    .collect(),
                key,
                child,
            )?;
        }
        for node in nodes {
            if let Some(pattern) = &node.pattern {
                pattern.charge(value.as_str().unwrap_or_default(), false, self.budget)?;
                // The node may be part of `propertyNames`.
                pattern.charge(key, false, self.budget)?;
            }
            let read_steps = text_bytes / 16;
            let compare_steps =
                if *node.get("uniqueItems") == true { size * STEPS_PER_VALUE } else { 0 };
            self.budget.spend(
                node.bytes / 16 + node.named("properties").len() + read_steps + compare_steps,
            )?;
        }
        Ok(size)
    }
}
