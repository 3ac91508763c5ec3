//! What has changed between two looks at a cluster.

use std::collections::BTreeMap;

use super::Facts;

impl Facts {
    /// Notes what has come, and who has read, since `before`.
    pub fn compare(&mut self, before: &Self) {
        let watched = self.taken.saturating_sub(before.taken).as_millis();
        self.watched_ms = i64::try_from(watched).unwrap_or(i64::MAX);
        for (name, topic) in &mut self.topics {
            for (index, found) in &mut topic.partitions {
                let then = before.partition(name, *index).and_then(|it| it.end);
                // A topic that was made anew begins at 0.
                found.came = found.end.zip(then).map(|(now, then)| (now - then).max(0));
            }
        }
        for (name, group) in &mut self.groups {
            let Some(then) = before.groups.get(name) else { continue };
            group.had_members = !then.members.is_empty();
            let committed = then.offsets.iter();
            let committed: BTreeMap<(&str, i32), i64> =
                committed.map(|it| ((it.topic.as_str(), it.partition), it.committed)).collect();
            for offset in &mut group.offsets {
                let then = committed.get(&(offset.topic.as_str(), offset.partition));
                offset.moved = then.map(|then| offset.committed - then);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::facts::{Facts, GroupFacts, MemberFacts, OffsetFacts, PartitionFacts, TopicFacts};

    fn look(seconds: u64, end: i64, committed: Option<i64>) -> Facts {
        let found = PartitionFacts { end: Some(end), ..Default::default() };
        let topic = TopicFacts { partitions: [(0, found)].into(), ..Default::default() };
        let offset = |committed| OffsetFacts { topic: "t".into(), committed, ..Default::default() };
        let group = GroupFacts {
            members: vec![MemberFacts::default()],
            offsets: committed.map(offset).into_iter().collect(),
            ..Default::default()
        };
        Facts {
            taken: Duration::from_secs(seconds),
            topics: [("t".into(), topic)].into(),
            groups: [("g".into(), group)].into(),
            ..Default::default()
        }
    }

    #[test]
    fn growth_is_the_difference_of_two_looks() {
        let mut now = look(12, 150, Some(120));
        now.compare(&look(2, 100, Some(100)));
        let came = now.partition("t", 0).unwrap().came;
        assert_eq!((now.watched_ms, came, now.per_second(came)), (10_000, Some(50), Some(5.0)));
        assert_eq!(now.groups["g"].offsets[0].moved, Some(20));
        assert!(now.groups["g"].had_members);
        assert_eq!(now.lag(&now.groups["g"].offsets[0]), 30);
    }

    #[test]
    fn what_was_not_there_before_has_not_grown() {
        let mut now = look(2, 5, Some(5));
        now.compare(&look(1, 100, None));
        assert_eq!(now.partition("t", 0).unwrap().came, Some(0), "the topic was made anew");
        assert_eq!(now.groups["g"].offsets[0].moved, None);
        now.compare(&Facts::default());
        assert_eq!(now.partition("t", 0).unwrap().came, None);
        assert_eq!(look(1, 1, None).per_second(Some(1)), None, "after a single look");
    }
}
