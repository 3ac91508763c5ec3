//! Finds memory budgets for client-created state that are full or nearly full.

use super::{Finding, Urgency, join_ids};
use crate::facts::Facts;

/// A budget's name, its contents, the usage in percent at which brokers start to refuse more, and the remedy.
const BUDGETS: [(&str, &str, u64, &str); 5] = [
    (
        "groups",
        "groups and offsets",
        75,
        "delete unused groups with `klamm group delete`, or raise klamm.memory.bytes",
    ),
    (
        "members",
        "group members and share groups",
        75,
        "stop unneeded consumers and delete unused share groups, or raise klamm.memory.bytes",
    ),
    (
        "transactions",
        "transactional ids",
        75,
        "lower transactional.id.expiration.ms, or raise klamm.memory.bytes",
    ),
    (
        "metadata",
        "topics, settings, ACLs, users and quotas",
        95,
        "delete unused ones, or raise klamm.metadata.memory.bytes",
    ),
    (
        "schemas",
        "schemas",
        95,
        "delete unused schemas permanently, or raise klamm.schema.registry.max.bytes",
    ),
];

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let findings = BUDGETS.into_iter().filter_map(|(state, contents, limit, remedy)| {
        let usage = facts.brokers.iter().filter_map(|(id, it)| Some((*id, *it.state_memory.get(state)?)));
        let high: Vec<_> = usage.filter(|(_, percent)| *percent >= limit * 4 / 5).collect();
        let percent = high.iter().map(|it| it.1).max()?;
        // The last request that fitted can leave the usage just below the limit.
        let (urgency, outcome) =
            if percent + 1 >= limit { (Urgency::Now, "are") } else { (Urgency::Soon, "will soon be") };
        let brokers = join_ids(high.iter().map(|it| it.0));
        let problem = format!("{contents} use {percent}% of their memory on broker {brokers}; new ones {outcome} refused");
        Some(Finding::new(urgency, "state-memory", problem, remedy))
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    #[test]
    fn a_full_budget_is_reported() {
        let mut facts = healthy();
        let mut finding_at = |percent| {
            facts.brokers.get_mut(&2).unwrap().state_memory =
                [("groups".to_owned(), percent)].into();
            find(&facts).pop().map(|it| (it.urgency, it.problem))
        };
        assert_eq!(finding_at(59), None);
        assert_eq!(finding_at(60).unwrap().0, Urgency::Soon);
        let problem =
            "groups and offsets use 75% of their memory on broker 2; new ones are refused";
        assert_eq!(finding_at(75), Some((Urgency::Now, problem.to_owned())));
    }
}
