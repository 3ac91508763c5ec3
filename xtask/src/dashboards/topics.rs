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
        about: "Which group is behind, and what goes through which topic.",
        of: super::OF_CLUSTER,
        variables: VARIABLES,
        rows: vec![behind(), groups(), topics(), sizes()],
    }
}

fn behind() -> Row {
    let panels = vec![
        Panel::tile(
            "Largest group lag",
            "s",
            "Age of the oldest record that a group has yet to read.",
            "max(klamm_group_lag_seconds{of})",
        )
        .wide(4),
        Panel::tile(
            "Records yet to be read",
            "short",
            "Records between what groups have committed and the ends of their topics.",
            "sum(klamm_group_lag_records{of})",
        )
        .wide(4),
        Panel::tile("Groups", "short", "Groups that there are.", "sum(klamm_groups{of})").wide(4),
        Panel::tile(
            "Groups without members",
            "short",
            "Groups that nobody reads for now.",
            "sum(klamm_groups{of,state=\"Empty\"})",
        )
        .wide(4),
        Panel::tile(
            "Rebalancing",
            "short",
            "Groups that share their partitions out anew. One that stays here has members that come and go.",
            "sum(klamm_groups{of,state=~\"PreparingRebalance|CompletingRebalance\"})",
        )
        .judged(FEW)
        .wide(4),
        Panel::tile(
            "Lags not known",
            "short",
            "Groups and topics whose lag is not known: a partition has no leader, or one that does not answer.",
            "sum(klamm_group_lags_unknown{of})",
        )
        .judged(FEW)
        .wide(4),
    ];
    Row { title: "Who is behind?", panels }
}

fn groups() -> Row {
    let chosen = |value: &str| {
        ["max by (group, topic) (", value, "{of,group=~\"$group\",topic=~\"$topic\"})"].concat()
    };
    let panels = vec![
        Panel::table(
            "Furthest behind",
            "s",
            "The twenty that are furthest behind, by the age of the oldest record that they have yet to read.",
            "behind",
            &["topk(20, ", &chosen("klamm_group_lag_seconds"), ")"].concat(),
        ),
        Panel::lines(
            "Age of the oldest unread record",
            "s",
            "A line that rises as fast as time goes by is a group that does not get on.",
            "{{group}} {{topic}}",
            chosen("klamm_group_lag_seconds"),
        ),
        Panel::lines(
            "Unread records",
            "short",
            "Between what a group has committed and the ends of its topic's partitions.",
            "{{group}} {{topic}}",
            chosen("klamm_group_lag_records"),
        ),
        Panel::lines(
            "Members",
            "short",
            "More members than partitions have nothing to do.",
            "{{group}}",
            "max by (group) (klamm_group_members{of,group=~\"$group\"})",
        )
        .wide(12),
        Panel::lines(
            "Since the last commit",
            "s",
            "A group that reads and does not commit begins again where it last did.",
            "{{group}}",
            "time() - max by (group) (klamm_group_commit_timestamp_seconds{of,group=~\"$group\"})",
        )
        .wide(12),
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
            "How many are written each second.",
            "{{topic}}",
            by_topic("klamm_topic_received_records_total"),
        ),
        Panel::lines(
            "Records to consumers",
            "cps",
            "How many are read each second, by all groups together.",
            "{{topic}}",
            by_topic("klamm_topic_sent_records_total"),
        ),
        Panel::lines(
            "Bytes from producers",
            "Bps",
            "As they are stored, so compressed if producers do that.",
            "{{topic}}",
            by_topic("klamm_topic_received_bytes_total"),
        ),
    ];
    Row { title: "Topics", panels }
}

fn sizes() -> Row {
    let sum = |value: &str| ["sum by (topic) (", value, CHOSEN, ")"].concat();
    let (end, start) = (sum("klamm_topic_log_end_offset"), sum("klamm_topic_log_start_offset"));
    let panels = vec![
        Panel::lines(
            "Size on disk",
            "bytes",
            "Of one replica of each partition; the others take as much again. What only the bucket has does not count.",
            "{{topic}}",
            sum("klamm_topic_log_bytes"),
        ),
        Panel::lines(
            "Records that are there",
            "short",
            "Those that compaction has removed count as well.",
            "{{topic}}",
            format!("{end} - {start}"),
        ),
        Panel::lines(
            "Segments",
            "short",
            "Files that the records are in. Very many are a sign of segment.bytes or segment.ms being too small.",
            "{{topic}}",
            sum("klamm_topic_log_segments"),
        ),
    ];
    Row { title: "Sizes", panels }
}
