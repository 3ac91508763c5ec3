//! Valid requests for the share group APIs.

use anyhow::Result;
use wire::alter_share_group_offsets::request::AlterShareGroupOffsetsRequestTopic;
use wire::delete_share_group_offsets::request::DeleteShareGroupOffsetsRequestTopic;
use wire::describe_share_group_offsets::request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use wire::share_acknowledge::request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use wire::*;

use super::Frame;
use super::samples::{TOPIC, add, text};

const GROUP: &str = "workers";
/// Offsets can be changed only in a group without members.
const EMPTY_GROUP: &str = "idle-workers";
const MEMBER: &str = "c2hhcmUtbWVtYmVyLTAwMQ";

pub(super) fn add_all(frames: &mut Vec<Frame>, topic_id: Uuid) -> Result<()> {
    add(frames, |_| ShareGroupHeartbeatRequest {
        group_id: text(GROUP),
        member_id: text(MEMBER),
        subscribed_topic_names: Some(vec![text(TOPIC)]),
        ..Default::default()
    })?;
    add(frames, |_| ShareFetchRequest {
        group_id: Some(text(GROUP)),
        member_id: Some(text(MEMBER)),
        max_records: 10,
        batch_size: 10,
        topics: vec![share_fetch::request::FetchTopic {
            topic_id,
            partitions: vec![Default::default()],
            ..Default::default()
        }],
        ..Default::default()
    })?;
    add(frames, |version| {
        let batch = AcknowledgementBatch {
            last_offset: 2,
            acknowledge_types: vec![1, 2, 3],
            ..Default::default()
        };
        let partitions = vec![AcknowledgePartition {
            acknowledgement_batches: vec![batch],
            ..Default::default()
        }];
        ShareAcknowledgeRequest {
            group_id: Some(text(GROUP)),
            member_id: Some(text(MEMBER)),
            share_session_epoch: if version == 1 { 1 } else { -1 },
            topics: vec![AcknowledgeTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        }
    })?;
    add(frames, |_| AlterShareGroupOffsetsRequest {
        group_id: text(EMPTY_GROUP),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: text(TOPIC),
            partitions: vec![Default::default()],
            ..Default::default()
        }],
        ..Default::default()
    })?;
    add(frames, |_| ShareGroupDescribeRequest {
        group_ids: vec![text(EMPTY_GROUP)],
        ..Default::default()
    })?;
    add(frames, |_| {
        let topic = DescribeShareGroupOffsetsRequestTopic {
            topic_name: text(TOPIC),
            partitions: vec![0],
            ..Default::default()
        };
        let group = DescribeShareGroupOffsetsRequestGroup {
            group_id: text(EMPTY_GROUP),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() }
    })?;
    add(frames, |_| DeleteShareGroupOffsetsRequest {
        group_id: text(EMPTY_GROUP),
        topics: vec![DeleteShareGroupOffsetsRequestTopic {
            topic_name: text(TOPIC),
            ..Default::default()
        }],
        ..Default::default()
    })
}

/// The requests that only brokers may send.
pub(super) fn add_privileged(frames: &mut Vec<Frame>) -> Result<()> {
    add(frames, |_| ReadShareGroupStateRequest {
        group_id: text(GROUP),
        topics: vec![read_share_group_state::request::ReadStateData {
            partitions: vec![Default::default()],
            ..Default::default()
        }],
        ..Default::default()
    })?;
    add(frames, |_| WriteShareGroupStateRequest {
        group_id: text(GROUP),
        topics: vec![write_share_group_state::request::WriteStateData {
            partitions: vec![Default::default()],
            ..Default::default()
        }],
        ..Default::default()
    })
}
