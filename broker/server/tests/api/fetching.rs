//! Tests of how Fetch divides its byte budget, and when it waits.

use std::time::Duration;

use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::record::{BatchBuilder, Batches, Codec, NewRecord};
use wire::{FetchRequest, FetchResponse, Records};

use crate::harness::{TestClient, text, with_broker, with_settings};

const HOUR_MS: i32 = 3_600_000;
const TIMEOUT: Duration = Duration::from_secs(20);

/// Requests the first `partitions` partitions of `orders`, up to 1 MiB each.
fn orders(partitions: i32) -> Vec<FetchTopic> {
    let partitions = (0..partitions).map(|partition| FetchPartition {
        partition,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    });
    let partitions = partitions.collect();
    vec![FetchTopic { topic: text("orders"), partitions, ..Default::default() }]
}

/// Sends a request with a maximum wait of an hour, and expects a prompt response.
async fn fetch_without_waiting(peer: &mut TestClient, request: FetchRequest) -> FetchResponse {
    let request = FetchRequest { max_wait_ms: HOUR_MS, ..request };
    #[expect(clippy::disallowed_methods, reason = "the client waits in real time")]
    let response = tokio::time::timeout(TIMEOUT, peer.call(request, 12)).await;
    response.expect("the fetch does not wait")
}

#[test]
fn idle_partition_does_not_starve_those_of_another_shard() {
    with_broker(async |peer| {
        // Partitions 0 and 2 are on the same shard.
        peer.create("orders", 3).await;
        peer.produce("orders", 1, &[1]).await;
        peer.produce("orders", 2, &[1]).await;
        // The budget fits only one batch per response.
        let template = FetchRequest { max_bytes: 1, session_epoch: 0, ..Default::default() };
        let mut request = FetchRequest { topics: orders(3), ..template.clone() };
        let mut read = Vec::new();
        for session_epoch in 1..=6 {
            let response = peer.call(request, 12).await;
            for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
                if partition.records.as_ref().is_some_and(|records| !records.is_empty()) {
                    read.push(partition.partition_index);
                }
            }
            let session_id = response.session_id;
            request = FetchRequest { session_id, session_epoch, ..template.clone() };
        }
        assert!(read.contains(&1) && read.contains(&2), "{read:?}");
    });
}

#[test]
fn fetch_does_not_wait_for_records_that_do_not_fit() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(&NewRecord::new("key", vec![b'x'; 300_000], 1));
        for _ in 0..10 {
            assert_eq!(peer.append("orders", 0, &batch).await.error_code, 0);
        }
        let request = FetchRequest { min_bytes: 1 << 20, topics: orders(1), ..Default::default() };
        // Three batches fit, and a fourth does not.
        let mut response = fetch_without_waiting(peer, request).await;
        let records = response.responses.remove(0).partitions.remove(0).records;
        let bytes = records.map(Records::into_bytes).unwrap_or_default();
        assert_eq!(Batches::new(&bytes).count(), 3);
    });
}

#[test]
fn closing_a_session_does_not_wait() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let open = FetchRequest { session_epoch: 0, topics: orders(1), ..Default::default() };
        let session_id = peer.call(open, 12).await.session_id;
        assert_ne!(session_id, 0);
        let close =
            FetchRequest { session_id, session_epoch: -1, min_bytes: 1, ..Default::default() };
        assert_eq!(fetch_without_waiting(peer, close).await.session_id, 0);
    });
}

/// Restarts a broker, and expects one response with the few records that follow `large_batches`
/// in each partition.
fn assert_one_fetch_reads_every_cold_partition(large_batches: i64) {
    const PARTITIONS: i32 = 8;
    let dir = tempfile::tempdir().expect("a temporary directory is created");
    let data = dir.path().join("data");
    let settings = [("log.dirs", data.to_str().expect("the path is UTF-8"))];
    with_settings(&settings, async |peer| {
        peer.create("orders", PARTITIONS).await;
        for partition in 0..PARTITIONS {
            for offset in 0..large_batches + 6 {
                let size = if offset < large_batches { 300_000 } else { 10_000 };
                let mut batch = BatchBuilder::new(Codec::None);
                batch.push(&NewRecord::new("key", vec![b'x'; size], 1));
                assert_eq!(peer.append("orders", partition, &batch).await.error_code, 0);
            }
        }
    });
    // After a restart, no segment is open.
    with_settings(&settings, async |peer| {
        // As in a mirror's request, one partition may fill the response.
        let mut request =
            FetchRequest { max_bytes: 1 << 20, topics: orders(PARTITIONS), ..Default::default() };
        for partition in &mut request.topics[0].partitions {
            partition.fetch_offset = large_batches;
        }
        let response = peer.call(request, 12).await;
        let partitions = response.responses[0].partitions.iter();
        let sizes: Vec<usize> =
            partitions.map(|it| it.records.as_ref().map_or(0, Records::len)).collect();
        let complete = sizes.iter().filter(|size| **size > 60_000).count();
        assert_eq!(i32::try_from(complete), Ok(PARTITIONS), "{sizes:?}");
    });
}

#[test]
fn small_read_from_disk_leaves_budget_for_other_partitions() {
    assert_one_fetch_reads_every_cold_partition(0);
}

#[test]
fn read_at_end_of_large_segment_leaves_budget_for_other_partitions() {
    assert_one_fetch_reads_every_cold_partition(4);
}
