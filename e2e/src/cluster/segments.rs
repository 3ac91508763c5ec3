//! Fakes a million remote segments with manifests that the quorum points to. The segments
//! themselves would take terabytes and are never read, so they are not written.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use engine::LeaderEpoch;
use engine::log::{EpochStart, Epochs};
use engine::tier::{Manifest, ManifestPointer, ObjectId, RemoteSegment, partition_prefix};
use wire::{CommitTierRequest, DescribeBrokersRequest, Uuid};

use super::{Cluster, REQUEST_TIMEOUT, index};
use crate::history::now_ms;
use crate::requests::send_request;

/// The most segments that a manifest lists directly, which is the case that uses the most memory.
pub const SEGMENTS_PER_PARTITION: u32 = 1000;
/// The declared size of a segment. Small neighbouring segments would be merged.
const SEGMENT_BYTES: u64 = 64 << 20;

/// Commits a manifest of [`SEGMENTS_PER_PARTITION`] segments for each partition, in the directory
/// `bucket`.
///
/// The topic must be tiered, with nothing uploaded yet. It needs one record per segment, because a
/// log that ends before the remote end would be reset to it.
///
/// # Errors
/// If a manifest cannot be written, or the controller rejects its pointer.
pub fn commit_manifests(cluster: &Cluster, topic: &str, bucket: &Path) -> Result<()> {
    let controller = cluster.nodes[index(cluster.controller()?)].address;
    let brokers =
        send_request(controller, &DescribeBrokersRequest::default(), REQUEST_TIMEOUT)?.brokers;
    let broker_epochs: BTreeMap<i32, i64> =
        brokers.iter().map(|broker| (broker.broker_id, broker.broker_epoch)).collect();
    let topic = cluster.describe_topic(1, topic)?;
    for partition in &topic.partitions {
        let (partition_index, leader) = (partition.partition_index, partition.leader_id);
        let broker_epoch = *broker_epochs.get(&leader).context("the leader is not registered")?;
        let (epoch, id) = (LeaderEpoch(partition.leader_epoch), ObjectId::new(now_ms(), [0; 10]));
        let (object, crc) = manifest(epoch, id).encode();
        let end = i64::from(SEGMENTS_PER_PARTITION);
        let pointer = ManifestPointer {
            start: 0,
            end,
            cleaned_offset: 0,
            generation: 1,
            epoch,
            manifest: id,
            crc,
        };
        let dir = bucket.join(partition_prefix(topic.topic_id, partition_index));
        fs::create_dir_all(&dir)?;
        fs::write(dir.join(pointer.name().to_string()), object)?;
        let request = CommitTierRequest {
            broker_id: leader,
            broker_epoch,
            topic_id: topic.topic_id,
            partition_index,
            leader_epoch: epoch.0,
            generation: pointer.generation,
            start_offset: pointer.start,
            end_offset: pointer.end,
            cleaned_offset: pointer.cleaned_offset,
            manifest_id: Uuid(id.0.to_be_bytes()),
            manifest_crc: i64::from(crc),
            ..Default::default()
        };
        let response = send_request(controller, &request, REQUEST_TIMEOUT)?;
        let (code, message) = (response.error_code, response.error_message.unwrap_or_default());
        ensure!(code == 0, "partition {partition_index}: error {code}: {message}");
    }
    Ok(())
}

/// Builds a manifest with one segment per record.
fn manifest(epoch: LeaderEpoch, id: ObjectId) -> Manifest {
    let epochs = Epochs::from_starts(vec![EpochStart { epoch, start: 0 }])
        .expect("a single epoch is sorted");
    let mut manifest = Manifest::default();
    for base in 0..i64::from(SEGMENTS_PER_PARTITION) {
        let segment = RemoteSegment {
            base,
            end: base + 1,
            epoch,
            id,
            newest_ms: id.created_ms(),
            log_bytes: SEGMENT_BYTES,
            index_bytes: 0,
            crc: 0,
        };
        manifest.push(segment, &epochs);
    }
    manifest
}
