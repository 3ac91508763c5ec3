//! Builds a log's configuration from its topic's and broker's settings.

use config::{BrokerConfig, Compression, TopicConfig};
use engine::log::{LogConfig, TieringConfig};
use wire::record::{Codec, CompressionConfig};

use crate::ids::PartitionId;

/// Returns the log configuration of a partition.
pub fn log_config(topic: &TopicConfig, broker: &BrokerConfig, id: PartitionId) -> LogConfig {
    let unsigned = |value: i32| u32::try_from(value).unwrap_or(0);
    LogConfig {
        segment_bytes: unsigned(topic.segment_bytes),
        // The active segment is never compacted, so it must roll within the maximum compaction lag.
        segment_ms: match topic.cleanup_policy.compact {
            true => topic.segment_ms.min(topic.max_compaction_lag_ms),
            false => topic.segment_ms,
        },
        segment_jitter_ms: jitter_ms(topic, id),
        index_interval_bytes: unsigned(topic.index_interval_bytes),
        index_size_max: unsigned(topic.segment_index_bytes),
        retention_ms: (topic.retention_ms >= 0).then_some(topic.retention_ms),
        retention_bytes: u64::try_from(topic.retention_bytes).ok(),
        max_message_bytes: unsigned(topic.max_message_bytes),
        compression: compression(topic),
        max_record_bytes: usize::try_from(topic.max_decompressed_message_bytes).unwrap_or(0),
        timestamp_type: match topic.message_timestamp_type {
            config::TimestampType::CreateTime => wire::record::TimestampType::CreateTime,
            config::TimestampType::LogAppendTime => wire::record::TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: topic.message_timestamp_before_max_ms,
        timestamp_after_max_ms: topic.message_timestamp_after_max_ms,
        compact: topic.cleanup_policy.compact,
        dirty_ratio_min: topic.min_cleanable_dirty_ratio,
        compaction_lag_min_ms: topic.min_compaction_lag_ms,
        compaction_lag_max_ms: topic.max_compaction_lag_ms,
        tombstone_retention_ms: topic.delete_retention_ms,
        undeleted_at_ms: None,
        delete: topic.cleanup_policy.delete,
        validate_compressed: topic.validate_compressed,
        direct_write_min_bytes: u32::try_from(broker.direct_write_min_bytes).ok(),
        producer_id_expiration_ms: i64::from(broker.producer_id_expiration_ms),
        tiering: topic.remote_storage_enable.then_some(TieringConfig {
            copy_enabled: !topic.remote_log_copy_disable,
            local_retention_ms: topic.local_retention_ms,
            local_retention_bytes: topic.local_retention_bytes,
            copy_lag_ms: topic.remote_copy_lag_ms,
            copy_lag_bytes: topic.remote_copy_lag_bytes,
        }),
    }
}

/// Returns the compression that the broker applies to batches, or `None` to keep the producer's.
fn compression(topic: &TopicConfig) -> Option<CompressionConfig> {
    let (codec, level) = match topic.compression_type {
        Compression::Producer => return None,
        Compression::Uncompressed => (Codec::None, None),
        Compression::Gzip => (Codec::Gzip, Some(topic.compression_gzip_level)),
        Compression::Snappy => (Codec::Snappy, None),
        Compression::Lz4 => (Codec::Lz4, None),
        Compression::Zstd => (Codec::Zstd, Some(topic.compression_zstd_level)),
    };
    // For gzip, -1 selects the default level. zstd has real negative levels.
    let level = level.filter(|level| codec != Codec::Gzip || *level > 0);
    Some(CompressionConfig { codec, level })
}

/// Returns a deterministic fraction of `segment.jitter.ms` that differs between partitions.
fn jitter_ms(topic: &TopicConfig, id: PartitionId) -> i64 {
    let bound = topic.segment_jitter_ms.min(topic.segment_ms).unsigned_abs();
    let [high, low] = [0, 8].map(|at| {
        u64::from_be_bytes(id.topic.0[at..at + 8].try_into().expect("eight of sixteen bytes"))
    });
    // Fibonacci hashing spreads consecutive partitions far apart.
    let index = u64::from(id.index.unsigned_abs());
    let mixed = (high ^ low ^ index).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let scaled = (u128::from(mixed) * u128::from(bound)) >> 64;
    i64::try_from(scaled).expect("less than an i64 setting")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use config::{Properties, Settings};
    use wire::Uuid;

    use super::*;

    fn config(overrides: &[(&str, &str)], index: i32) -> LogConfig {
        let settings = Settings::resolve(Properties::new()).unwrap();
        let overrides = overrides.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        let topic = settings.topic(&overrides.collect()).unwrap();
        log_config(&topic, &settings.broker, PartitionId { topic: Uuid([7; 16]), index })
    }

    #[test]
    fn default_settings_match_the_default_log_config() {
        assert_eq!(config(&[], 0), LogConfig::default());
    }

    #[test]
    fn each_codec_uses_its_own_compression_level() {
        let compression = |name, level: Option<(&str, &str)>| {
            let level = level.into_iter();
            config(&[("compression.type", name)].into_iter().chain(level).collect::<Vec<_>>(), 0)
                .compression
        };
        let expected = |codec, level| Some(CompressionConfig { codec, level });
        assert_eq!(compression("producer", None), None);
        assert_eq!(compression("uncompressed", None), expected(Codec::None, None));
        assert_eq!(compression("gzip", None), expected(Codec::Gzip, None));
        let gzip = Some(("compression.gzip.level", "9"));
        assert_eq!(compression("gzip", gzip), expected(Codec::Gzip, Some(9)));
        let zstd = Some(("compression.zstd.level", "-7"));
        assert_eq!(compression("zstd", zstd), expected(Codec::Zstd, Some(-7)));
        assert_eq!(compression("lz4", zstd), expected(Codec::Lz4, None));
        assert_eq!(compression("snappy", None), expected(Codec::Snappy, None));
    }

    #[test]
    fn segment_jitter_is_deterministic_and_differs_between_partitions() {
        let jitter = |index| {
            let overrides = [("segment.jitter.ms", "1000"), ("segment.ms", "5000")];
            config(&overrides, index).segment_jitter_ms
        };
        let jitters: BTreeSet<i64> = (0..100).map(jitter).collect();
        assert!(
            jitters.len() > 80 && jitters.iter().all(|ms| (0..1000).contains(ms)),
            "{jitters:?}"
        );
        assert_eq!(jitter(7), jitter(7));
        let above_segment_ms = [("segment.jitter.ms", "1000"), ("segment.ms", "10")];
        assert!(config(&above_segment_ms, 3).segment_jitter_ms < 10);
    }
}
