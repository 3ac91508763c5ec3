//! Tests that damage in the bucket does not block a partition for good.

use std::time::Duration;

use client::admin::OffsetSpec;
use world::bucket::BucketError;
use world::simulated::BucketFaults;

use super::bucket::{
    BUCKET, MINIMAL_LOCAL_RETENTION, SETTINGS, alter, assert_records, bucket, keys, list_offset,
    local_segments, partition, produce, wait_for_local_deletion,
};
use super::objects::{fail, segments, upload};
use super::pressure::{FULL, LIMIT, create_tiered, try_produce};
use crate::cluster::run_with;

const UPLOAD_TIME: Duration = Duration::from_secs(10);

#[test]
fn refused_manifest_and_segment_with_a_lasting_internal_error_are_replaced() {
    for (suffix, error) in [
        (".manifest", BucketError::Refused("archived".into())),
        (".segment", BucketError::Unavailable("500".into())),
    ] {
        run_with(8140, &SETTINGS, async |cluster| {
            let admin = create_tiered(cluster, &[1]).await;
            alter(&admin, &[("segment.bytes", "1048576")]).await;
            produce(cluster, 0..70).await;
            cluster.simulation.sleep(UPLOAD_TIME).await;
            for key in keys(cluster).await.iter().filter(|key| key.ends_with(suffix)) {
                fail(cluster, key, error.clone());
            }
            cluster.kill(1);
            cluster.start(1);
            produce(cluster, 70..140).await;
            alter(&admin, &MINIMAL_LOCAL_RETENTION).await;
            wait_for_local_deletion(cluster, &[1]).await;
            assert_records(cluster, 0, 140).await;
        });
    }
}

#[test]
fn compacted_topic_can_be_trimmed_only_to_the_end_of_a_damaged_segment() {
    run_with(8141, &SETTINGS, async |cluster| {
        let admin = upload(cluster).await;
        let end = local_segments(cluster, 1)[0];
        let trim = async |offset| admin.delete_records(&[(partition(), offset)].into()).await;
        alter(&admin, &[("cleanup.policy", "compact"), ("min.compaction.lag.ms", "86400000")])
            .await;
        trim(end).await.expect_err("nothing is damaged");
        bucket(cluster).delete(&segments(cluster).await.pop().unwrap()).await.unwrap();
        admin.check_restore().await.unwrap();
        cluster.simulation.sleep(UPLOAD_TIME).await;
        trim(end + 1).await.expect_err("that record is intact");
        trim(end).await.unwrap();
        assert_eq!(list_offset(&admin, OffsetSpec::Earliest).await, end);
    });
}

#[test]
fn broker_that_restarts_in_an_outage_keeps_its_copies() {
    run_with(8142, &[BUCKET, LIMIT], async |cluster| {
        create_tiered(cluster, &[1]).await;
        produce(cluster, 0..FULL / 2).await;
        cluster.simulation.sleep(UPLOAD_TIME).await;
        cluster.kill(1);
        cluster.simulation.set_bucket_faults(BucketFaults { refused: 1000, ..Default::default() });
        cluster.start(1);
        try_produce(cluster, 0..FULL).await.expect_err("the disk fills");
        assert_eq!(local_segments(cluster, 1)[0], 0);
    });
}

#[test]
fn segment_that_was_trimmed_before_its_upload_is_read_from_the_bucket() {
    run_with(8144, &SETTINGS, async |cluster| {
        let admin = upload(cluster).await;
        cluster.kill(1);
        cluster.start(1);
        produce(cluster, 200..208).await;
        admin.delete_records(&[(partition(), 205)].into()).await.unwrap();
        produce(cluster, 208..280).await;
        wait_for_local_deletion(cluster, &[1]).await;
        assert_records(cluster, 205, 280).await;
    });
}
