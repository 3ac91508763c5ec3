//! Which segment is copied to the bucket next, and which of those in there are due to go, to be compacted, or to become
//! one?

use std::ops::Range;

use super::manifest::{Chunk, MAX_PENDING_DELETIONS, Manifest, RemoteSegment};
use crate::ids::Offset;
use crate::log::LogConfig;
use crate::log::compact::{self, CompactionPlan};
use crate::log::retain::SegmentInfo;

/// So many small neighbours become one object, at least: what is saved with each read is worth the one write.
const MIN_MERGE_SEGMENTS: usize = 16;
/// And no more at once: each is brought by requests of its own, and copies wait meanwhile.
const MAX_MERGE_SEGMENTS: usize = 128;
/// None of them has more than one in so many of their bytes. Else those of a large one would be written again for a few
/// new ones, and again.
const MERGE_SIZE_RATIO: u64 = 8;
/// They take no more together, with what is noted of each: more take as many requests in one object as in several.
const MAX_MERGE_BYTES: u64 = 32 << 20;

/// A segment that is to be copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextUpload {
    /// Its number among those of the log.
    pub segment: usize,
    /// From this offset on: leaders need not have begun their segments at the same ones.
    pub from: Offset,
}

/// The oldest segment that is not in the bucket, if it is due (KIP-405, KIP-1241). `segments` ascend; the last one is
/// active. All below `copied` is in the bucket, or is to be there no more; nothing at `bound` or behind it may be copied:
/// it is not stable, or not flushed.
pub fn next_upload(
    segments: &[SegmentInfo],
    remote_end: Offset,
    upload_limit: Offset,
    config: &LogConfig,
    now_ms: i64,
) -> Option<NextUpload> {
    if config.tiering.is_none_or(|tiering| !tiering.copy_enabled) {
        return None;
    }
    let (_, sealed) = segments.split_last()?;
    let segment = sealed.iter().position(|info| info.end > remote_end && info.size > 0)?;
    let next = &sealed[segment];
    let later_bytes = segments[segment + 1..].iter().map(|info| info.size).sum::<u64>();
    let lag = config.copy_lag();
    // One from the future does not wait until then.
    let is_within_lag = |ms| (next.newest_ms..next.newest_ms.saturating_add(ms)).contains(&now_ms);
    let is_due = lag.ms.is_some_and(|ms| !is_within_lag(ms))
        || lag.bytes.is_some_and(|bytes| later_bytes >= bytes);
    (is_due && next.end <= upload_limit)
        .then_some(NextUpload { segment, from: next.base.max(remote_end) })
}

/// For how many milliseconds a segment should have been copied by now, as its topic's settings want it; 0 if not yet,
/// or if only what follows it says when. Its first record was written at `since_ms`, and it stays open for
/// `open_max_ms` at most.
pub fn overdue_ms(first_record_ms: i64, max_open_ms: i64, config: &LogConfig, now_ms: i64) -> i64 {
    let Some(lag_ms) = config.copy_lag().ms else { return 0 };
    // One from the future is due, for a clock was ahead: by how much is all that is known of its age.
    let age_ms = i64::try_from(now_ms.abs_diff(first_record_ms)).unwrap_or(i64::MAX);
    age_ms.saturating_sub(max_open_ms.saturating_add(lag_ms)).max(0)
}

/// What is to be done about what is in the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetentionAction<'a> {
    /// All below is to go ([`Manifest::truncate_start`]); the log starts there, if not later.
    AdvanceStart(Offset),
    /// Something of this chunk may be due: it is to be opened first ([`Manifest::open_first`]).
    ExpandChunk(&'a Chunk),
}

impl Manifest {
    /// Plans retention over the whole log, which starts at `start` and of which `local_bytes` are not in the bucket; `None`
    /// when all stays, or the journal has no room. Ask again once that is done.
    pub fn plan_retention(
        &self,
        start: Offset,
        local_bytes: u64,
        config: &LogConfig,
        now_ms: i64,
    ) -> Option<RetentionAction<'_>> {
        if self.pending_deletions.len() >= MAX_PENDING_DELETIONS {
            return None;
        }
        let limits = config.retention();
        let mut remaining_bytes = self.log_bytes().saturating_add(local_bytes);
        if self.front.is_empty()
            && let Some(chunk) = self.chunks.first()
        {
            // How large its first segment is nobody knows yet.
            let is_expired =
                limits.is_exceeded(chunk.first_ms, remaining_bytes.saturating_sub(1), now_ms);
            return (chunk.base < start || is_expired)
                .then_some(RetentionAction::ExpandChunk(chunk));
        }
        let mut action = None;
        for segment in self.oldest_segments() {
            remaining_bytes = remaining_bytes.saturating_sub(segment.log_bytes);
            if segment.end > start
                && !limits.is_exceeded(segment.newest_ms, remaining_bytes, now_ms)
            {
                break;
            }
            action = Some(RetentionAction::AdvanceStart(segment.end));
        }
        action
    }

    /// Whether all of the first chunk is due, which is the oldest that there is: where its object is lost, nobody knows
    /// its segments one by one. Of the log `local_bytes` are not in the bucket.
    pub fn is_first_chunk_expired(
        &self,
        start: Offset,
        local_bytes: u64,
        config: &LogConfig,
        now_ms: i64,
    ) -> bool {
        self.chunks.first().is_some_and(|chunk| {
            let later_bytes = self.log_bytes().saturating_sub(chunk.log_bytes);
            let later_bytes = later_bytes.saturating_add(local_bytes);
            chunk.end <= start
                || config.retention().is_exceeded(chunk.newest_ms, later_bytes, now_ms)
        })
    }

    /// Plans a pass over a compacted log; `None` if there is not enough to gain, or there are still
    /// [chunks to be opened](Self::open_last).
    pub fn plan_compaction(&self, config: &LogConfig, now_ms: i64) -> Option<CompactionPlan> {
        let segment_info = |it: &RemoteSegment| SegmentInfo {
            base: it.base,
            end: it.end,
            size: it.log_bytes,
            oldest_ms: it.newest_ms,
            newest_ms: it.newest_ms,
        };
        let segments: Vec<SegmentInfo> = self.segments()?.map(segment_info).collect();
        compact::plan(&segments, self.cleaned_offset, Offset::MAX, config, now_ms)
    }

    /// Plans to have small neighbours among the newest segments become one, where that saves requests; `None` if there
    /// are none. It is as one that a log may have: no larger, and of no longer time, so that it goes when it is too
    /// old.
    pub fn plan_merge(&self, config: &LogConfig) -> Option<CompactionPlan> {
        (0..self.recent.len()).find_map(|first| {
            let candidates = &self.recent[first..];
            let segments = mergeable_count(candidates, config)?;
            let (from, to) = (candidates[0].base, candidates[segments - 1].end);
            Some(CompactionPlan { segments, from, to, merge_only: true })
        })
    }

    /// The next step of a pass that writes anew what begins before `to`: so many segments from `from` on as fit into one.
    pub fn next_group(&self, from: Offset, to: Offset, config: &LogConfig) -> Vec<RemoteSegment> {
        let mut log_bytes = 0;
        let mut group: Vec<RemoteSegment> = Vec::new();
        let segments = self.front.iter().chain(&self.recent);
        for segment in segments.skip_while(|it| it.base < from).take_while(|it| it.base < to) {
            log_bytes += segment.log_bytes;
            let base = group.first().map_or(segment.base, |first| first.base);
            if !group.is_empty() && !fits_one_segment(base..segment.end, log_bytes, config) {
                break;
            }
            group.push(*segment);
        }
        group
    }

    /// All segments, if all are known.
    fn segments(&self) -> Option<impl Iterator<Item = &RemoteSegment>> {
        self.chunks.is_empty().then(|| self.front.iter().chain(&self.recent))
    }
}

/// Whether a segment may have these offsets, and so many bytes of batches.
fn fits_one_segment(offsets: Range<Offset>, log_bytes: u64, config: &LogConfig) -> bool {
    log_bytes <= u64::from(config.segment_bytes)
        && offsets.end - offsets.start <= i64::from(i32::MAX)
}

/// So many of the first of these are worth being one.
fn mergeable_count(segments: &[RemoteSegment], config: &LogConfig) -> Option<usize> {
    let first = segments.first()?;
    let (mut log_bytes, mut object_bytes, mut largest, mut best_count) = (0, 0, 0, None);
    for (count, segment) in (1..=MAX_MERGE_SEGMENTS).zip(segments) {
        log_bytes += segment.log_bytes;
        object_bytes += segment.log_bytes + u64::from(segment.index_bytes);
        largest = largest.max(segment.log_bytes);
        let span_ms = segment.newest_ms.abs_diff(first.newest_ms);
        let fits = fits_one_segment(first.base..segment.end, log_bytes, config)
            && object_bytes <= MAX_MERGE_BYTES
            && span_ms <= config.segment_ms.unsigned_abs();
        if !fits {
            break;
        }
        if count >= MIN_MERGE_SEGMENTS && largest <= log_bytes / MERGE_SIZE_RATIO {
            best_count = Some(count);
        }
    }
    best_count
}

#[cfg(test)]
#[path = "plan_test.rs"]
mod tests;
