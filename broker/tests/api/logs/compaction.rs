//! A topic that is compacted while it is used.

use std::time::Duration;

use wire::record::{BatchBuilder, Batches, Codec, NewRecord};

use crate::exchange::with_settings;

/// Offsets of the batches with records that can be read.
async fn batches(peer: &mut crate::exchange::Peer, end: i64) -> Vec<i64> {
    let (mut all, mut from) = (Vec::new(), 0);
    while from < end {
        let (error, bytes) = peer.fetch("prices", from).await;
        if error != 0 {
            // A segment was replaced while it was read.
            assert_eq!(error, wire::ErrorCode::NotLeaderOrFollower.number());
            continue;
        }
        for batch in Batches::new(&bytes) {
            let header = *batch.expect("it is whole").header();
            // Of some that went the header stays.
            all.extend((header.record_count > 0).then_some(header.base_offset));
            from = header.next_offset();
        }
    }
    all
}

/// Reads until fewer than `most` batches are left of those up to `end`: their offsets.
async fn until_compacted(peer: &mut crate::exchange::Peer, end: i64, most: usize) -> Vec<i64> {
    let mut left = batches(peer, end).await;
    for _ in 0..200 {
        if left.len() < most {
            break;
        }
        #[expect(clippy::disallowed_methods, reason = "a client waits in real time")]
        tokio::time::sleep(Duration::from_millis(50)).await;
        left = batches(peer, end).await;
    }
    assert!(left.len() < most, "{left:?}");
    left
}

#[test]
fn a_topic_that_nobody_writes_to_is_compacted_in_time() {
    with_settings(&[("log.cleaner.backoff.ms", "50")], async |peer| {
        peer.create("prices", 1).await;
        peer.set("prices", &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "500")])
            .await;
        for _ in 0..9 {
            let mut batch = BatchBuilder::new(Codec::None);
            batch.push(&NewRecord::new("often", "x", 1));
            assert_eq!(peer.append("prices", 0, &batch).await.error_code, 0);
        }
        assert_eq!(until_compacted(peer, 9, 2).await, [8]);
    });
}

#[test]
fn of_a_compacted_topic_stays_the_newest_value_of_each_key() {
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
        let left = until_compacted(peer, 40, 20).await;
        assert!(left.contains(&3) && left.contains(&39), "{left:?}");
    });
}
