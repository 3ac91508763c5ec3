//! The Topics and groups dashboard: consumer lag, and throughput and size by topic.

use super::panel::{Dashboard, ORANGE_IF_ANY, Panel, Row, rate};

const VARIABLES: &[(&str, &str)] = &[
    super::CLUSTER_VARIABLES[0],
    super::CLUSTER_VARIABLES[1],
    ("topic*", "label_values(klamm_topic_log_end_offset{of}, topic)"),
    ("group*", "label_values(klamm_group_members{of}, group)"),
];

/// Matches the topics selected in the `topic` variable.
const TOPIC_SELECTOR: &str = "{of,topic=~\"$topic\"}";

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "topics",
        title: "Klamm / Topics and groups",
        description: "Consumer group lag, and throughput and size by topic.",
        selector: super::CLUSTER_SELECTOR,
        variables: VARIABLES,
        rows: vec![lag(), groups(), queues(), topics(), sizes()],
    }
}

fn lag() -> Row {
    let panels = vec![
        Panel::stat(
            "Largest group lag",
            "s",
            "Age of the oldest record that a group has not consumed.",
            "max(klamm_group_lag_seconds{of})",
        )
        .with_width(4),
        Panel::stat(
            "Total lag",
            "short",
            "Records between committed offsets and end offsets, across all groups.",
            "sum(klamm_group_lag_records{of})",
        )
        .with_width(4),
        Panel::stat("Groups", "short", "Number of consumer groups.", "sum(klamm_groups{of})")
            .with_width(4),
        Panel::stat(
            "Groups without members",
            "short",
            "Groups in the Empty state.",
            "sum(klamm_groups{of,state=\"Empty\"})",
        )
        .with_width(4),
        Panel::stat(
            "Rebalancing",
            "short",
            "Groups that are rebalancing. If this persists, members keep joining and leaving, or a \
             streams group lacks its topics.",
            "sum(klamm_groups{of,state=~\".*Rebalance|Assigning|Reconciling|NotReady\"})",
        )
        .with_thresholds(ORANGE_IF_ANY)
        .with_width(4),
        Panel::stat(
            "Unknown lag",
            "short",
            "Group and topic pairs whose lag is unknown because a partition has no leader or its \
             leader is not responding.",
            "sum(klamm_group_lags_unknown{of})",
        )
        .with_thresholds(ORANGE_IF_ANY)
        .with_width(4),
    ];
    Row { title: "Consumer lag", panels }
}

fn groups() -> Row {
    let by_group_and_topic = |value: &str| {
        ["max by (group, topic) (", value, "{of,group=~\"$group\",topic=~\"$topic\"})"].concat()
    };
    let panels = vec![
        Panel::table(
            "Furthest behind",
            "s",
            "The 20 largest lags, by the age of the oldest unconsumed record.",
            "behind",
            &["topk(20, ", &by_group_and_topic("klamm_group_lag_seconds"), ")"].concat(),
        ),
        Panel::time_series(
            "Age of the oldest unread record",
            "s",
            "A line that rises by one second per second indicates a stalled group.",
            "{{group}} {{topic}}",
            by_group_and_topic("klamm_group_lag_seconds"),
        ),
        Panel::time_series(
            "Unread records",
            "short",
            "Records between a group's committed offsets and the topic's end offsets.",
            "{{group}} {{topic}}",
            by_group_and_topic("klamm_group_lag_records"),
        ),
        Panel::time_series(
            "Members",
            "short",
            "Members per group. Members beyond the partition count are idle, except in a queue.",
            "{{group}}",
            "max by (group) (klamm_group_members{of,group=~\"$group\"})",
        ),
        Panel::time_series(
            "Groups by type",
            "short",
            "Follows a migration from classic to consumer or streams groups.",
            "{{kind}}",
            "count by (kind) (max by (group, kind) (klamm_group_type{of,group=~\"$group\"}))",
        ),
        Panel::time_series(
            "Time since last commit",
            "s",
            "After a restart, a group reprocesses the records since its last commit.",
            "{{group}}",
            "time() - max by (group) (klamm_group_commit_timestamp_seconds{of,group=~\"$group\"})",
        ),
    ];
    Row { title: "Groups", panels }
}

fn topics() -> Row {
    let by_topic = |counter: &str| {
        let rate = rate(counter).replace("{of}", TOPIC_SELECTOR);
        ["sum by (topic) (", &rate, ")"].concat()
    };
    let panels = vec![
        Panel::time_series(
            "Records from producers",
            "cps",
            "Records produced per second.",
            "{{topic}}",
            by_topic("klamm_topic_received_records_total"),
        ),
        Panel::time_series(
            "Records to consumers",
            "cps",
            "Records consumed per second, across all groups.",
            "{{topic}}",
            by_topic("klamm_topic_sent_records_total"),
        ),
        Panel::time_series(
            "Bytes from producers",
            "Bps",
            "Bytes produced per second, after compression.",
            "{{topic}}",
            by_topic("klamm_topic_received_bytes_total"),
        ),
    ];
    Row { title: "Topics", panels }
}

fn queues() -> Row {
    let total = |counter| format!("sum({})", rate(counter));
    let by_group = |gauge| ["sum by (group) (", gauge, "{of,group=~\"$group\"})"].concat();
    let panels = vec![
        Panel::time_series(
            "Jobs",
            "short",
            "Unfinished jobs. Those that wait for a backoff, a delay or a pause are not due.",
            "{{group}} {{state}}",
            "sum by (group, state) (klamm_share_jobs{of,group=~\"$group\"})".to_owned(),
        ),
        Panel::time_series(
            "Finished jobs",
            "cps",
            "How jobs ended, across all queues.",
            "{{outcome}}",
            format!("sum by (outcome) ({})", rate("klamm_share_finished_jobs_total")),
        ),
        Panel::time_series(
            "Expired records",
            "cps",
            "Records that were removed from their topic before they were finished.",
            "expired",
            total("klamm_share_expired_records_total"),
        ),
        Panel::time_series(
            "Delivery outcomes",
            "cps",
            "Delivery attempts that ended, across all share groups.",
            "{{outcome}}",
            format!("sum by (outcome) ({})", rate("klamm_share_settled_records_total")),
        ),
        Panel::time_series(
            "Records in flight",
            "short",
            "Records that were delivered and are not complete.",
            "{{group}}",
            by_group("klamm_share_in_flight_records"),
        ),
        Panel::time_series(
            "Share sessions",
            "short",
            "A worker has one session with each broker that it fetches from.",
            "sessions",
            "sum(klamm_share_sessions{of})".to_owned(),
        ),
        Panel::time_series(
            "Dead letters",
            "cps",
            "Failed records written to dead-letter topics.",
            "written",
            total("klamm_share_dead_letter_records_total"),
        ),
        Panel::time_series(
            "Pending dead letters",
            "short",
            "Failed records that wait for the dead-letter topic.",
            "{{group}}",
            by_group("klamm_share_dead_letter_pending_records"),
        ),
        Panel::time_series(
            "Discarded records",
            "cps",
            "Failed records of groups that have no dead-letter topic.",
            "discarded",
            total("klamm_share_discarded_records_total"),
        ),
    ];
    Row { title: "Queues", panels }
}

fn sizes() -> Row {
    let sum = |value: &str| ["sum by (topic) (", value, TOPIC_SELECTOR, ")"].concat();
    let (end, start) = (sum("klamm_topic_log_end_offset"), sum("klamm_topic_log_start_offset"));
    let panels = vec![
        Panel::time_series(
            "Size on disk",
            "bytes",
            "Size of the leader replicas. Excludes followers and data that is only in the bucket.",
            "{{topic}}",
            sum("klamm_topic_log_bytes"),
        ),
        Panel::time_series(
            "Retained records",
            "short",
            "End offset minus start offset. Includes records removed by compaction.",
            "{{topic}}",
            format!("{end} - {start}"),
        ),
        Panel::time_series(
            "Segments",
            "short",
            "Number of log segments. A very high count suggests that segment.bytes or segment.ms \
             is too small.",
            "{{topic}}",
            sum("klamm_topic_log_segments"),
        ),
    ];
    Row { title: "Sizes", panels }
}
