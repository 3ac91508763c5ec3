//! Do readers get on?

use super::{Finding, Urgency, command, counted, some};
use crate::facts::{COMMITS_WITHIN_MS, Facts, GroupFacts, OffsetFacts};
use crate::text;

/// A reader that goes on has nothing that old left to read.
const STALLED_AFTER_MS: i64 = 60_000;
/// What members do while they share partitions out says nothing.
const SETTLED: &str = "Stable";

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let of_group = |(name, group): (&String, &GroupFacts)| {
        let mut found = vec![
            ahead(facts, name, group),
            not_ready(name, group),
            failing_dead_letters(facts, name),
        ];
        if group.state == SETTLED {
            found.push(without_commits(facts, name, group));
            found.push(stalled(facts, name, group));
            found.push(too_many_members(name, group));
        } else if group.state == "Reconciling" {
            // Members keep consuming during an incremental rebalance.
            found.push(stalled(facts, name, group));
        }
        found.into_iter().flatten().collect::<Vec<_>>()
    };
    facts.groups.iter().flat_map(of_group).collect()
}

/// Nobody reads behind the end: what was there is lost, as after a restore from a bucket.
fn ahead(facts: &Facts, name: &str, group: &GroupFacts) -> Option<Finding> {
    let ahead_by = |offset: &OffsetFacts| {
        let end = facts.partition(&offset.topic, offset.partition)?.end?;
        let lost = usize::try_from(offset.committed - end).ok().filter(|lost| *lost > 0)?;
        Some((lost, format!("{}-{}", offset.topic, offset.partition)))
    };
    let (lost, names): (Vec<usize>, Vec<String>) =
        group.offsets.iter().filter_map(ahead_by).unzip();
    if names.is_empty() {
        return None;
    }
    Some(Finding::new(
        Urgency::Now,
        "group-ahead",
        format!(
            "group {name} is {} past the end of the log; those were lost, and it may skip as many \
             new ones: {}",
            counted(lost.iter().sum(), "record"),
            some(&names)
        ),
        format!(
            "before producers resume, reset the group to a time shortly before the loss: {}",
            command("group reset", name, "--to @TIME")
        ),
    ))
}

fn failing_dead_letters(facts: &Facts, name: &str) -> Option<Finding> {
    facts.brokers.values().any(|it| it.failing_dead_letters.contains(name)).then(|| {
        Finding::new(
            Urgency::Now,
            "dead-letters-failing",
            format!("share group {name} cannot write its dead letters"),
            format!(
                "see the cause in the broker's log, and the dead-letter topic in {}",
                command("group describe", name, "")
            ),
        )
    })
}

fn not_ready(name: &str, group: &GroupFacts) -> Option<Finding> {
    (group.state == "NotReady").then(|| {
        Finding::new(
            Urgency::Now,
            "group-not-ready",
            format!("streams group {name} has no tasks: its topics are missing or mismatched"),
            "check the application's log, which names the topics; create missing source topics, \
             give joined topics equal partition counts, and allow it to create internal topics",
        )
    })
}

fn without_commits(facts: &Facts, name: &str, group: &GroupFacts) -> Option<Finding> {
    let has_records = |(topic, index): &(String, i32)| {
        let found = facts.partition(topic, *index);
        found.is_some_and(|found| found.end.unwrap_or(0) > found.start.unwrap_or(0))
    };
    let reads = group.members.iter().flat_map(|member| &member.partitions).any(has_records);
    let had_time = group.had_members && facts.watched_ms >= COMMITS_WITHIN_MS;
    if group.kind == "share" || !(had_time && reads && group.offsets.is_empty()) {
        return None;
    }
    Some(Finding::new(
        Urgency::Soon,
        "group-without-commits",
        format!(
            "group {name} is consuming but has no committed offsets, so it will repeat or skip \
             records after a restart"
        ),
        "set `enable.auto.commit=true` in its consumers, or commit after processing",
    ))
}

fn stalled(facts: &Facts, name: &str, group: &GroupFacts) -> Option<Finding> {
    let reader = |offset: &OffsetFacts| {
        let here = (offset.topic.clone(), offset.partition);
        group.members.iter().find(|member| member.partitions.contains(&here))
    };
    // What is nobody's is left over from a topic that it reads no more. Of a protocol that we do not know, all is.
    let is_known = group.members.iter().any(|member| !member.partitions.is_empty());
    let is_read = |offset: &&OffsetFacts| !is_known || reader(offset).is_some();
    let stands = |offset: &&OffsetFacts| {
        let came = facts.partition(&offset.topic, offset.partition).and_then(|found| found.came);
        let is_old = offset.behind_ms.is_some_and(|behind| behind >= STALLED_AFTER_MS);
        offset.moved == Some(0) && came > Some(0) && is_old && facts.lag(offset) > 0
    };
    let standing: Vec<&OffsetFacts> = group.offsets.iter().filter(stands).filter(is_read).collect();
    let behind = standing.iter().filter_map(|offset| offset.behind_ms).max()?;
    let names: Vec<String> =
        standing.iter().map(|it| format!("{}-{}", it.topic, it.partition)).collect();
    let first @ OffsetFacts { topic, partition, committed, .. } = *standing.first()?;
    let reader = reader(first).map_or("its consumers".to_owned(), |it| {
        format!("{} at {}", crate::shell::quote(&it.client_id), it.host.trim_start_matches('/'))
    });
    Some(Finding::new(
        Urgency::Now,
        "group-stalled",
        format!(
            "group {name} is stalled in {} while new records arrive, {} behind: {}",
            counted(names.len(), "partition"),
            text::age(behind),
            some(&names)
        ),
        format!(
            "check the log of {reader} and restart it; if it is stuck on a record, print that record with {}",
            command("consume", topic, &format!("-p {partition} --from {committed} -c 1"))
        ),
    ))
}

fn too_many_members(name: &str, group: &GroupFacts) -> Option<Finding> {
    let idle = group.members.iter().filter(|member| member.partitions.is_empty()).count();
    let members = group.members.len();
    let busy = members - idle;
    let partitions: usize = group.members.iter().map(|member| member.partitions.len()).sum();
    // One that stands by is no waste. Of a protocol that we do not know, all seem to be idle.
    if busy == 0 || idle <= busy {
        return None;
    }
    Some(Finding::new(
        Urgency::Sometime,
        "group-idle-members",
        format!(
            "group {name} has {members} members for {}: {idle} of them are idle",
            counted(partitions, "partition")
        ),
        format!(
            "reduce the group to {partitions} members, or add partitions: `klamm topic \
             add-partitions TOPIC --to {members}`"
        ),
    ))
}

#[cfg(test)]
mod tests {
    use super::super::healthy::healthy;
    use super::*;
    use crate::facts::MemberFacts;

    fn found(spoil: impl Fn(&mut GroupFacts)) -> Vec<Finding> {
        let mut facts = healthy();
        spoil(facts.groups.get_mut("shop").unwrap());
        find(&facts)
    }

    fn names(spoil: impl Fn(&mut GroupFacts)) -> Vec<&'static str> {
        found(spoil).into_iter().map(|it| it.name).collect()
    }

    #[test]
    fn who_never_commits_is_told_once_there_was_time_to() {
        assert_eq!(names(|group| group.offsets.clear()), ["group-without-commits"]);
        let new = |group: &mut GroupFacts| {
            group.offsets.clear();
            group.had_members = false;
        };
        assert_eq!(names(new), [""; 0]);
        let shares_out = |group: &mut GroupFacts| {
            group.offsets.clear();
            group.state = "PreparingRebalance".to_owned();
        };
        assert_eq!(names(shares_out), [""; 0]);
    }

    #[test]
    fn who_has_read_what_is_lost_is_told_though_it_has_no_members() {
        let told = found(|group| {
            group.state = "Empty".to_owned();
            group.offsets[4].committed = 1_002;
            group.offsets[5].committed = 1_000;
        });
        assert_eq!(told.len(), 1, "{told:#?}");
        assert!(told[0].problem.contains("is 2 records past the end"), "{told:#?}");
        assert!(told[0].problem.ends_with(": orders-4"), "{told:#?}");
        assert!(told[0].remedy.contains("`klamm group reset shop --to @TIME`"), "{told:#?}");
    }

    #[test]
    fn who_stands_still_while_records_come_is_told_with_its_reader() {
        let stands = |behind_ms| {
            move |group: &mut GroupFacts| {
                let offset = &mut group.offsets[4];
                (offset.moved, offset.behind_ms) = (Some(0), Some(behind_ms));
            }
        };
        let told = found(stands(600_000));
        assert_eq!(told.len(), 1, "{told:#?}");
        assert!(told[0].problem.contains("is stalled in 1 partition"), "{told:#?}");
        assert!(told[0].problem.contains("10 minutes behind: orders-4"), "{told:#?}");
        assert!(told[0].remedy.contains("shop at 10.0.1.1"), "{told:#?}");
        assert!(told[0].remedy.contains("consume orders -p 4 --from 998 -c 1"), "{told:#?}");
        assert_eq!(names(stands(5_000)), [""; 0], "it commits now and then");
        let left_over = |group: &mut GroupFacts| {
            stands(600_000)(group);
            group.members.iter_mut().for_each(|it| it.partitions.retain(|(_, index)| *index != 4));
        };
        assert_eq!(names(left_over), [""; 0], "nobody is to read it");
    }

    #[test]
    fn one_may_stand_by_and_a_crowd_may_not() {
        let with = |idle: usize| {
            move |group: &mut GroupFacts| {
                group.members.extend((0..idle).map(|_| MemberFacts::default()));
            }
        };
        assert_eq!(names(with(2)), [""; 0]);
        let told = found(with(10));
        assert!(told[0].problem.contains("12 members for 6 partitions: 10 of them"), "{told:#?}");
    }

    #[test]
    fn findings_depend_on_the_group_type() {
        assert_eq!(names(|group| group.state = "NotReady".to_owned()), ["group-not-ready"]);
        let new_queue = |group: &mut GroupFacts| {
            group.kind = "share".to_owned();
            group.offsets.clear();
        };
        assert_eq!(names(new_queue), [""; 0]);
    }
}
