//! What does the loss of a broker cost?

use super::{Finding, Urgency, command, some};
use crate::facts::{Facts, OffsetFacts, TopicFacts};

/// What bears the loss of a broker while another one is away.
const SAFE: usize = 3;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let brokers =
        facts.brokers.values().filter(|it| (it.is_serving || !it.is_up) && !it.is_draining).count();
    if brokers < 2 {
        // Then there is no other disk.
        return Vec::new();
    }
    let (mut alone, mut few) = (Vec::new(), Vec::new());
    let (mut strict, mut lax) = (Vec::new(), Vec::new());
    for (name, topic) in &facts.topics {
        let replicas = topic.partitions.values().map(|it| it.replicas.len()).min().unwrap_or(0);
        let needed = topic.number("min.insync.replicas").and_then(|it| usize::try_from(it).ok());
        if replicas == 1 {
            alone.push(name.clone());
        }
        if replicas < 2 {
            continue;
        }
        if replicas < SAFE && brokers >= SAFE && is_important(facts, name, topic) {
            few.push(name.clone());
        }
        match needed {
            Some(needed) if needed >= replicas => strict.push(name.clone()),
            // Of two brokers, one has to do while the other one is away.
            Some(1) if brokers >= SAFE => lax.push(name.clone()),
            Some(_) | None => {}
        }
    }
    let to = brokers.min(SAFE);
    let more = |topic: &str| {
        format!(
            "run {}, or set `replicas: {to}` in the Topic",
            command("topic set-replicas", topic, &format!("--to {to}"))
        )
    };
    let findings = [
        about(
            &alone,
            Urgency::Soon,
            "replication-factor-one",
            "topics with one replica lose their records if a disk fails",
            more,
        ),
        about(
            &strict,
            Urgency::Soon,
            "min-insync-all",
            "min.insync.replicas requires all replicas, so writes are rejected whenever one is \
             down",
            |topic| {
                let fewer = to - 1;
                format!(
                    "run {}, and use at least {to} replicas",
                    command("topic alter", topic, &format!("-c min.insync.replicas={fewer}"))
                )
            },
        ),
        about(
            &few,
            Urgency::Sometime,
            "replication-factor-two",
            "topics in use have only two replicas, so a failure during a restart can lose records",
            more,
        ),
        about(
            &lax,
            Urgency::Sometime,
            "min-insync-one",
            "writes can be acknowledged by a single replica (min.insync.replicas=1)",
            |topic| {
                format!(
                    "run {}, or set it in the Topic",
                    command("topic alter", topic, "-c min.insync.replicas=2")
                )
            },
        ),
    ];
    findings.into_iter().flatten().collect()
}

/// One finding about all topics of which something is so; the remedy is for the first.
fn about(
    topics: &[String],
    urgency: Urgency,
    name: &'static str,
    problem: &str,
    remedy: impl Fn(&str) -> String,
) -> Option<Finding> {
    let first = topics.first()?;
    Some(Finding::new(urgency, name, format!("{problem}: {}", some(topics)), remedy(first)))
}

/// Whether somebody depends on it: brokers, or a group that reads it.
fn is_important(facts: &Facts, name: &str, topic: &TopicFacts) -> bool {
    let reads = |offset: &OffsetFacts| offset.topic == name;
    topic.is_internal || facts.groups.values().any(|group| group.offsets.iter().any(reads))
}

#[cfg(test)]
mod tests {
    use super::super::healthy::{alone, healthy};
    use super::*;

    /// What is found if `orders` has so many replicas, of which so many have to be in sync.
    fn found(replicas: usize, needed: &str, mut facts: Facts) -> Vec<&'static str> {
        let orders = facts.topics.get_mut("orders").unwrap();
        orders.config.insert("min.insync.replicas".to_owned(), needed.to_owned());
        for found in orders.partitions.values_mut() {
            found.replicas.truncate(replicas);
            found.isr.truncate(replicas);
        }
        find(&facts).into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn fewer_disks_are_less_safety() {
        assert_eq!(found(3, "2", healthy()), [""; 0]);
        assert_eq!(found(1, "1", healthy()), ["replication-factor-one"]);
        assert_eq!(found(1, "1", alone()), [""; 0], "there is no other disk");
        assert_eq!(found(2, "1", healthy()), ["replication-factor-two", "min-insync-one"]);
        let mut nobody_reads = healthy();
        nobody_reads.groups.clear();
        assert_eq!(found(2, "1", nobody_reads), ["min-insync-one"]);
    }

    #[test]
    fn one_broker_has_to_be_missed_and_two_have_to_know() {
        assert_eq!(found(3, "3", healthy()), ["min-insync-all"]);
        assert_eq!(found(2, "2", healthy()), ["min-insync-all", "replication-factor-two"]);
        assert_eq!(found(3, "1", healthy()), ["min-insync-one"]);
        let mut two = healthy();
        two.brokers.remove(&3);
        assert_eq!(found(2, "1", two), [""; 0], "with two brokers it is that or a standstill");
    }
}
