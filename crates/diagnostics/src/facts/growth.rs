//! Computes the changes between two samples of a cluster.

use std::collections::BTreeMap;

use super::Facts;

impl Facts {
    /// Records how many records were produced and consumed since the sample `before`.
    pub fn compare(&mut self, before: &Self) {
        let elapsed_ms = self.collected_tick.saturating_sub(before.collected_tick).as_millis();
        self.watched_ms = i64::try_from(elapsed_ms).unwrap_or(i64::MAX);
        for (name, topic) in &mut self.topics {
            for (index, partition) in &mut topic.partitions {
                let previous = before.partition(name, *index).and_then(|it| it.end);
                // A re-created topic starts at offset 0 again.
                partition.produced = partition
                    .end
                    .zip(previous)
                    .map(|(current, previous)| (current - previous).max(0));
            }
        }
        for (name, group) in &mut self.groups {
            let Some(previous) = before.groups.get(name) else { continue };
            group.had_members = !previous.members.is_empty();
            let committed = previous.offsets.iter();
            let committed: BTreeMap<(&str, i32), i64> =
                committed.map(|it| ((it.topic.as_str(), it.partition), it.committed)).collect();
            for offset in &mut group.offsets {
                let previous = committed.get(&(offset.topic.as_str(), offset.partition));
                offset.consumed = previous.map(|previous| offset.committed - previous);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::facts::{Facts, GroupFacts, MemberFacts, OffsetFacts, PartitionFacts, TopicFacts};

    fn sample(seconds: u64, end: i64, committed: Option<i64>) -> Facts {
        let partition = PartitionFacts { end: Some(end), ..Default::default() };
        let topic = TopicFacts { partitions: [(0, partition)].into(), ..Default::default() };
        let offset = |committed| OffsetFacts { topic: "t".into(), committed, ..Default::default() };
        let group = GroupFacts {
            members: vec![MemberFacts::default()],
            offsets: committed.map(offset).into_iter().collect(),
            ..Default::default()
        };
        Facts {
            collected_tick: Duration::from_secs(seconds),
            topics: [("t".into(), topic)].into(),
            groups: [("g".into(), group)].into(),
            ..Default::default()
        }
    }

    #[test]
    fn growth_is_the_difference_between_two_samples() {
        let mut facts = sample(12, 150, Some(120));
        facts.compare(&sample(2, 100, Some(100)));
        let produced = facts.partition("t", 0).unwrap().produced;
        assert_eq!(
            (facts.watched_ms, produced, facts.per_second(produced)),
            (10_000, Some(50), Some(5.0))
        );
        assert_eq!(facts.groups["g"].offsets[0].consumed, Some(20));
        assert!(facts.groups["g"].had_members);
        assert_eq!(facts.lag(&facts.groups["g"].offsets[0]), 30);
    }

    #[test]
    fn new_or_recreated_partitions_have_no_growth() {
        let mut facts = sample(2, 5, Some(5));
        facts.compare(&sample(1, 100, None));
        assert_eq!(facts.partition("t", 0).unwrap().produced, Some(0), "the topic was re-created");
        assert_eq!(facts.groups["g"].offsets[0].consumed, None);
        facts.compare(&Facts::default());
        assert_eq!(facts.partition("t", 0).unwrap().produced, None);
        assert_eq!(sample(1, 1, None).per_second(Some(1)), None, "a single sample has no rate");
    }
}
