//! Recompression into the topic's codec, and the size limits of compressed records.

#![allow(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use crate::harness::{LogFixture, NOW_MS};
use engine::log::admit::Origin;
use engine::log::{AdmitError, LogConfig};
use storage::AppendError;
use wire::record::{
    Batch, BatchBuilder, Batches, Codec, CompressionConfig, Limits, NewRecord, TimestampType, batch,
};

fn compressed(codec: Codec, values: &[&str]) -> BatchBuilder {
    let mut builder = LogFixture::batch(values, NOW_MS);
    builder.codec = codec;
    builder
}

#[test]
fn batches_are_recompressed_into_the_topic_codec() {
    for (producer_codec, topic_codec) in [
        (Codec::None, Codec::Zstd),
        (Codec::Gzip, Codec::Lz4),
        (Codec::Snappy, Codec::None),
        (Codec::Lz4, Codec::Gzip),
        (Codec::Zstd, Codec::Snappy),
    ] {
        let compression = Some(CompressionConfig { codec: topic_codec, level: None });
        let mut fixture = LogFixture::new(LogConfig { compression, ..LogConfig::default() });
        let mut values = Vec::new();
        for round in 0..3 {
            let mut builder = BatchBuilder::new(producer_codec).producer(7, 0, round * 2);
            for n in 0..2 {
                values.push((i64::from(round * 2 + n), format!("{round} {n} {}", "x".repeat(99))));
                builder.push(&NewRecord::new("key", values.last().unwrap().1.clone(), NOW_MS));
            }
            let first = fixture.append(&builder);
            let retry = fixture.append(&builder);
            assert!(!first.is_duplicate && retry.is_duplicate);
        }
        let in_topic_codec = compressed(topic_codec, &["as it is kept"]);
        values.push((6, "as it is kept".to_owned()));
        fixture.append(&in_topic_codec);
        for _ in 0..2 {
            assert_eq!(fixture.records(0), values);
            let bytes = fixture.read(0, 1 << 20).unwrap().concat();
            let codecs = Batches::new(&bytes).map(|batch| batch.unwrap().header().codec().unwrap());
            assert!(codecs.eq([topic_codec; 4]), "{producer_codec} to {topic_codec}");
            // A batch that is already in the topic's codec is stored unchanged, apart from its
            // offset and epoch.
            assert!(bytes.ends_with(&in_topic_codec.finish()[16..]));
            fixture = fixture.close().0;
        }
    }
}

#[test]
fn batch_that_is_too_large_in_the_topic_codec_is_rejected() {
    let compression = Some(Codec::None.into());
    let config = LogConfig { compression, max_message_bytes: 1000, ..LogConfig::default() };
    let mut fixture = LogFixture::new(config);
    let zeros = "0".repeat(2000);
    let builder = compressed(Codec::Gzip, &[&zeros]);
    assert!(builder.finish().len() < 1000);
    let error = fixture.admit(&builder).unwrap_err();
    assert!(matches!(
        error,
        AppendError::Rejected(AdmitError::Compression(wire::record::CompressError::TooLarge {
            limit: 1000,
            ..
        }))
    ));
    assert!(fixture.log.queue().is_empty());
}

#[test]
fn record_above_the_decompressed_size_limit_is_rejected_with_its_index() {
    let config = LogConfig { max_record_bytes: 1000, ..LogConfig::default() };
    let mut fixture = LogFixture::new(config);
    let (small, large) = ("s".repeat(900), "l".repeat(1000));
    for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
        fixture.append(&compressed(codec, &[&small, &small]));
        let error = fixture.admit(&compressed(codec, &[&small, &large])).unwrap_err();
        let AppendError::Rejected(admit_error) = &error else { panic!("{error}") };
        assert_eq!(admit_error.record_errors()[0].index, 1);
        assert!(error.to_string().contains("max.decompressed.message.bytes: 1000"), "{error}");
    }
    // The limit applies only to compressed batches.
    fixture.append(&LogFixture::batch(&[&large], NOW_MS));
}

#[test]
fn only_a_valid_batch_skips_its_second_decompression() {
    let origin = |bytes: &[u8], extra: &[u8]| {
        let batch = Batch::parse(bytes).unwrap();
        Origin::check_decompressed(
            &batch,
            &[batch.records(Limits::default()).unwrap().bytes(), extra].concat(),
        )
    };
    let mut bytes = compressed(Codec::Lz4, &["a", "b"]).finish();
    assert_eq!(origin(&bytes, b""), Origin::CheckedClient);
    assert_eq!(origin(&bytes, b"x"), Origin::Client);
    batch::set_max_timestamp(&mut bytes, TimestampType::CreateTime, NOW_MS + 1000);
    assert_eq!(origin(&bytes, b""), Origin::Client);
    assert_eq!(origin(&compressed(Codec::Gzip, &["a"]).finish(), b""), Origin::Client);
}
