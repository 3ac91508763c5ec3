//! Metrics of the groups that this broker coordinates. Each group is reported by exactly one
//! broker.

use broker_base::metrics::OTHERS;
use engine::group::GroupState;

use super::seconds;

const STATES: [GroupState; 7] = [
    GroupState::Empty,
    GroupState::PreparingRebalance,
    GroupState::CompletingRebalance,
    GroupState::Stable,
    GroupState::Assigning,
    GroupState::Reconciling,
    GroupState::NotReady,
];

metrics! {
    /// Groups by state.
    Gauge groups(state) = |scrape, out| {
        let Some(measured) = &scrape.groups else { return };
        for state in STATES {
            out.add(&[&state.to_string()], measured.by_state.get(&state).copied().unwrap_or(0));
        }
    };

    /// 1 for the current state of a group.
    Gauge group_state(group, state) = |scrape, out| {
        for group in scrape.groups.iter().flat_map(|measured| &measured.groups) {
            out.add(&[&group.group, &group.state.to_string()], 1u64);
        }
    };

    /// 1 for the type of a group: `classic`, `consumer`, `share` or `streams`.
    Gauge group_type(group, kind) = |scrape, out| {
        for group in scrape.groups.iter().flat_map(|measured| &measured.groups) {
            out.add(&[&group.group, group.kind.name()], 1u64);
        }
    };
    /// Members of a group.
    Gauge group_members(group) = |scrape, out| {
        let Some(measured) = &scrape.groups else { return };
        measured.groups.iter().for_each(|group| out.add(&[&group.group], group.members));
        if let Some(members) = measured.other_members {
            out.add(&[OTHERS], members);
        }
    };

    /// Memory used by the metadata and assignments of group members.
    Gauge group_member_memory_bytes() = |scrape, out| out.value(scrape.exporter.group_memory.used());

    /// Memory limit for group members. New members are rejected at the limit.
    Gauge group_member_memory_limit_bytes() = |scrape, out| {
        out.value(scrape.exporter.group_memory.total());
    };

    /// Estimated memory of groups and their committed offsets, without members and share groups.
    Gauge group_offset_memory_bytes() = |scrape, out| out.value(scrape.exporter.offset_memory.used());

    /// Memory limit for groups and offsets. New groups are rejected at three quarters of it, and
    /// new offsets at the limit.
    Gauge group_offset_memory_limit_bytes() = |scrape, out| {
        out.value(scrape.exporter.offset_memory.total());
    };

    /// Unix time of a group's last offset commit.
    Gauge group_commit_timestamp_seconds(group) = |scrape, out| {
        for group in scrape.groups.iter().flat_map(|measured| &measured.groups) {
            if let Some(at) = group.committed_at_ms {
                out.add(&[&group.group], seconds(at));
            }
        }
    };

    /// Consumer lag of a group, summed over a topic's partitions: the `LAG` of
    /// `kafka-consumer-groups`. Excludes partitions without a committed offset, and those in which
    /// only transaction markers remain.
    Gauge group_lag_records(group, topic) = |scrape, out| {
        let Some(measured) = &scrape.groups else { return };
        for (group, topic, lag) in &measured.lags {
            out.add(&[group, topic], lag.records);
        }
        if let Some(lag) = measured.other_lags {
            out.add(&[OTHERS, OTHERS], lag.records);
        }
    };

    /// Records deleted before a group consumed them: log start offset minus committed offset,
    /// summed over a topic's partitions. Returns to 0 when the group commits past the gap.
    Gauge group_missed_records(group, topic) = |scrape, out| {
        let Some(measured) = &scrape.groups else { return };
        for (group, topic, lag) in &measured.lags {
            out.add(&[group, topic], lag.missed_records);
        }
        if let Some(lag) = measured.other_lags {
            out.add(&[OTHERS, OTHERS], lag.missed_records);
        }
    };

    /// Age of the oldest record of a topic that a group has not consumed; 0 if there is none.
    /// Measured just before each scrape if scrapes are regular, otherwise up to 20 seconds earlier.
    Gauge group_lag_seconds(group, topic) = |scrape, out| {
        let Some(measured) = &scrape.groups else { return };
        for (group, topic, lag) in &measured.lags {
            out.add(&[group, topic], seconds(measured.age_ms(*lag)));
        }
        if let Some(lag) = measured.other_lags {
            out.add(&[OTHERS, OTHERS], seconds(measured.age_ms(lag)));
        }
    };

    /// Group and topic pairs whose lag is unknown because a partition has no leader or its leader
    /// is not responding.
    Gauge group_lags_unknown() = |scrape, out| {
        if let Some(measured) = &scrape.groups {
            out.value(measured.unknown);
        }
    };
}
