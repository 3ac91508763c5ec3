//! Tests of a full bucket, which accepts only small objects.

use std::sync::atomic::Ordering;
use std::time::Duration;

use client::admin::{ConfigResource, OffsetSpec};
use engine::tier::ObjectKind;

use super::bucket::{
    SETTINGS, TOPIC, bucket, create, list_offset, objects, produce, wait_for_local_deletion,
};
use crate::cluster::{NODES, run_with};

/// Otherwise the disks would fill up too, because local segments expire only after all older remote
/// ones.
#[test]
fn retention_still_deletes_from_a_full_bucket() {
    run_with(361, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        let admin = create(cluster, 3, &[]).await;
        produce(cluster, 0..200).await;
        wait_for_local_deletion(cluster, &NODES).await;
        let old = objects(cluster, ObjectKind::Segment).await;
        cluster.bucket_faults.is_full.store(true, Ordering::Relaxed);
        // From here on, some segment is always waiting for its upload.
        produce(cluster, 200..300).await;
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        let short_retention = ("retention.ms".to_owned(), Some("1000".to_owned()));
        let topic = ConfigResource::Topic(TOPIC.to_owned());
        admin
            .alter_configs(&topic, &[short_retention].into(), false)
            .await
            .expect("the setting is changed");
        for number in (300..500).step_by(20) {
            produce(cluster, number..number + 20).await;
            cluster.simulation.sleep(Duration::from_secs(40)).await;
        }
        let start = list_offset(&admin, OffsetSpec::Earliest).await;
        assert!(start > 300, "{start}");
        let remaining = objects(cluster, ObjectKind::Segment).await;
        assert!(!old.is_empty() && !old.iter().any(|it| remaining.contains(it)), "{remaining:?}");
    });
}

/// Abandoned parts would use billable storage for a day.
#[test]
fn rejected_upload_leaves_no_parts_behind() {
    run_with(362, &SETTINGS, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.bucket_faults.is_full.store(true, Ordering::Relaxed);
        // The segment is larger than one upload part.
        let admin = create(cluster, 3, &[("segment.bytes", "10485760")]).await;
        produce(cluster, 0..700).await;
        cluster.simulation.sleep(Duration::from_secs(60)).await;
        let error = admin
            .bucket_error()
            .await
            .expect("the brokers respond")
            .expect("the error is reported");
        assert!(error.ends_with("there is no room"), "{error}");
        // Exclude recent uploads, because a retry may be in progress.
        let before_ms = cluster.client.clock.wall_ms() - 5000;
        assert_eq!(bucket(cluster).abort_uploads("", before_ms).await, Ok(0));
    });
}
