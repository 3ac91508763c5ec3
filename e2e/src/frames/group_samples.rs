//! Valid requests for the APIs of consumer and streams groups.

use anyhow::Result;
use wire::streams_group_heartbeat::request::{CopartitionGroup, Endpoint, Subtopology, Topology};
use wire::*;

use super::Frame;
use super::samples::{TOPIC, add, text, when};

const CONSUMERS: &str = "shipping";
const STREAMS: &str = "order-totals";

pub(super) fn add_all(frames: &mut Vec<Frame>) -> Result<()> {
    add(frames, |v| ConsumerGroupHeartbeatRequest {
        group_id: text(CONSUMERS),
        member_id: text("member-1"),
        rebalance_timeout_ms: 30_000,
        subscribed_topic_names: Some(vec![text(TOPIC)]),
        subscribed_topic_regex: when(v >= 1, Some(text("returns-[a-z]{2}"))),
        server_assignor: Some(text("range")),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    })?;
    add(frames, |_| ConsumerGroupDescribeRequest {
        group_ids: vec![text(CONSUMERS)],
        include_authorized_operations: true,
        ..Default::default()
    })?;
    let subtopology = Subtopology {
        subtopology_id: text("0"),
        source_topics: vec![text(TOPIC)],
        copartition_groups: vec![CopartitionGroup { source_topics: vec![0], ..Default::default() }],
        ..Default::default()
    };
    add(frames, |_| StreamsGroupHeartbeatRequest {
        group_id: text(STREAMS),
        member_id: text("member-1"),
        rebalance_timeout_ms: 30_000,
        process_id: Some(text("process-1")),
        user_endpoint: Some(Endpoint { host: text("localhost"), port: 8080, ..Default::default() }),
        topology: Some(Topology { subtopologies: vec![subtopology.clone()], ..Default::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    })?;
    add(frames, |_| StreamsGroupDescribeRequest {
        group_ids: vec![text(STREAMS)],
        include_authorized_operations: true,
        ..Default::default()
    })
}
