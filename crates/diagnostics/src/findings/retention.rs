//! Checks for records that retention deletes before a group has consumed them.

use super::{Finding, Urgency, abbreviate, pluralize, suggested_command};
use crate::facts::{Facts, GroupFacts, OffsetFacts, TopicFacts};
use crate::text;

/// A group is about to lose records once its time lag reaches this percentage of the retention
/// time.
const WARNING_PERCENT: i64 = 80;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let check_group = |(name, group): (&String, &GroupFacts)| {
        deleted_unread(facts, name, group).or_else(|| nearly_deleted_unread(facts, name, group))
    };
    facts.groups.iter().filter_map(check_group).collect()
}

fn deleted_unread(facts: &Facts, name: &str, group: &GroupFacts) -> Option<Finding> {
    let mut count = 0;
    let mut names = Vec::new();
    let mut first_topic = None;
    for offset in &group.offsets {
        let partition = facts.partition(&offset.topic, offset.partition);
        let start = partition.and_then(|partition| partition.start).unwrap_or(0);
        if start > offset.committed {
            count += start - offset.committed;
            names.push(format!("{}-{}", offset.topic, offset.partition));
            first_topic = first_topic.or(Some(&offset.topic));
        }
    }
    let retention = suggested_command("topic alter", first_topic?, "-c retention.ms=MILLISECONDS");
    let alternative = match name.starts_with(wire::queue::REDRIVE_PREFIX) {
        true => "redrive dead letters sooner".to_owned(),
        false => format!(
            "delete the group if it is unused: {}",
            suggested_command("group delete", name, "")
        ),
    };
    Some(Finding::new(
        urgency(group),
        "deleted-unread",
        format!(
            "group {name} missed {}, deleted before being consumed, in {}",
            pluralize(usize::try_from(count).unwrap_or(usize::MAX), "record"),
            abbreviate(&names)
        ),
        format!("increase retention with {retention}, or {alternative}"),
    ))
}

fn nearly_deleted_unread(facts: &Facts, name: &str, group: &GroupFacts) -> Option<Finding> {
    let at_risk = group.offsets.iter().filter_map(|offset| {
        let remaining = remaining_ms(facts.topics.get(&offset.topic)?, offset.time_lag_ms?)?;
        Some((remaining, offset))
    });
    let (remaining, OffsetFacts { topic, partition, .. }) =
        at_risk.min_by_key(|(remaining, _)| *remaining)?;
    Some(Finding::new(
        urgency(group),
        "nearly-deleted-unread",
        format!(
            "in {}, retention will delete records of {topic}-{partition} that group {name} has \
             not consumed",
            text::age(remaining)
        ),
        format!(
            "increase retention until the group has caught up: {}",
            suggested_command("topic alter", topic, "-c retention.ms=MILLISECONDS")
        ),
    ))
}

/// Unread records of a group without members are not urgent.
fn urgency(group: &GroupFacts) -> Urgency {
    if group.members.is_empty() { Urgency::Sometime } else { Urgency::Now }
}

/// Returns the time until retention deletes a record of this age, if that is close enough to
/// report.
fn remaining_ms(topic: &TopicFacts, age_ms: i64) -> Option<i64> {
    let retention_ms = topic.numeric_config("retention.ms").filter(|ms| *ms > 0)?;
    let deletes = topic.config.get("cleanup.policy").is_none_or(|it| it.contains("delete"));
    let is_at_risk = age_ms.saturating_mul(100) >= retention_ms.saturating_mul(WARNING_PERCENT);
    (deletes && is_at_risk).then(|| (retention_ms - age_ms).max(0))
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::healthy;
    use super::*;

    #[test]
    fn records_deleted_unread_are_counted() {
        let mut facts = healthy();
        for partition in facts.topics.get_mut("orders").unwrap().partitions.values_mut() {
            partition.start = Some(999);
        }
        let findings = find(&facts);
        assert_eq!((findings.len(), findings[0].urgency), (1, Urgency::Now));
        assert!(findings[0].problem.starts_with("group shop missed 6 records"), "{findings:#?}");
        facts.groups.get_mut("shop").unwrap().members.clear();
        assert_eq!(find(&facts)[0].urgency, Urgency::Sometime);
    }

    #[test]
    fn records_about_to_be_deleted_unread_are_reported() {
        let findings = |retention_ms: &str, policy: &str| {
            let mut facts = healthy();
            let config = &mut facts.topics.get_mut("orders").unwrap().config;
            config.insert("retention.ms".to_owned(), retention_ms.to_owned());
            config.insert("cleanup.policy".to_owned(), policy.to_owned());
            facts.groups.get_mut("shop").unwrap().offsets[2].time_lag_ms = Some(3_000_000);
            find(&facts).into_iter().map(|it| it.problem).collect::<Vec<_>>()
        };
        assert_eq!(
            findings("3600000", "delete"),
            [
                "in 10 minutes, retention will delete records of orders-2 that group shop has not consumed"
            ]
        );
        assert_eq!(findings("36000000", "delete"), [""; 0]);
        assert_eq!(findings("-1", "delete"), [""; 0]);
        assert_eq!(findings("3600000", "compact"), [""; 0]);
    }
}
