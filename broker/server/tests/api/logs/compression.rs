//! Tests of `compression.type` and `max.decompressed.message.bytes`.

use wire::record::{Batch, BatchBuilder, Codec, Limits, NewRecord};

use crate::harness::{TestClient, with_broker};

fn batch(codec: Codec, value: &str) -> BatchBuilder {
    let mut batch = BatchBuilder::new(codec);
    batch.push(&NewRecord::new("key", value.to_owned(), 1000));
    batch
}

/// Appends a batch and reads it back. Returns its stored codec, size and value.
async fn round_trip(peer: &mut TestClient, sent: &BatchBuilder) -> (Codec, usize, String) {
    let appended = peer.append("orders", 0, sent).await;
    assert_eq!(appended.error_code, 0, "{:?}", appended.error_message);
    let (error, bytes) = peer.fetch("orders", appended.base_offset).await;
    assert_eq!(error, 0);
    let batch = Batch::parse(&bytes).expect("the batch is complete");
    batch.verify().expect("the checksum is valid");
    let records = batch.records(Limits::default()).expect("the batch decompresses");
    let record =
        records.iter().next().expect("the batch has a record").expect("the record is valid");
    let value = String::from_utf8(record.value.expect("the record has a value").to_vec());
    let codec = batch.header().codec().expect("the codec is known");
    (codec, bytes.len(), value.expect("the value is UTF-8"))
}

#[test]
fn batches_are_stored_in_the_topic_codec() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let value = "placed, paid, packed; ".repeat(20);
        let sent = batch(Codec::Snappy, &value);
        assert_eq!(
            round_trip(peer, &sent).await,
            (Codec::Snappy, sent.finish().len(), value.clone())
        );
        for (name, codec) in [
            ("gzip", Codec::Gzip),
            ("lz4", Codec::Lz4),
            ("zstd", Codec::Zstd),
            ("uncompressed", Codec::None),
            ("snappy", Codec::Snappy),
        ] {
            peer.set("orders", &[("compression.type", name)]).await;
            let (stored_codec, _, read) = round_trip(peer, &sent).await;
            assert_eq!((stored_codec, read), (codec, value.clone()), "{name}");
        }
    });
}

#[test]
fn higher_compression_level_gives_smaller_batches() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        let value: String = (0..2000).map(|n| format!("{} ", n * n)).collect();
        for (name, low, high) in [("gzip", "1", "9"), ("zstd", "-50", "19")] {
            let level = format!("compression.{name}.level");
            let mut sizes = Vec::new();
            for level_value in [low, high] {
                peer.set("orders", &[("compression.type", name), (&level, level_value)]).await;
                sizes.push(round_trip(peer, &batch(Codec::None, &value)).await.1);
            }
            assert!(sizes[1] < sizes[0], "{name}: {sizes:?}");
        }
    });
}

#[test]
fn record_above_the_decompressed_limit_is_invalid() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        peer.set("orders", &[("max.decompressed.message.bytes", "1000")]).await;
        let rejected = peer.append("orders", 0, &batch(Codec::Gzip, &"0".repeat(1000))).await;
        assert_eq!((rejected.error_code, rejected.record_errors[0].batch_index), (87, 0));
        let message = rejected.error_message.expect("the error has a message");
        assert!(message.contains("max.decompressed.message.bytes: 1000"), "{message}");
        round_trip(peer, &batch(Codec::Gzip, &"0".repeat(900))).await;
    });
}

/// A client splits a batch that is too large, but would retry a corrupt one indefinitely.
#[test]
fn batch_that_decompresses_beyond_the_size_limit_is_too_large() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        peer.set("orders", &[("compression.type", "uncompressed")]).await;
        let rejected = peer.append("orders", 0, &batch(Codec::Zstd, &"0".repeat(3 << 20))).await;
        assert_eq!(rejected.error_code, 10, "{:?}", rejected.error_message);
    });
}
