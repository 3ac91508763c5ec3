//! The settings that a log obeys, as plain numbers. The broker maps a topic's settings to them.

use wire::record::{Packing, TimestampType};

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
    pub packing: Option<Packing>,
    /// `max.decompressed.message.bytes`: the largest record of a packed batch, unpacked.
    pub record_bytes_max: usize,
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
    pub validate_packed: bool,
    /// `producer.id.expiration.ms`: forget a producer that was silent for so long.
    pub producer_id_expiration_ms: i64,
    /// `remote.storage.enable`: old segments go to a bucket.
    pub tiering: Option<Tiering>,
}

/// What of a log is copied to the bucket when, and how much of that stays on local disk. Numbers are as in Kafka: -1 is
/// without bound, but for what follows another setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tiering {
    /// `remote.log.copy.disable` is not set: segments are copied.
    pub copies: bool,
    /// `local.retention.ms`; -2 follows `retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`; -2 follows `retention.bytes`.
    pub local_retention_bytes: i64,
    /// `remote.copy.lag.ms`; -1 follows `local.retention.ms`.
    pub copy_lag_ms: i64,
    /// `remote.copy.lag.bytes`; -1 follows `local.retention.bytes`.
    pub copy_lag_bytes: i64,
}

impl Default for Tiering {
    /// Kafka 4.4's defaults.
    fn default() -> Self {
        Self {
            copies: true,
            local_retention_ms: -2,
            local_retention_bytes: -2,
            copy_lag_ms: 0,
            copy_lag_bytes: -1,
        }
    }
}

/// How old records may become, and how many bytes there may be; `None` is without bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// Milliseconds.
    pub ms: Option<i64>,
    /// Bytes.
    pub bytes: Option<u64>,
}

impl Bounds {
    /// Whether a segment is too old by its newest record, or more than needed, since the `rest` behind it is enough.
    pub fn exceeds(&self, newest_ms: i64, rest: u64, now_ms: i64) -> bool {
        self.ms.is_some_and(|ms| now_ms.saturating_sub(newest_ms) > ms)
            || self.bytes.is_some_and(|bytes| rest >= bytes)
    }
}

impl LogConfig {
    /// How much of the log is kept.
    pub fn retention(&self) -> Bounds {
        match self.delete {
            true => Bounds { ms: self.retention_ms, bytes: self.retention_bytes },
            false => Bounds::default(),
        }
    }

    /// How much is kept on local disk of what is in the bucket as well.
    pub fn local_retention(&self) -> Bounds {
        let whole = self.retention();
        // As in Kafka, it is for logs that grow in the bucket.
        let Some(tiering) = self.tiering.filter(|tiering| tiering.copies) else { return whole };
        Bounds {
            ms: bound(tiering.local_retention_ms, -2, whole.ms),
            bytes: bound(tiering.local_retention_bytes, -2, whole.bytes),
        }
    }

    /// How old a closed segment becomes, or how many bytes follow it, before it is copied to the bucket.
    pub fn copy_lag(&self) -> Bounds {
        let Some(tiering) = self.tiering else { return Bounds::default() };
        let local = self.local_retention();
        Bounds {
            ms: bound(tiering.copy_lag_ms, -1, local.ms),
            bytes: bound(tiering.copy_lag_bytes, -1, local.bytes),
        }
    }
}

/// The bound that `value` stands for, which may be that of `other`.
fn bound<T: TryFrom<i64>>(value: i64, follows: i64, other: Option<T>) -> Option<T> {
    match value {
        _ if value == follows => other,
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
            packing: None,
            record_bytes_max: RECORD_BYTES_UNBOUNDED,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            compact: false,
            dirty_ratio_min: 0.5,
            compaction_lag_min_ms: 0,
            compaction_lag_max_ms: i64::MAX,
            tombstone_retention_ms: 86_400_000,
            delete: true,
            validate_packed: true,
            producer_id_expiration_ms: 86_400_000,
            tiering: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_kept_locally_follows_the_log_and_copies_follow_that() {
        let config = |tiering| LogConfig {
            retention_ms: Some(100),
            retention_bytes: None,
            tiering: Some(tiering),
            ..LogConfig::default()
        };
        let check =
            |tiering, local: (Option<i64>, Option<u64>), lag: (Option<i64>, Option<u64>)| {
                let (config, bounds) = (config(tiering), |(ms, bytes)| Bounds { ms, bytes });
                assert_eq!(config.local_retention(), bounds(local), "{tiering:?}");
                assert_eq!(config.copy_lag(), bounds(lag), "{tiering:?}");
            };
        let kafkas = Tiering::default();
        check(kafkas, (Some(100), None), (Some(0), None));
        let late = Tiering { copy_lag_ms: -1, ..kafkas };
        check(late, (Some(100), None), (Some(100), None));
        let short = Tiering { local_retention_ms: 10, local_retention_bytes: 7, ..late };
        check(short, (Some(10), Some(7)), (Some(10), Some(7)));
        let all = Tiering { local_retention_ms: -1, local_retention_bytes: -1, ..late };
        check(all, (None, None), (None, None));
        let mixed = Tiering { copy_lag_ms: 5, copy_lag_bytes: 0, ..short };
        check(mixed, (Some(10), Some(7)), (Some(5), Some(0)));
        check(Tiering { copies: false, ..short }, (Some(100), None), (Some(100), None));
    }

    #[test]
    fn without_deletion_nothing_is_too_old() {
        let config = LogConfig { delete: false, ..LogConfig::default() };
        assert_eq!(config.retention(), Bounds::default());
        assert!(!config.retention().exceeds(0, u64::MAX, i64::MAX));
    }
}
