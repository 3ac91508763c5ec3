//! Can all be read and written now?

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Urgency, bring_back, command, counted, some};
use crate::facts::{Facts, PartitionFacts, TopicFacts};

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let down: BTreeSet<i32> =
        facts.brokers.iter().filter(|(_, it)| !it.is_up).map(|(id, _)| *id).collect();
    let (mut offline, mut refusing) = (Vec::new(), Vec::new());
    let mut lacking: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for (topic, index, found) in facts.partitions() {
        let name = format!("{topic}-{index}");
        if found.leader.is_none() {
            offline.push((name, topic, found));
        } else if needed(&facts.topics[topic], found).is_some_and(|it| found.isr.len() < it) {
            refusing.push(name);
        } else if !found.is_moving {
            let missing = found.replicas.iter().filter(|id| !found.isr.contains(id));
            for id in missing.filter(|id| !facts.is_restarting(**id)) {
                lacking.entry(*id).or_default().push(name.clone());
            }
        }
    }
    let mut findings = Vec::new();
    findings.extend(without_leader(facts, &offline, &down));
    if !refusing.is_empty() {
        findings.push(Finding::new(
            Urgency::Now,
            "under-min-isr",
            format!(
                "writes are rejected in {} with fewer in-sync replicas than min.insync.replicas: \
                 {}",
                counted(refusing.len(), "partition"),
                some(&refusing)
            ),
            mend(facts, &down),
        ));
    }
    for (id, names) in lacking {
        let (how, away) = match down.contains(&id) {
            true => ("is down and out of sync", [id].into()),
            false => ("is still catching up", BTreeSet::new()),
        };
        findings.push(Finding::new(
            Urgency::Soon,
            "under-replicated",
            format!("broker {id} {how} in {}: {}", counted(names.len(), "partition"), some(&names)),
            mend(facts, &away),
        ));
    }
    findings
}

/// How many replicas have to be in sync before records are taken; no more can be than there are.
fn needed(topic: &TopicFacts, found: &PartitionFacts) -> Option<usize> {
    let needed = usize::try_from(topic.number("min.insync.replicas")?).ok()?;
    Some(needed.min(found.replicas.len()))
}

fn without_leader(
    facts: &Facts,
    offline: &[(String, &str, &PartitionFacts)],
    down: &BTreeSet<i32>,
) -> Option<Finding> {
    let (_, topic, _) = offline.first()?;
    let names: Vec<String> = offline.iter().map(|(name, _, _)| name.clone()).collect();
    let holders: BTreeSet<i32> =
        offline.iter().flat_map(|(_, _, found)| found.replicas.iter().copied()).collect();
    let missing: BTreeSet<i32> = holders.intersection(down).copied().collect();
    let back = if missing.is_empty() {
        "check `klamm cluster brokers` and the broker logs to see why no leader was elected"
            .to_owned()
    } else {
        bring_back(facts, &missing)
    };
    Some(Finding::new(
        Urgency::Now,
        "partitions-offline",
        format!(
            "{} without a leader cannot be read or written: {}",
            counted(names.len(), "partition"),
            some(&names)
        ),
        format!(
            "{back}; if its disk is permanently lost, {} elects another replica and loses the \
             records that only that disk had",
            command("topic elect-leaders", topic, "--unclean")
        ),
    ))
}

/// What brings replicas in sync, of which these brokers have some and are down.
fn mend(facts: &Facts, down: &BTreeSet<i32>) -> String {
    match down.is_empty() {
        true => {
            "follow the progress with `klamm cluster brokers`; if there is none, check the log of \
             the lagging broker"
                .to_owned()
        }
        false => format!(
            "{}; if it is permanently lost, move its partitions with `klamm topic reassign`",
            bring_back(facts, down)
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;

    fn spoilt(spoil: impl Fn(&mut PartitionFacts)) -> Vec<(&'static str, String, String)> {
        let mut facts = healthy();
        facts.brokers.get_mut(&3).unwrap().is_up = false;
        let orders = facts.topics.get_mut("orders").unwrap();
        [0, 1].iter().for_each(|index| spoil(orders.partitions.get_mut(index).unwrap()));
        find(&facts).into_iter().map(|it| (it.name, it.problem, it.remedy)).collect()
    }

    #[test]
    fn what_nobody_leads_names_who_is_missing() {
        let found = spoilt(|found| (found.leader, found.isr) = (None, vec![3]));
        let (name, problem, remedy) = &found[0];
        assert_eq!((*name, found.len()), ("partitions-offline", 1));
        assert!(problem.starts_with("2 partitions without a leader"), "{problem}");
        assert!(problem.ends_with("orders-0, orders-1"), "{problem}");
        assert!(remedy.starts_with("restart broker 3"), "{remedy}");
        assert!(remedy.contains("elect-leaders orders --unclean"), "{remedy}");
    }

    #[test]
    fn too_few_in_sync_is_worse_than_one_that_lacks() {
        let found = spoilt(|found| found.isr = vec![found.replicas[0]]);
        assert_eq!(found.iter().map(|it| it.0).collect::<Vec<_>>(), ["under-min-isr"]);
        let found = spoilt(|found| found.isr.retain(|id| *id != 3));
        assert_eq!(found.iter().map(|it| it.0).collect::<Vec<_>>(), ["under-replicated"]);
        assert!(found[0].1.starts_with("broker 3 is down and out of sync in 2 partitions"));
    }

    #[test]
    fn who_is_on_the_way_there_is_not_missing() {
        let moving = |found: &mut PartitionFacts| {
            found.isr.retain(|id| *id != 3);
            found.is_moving = true;
        };
        assert_eq!(spoilt(moving), []);
    }
}
