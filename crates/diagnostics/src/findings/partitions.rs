//! Is there more than anybody needs? Each partition costs its brokers some memory, and a restart some time.

use super::{Finding, Urgency, some};
use crate::facts::{Facts, TopicFacts};

/// Fewer partitions are no matter.
const MANY: usize = 100;
/// Records in a second and partition from which on a topic has some load.
const IDLE_RATE: f64 = 0.01;
/// With so many records in each partition, somebody had a use for them.
const RECORDS: i64 = 1_000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let too_many = facts.topics.iter().filter(|(_, topic)| has_too_many(facts, topic));
    let named: Vec<String> = too_many
        .map(|(name, topic)| format!("{name} ({} partitions)", topic.partitions.len()))
        .collect();
    if named.is_empty() {
        return Vec::new();
    }
    vec![Finding::new(
        Urgency::Sometime,
        "many-partitions",
        format!("topics have far more partitions than their load needs: {}", some(&named)),
        "partitions cannot be removed: create a topic with fewer (`klamm topic create NEW -p \
         12`), copy the records, and delete the old topic",
    )]
}

fn has_too_many(facts: &Facts, topic: &TopicFacts) -> bool {
    let partitions = || topic.partitions.values();
    let count = topic.partitions.len();
    // Of records that nobody has counted, nothing can be said.
    let Some(came) = partitions().map(|it| it.came).sum::<Option<i64>>() else { return false };
    let records: i64 = partitions().filter_map(|it| Some(it.end? - it.start?)).sum();
    let rate = facts.per_second(Some(came)).unwrap_or(f64::INFINITY);
    let many = i64::try_from(count).unwrap_or(i64::MAX);
    !topic.is_internal
        && count >= MANY
        && rate < count as f64 * IDLE_RATE
        && records < many.saturating_mul(RECORDS)
}

#[cfg(test)]
mod tests {
    use super::super::healthy::{healthy, topic};
    use super::*;

    #[test]
    fn many_partitions_without_load_are_too_many() {
        let found = |partitions: i32, came: i64, records: i64| {
            let mut wide = topic(3, partitions);
            for found in wide.partitions.values_mut() {
                (found.came, found.end) = (Some(came), Some(records));
            }
            let mut facts = healthy();
            facts.topics.insert("wide".to_owned(), wide);
            find(&facts).into_iter().map(|it| it.problem).collect::<Vec<_>>()
        };
        let told = found(500, 0, 3);
        assert!(told[0].ends_with("wide (500 partitions)"), "{told:?}");
        assert_eq!(found(12, 0, 3), [""; 0]);
        assert_eq!(found(500, 10, 3), [""; 0], "it has some load");
        assert_eq!(found(500, 0, 50_000), [""; 0], "it had some load");
    }
}
