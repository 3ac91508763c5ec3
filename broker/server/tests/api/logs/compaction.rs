//! Tests of log compaction on a topic that is in use.

use std::time::Duration;

use wire::record::{BatchBuilder, Batches, Codec, NewRecord};

use crate::harness::with_settings;

/// Returns the base offsets of the non-empty batches below `end`.
async fn batches(peer: &mut crate::harness::TestClient, end: i64) -> Vec<i64> {
    let (mut offsets, mut from) = (Vec::new(), 0);
    while from < end {
        let (error, bytes) = peer.fetch("prices", from).await;
        if error != 0 {
            // A segment was replaced during the read.
            assert_eq!(error, wire::ErrorCode::NotLeaderOrFollower.number());
            continue;
        }
        for batch in Batches::new(&bytes) {
            let header = *batch.expect("the batch is complete").header();
            // Some removed batches leave an empty header behind.
            offsets.extend((header.record_count > 0).then_some(header.base_offset));
            from = header.next_offset();
        }
    }
    offsets
}

/// Waits until fewer than `limit` batches remain below `end`, and returns their offsets.
pub(super) async fn wait_until_compacted(
    peer: &mut crate::harness::TestClient,
    end: i64,
    limit: usize,
) -> Vec<i64> {
    let mut remaining = batches(peer, end).await;
    for _ in 0..200 {
        if remaining.len() < limit {
            break;
        }
        #[expect(clippy::disallowed_methods, reason = "the client waits in real time")]
        tokio::time::sleep(Duration::from_millis(50)).await;
        remaining = batches(peer, end).await;
    }
    assert!(remaining.len() < limit, "{remaining:?}");
    remaining
}

#[test]
fn idle_topic_is_compacted_within_the_maximum_lag() {
    with_settings(&[("log.cleaner.backoff.ms", "50")], async |peer| {
        peer.create("prices", 1).await;
        peer.set("prices", &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "500")])
            .await;
        for _ in 0..9 {
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(&NewRecord::new("often", "x", 1));
            assert_eq!(peer.append("prices", 0, &batch).await.error_code, 0);
        }
        assert_eq!(wait_until_compacted(peer, 9, 2).await, [8]);
    });
}

#[test]
fn compaction_keeps_the_latest_value_of_each_key() {
    with_settings(&[("log.cleaner.backoff.ms", "50")], async |peer| {
        peer.create("prices", 1).await;
        peer.set("prices", &[("cleanup.policy", "compact"), ("segment.bytes", "1048576")]).await;
        let value = "x".repeat(100_000);
        for number in 0..40 {
            let key = if number == 3 { "rare" } else { "often" };
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(&NewRecord::new(key, value.clone(), 1));
            assert_eq!(peer.append("prices", 0, &batch).await.error_code, 0);
        }
        let remaining = wait_until_compacted(peer, 40, 20).await;
        assert!(remaining.contains(&3) && remaining.contains(&39), "{remaining:?}");
    });
}
