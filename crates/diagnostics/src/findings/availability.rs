//! Checks for partitions that are offline, under their minimum ISR or under-replicated.

use std::collections::{BTreeMap, BTreeSet};

use error_report::ErrorReport;

use super::{Finding, Urgency, abbreviate, pluralize, restart_advice, suggested_command};
use crate::facts::{Facts, PartitionFacts, TopicFacts};

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let down: BTreeSet<i32> =
        facts.brokers.iter().filter(|(_, it)| !it.is_up).map(|(id, _)| *id).collect();
    let (mut offline, mut under_min_isr) = (Vec::new(), Vec::new());
    let mut out_of_sync: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for (topic, index, partition) in facts.partitions() {
        let name = format!("{topic}-{index}");
        if partition.leader.is_none() {
            offline.push((name, topic, partition));
        } else if min_isr(&facts.topics[topic], partition)
            .is_some_and(|it| partition.isr.len() < it)
        {
            under_min_isr.push(name);
        } else if !partition.is_moving {
            let missing = partition.replicas.iter().filter(|id| !partition.isr.contains(id));
            let is_degraded = |id| facts.brokers.get(id).is_some_and(|it| it.degraded.is_some());
            for id in missing.filter(|id| !facts.is_restarting(**id) && !is_degraded(*id)) {
                out_of_sync.entry(*id).or_default().push(name.clone());
            }
        }
    }
    let mut findings = starting_findings(facts);
    findings.extend(offline_finding(facts, &offline, &down));
    if !under_min_isr.is_empty() {
        findings.push(Finding::new(
            Urgency::Now,
            "under-min-isr",
            format!(
                "writes are rejected in {} with fewer in-sync replicas than min.insync.replicas: \
                 {}",
                pluralize(under_min_isr.len(), "partition"),
                abbreviate(&under_min_isr)
            ),
            resync_advice(facts, &down),
        ));
    }
    for (id, names) in out_of_sync {
        let (state, down_brokers) = match down.contains(&id) {
            true => ("is down and out of sync", [id].into()),
            false => ("is still catching up", BTreeSet::new()),
        };
        findings.push(Finding::new(
            Urgency::Soon,
            "under-replicated",
            format!(
                "broker {id} {state} in {}: {}",
                pluralize(names.len(), "partition"),
                abbreviate(&names)
            ),
            resync_advice(facts, &down_brokers),
        ));
    }
    findings
}

fn starting_findings(facts: &Facts) -> Vec<Finding> {
    let waits = facts.brokers.iter().filter_map(|(id, it)| Some((id, it.startup_wait.as_ref()?)));
    let finding = |(id, wait): (&i32, &ErrorReport)| {
        let ErrorReport { message, hint, .. } = wait.clone();
        let remedy = hint.unwrap_or_else(|| {
            "check what it waits for; a restart would only begin the wait again".to_owned()
        });
        let problem = format!("broker {id} runs, but does not serve: {message}");
        Finding::new(Urgency::Soon, "broker-starting", problem, remedy)
    };
    waits.map(finding).collect()
}

/// Returns the effective `min.insync.replicas`, which is capped at the number of replicas.
fn min_isr(topic: &TopicFacts, partition: &PartitionFacts) -> Option<usize> {
    let min_isr = usize::try_from(topic.numeric_config("min.insync.replicas")?).ok()?;
    Some(min_isr.min(partition.replicas.len()))
}

fn offline_finding(
    facts: &Facts,
    offline: &[(String, &str, &PartitionFacts)],
    down: &BTreeSet<i32>,
) -> Option<Finding> {
    let (_, topic, _) = offline.first()?;
    let names: Vec<String> = offline.iter().map(|(name, _, _)| name.clone()).collect();
    let replicas: BTreeSet<i32> =
        offline.iter().flat_map(|(_, _, partition)| partition.replicas.iter().copied()).collect();
    let missing: BTreeSet<i32> = replicas.intersection(down).copied().collect();
    let advice = if missing.is_empty() {
        "all their brokers are up, so if this lasts, a disk that they need was replaced or \
         damaged; only if it cannot be restored"
            .to_owned()
    } else {
        format!("{}; only if none of the missing disks can return", restart_advice(facts, &missing))
    };
    let topics = BTreeSet::from_iter(offline.iter().map(|(_, topic, _)| (*topic).to_owned()));
    let others = Vec::from_iter(topics.into_iter().filter(|it| it != topic));
    let repetition = match others.is_empty() {
        true => String::new(),
        false => format!("; the same holds for {}", abbreviate(&others)),
    };
    Some(Finding::new(
        Urgency::Now,
        "partitions-offline",
        format!(
            "{} without a leader cannot be read or written: {}",
            pluralize(names.len(), "partition"),
            abbreviate(&names)
        ),
        format!(
            "{advice}, {} elects another replica and loses the records that it lacks{repetition}",
            suggested_command("topic elect-leaders", topic, "--unclean")
        ),
    ))
}

/// Returns advice on getting replicas back in sync, given which of their brokers are down.
fn resync_advice(facts: &Facts, down: &BTreeSet<i32>) -> String {
    match down.is_empty() {
        true => {
            "follow the progress with `klamm cluster brokers`; if there is none, check the log of \
             the lagging broker"
                .to_owned()
        }
        false => format!(
            "{}; if it is permanently lost, move its partitions with `klamm topic reassign`",
            restart_advice(facts, down)
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    fn findings_after(change: impl Fn(&mut PartitionFacts)) -> Vec<(&'static str, String, String)> {
        let mut facts = healthy();
        facts.brokers.get_mut(&3).unwrap().is_up = false;
        let orders = facts.topics.get_mut("orders").unwrap();
        [0, 1].iter().for_each(|index| change(orders.partitions.get_mut(index).unwrap()));
        find(&facts).into_iter().map(|it| (it.name, it.problem, it.remedy)).collect()
    }

    #[test]
    fn starting_broker_shows_its_wait_and_is_not_to_be_restarted() {
        let mut facts = healthy();
        let broker = facts.brokers.get_mut(&3).unwrap();
        broker.is_up = false;
        broker.startup_wait = Some("starting: waiting for 12 logs to load".into());
        facts.topics.get_mut("orders").unwrap().partitions.get_mut(&0).unwrap().isr = vec![1, 2];
        let findings = find(&facts);
        let expected = "broker 3 runs, but does not serve: starting: waiting for 12 logs to load";
        assert_eq!((findings[0].name, &*findings[0].problem), ("broker-starting", expected));
        assert!(findings[1].remedy.starts_with("let broker 3 finish starting"), "{findings:?}");
    }

    #[test]
    fn offline_partitions_name_the_missing_broker() {
        let actual = findings_after(|actual| (actual.leader, actual.isr) = (None, vec![3]));
        let (name, problem, remedy) = &actual[0];
        assert_eq!((*name, actual.len()), ("partitions-offline", 1));
        assert!(problem.starts_with("2 partitions without a leader"), "{problem}");
        assert!(problem.ends_with("orders-0, orders-1"), "{problem}");
        assert!(remedy.starts_with("restart broker 3"), "{remedy}");
        assert!(remedy.contains("elect-leaders orders --unclean"), "{remedy}");
    }

    #[test]
    fn offline_partitions_whose_brokers_are_up_name_a_lost_disk() {
        let mut facts = healthy();
        facts.topics.get_mut("orders").unwrap().partitions.get_mut(&0).unwrap().leader = None;
        let remedy = &find(&facts)[0].remedy;
        assert!(remedy.contains("a disk that they need was replaced or damaged"), "{remedy}");
    }

    #[test]
    fn under_min_isr_takes_precedence_over_under_replicated() {
        let actual = findings_after(|actual| actual.isr = vec![actual.replicas[0]]);
        assert_eq!(actual.iter().map(|it| it.0).collect::<Vec<_>>(), ["under-min-isr"]);
        let actual = findings_after(|actual| actual.isr.retain(|id| *id != 3));
        assert_eq!(actual.iter().map(|it| it.0).collect::<Vec<_>>(), ["under-replicated"]);
        assert!(actual[0].1.starts_with("broker 3 is down and out of sync in 2 partitions"));
    }

    #[test]
    fn reassigning_partition_is_not_under_replicated() {
        let moving = |partition: &mut PartitionFacts| {
            partition.isr.retain(|id| *id != 3);
            partition.is_moving = true;
        };
        assert_eq!(findings_after(moving), []);
    }
}
