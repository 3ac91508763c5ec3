//! Checks for topics with far more partitions than they need. Each partition costs broker memory
//! and restart time.

use super::{Finding, Urgency, abbreviate};
use crate::facts::{Facts, TopicFacts};

/// Topics with fewer partitions are not reported.
const MIN_PARTITIONS: usize = 100;
/// The rate, in records per second and partition, below which a topic is idle.
const IDLE_RATE: f64 = 0.01;
/// A topic that holds this many records per partition counts as used.
const USED_PARTITION_RECORDS: i64 = 1_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let too_many = facts.topics.iter().filter(|(_, topic)| has_too_many(facts, topic));
    let names: Vec<String> = too_many
        .map(|(name, topic)| format!("{name} ({} partitions)", topic.partitions.len()))
        .collect();
    if names.is_empty() {
        return Vec::new();
    }
    vec![Finding::new(
        Urgency::Sometime,
        "many-partitions",
        format!("topics have far more partitions than their load needs: {}", abbreviate(&names)),
        "partitions cannot be removed: create a topic with fewer (`klamm topic create NEW -p \
         12`), copy the records, and delete the old topic",
    )]
}

fn has_too_many(facts: &Facts, topic: &TopicFacts) -> bool {
    let partitions = || topic.partitions.values();
    let count = topic.partitions.len();
    // Without a throughput sample, the topic cannot be assessed.
    let Some(produced) = partitions().map(|it| it.produced).sum::<Option<i64>>() else {
        return false;
    };
    let records: i64 = partitions().filter_map(|it| Some(it.end? - it.start?)).sum();
    let rate = facts.per_second(Some(produced)).unwrap_or(f64::INFINITY);
    let partition_count = i64::try_from(count).unwrap_or(i64::MAX);
    !topic.is_internal
        && count >= MIN_PARTITIONS
        && rate < count as f64 * IDLE_RATE
        && records < partition_count.saturating_mul(USED_PARTITION_RECORDS)
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{healthy, topic};
    use super::*;

    #[test]
    fn idle_topic_with_many_partitions_is_reported() {
        let problems = |partitions: i32, produced: i64, records: i64| {
            let mut wide = topic(3, partitions);
            for problems in wide.partitions.values_mut() {
                (problems.produced, problems.end) = (Some(produced), Some(records));
            }
            let mut facts = healthy();
            facts.topics.insert("wide".to_owned(), wide);
            find(&facts).into_iter().map(|it| it.problem).collect::<Vec<_>>()
        };
        let reported = problems(500, 0, 3);
        assert!(reported[0].ends_with("wide (500 partitions)"), "{reported:?}");
        assert_eq!(problems(12, 0, 3), [""; 0]);
        assert_eq!(problems(500, 10, 3), [""; 0], "the topic is under load");
        assert_eq!(problems(500, 0, 50_000), [""; 0], "the topic holds many records");
    }
}
