//! Assigns partitions to group members like Kafka's range assignor.

use std::collections::BTreeMap;

use crate::TopicPartition;

/// Splits each topic's partitions into contiguous ranges of equal length, and assigns them to its
/// subscribers in member ID order. If the split is uneven, the first members get one more
/// partition.
///
/// `members` maps member IDs to their subscribed topics, and `partitions` has the partitions of
/// each existing topic.
pub fn range(
    members: &BTreeMap<String, Vec<String>>,
    partitions: &BTreeMap<String, Vec<i32>>,
) -> BTreeMap<String, Vec<TopicPartition>> {
    let mut assigned: BTreeMap<String, Vec<TopicPartition>> =
        members.keys().map(|member| (member.clone(), Vec::new())).collect();
    for (topic, indexes) in partitions {
        let subscribers: Vec<&String> =
            members.iter().filter(|(_, topics)| topics.contains(topic)).map(|(m, _)| m).collect();
        if subscribers.is_empty() {
            continue;
        }
        let (per_member, extra) =
            (indexes.len() / subscribers.len(), indexes.len() % subscribers.len());
        let mut rest = indexes.iter();
        for (position, member) in subscribers.into_iter().enumerate() {
            let share = rest.by_ref().take(per_member + usize::from(position < extra));
            let share = share.map(|index| TopicPartition::new(topic, *index));
            assigned.entry(member.clone()).or_default().extend(share);
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assign(members: &[(&str, &[&str])], topics: &[(&str, i32)]) -> Vec<String> {
        let members = members
            .iter()
            .map(|(m, t)| ((*m).to_owned(), t.iter().map(|t| (*t).to_owned()).collect()))
            .collect();
        let topics = topics.iter().map(|(t, n)| ((*t).to_owned(), (0..*n).collect())).collect();
        let show = |(member, partitions): (String, Vec<TopicPartition>)| {
            let all: Vec<_> = partitions.iter().map(ToString::to_string).collect();
            format!("{member}: {}", all.join(" "))
        };
        range(&members, &topics).into_iter().map(show).collect()
    }

    #[test]
    fn partitions_are_assigned_in_disjoint_contiguous_ranges() {
        assert_eq!(
            assign(&[("a", &["t"]), ("b", &["t"]), ("c", &["t"])], &[("t", 7)]),
            ["a: t-0 t-1 t-2", "b: t-3 t-4", "c: t-5 t-6"]
        );
    }

    #[test]
    fn member_gets_only_subscribed_topics() {
        assert_eq!(
            assign(&[("a", &["t", "u"]), ("b", &["u"])], &[("t", 2), ("u", 1), ("v", 1)]),
            ["a: t-0 t-1 u-0", "b: "]
        );
    }

    #[test]
    fn member_without_partitions_gets_an_empty_assignment() {
        assert_eq!(assign(&[("a", &["t"]), ("b", &["t"])], &[("t", 1)]), ["a: t-0", "b: "]);
    }
}
