//! Groups that this broker coordinates: each group has one coordinator.

use engine::group::GroupState;

use super::seconds;
use crate::metrics::topics::OTHERS;

const STATES: [GroupState; 4] = [
    GroupState::Empty,
    GroupState::PreparingRebalance,
    GroupState::CompletingRebalance,
    GroupState::Stable,
];

metrics! {
    /// Groups by state.
    Gauge groups(state) = |seen, to| {
        let Some(found) = &seen.groups else { return };
        for state in STATES {
            to.of(&[&state.to_string()], found.by_state.get(&state).copied().unwrap_or(0));
        }
    };

    /// 1 for the state that a group is in.
    Gauge group_state(group, state) = |seen, to| {
        for group in seen.groups.iter().flat_map(|found| &found.groups) {
            to.of(&[&group.group, &group.state.to_string()], 1u64);
        }
    };

    /// Members of a group.
    Gauge group_members(group) = |seen, to| {
        let Some(found) = &seen.groups else { return };
        found.groups.iter().for_each(|group| to.of(&[&group.group], group.members));
        if let Some(members) = found.other_members {
            to.of(&[OTHERS], members);
        }
    };

    /// Memory that members of groups hold with what they have brought and were given.
    Gauge group_member_memory_bytes() = |seen, to| to.value(seen.shared.group_members.used());

    /// Memory that members of groups may hold; then nobody else can join.
    Gauge group_member_memory_limit_bytes() = |seen, to| {
        to.value(seen.shared.group_members.total());
    };

    /// When a group last committed an offset, in seconds since 1970.
    Gauge group_commit_timestamp_seconds(group) = |seen, to| {
        for group in seen.groups.iter().flat_map(|found| &found.groups) {
            if let Some(at) = group.committed_at_ms {
                to.of(&[&group.group], seconds(at));
            }
        }
    };

    /// Offsets between what a group has committed and the ends of a topic's partitions, added up: the `LAG` of
    /// `kafka-consumer-groups`. Partitions without a commit do not count.
    Gauge group_lag_records(group, topic) = |seen, to| {
        let Some(found) = &seen.groups else { return };
        for (group, topic, lag) in &found.lags {
            to.of(&[group, topic], lag.records);
        }
        if let Some(lag) = found.other_lags {
            to.of(&[OTHERS, OTHERS], lag.records);
        }
    };

    /// Records of a topic that were deleted before a group had read them: offsets between what it has committed and where
    /// the topic's partitions begin, added up. 0 again once it has committed what it read next.
    Gauge group_missed_records(group, topic) = |seen, to| {
        let Some(found) = &seen.groups else { return };
        for (group, topic, lag) in &found.lags {
            to.of(&[group, topic], lag.missed);
        }
        if let Some(lag) = found.other_lags {
            to.of(&[OTHERS, OTHERS], lag.missed);
        }
    };

    /// Age of the oldest record of a topic that a group had yet to read when leaders were asked; 0 if there was none.
    /// That is just before each scrape if these come at even intervals, and else up to twenty seconds before.
    Gauge group_lag_seconds(group, topic) = |seen, to| {
        let Some(found) = &seen.groups else { return };
        for (group, topic, lag) in &found.lags {
            to.of(&[group, topic], seconds(found.age_ms(*lag)));
        }
        if let Some(lag) = found.other_lags {
            to.of(&[OTHERS, OTHERS], seconds(found.age_ms(lag)));
        }
    };

    /// Groups and topics whose lag is not known: a partition has no leader, or one that does not answer.
    Gauge group_lags_unknown() = |seen, to| {
        if let Some(found) = &seen.groups {
            to.value(found.unknown);
        }
    };
}
