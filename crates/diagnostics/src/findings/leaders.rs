//! Checks that leadership is spread evenly across brokers, because leaders do most of the work.

use std::collections::BTreeMap;

use super::{Finding, Urgency};
use crate::facts::{BrokerFacts, Facts};

/// The smallest reported difference from the average, in partitions.
const MIN_SKEW: f64 = 5.0;
/// The tolerated difference, as a fraction of the average.
const MAX_SKEW_RATIO: f64 = 0.5;
/// The setting that restores preferred leaders within minutes. It is enabled by default.
const AUTO_REBALANCE: &str = "auto.leader.rebalance.enable";

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    // Skew is expected while a broker is down, degraded, leaving or restarting.
    let is_away = |it: &BrokerFacts| !it.is_up || it.degraded.is_some() || it.is_leaving;
    if facts.brokers.values().any(is_away) || facts.is_rolling() {
        return Vec::new();
    }
    let serving = facts.brokers.iter().filter(|(_, it)| it.is_serving);
    let mut leader_count: BTreeMap<i32, usize> = serving.map(|(id, _)| (*id, 0)).collect();
    for (_, _, partition) in facts.partitions() {
        if let Some(count) = partition.leader.and_then(|leader| leader_count.get_mut(&leader)) {
            *count += 1;
        }
    }
    let average = leader_count.values().sum::<usize>() as f64 / leader_count.len().max(1) as f64;
    let skew = |leader_count: usize| (leader_count as f64 - average).abs();
    let Some((id, leader_count)) =
        leader_count.into_iter().max_by(|a, b| skew(a.1).total_cmp(&skew(b.1)))
    else {
        return Vec::new();
    };
    if skew(leader_count) < MIN_SKEW || skew(leader_count) <= average * MAX_SKEW_RATIO {
        return Vec::new();
    }
    let not_preferred = facts.partitions().filter(|(_, _, partition)| {
        let preferred = partition.replicas.first();
        preferred.is_some_and(|it| partition.leader != Some(*it) && partition.isr.contains(it))
    });
    let is_disabled =
        |it: &BrokerFacts| it.settings.get(AUTO_REBALANCE).is_some_and(|it| it == "false");
    let remedy = match not_preferred.count() {
        0 => "even out the load with `klamm cluster balance --apply`".to_owned(),
        _ if !facts.brokers.values().any(is_disabled) => return Vec::new(),
        count => format!(
            "run `klamm topic elect-leaders` to return {count} partitions to their preferred \
             leaders, or set {AUTO_REBALANCE}=true to do so automatically"
        ),
    };
    let problem =
        format!("broker {id} leads {leader_count} partitions; the average is {average:.0}");
    vec![Finding::new(Urgency::Sometime, "leaders-skewed", problem, remedy)]
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{healthy, topic};
    use super::*;

    #[test]
    fn leader_skew_is_reported_unless_it_resolves_automatically() {
        let mut facts = healthy();
        let mut wide = topic(3, 30);
        wide.partitions.values_mut().for_each(|partition| partition.leader = Some(1));
        facts.topics.insert("wide".to_owned(), wide);
        assert_eq!(find(&facts), [], "automatic rebalancing fixes the skew");
        let settings = &mut facts.brokers.get_mut(&1).unwrap().settings;
        settings.insert(AUTO_REBALANCE.to_owned(), "false".to_owned());
        let findings = find(&facts);
        assert_eq!(findings[0].problem, "broker 1 leads 34 partitions; the average is 14");
        assert!(findings[0].remedy.contains("elect-leaders` to return 20"), "{findings:#?}");
        for partition in facts.topics.get_mut("wide").unwrap().partitions.values_mut() {
            partition.replicas = vec![1, 2, 3];
        }
        assert!(find(&facts)[0].remedy.contains("klamm cluster balance --apply"));
        facts.brokers.get_mut(&2).unwrap().is_up = false;
        assert_eq!(find(&facts), [], "skew is expected while a broker is down");
    }

    #[test]
    fn small_skew_is_not_reported() {
        let mut facts = healthy();
        let orders = facts.topics.get_mut("orders").unwrap();
        orders.partitions.values_mut().for_each(|partition| partition.leader = Some(1));
        assert_eq!(find(&facts), [], "8 leaders against an average of 4");
    }
}
