//! Checks for replication settings that make the loss of a broker cause an outage or data loss.

use super::{Finding, Urgency, abbreviate, suggested_command};
use crate::facts::{Facts, OffsetFacts, TopicFacts};

/// The replication factor that survives the loss of one broker while another is down.
const SAFE_REPLICAS: usize = 3;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let brokers = facts
        .brokers
        .values()
        .filter(|it| (it.is_serving || !it.is_up || it.degraded.is_some()) && !it.is_draining)
        .count();
    if brokers < 2 {
        // A single broker cannot replicate.
        return Vec::new();
    }
    let (mut one_replica, mut two_replicas) = (Vec::new(), Vec::new());
    let (mut min_isr_all, mut min_isr_one) = (Vec::new(), Vec::new());
    for (name, topic) in &facts.topics {
        let replicas = replication_factor(topic);
        let min_isr = min_insync_replicas(topic);
        if replicas == 1 {
            one_replica.push(name.clone());
        }
        if replicas < 2 {
            continue;
        }
        if replicas < SAFE_REPLICAS && brokers >= SAFE_REPLICAS && is_in_use(facts, name, topic) {
            two_replicas.push(name.clone());
        }
        match min_isr {
            Some(min_isr) if min_isr >= replicas => min_isr_all.push(name.clone()),
            // With only two brokers, one replica must suffice while the other is down.
            Some(1) if brokers >= SAFE_REPLICAS => min_isr_one.push(name.clone()),
            Some(_) | None => {}
        }
    }
    let target = brokers.min(SAFE_REPLICAS);
    let add_replicas = |topic: &str| {
        format!(
            "run {}, or set `replicas: {target}` in the Topic",
            suggested_command("topic set-replicas", topic, &format!("--to {target}"))
        )
    };
    let findings = [
        topics_finding(
            &one_replica,
            Urgency::Soon,
            "replication-factor-one",
            "topics with one replica lose their records if a disk fails",
            add_replicas,
        ),
        topics_finding(
            &min_isr_all,
            Urgency::Soon,
            "min-insync-all",
            "min.insync.replicas requires all replicas, so writes are rejected whenever one is \
             down",
            |topic| {
                let min_isr = target - 1;
                let setting = format!("-c min.insync.replicas={min_isr}");
                let alter = suggested_command("topic alter", topic, &setting);
                let topic_facts = &facts.topics[topic];
                let is_too_high = min_insync_replicas(topic_facts).is_some_and(|it| it > min_isr);
                match (replication_factor(topic_facts) < target, is_too_high) {
                    (false, _) => format!("run {alter}"),
                    (true, false) => add_replicas(topic),
                    (true, true) => format!("{}; then run {alter}", add_replicas(topic)),
                }
            },
        ),
        topics_finding(
            &two_replicas,
            Urgency::Sometime,
            "replication-factor-two",
            "topics in use have only two replicas, so a failure during a restart can lose records",
            add_replicas,
        ),
        topics_finding(
            &min_isr_one,
            Urgency::Sometime,
            "min-insync-one",
            "writes can be acknowledged by a single replica (min.insync.replicas=1)",
            |topic| {
                format!(
                    "run {}, or set it in the Topic",
                    suggested_command("topic alter", topic, "-c min.insync.replicas=2")
                )
            },
        ),
    ];
    findings.into_iter().flatten().collect()
}

/// Returns one finding for all affected `topics`, with the remedy for the first.
fn topics_finding(
    topics: &[String],
    urgency: Urgency,
    name: &'static str,
    problem: &str,
    remedy: impl Fn(&str) -> String,
) -> Option<Finding> {
    let first = topics.first()?;
    Some(Finding::new(urgency, name, format!("{problem}: {}", abbreviate(topics)), remedy(first)))
}

fn replication_factor(topic: &TopicFacts) -> usize {
    topic.partitions.values().map(|it| it.replicas.len()).min().unwrap_or(0)
}

fn min_insync_replicas(topic: &TopicFacts) -> Option<usize> {
    topic.numeric_config("min.insync.replicas").and_then(|it| usize::try_from(it).ok())
}

/// Whether the topic is internal or is consumed by a group.
fn is_in_use(facts: &Facts, name: &str, topic: &TopicFacts) -> bool {
    let is_for_topic = |offset: &OffsetFacts| offset.topic == name;
    topic.is_internal || facts.groups.values().any(|group| group.offsets.iter().any(is_for_topic))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{healthy, single_broker};
    use super::*;

    /// Returns the findings when `orders` has the given replication factor and minimum
    /// ISR.
    fn findings_with(replicas: usize, min_isr: &str, mut facts: Facts) -> Vec<Finding> {
        let orders = facts.topics.get_mut("orders").unwrap();
        orders.config.insert("min.insync.replicas".to_owned(), min_isr.to_owned());
        for partition in orders.partitions.values_mut() {
            partition.replicas.truncate(replicas);
            partition.isr.truncate(replicas);
        }
        find(&facts)
    }

    fn finding_names(replicas: usize, min_isr: &str, facts: Facts) -> Vec<&'static str> {
        findings_with(replicas, min_isr, facts).into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn min_isr_remedy_changes_only_the_settings_that_are_wrong() {
        for (replicas, min_isr, commands) in
            [(2, "2", [true, false]), (3, "3", [false, true]), (2, "3", [true, true])]
        {
            let remedy = &findings_with(replicas, min_isr, healthy())[0].remedy;
            let suggested = ["topic set-replicas", "topic alter"].map(|it| remedy.contains(it));
            assert_eq!(suggested, commands, "{remedy}");
        }
    }

    #[test]
    fn low_replication_factors_are_reported() {
        assert_eq!(finding_names(3, "2", healthy()), [""; 0]);
        assert_eq!(finding_names(1, "1", healthy()), ["replication-factor-one"]);
        assert_eq!(
            finding_names(1, "1", single_broker()),
            [""; 0],
            "a single broker cannot replicate"
        );
        assert_eq!(finding_names(2, "1", healthy()), ["replication-factor-two", "min-insync-one"]);
        let mut unused = healthy();
        unused.groups.clear();
        assert_eq!(finding_names(2, "1", unused), ["min-insync-one"]);
    }

    #[test]
    fn min_isr_of_one_or_all_replicas_is_reported() {
        assert_eq!(finding_names(3, "3", healthy()), ["min-insync-all"]);
        assert_eq!(finding_names(2, "2", healthy()), ["min-insync-all", "replication-factor-two"]);
        assert_eq!(finding_names(3, "1", healthy()), ["min-insync-one"]);
        let mut two_brokers = healthy();
        two_brokers.brokers.remove(&3);
        assert_eq!(
            finding_names(2, "1", two_brokers),
            [""; 0],
            "two brokers need min.insync.replicas=1 to stay available"
        );
    }
}
