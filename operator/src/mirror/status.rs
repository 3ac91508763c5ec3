//! Derives a Mirror's status from the brokers' report. Performs no I/O.

use client::admin::mirrors::{DescribedMirror, MirrorState, ProblemReason};
use crds::MirrorStatus;
use crds::mirror::{MirrorLag, MirrorReason};

use super::Problem;

/// Copies the figures into `status`, and returns the reason and message of `Ready`.
pub(crate) fn update(status: &mut MirrorStatus, mirror: &DescribedMirror) -> Problem {
    let state = MirrorState::parse(&mirror.state);
    status.name = Some(mirror.name.to_string());
    status.state = Some(mirror.state.to_string());
    (status.topics, status.partitions) = (Some(mirror.topic_count), Some(mirror.partition_count));
    status.stopped_partitions = Some(mirror.stopped_partitions).filter(|it| *it > 0);
    status.aborted_transactions =
        i32::try_from(mirror.aborted.len()).ok().filter(|_| state == Some(MirrorState::FailedOver));
    status.lag = (mirror.lag_records >= 0).then(|| MirrorLag {
        records: mirror.lag_records,
        seconds: mirror.lag_ms.max(0) / 1000,
        seconds_remaining: (mirror.remaining_ms >= 0).then_some(mirror.remaining_ms / 1000),
    });
    let mut problems = mirror.problems.iter().map(|it| (ProblemReason::parse(&it.reason), it));
    let first = problems.find(|(reason, _)| !reason.is_some_and(ProblemReason::is_notice));
    let message =
        first.map(|(_, it)| format!("{}: {}", it.reason, it.message).chars().take(1000).collect());
    let reason = match (state, first) {
        (Some(MirrorState::CuttingOver | MirrorState::FailingOver), _) => MirrorReason::Promoting,
        (_, Some((Some(ProblemReason::LateWrites), _))) => MirrorReason::LateWrites,
        (Some(MirrorState::Paused), _) => MirrorReason::Paused,
        (_, Some(_)) => MirrorReason::Degraded,
        (Some(MirrorState::CutOver), None) => MirrorReason::CutOver,
        (Some(MirrorState::FailedOver), None) => MirrorReason::FailedOver,
        (_, None) if status.lag.is_none() => MirrorReason::Starting,
        (_, None) => MirrorReason::Mirroring,
    };
    (reason, message.unwrap_or_default())
}
