//! Is anything deleted before it is read?

use super::{Finding, Urgency, command, counted, some};
use crate::facts::{Facts, GroupFacts, OffsetFacts, TopicFacts};
use crate::text;

/// From so many of a hundred on of the time that records are kept, a group is about to lose them.
const PERCENT_LATE: i64 = 80;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let of_group = |(name, group): (&String, &GroupFacts)| {
        lost(facts, name, group).or_else(|| nearly_lost(facts, name, group))
    };
    facts.groups.iter().filter_map(of_group).collect()
}

fn lost(facts: &Facts, name: &str, group: &GroupFacts) -> Option<Finding> {
    let mut count = 0;
    let mut names = Vec::new();
    let mut of_topic = None;
    for offset in &group.offsets {
        let found = facts.partition(&offset.topic, offset.partition);
        let start = found.and_then(|found| found.start).unwrap_or(0);
        if start > offset.committed {
            count += start - offset.committed;
            names.push(format!("{}-{}", offset.topic, offset.partition));
            of_topic = of_topic.or(Some(&offset.topic));
        }
    }
    let topic = of_topic?;
    Some(Finding::new(
        urgency(group),
        "deleted-unread",
        format!(
            "group {name} missed {}, deleted before being consumed, in {}",
            counted(usize::try_from(count).unwrap_or(usize::MAX), "record"),
            some(&names)
        ),
        format!(
            "increase retention with {}, or delete the group if it is unused: {}",
            command("topic alter", topic, "-c retention.ms=MILLISECONDS"),
            command("group delete", name, "")
        ),
    ))
}

fn nearly_lost(facts: &Facts, name: &str, group: &GroupFacts) -> Option<Finding> {
    let late = group.offsets.iter().filter_map(|offset| {
        let left = left_ms(facts.topics.get(&offset.topic)?, offset.behind_ms?)?;
        Some((left, offset))
    });
    let (left, OffsetFacts { topic, partition, .. }) = late.min_by_key(|(left, _)| *left)?;
    Some(Finding::new(
        urgency(group),
        "nearly-deleted-unread",
        format!(
            "in {}, retention will delete records of {topic}-{partition} that group {name} has \
             not consumed",
            text::age(left)
        ),
        format!(
            "increase retention until the group has caught up: {}",
            command("topic alter", topic, "-c retention.ms=MILLISECONDS")
        ),
    ))
}

/// Nobody waits for what a group without members has not read.
fn urgency(group: &GroupFacts) -> Urgency {
    if group.members.is_empty() { Urgency::Sometime } else { Urgency::Now }
}

/// How long a record is still kept that is so old, if that is not long.
fn left_ms(topic: &TopicFacts, age_ms: i64) -> Option<i64> {
    let kept_ms = topic.number("retention.ms").filter(|ms| *ms > 0)?;
    let deletes = topic.config.get("cleanup.policy").is_none_or(|it| it.contains("delete"));
    let is_late = age_ms.saturating_mul(100) >= kept_ms.saturating_mul(PERCENT_LATE);
    (deletes && is_late).then(|| (kept_ms - age_ms).max(0))
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;

    #[test]
    fn what_was_deleted_unread_is_counted() {
        let mut facts = healthy();
        for found in facts.topics.get_mut("orders").unwrap().partitions.values_mut() {
            found.start = Some(999);
        }
        let told = find(&facts);
        assert_eq!((told.len(), told[0].urgency), (1, Urgency::Now));
        assert!(told[0].problem.starts_with("group shop missed 6 records"), "{told:#?}");
        facts.groups.get_mut("shop").unwrap().members.clear();
        assert_eq!(find(&facts)[0].urgency, Urgency::Sometime);
    }

    #[test]
    fn what_is_about_to_be_deleted_unread_is_told_in_time() {
        let told = |retention_ms: &str, policy: &str| {
            let mut facts = healthy();
            let config = &mut facts.topics.get_mut("orders").unwrap().config;
            config.insert("retention.ms".to_owned(), retention_ms.to_owned());
            config.insert("cleanup.policy".to_owned(), policy.to_owned());
            facts.groups.get_mut("shop").unwrap().offsets[2].behind_ms = Some(3_000_000);
            find(&facts).into_iter().map(|it| it.problem).collect::<Vec<_>>()
        };
        assert_eq!(
            told("3600000", "delete"),
            [
                "in 10 minutes, retention will delete records of orders-2 that group shop has not consumed"
            ]
        );
        assert_eq!(told("36000000", "delete"), [""; 0]);
        assert_eq!(told("-1", "delete"), [""; 0]);
        assert_eq!(told("3600000", "compact"), [""; 0]);
    }
}
