//! The settings that a log obeys, as plain numbers. The broker maps a topic's settings to them.

use wire::record::{CompressionConfig, TimestampType};

/// What `max.decompressed.message.bytes` is when it is no bound: no batch is that large.
pub const RECORD_BYTES_UNBOUNDED: usize = 2_147_483_639;

/// Settings of one log. Times are milliseconds, sizes bytes; `None` is "without bound" (`-1` in Kafka).
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: roll before the file would exceed this.
    pub segment_bytes: u32,
    /// `segment.ms`: roll when the first record is this old.
    pub segment_ms: i64,
    /// `segment.jitter.ms`, already drawn: taken off `segment_ms` so that not all logs roll at once.
    pub segment_jitter_ms: i64,
    /// `index.interval.bytes`: one index entry per so many bytes.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: roll when the index would exceed this.
    pub index_size_max: u32,
    /// `retention.ms`.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`.
    pub retention_bytes: Option<u64>,
    /// `max.message.bytes`: the largest batch, as packed.
    pub max_message_bytes: u32,
    /// `compression.type` and its level; `None` keeps what the producer sent.
    pub compression: Option<CompressionConfig>,
    /// `max.decompressed.message.bytes`: the largest record of a packed batch, unpacked.
    pub max_record_bytes: usize,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `cleanup.policy` holds `compact`: every record needs a key.
    pub compact: bool,
    /// `min.cleanable.dirty.ratio`: which part of a compacted log has to be new before it is compacted again.
    pub dirty_ratio_min: f64,
    /// `min.compaction.lag.ms`: for so long a record is left alone.
    pub compaction_lag_min_ms: i64,
    /// `max.compaction.lag.ms`: after so long a record is looked at, however little there is to gain.
    pub compaction_lag_max_ms: i64,
    /// `delete.retention.ms`: for so long readers find out that a key is gone.
    pub tombstone_retention_ms: i64,
    /// `cleanup.policy` holds `delete`: retention applies.
    pub delete: bool,
    /// Unpack and check every packed batch, not only where the topic needs it.
    pub validate_compressed: bool,
    /// `producer.id.expiration.ms`: forget a producer that was silent for so long.
    pub producer_id_expiration_ms: i64,
    /// `remote.storage.enable`: old segments go to a bucket.
    pub tiering: Option<TieringConfig>,
}

/// What of a log is copied to the bucket when, and how much of that stays on local disk. Numbers are as in Kafka: -1 is
/// without bound, but for what follows another setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TieringConfig {
    /// `remote.log.copy.disable` is not set: segments are copied.
    pub copy_enabled: bool,
    /// `local.retention.ms`; -2 follows `retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`; -2 follows `retention.bytes`.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`; -1 follows `local.retention.ms`.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`; -1 follows `local.retention.bytes`.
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

/// How old records may become, and how many bytes there may be; `None` is without bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogLimits {
    /// Milliseconds.
    pub ms: Option<i64>,
    /// Bytes.
    pub bytes: Option<u64>,
}

impl LogLimits {
    /// Whether a segment is too old by its newest record, or more than needed, since the `rest` behind it is enough.
    pub fn is_exceeded(&self, max_timestamp_ms: i64, remaining_bytes: u64, now_ms: i64) -> bool {
        self.ms.is_some_and(|ms| now_ms.saturating_sub(max_timestamp_ms) > ms)
            || self.bytes.is_some_and(|bytes| remaining_bytes >= bytes)
    }
}

impl LogConfig {
    /// How much of the log is kept.
    pub fn retention(&self) -> LogLimits {
        match self.delete {
            true => LogLimits { ms: self.retention_ms, bytes: self.retention_bytes },
            false => LogLimits::default(),
        }
    }

    /// How much is kept on local disk of what is in the bucket as well.
    pub fn local_retention(&self) -> LogLimits {
        let total = self.retention();
        // As in Kafka, it is for logs that grow in the bucket.
        let Some(tiering) = self.tiering.filter(|tiering| tiering.copy_enabled) else {
            return total;
        };
        LogLimits {
            ms: resolve_limit(tiering.local_retention_ms, -2, total.ms),
            bytes: resolve_limit(tiering.local_retention_bytes, -2, total.bytes),
        }
    }

    /// How old a closed segment becomes, or how many bytes follow it, before it is copied to the bucket.
    pub fn copy_lag(&self) -> LogLimits {
        let Some(tiering) = self.tiering else { return LogLimits::default() };
        let local = self.local_retention();
        LogLimits {
            ms: resolve_limit(tiering.copy_lag_ms, -1, local.ms),
            bytes: resolve_limit(tiering.copy_lag_bytes, -1, local.bytes),
        }
    }
}

/// The bound that `value` stands for, which may be that of `other`.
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
            delete: true,
            validate_compressed: true,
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
