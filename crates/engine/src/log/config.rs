//! The settings of a log, as plain values. The broker derives them from the topic's configuration.

use wire::record::{CompressionConfig, TimestampType};

/// The value of `max.decompressed.message.bytes` that means unlimited. No batch is that large.
pub const RECORD_BYTES_UNBOUNDED: usize = 2_147_483_639;

/// The settings of one log. Times are in milliseconds and sizes in bytes. `None` means unlimited
/// (`-1` in Kafka).
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: roll before the file would exceed this.
    pub segment_bytes: u32,
    /// `segment.ms`: roll when the first record is this old.
    pub segment_ms: i64,
    /// A random value within `segment.jitter.ms`. It is subtracted from `segment_ms`, so that logs
    /// do not all roll at once.
    pub segment_jitter_ms: i64,
    /// `index.interval.bytes`: the bytes of log between two index entries.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: roll when the index would exceed this.
    pub index_size_max: u32,
    /// `retention.ms`.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// `max.message.bytes`: the maximum size of a batch, after compression.
    pub max_message_bytes: u32,
    /// `compression.type` and its level. `None` keeps the producer's compression.
    pub compression: Option<CompressionConfig>,
    /// `max.decompressed.message.bytes`: the maximum decompressed size of a record in a compressed
    /// batch.
    pub max_record_bytes: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// Whether `cleanup.policy` includes `compact`, which requires a key in every record.
    pub compact: bool,
    /// `min.cleanable.dirty.ratio`: the share of the log that must be dirty before it is compacted
    /// again.
    pub dirty_ratio_min: f64,
    /// `min.compaction.lag.ms`: the minimum age of a record before it is compacted.
    pub compaction_lag_min_ms: i64,
    /// `max.compaction.lag.ms`: the age at which a dirty record triggers compaction, regardless of
    /// the dirty ratio.
    pub compaction_lag_max_ms: i64,
    /// `delete.retention.ms`: how long tombstones are retained, so that consumers see the deletion.
    pub tombstone_retention_ms: i64,
    /// When the topic was undeleted. Nobody could read its tombstones before, so their retention starts again.
    pub undeleted_at_ms: Option<i64>,
    /// Whether `cleanup.policy` includes `delete`, which enables retention by time and size.
    pub delete: bool,
    /// Whether to decompress and validate every compressed batch, even if no topic setting requires
    /// it.
    pub validate_compressed: bool,
    /// `klamm.direct.write.min.bytes`: the average size from which frequent writes may bypass the
    /// page cache, or `None` if they never do.
    pub direct_write_min_bytes: Option<u32>,
    /// `producer.id.expiration.ms`: how long the state of an idle producer is kept.
    pub producer_id_expiration_ms: i64,
    /// Set if `remote.storage.enable` is on, so that old segments are uploaded to a bucket.
    pub tiering: Option<TieringConfig>,
}

/// When segments are uploaded to the bucket, and how long they also stay on local disk. As in
/// Kafka, -1 means unlimited, unless the field uses it to inherit another setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringConfig {
    /// Whether segments are uploaded, which is the inverse of `remote.log.copy.disable`.
    pub copy_enabled: bool,
    /// `local.retention.ms`; -2 inherits `retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`; -2 inherits `retention.bytes`.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`; -1 inherits `local.retention.ms`.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`; -1 inherits `local.retention.bytes`.
    pub copy_lag_bytes: i64,
}

impl Default for TieringConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            copy_enabled: true,
            local_retention_ms: -2,
            local_retention_bytes: -2,
            copy_lag_ms: 0,
            copy_lag_bytes: -1,
        }
    }
}

/// An age limit and a size limit. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogLimits {
    /// The age limit, in milliseconds.
    pub ms: Option<i64>,
    /// The size limit, in bytes.
    pub bytes: Option<u64>,
}

impl LogLimits {
    /// Whether a segment is beyond a limit: its newest record is too old, or the `remaining_bytes`
    /// after it already reach the size limit.
    pub fn is_exceeded(&self, max_timestamp_ms: i64, remaining_bytes: u64, now_ms: i64) -> bool {
        self.ms.is_some_and(|ms| now_ms.saturating_sub(max_timestamp_ms) > ms)
            || self.bytes.is_some_and(|bytes| remaining_bytes >= bytes)
    }
}

impl LogConfig {
    /// Whether closed segments are uploaded to the bucket.
    pub fn is_upload_enabled(&self) -> bool {
        self.tiering.is_some_and(|tiering| tiering.copy_enabled)
    }

    /// Returns the retention limits for the whole log.
    pub fn retention(&self) -> LogLimits {
        match self.delete {
            true => LogLimits { ms: self.retention_ms, bytes: self.retention_bytes },
            false => LogLimits::default(),
        }
    }

    /// Returns the local retention limits for segments that are also in the bucket.
    pub fn local_retention(&self) -> LogLimits {
        let total = self.retention();
        // As in Kafka, local retention applies only while uploads are enabled.
        let Some(tiering) = self.tiering.filter(|tiering| tiering.copy_enabled) else {
            return total;
        };
        LogLimits {
            ms: resolve_limit(tiering.local_retention_ms, -2, total.ms),
            bytes: resolve_limit(tiering.local_retention_bytes, -2, total.bytes),
        }
    }

    /// Returns how old a closed segment must be, or how many bytes must follow it, before it is
    /// uploaded.
    pub fn copy_lag(&self) -> LogLimits {
        let Some(tiering) = self.tiering else { return LogLimits::default() };
        let local = self.local_retention();
        LogLimits {
            ms: resolve_limit(tiering.copy_lag_ms, -1, local.ms),
            bytes: resolve_limit(tiering.copy_lag_bytes, -1, local.bytes),
        }
    }
}

/// Converts a setting to a limit: `inherited` if it equals `inherit_value`, and unlimited if it is
/// otherwise negative.
fn resolve_limit<T: TryFrom<i64>>(
    value: i64,
    inherit_value: i64,
    inherited: Option<T>,
) -> Option<T> {
    match value {
        _ if value == inherit_value => inherited,
        ..0 => None,
        _ => T::try_from(value).ok(),
    }
}

impl Default for LogConfig {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3_600_000,
            segment_jitter_ms: 0,
            index_interval_bytes: 4096,
            index_size_max: 10 << 20,
            retention_ms: Some(7 * 24 * 3_600_000),
            retention_bytes: None,
            max_message_bytes: 1_048_588,
            compression: None,
            max_record_bytes: RECORD_BYTES_UNBOUNDED,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compact: false,
            dirty_ratio_min: 0.5,
            compaction_lag_min_ms: 0,
            compaction_lag_max_ms: i64::MAX,
            tombstone_retention_ms: 86_400_000,
            undeleted_at_ms: None,
            delete: true,
            validate_compressed: true,
            direct_write_min_bytes: Some(64 << 10),
            producer_id_expiration_ms: 86_400_000,
            tiering: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_retention_and_copy_lag_inherit_their_limits() {
        let config = |tiering| LogConfig {
            retention_ms: Some(100),
            retention_bytes: None,
            tiering: Some(tiering),
            ..LogConfig::default()
        };
        let check =
            |tiering, local: (Option<i64>, Option<u64>), lag: (Option<i64>, Option<u64>)| {
                let (config, limits) = (config(tiering), |(ms, bytes)| LogLimits { ms, bytes });
                assert_eq!(config.local_retention(), limits(local), "{tiering:?}");
                assert_eq!(config.copy_lag(), limits(lag), "{tiering:?}");
            };
        let defaults = TieringConfig::default();
        check(defaults, (Some(100), None), (Some(0), None));
        let inherited_lag = TieringConfig { copy_lag_ms: -1, ..defaults };
        check(inherited_lag, (Some(100), None), (Some(100), None));
        let short =
            TieringConfig { local_retention_ms: 10, local_retention_bytes: 7, ..inherited_lag };
        check(short, (Some(10), Some(7)), (Some(10), Some(7)));
        let unlimited =
            TieringConfig { local_retention_ms: -1, local_retention_bytes: -1, ..inherited_lag };
        check(unlimited, (None, None), (None, None));
        let mixed = TieringConfig { copy_lag_ms: 5, copy_lag_bytes: 0, ..short };
        check(mixed, (Some(10), Some(7)), (Some(5), Some(0)));
        check(TieringConfig { copy_enabled: false, ..short }, (Some(100), None), (Some(100), None));
    }

    #[test]
    fn nothing_expires_without_the_delete_policy() {
        let config = LogConfig { delete: false, ..LogConfig::default() };
        assert_eq!(config.retention(), LogLimits::default());
        assert!(!config.retention().is_exceeded(0, u64::MAX, i64::MAX));
    }
}
