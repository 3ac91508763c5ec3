//! Who is behind, and what goes through which topic.

use super::panel::{Dashboard, FEW, Panel, Row, rate};

const VARIABLES: &[(&str, &str)] = &[
    super::CLUSTER[0],
    super::CLUSTER[1],
    ("topic*", "label_values(klamm_topic_log_end_offset{of}, topic)"),
    ("group*", "label_values(klamm_group_members{of}, group)"),
];

/// Of what a person has chosen.
const CHOSEN: &str = "{of,topic=~\"$topic\"}";

pub(super) fn dashboard() -> Dashboard {
    Dashboard {
        name: "topics",
        title: "Klamm / Topics and groups",
        about: "Consumer group lag, and throughput and size by topic.",
        of: super::OF_CLUSTER,
        variables: VARIABLES,
        rows: vec![behind(), groups(), queues(), topics(), sizes()],
    }
}

fn behind() -> Row {
    let panels = vec![
        Panel::tile(
            "Largest group lag",
            "s",
            "Age of the oldest record that a group has not consumed.",
            "max(klamm_group_lag_seconds{of})",
        )
        .wide(4),
        Panel::tile(
            "Total lag",
            "short",
            "Records between committed offsets and end offsets, across all groups.",
            "sum(klamm_group_lag_records{of})",
        )
        .wide(4),
        Panel::tile("Groups", "short", "Number of consumer groups.", "sum(klamm_groups{of})")
            .wide(4),
        Panel::tile(
            "Groups without members",
            "short",
            "Groups in the Empty state.",
            "sum(klamm_groups{of,state=\"Empty\"})",
        )
        .wide(4),
        Panel::tile(
            "Rebalancing",
            "short",
            "Groups that are rebalancing. If this persists, members keep joining and leaving, or a \
             streams group lacks its topics.",
            "sum(klamm_groups{of,state=~\".*Rebalance|Assigning|Reconciling|NotReady\"})",
        )
        .judged(FEW)
        .wide(4),
        Panel::tile(
            "Unknown lag",
            "short",
            "Group and topic pairs whose lag is unknown because a partition has no leader or its \
             leader is not responding.",
            "sum(klamm_group_lags_unknown{of})",
        )
        .judged(FEW)
        .wide(4),
    ];
    Row { title: "Consumer lag", panels }
}

fn groups() -> Row {
    let chosen = |value: &str| {
        ["max by (group, topic) (", value, "{of,group=~\"$group\",topic=~\"$topic\"})"].concat()
    };
    let panels = vec![
        Panel::table(
            "Furthest behind",
            "s",
            "The 20 largest lags, by the age of the oldest unconsumed record.",
            "behind",
            &["topk(20, ", &chosen("klamm_group_lag_seconds"), ")"].concat(),
        ),
        Panel::lines(
            "Age of the oldest unread record",
            "s",
            "A line that rises by one second per second indicates a stalled group.",
            "{{group}} {{topic}}",
            chosen("klamm_group_lag_seconds"),
        ),
        Panel::lines(
            "Unread records",
            "short",
            "Records between a group's committed offsets and the topic's end offsets.",
            "{{group}} {{topic}}",
            chosen("klamm_group_lag_records"),
        ),
        Panel::lines(
            "Members",
            "short",
            "Members per group. Members beyond the partition count are idle, except in a queue.",
            "{{group}}",
            "max by (group) (klamm_group_members{of,group=~\"$group\"})",
        ),
        Panel::lines(
            "Groups by type",
            "short",
            "Follows a migration from classic to consumer or streams groups.",
            "{{kind}}",
            "count by (kind) (max by (group, kind) (klamm_group_type{of,group=~\"$group\"}))",
        ),
        Panel::lines(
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
        let rate = rate(counter).replace("{of}", CHOSEN);
        ["sum by (topic) (", &rate, ")"].concat()
    };
    let panels = vec![
        Panel::lines(
            "Records from producers",
            "cps",
            "Records produced per second.",
            "{{topic}}",
            by_topic("klamm_topic_received_records_total"),
        ),
        Panel::lines(
            "Records to consumers",
            "cps",
            "Records consumed per second, across all groups.",
            "{{topic}}",
            by_topic("klamm_topic_sent_records_total"),
        ),
        Panel::lines(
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
        Panel::lines(
            "Delivery outcomes",
            "cps",
            "Delivery attempts that ended, across all share groups.",
            "{{outcome}}",
            format!("sum by (outcome) ({})", rate("klamm_share_settled_records_total")),
        ),
        Panel::lines(
            "Records in flight",
            "short",
            "Records that were delivered and are not complete.",
            "{{group}}",
            by_group("klamm_share_in_flight_records"),
        ),
        Panel::lines(
            "Share sessions",
            "short",
            "A worker has one session with each broker that it fetches from.",
            "sessions",
            "sum(klamm_share_sessions{of})".to_owned(),
        ),
        Panel::lines(
            "Dead letters",
            "cps",
            "Failed records written to dead-letter topics.",
            "written",
            total("klamm_share_dead_letter_records_total"),
        ),
        Panel::lines(
            "Pending dead letters",
            "short",
            "Failed records that wait for the dead-letter topic.",
            "{{group}}",
            by_group("klamm_share_dead_letter_pending_records"),
        ),
        Panel::lines(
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
    let sum = |value: &str| ["sum by (topic) (", value, CHOSEN, ")"].concat();
    let (end, start) = (sum("klamm_topic_log_end_offset"), sum("klamm_topic_log_start_offset"));
    let panels = vec![
        Panel::lines(
            "Size on disk",
            "bytes",
            "Size of the leader replicas. Excludes followers and data that is only in the bucket.",
            "{{topic}}",
            sum("klamm_topic_log_bytes"),
        ),
        Panel::lines(
            "Retained records",
            "short",
            "End offset minus start offset. Includes records removed by compaction.",
            "{{topic}}",
            format!("{end} - {start}"),
        ),
        Panel::lines(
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
