//! A million old segments in a bucket, as far as brokers know: manifests name them, and the quorum points to those. The
//! segments themselves would be terabytes, and nobody reads them here.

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

/// How many each partition has: as many as a manifest names by itself, which is what takes the most memory.
pub const SEGMENTS_PER_PARTITION: u32 = 1000;
/// Bytes that one is said to have. Small neighbours would be made one.
const SEGMENT_BYTES: u64 = 64 << 20;

/// Has the quorum know of [`EACH`] segments of each partition in `bucket`, a folder. The topic is tiered, and nothing of it
/// was copied. It has a record for each segment: a log that ends before what is in the bucket would begin anew behind that.
///
/// # Errors
/// When a manifest cannot be written, or the controller does not take the pointer to it.
pub fn commit_manifests(cluster: &Cluster, topic: &str, bucket: &Path) -> Result<()> {
    let controller = cluster.nodes[index(cluster.controller()?)].address;
    let brokers =
        send_request(controller, &DescribeBrokersRequest::default(), REQUEST_TIMEOUT)?.brokers;
    let broker_epochs: BTreeMap<i32, i64> =
        brokers.iter().map(|broker| (broker.broker_id, broker.broker_epoch)).collect();
    let topic = cluster.describe_topic(1, topic)?;
    for partition in &topic.partitions {
        let (partition_index, leader) = (partition.partition_index, partition.leader_id);
        let broker_epoch = *broker_epochs.get(&leader).context("the leader is registered")?;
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

/// Names a segment for each record.
fn manifest(epoch: LeaderEpoch, id: ObjectId) -> Manifest {
    let epochs = Epochs::from_starts(vec![EpochStart { epoch, start: 0 }]).expect("one ascends");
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
