//! Which of the oldest segments are due to go?
//!
//! A segment goes when all of it is committed and it lies below the log's start, is older than
//! `retention.ms` by its newest record, or the rest still holds `retention.bytes`. Always from the
//! oldest on, without gaps. The active segment goes too when it is due: the caller begins a new one first.
//!
//! One that is in the bucket as well goes by the bounds of what is kept locally, and the log starts where it did. One that
//! is not stays until nothing older is left in the bucket: there would be a hole before it.

use super::config::LogConfig;
use super::state::LogState;
use crate::ids::Offset;

/// What is known of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentInfo {
    /// Offset in its name.
    pub base: Offset,
    /// The offset after its last record.
    pub end: Offset,
    /// Bytes in it.
    pub size: u64,
    /// Largest timestamp of its first batch; if it has none, when the segment was begun.
    pub oldest_ms: i64,
    /// Largest timestamp of its records; if none has one, when the segment was last written to.
    pub newest_ms: i64,
}

/// What is to be done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RetentionPlan {
    /// So many of the oldest segments go.
    pub segments: usize,
    /// The log's start afterwards.
    pub start: Offset,
}

/// Plans retention; `None` when all stays. `segments` ascend; the last one is active. What lies below `copied` is in the
/// bucket.
pub fn plan(
    segments: &[SegmentInfo],
    state: &LogState,
    remote_end: Offset,
    config: &LogConfig,
    now_ms: i64,
) -> Option<RetentionPlan> {
    let (total_limits, local_limits) = (config.retention(), config.local_retention());
    let mut remaining_bytes: u64 = segments.iter().map(|segment| segment.size).sum();
    let (mut count, mut start) = (0, state.start());
    for (index, segment) in segments.iter().enumerate() {
        let is_active = index + 1 == segments.len();
        if segment.end > state.high_watermark() || (is_active && segment.size == 0) {
            break;
        }
        remaining_bytes -= segment.size;
        let below_start = !is_active && segment.end <= state.start();
        let is_uploaded = segment.end <= remote_end;
        let mut limits = if is_uploaded { local_limits } else { total_limits };
        if is_active {
            // It is never too much.
            limits.bytes = None;
        }
        let leaves_no_gap = is_uploaded || state.start() >= remote_end;
        let is_expired =
            leaves_no_gap && limits.is_exceeded(segment.newest_ms, remaining_bytes, now_ms);
        if !below_start && !is_expired {
            break;
        }
        count = index + 1;
        if !is_uploaded {
            start = start.max(segment.end);
        }
    }
    (count > 0).then_some(RetentionPlan { segments: count, start })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::TieringConfig;

    fn check(config: &LogConfig, start: Offset, high_watermark: Offset) -> Option<(usize, Offset)> {
        check_tiered(config, start, 0, high_watermark)
    }

    fn check_tiered(
        config: &LogConfig,
        start: Offset,
        remote_end: Offset,
        high_watermark: Offset,
    ) -> Option<(usize, Offset)> {
        let segments: Vec<SegmentInfo> = (0..4)
            .map(|index| SegmentInfo {
                base: index * 10,
                end: index * 10 + 10,
                size: 100,
                oldest_ms: index * 1000,
                newest_ms: index * 1000,
            })
            .collect();
        let state = LogState::new(start, 40, high_watermark);
        plan(&segments, &state, remote_end, config, 4000).map(|plan| (plan.segments, plan.start))
    }

    #[test]
    fn only_committed_expired_segments_are_deleted_oldest_first() {
        let unlimited = LogConfig { retention_ms: None, ..LogConfig::default() };
        let by_time = |ms| LogConfig { retention_ms: Some(ms), ..unlimited.clone() };
        let by_size = |bytes| LogConfig { retention_bytes: Some(bytes), ..unlimited.clone() };
        assert_eq!(check(&unlimited, 0, 40), None);
        assert_eq!(check(&unlimited, 25, 40), Some((2, 25)));
        assert_eq!(check(&by_time(2500), 0, 40), Some((2, 20)));
        assert_eq!(check(&by_time(2500), 0, 15), Some((1, 10)));
        assert_eq!(check(&by_time(0), 0, 40), Some((4, 40)));
        assert_eq!(check(&by_size(200), 0, 40), Some((2, 20)));
        assert_eq!(check(&by_size(250), 0, 40), Some((1, 10)));
        assert_eq!(check(&by_size(0), 0, 40), Some((3, 30)));
    }

    #[test]
    fn compacted_topic_ignores_time_retention() {
        let config = LogConfig {
            retention_ms: Some(0),
            compact: true,
            delete: false,
            ..LogConfig::default()
        };
        assert_eq!(check(&config, 0, 40), None);
        assert_eq!(check(&config, 10, 40), Some((1, 10)));
    }

    #[test]
    fn local_retention_deletes_uploaded_segments_and_keeps_the_log_start() {
        let tiering = TieringConfig { local_retention_ms: 0, ..TieringConfig::default() };
        let unlimited =
            LogConfig { retention_ms: None, tiering: Some(tiering), ..LogConfig::default() };
        assert_eq!(check_tiered(&unlimited, 0, 0, 40), None, "nothing was copied");
        assert_eq!(check_tiered(&unlimited, 0, 25, 40), Some((2, 0)));
        assert_eq!(check_tiered(&unlimited, 5, 30, 15), Some((1, 5)));
        assert_eq!(check_tiered(&unlimited, 25, 30, 40), Some((3, 25)));
        let by_size = TieringConfig { local_retention_bytes: 200, ..TieringConfig::default() };
        let by_size = LogConfig { tiering: Some(by_size), ..unlimited.clone() };
        assert_eq!(check_tiered(&by_size, 0, 30, 40), Some((2, 0)));
        let read_only = TieringConfig { copy_enabled: false, ..tiering };
        let read_only = LogConfig { tiering: Some(read_only), ..unlimited };
        assert_eq!(check_tiered(&read_only, 0, 30, 40), None);
    }

    #[test]
    fn unuploaded_segment_is_kept_until_no_older_remote_data_remains() {
        for tiering in [None, Some(TieringConfig::default())] {
            let config = LogConfig { retention_ms: Some(1500), tiering, ..LogConfig::default() };
            assert_eq!(check_tiered(&config, 0, 0, 40), Some((3, 30)));
            assert_eq!(check_tiered(&config, 0, 10, 40), Some((1, 0)));
            assert_eq!(check_tiered(&config, 9, 10, 40), Some((1, 9)));
            assert_eq!(check_tiered(&config, 10, 10, 40), Some((3, 30)));
        }
    }
}
