//! Is the risk spread over racks?

use std::collections::BTreeSet;

use super::{Finding, Urgency, counted, some};
use crate::facts::Facts;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let serving = || facts.brokers.values().filter(|broker| broker.is_serving);
    let racks: BTreeSet<&str> = serving().filter_map(|broker| broker.rack.as_deref()).collect();
    let brokers = serving().count();
    // Who names no racks has none to lose.
    if brokers < 2 || racks.is_empty() || serving().any(|broker| broker.rack.is_none()) {
        return Vec::new();
    }
    if let (Some(rack), 1) = (racks.first(), racks.len()) {
        return vec![Finding::new(
            Urgency::Sometime,
            "one-rack",
            format!(
                "all {brokers} brokers are in rack {rack}, so one rack failure stops the cluster"
            ),
            "spread them across racks with `rack` in the Cluster, or with `broker.rack`",
        )];
    }
    let rack = |id: &i32| facts.brokers.get(id).and_then(|broker| broker.rack.as_deref());
    let together = facts.partitions().filter(|(_, _, found)| {
        let racks: BTreeSet<Option<&str>> = found.replicas.iter().map(rack).collect();
        found.replicas.len() > 1 && racks.len() == 1
    });
    let together: Vec<String> = together.map(|(topic, at, _)| format!("{topic}-{at}")).collect();
    if together.is_empty() {
        return Vec::new();
    }
    vec![Finding::new(
        Urgency::Sometime,
        "replicas-in-one-rack",
        format!(
            "all replicas of {} are in one rack: {}",
            counted(together.len(), "partition"),
            some(&together)
        ),
        "spread them across racks with `klamm cluster balance --apply`",
    )]
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;

    fn found(racks: [Option<&str>; 3], replicas: usize) -> Vec<&'static str> {
        let mut facts = healthy();
        for (broker, rack) in facts.brokers.values_mut().zip(racks) {
            broker.rack = rack.map(str::to_owned);
        }
        for topic in facts.topics.values_mut() {
            topic.partitions.values_mut().for_each(|found| found.replicas.truncate(replicas));
        }
        find(&facts).into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn what_is_in_one_rack_goes_with_it() {
        assert_eq!(found([Some("a"), Some("a"), Some("a")], 3), ["one-rack"]);
        assert_eq!(found([Some("a"), Some("a"), Some("b")], 2), ["replicas-in-one-rack"]);
        assert_eq!(found([Some("a"), Some("a"), Some("b")], 3), [""; 0]);
        assert_eq!(found([Some("a"), Some("a"), Some("b")], 1), [""; 0], "they are alone");
        assert_eq!(found([None; 3], 3), [""; 0]);
    }
}
