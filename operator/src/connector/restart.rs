//! Decides when a failed connector is restarted. Performs no I/O.
//!
//! A restart repeats everything since the last commit, which can be a whole snapshot. The state is in the resource's
//! status, so a new operator continues the backoff.

use crds::connect::connector::{AutoRestart, ConnectorFailure};

use crate::connect::api::ConnectorType;
use crate::now::{Now, parse_rfc3339, rfc3339};

/// The waits before the first restarts, which cover short outages.
const QUICK_BACKOFF_SECONDS: [i64; 3] = [0, 2, 5];
/// The next wait, which then doubles.
const SLOW_BACKOFF_SECONDS: i64 = 30;
const DEFAULT_MAX_BACKOFF_SECONDS: i64 = 1800;
/// How long a restarted task must run to be ready. Many fail only at their first record.
const RECOVERY_SECONDS: i64 = 10;
/// Any failure within this time after a restart is a repetition.
const REPETITION_SECONDS: i64 = 600;
/// For a source, so is the same exception within this time, because a snapshot can take hours to reach the same row.
const SNAPSHOT_SECONDS: i64 = 6 * 3600;

fn seconds_since(time: &str, now: Now) -> i64 {
    (now.wall_ms - parse_rfc3339(time).unwrap_or(0)).div_euclid(1000)
}

/// The class in `task 0: CLASS: MESSAGE`. Messages have times and sizes.
fn exception(cause: &str) -> Option<&str> {
    cause.split(": ").nth(1)
}

/// Updates the record of a failure with what the workers report now.
pub(super) fn track(
    previous: Option<ConnectorFailure>,
    cause: Option<String>,
    type_: ConnectorType,
    policy: &AutoRestart,
    now: Now,
) -> Option<ConnectorFailure> {
    let restarted_at = previous.as_ref().and_then(|failure| failure.restarted_at.as_deref());
    let run_seconds = restarted_at.map(|time| seconds_since(time, now).max(0));
    let previous = previous.filter(|previous| {
        let is_same =
            cause.as_deref().is_none_or(|cause| exception(cause) == exception(&previous.cause));
        let limit = if is_same && type_ != ConnectorType::Sink {
            SNAPSHOT_SECONDS
        } else {
            REPETITION_SECONDS
        };
        run_seconds.is_none_or(|seconds| seconds < limit)
    });
    let Some(cause) = cause else {
        // A user or a rebalance may have restarted it.
        let mut failure = previous?;
        failure.restarted_at.get_or_insert_with(|| now.rfc3339());
        failure.next_restart_at = None;
        return Some(failure);
    };
    let mut failure = match (previous, run_seconds) {
        (Some(previous), None) => ConnectorFailure { cause, ..previous },
        (Some(previous), Some(last_run_seconds)) => ConnectorFailure {
            cause,
            last_run_seconds,
            failed_at: now.rfc3339(),
            restarted_at: None,
            ..previous
        },
        (None, _) => {
            ConnectorFailure { cause, failed_at: now.rfc3339(), ..ConnectorFailure::default() }
        }
    };
    let failed_ms = parse_rfc3339(&failure.failed_at).unwrap_or(now.wall_ms);
    failure.next_restart_at = backoff_seconds(policy, failure.restarts)
        .map(|seconds| rfc3339(failed_ms + seconds * 1000));
    Some(failure)
}

/// Returns the wait after this many restarts, or `None` if there is to be no other.
fn backoff_seconds(policy: &AutoRestart, restarts: i32) -> Option<i64> {
    if policy.enabled == Some(false) || policy.max_restarts.is_some_and(|limit| restarts >= limit) {
        return None;
    }
    let index = usize::try_from(restarts).unwrap_or(0);
    let seconds = match QUICK_BACKOFF_SECONDS.get(index) {
        Some(seconds) => *seconds,
        None => SLOW_BACKOFF_SECONDS << (index - QUICK_BACKOFF_SECONDS.len()).min(20),
    };
    let max_ms = policy.max_backoff.as_ref().and_then(|span| span.millis().ok());
    Some(seconds.min(max_ms.map_or(DEFAULT_MAX_BACKOFF_SECONDS, |ms| (ms / 1000).max(2))))
}

pub(super) fn is_due(failure: &ConnectorFailure, now: Now) -> bool {
    failure.next_restart_at.as_ref().is_some_and(|time| seconds_since(time, now) >= 0)
}

pub(super) fn restarted(failure: ConnectorFailure, now: Now) -> ConnectorFailure {
    ConnectorFailure {
        restarts: failure.restarts + 1,
        restarted_at: Some(now.rfc3339()),
        next_restart_at: None,
        ..failure
    }
}

/// Whether the connector has run well past the point at which it last failed.
pub(super) fn has_recovered(failure: &ConnectorFailure, now: Now) -> bool {
    let needed =
        failure.last_run_seconds.saturating_mul(2).clamp(RECOVERY_SECONDS, REPETITION_SECONDS);
    failure.restarted_at.as_ref().is_some_and(|time| seconds_since(time, now) >= needed)
}
