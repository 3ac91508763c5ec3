//! Derives a Mirror's status from the brokers' report. Performs no I/O.

use client::admin::mirrors::{DescribedMirror, MirrorProblem, MirrorState, ProblemReason};
use crds::MirrorStatus;
use crds::mirror::{MirrorLag, MirrorReason};

use super::Problem;

/// The lag of an idle mirror is the age of its last measurement, which varies below this. Reporting that would rewrite
/// the status for ever.
const IDLE_LAG_MS: i64 = 5000;

/// Copies the figures into `status`, and returns the reason and message of `Ready`.
pub(crate) fn update(status: &mut MirrorStatus, mirror: &DescribedMirror) -> Problem {
    let state = MirrorState::parse(&mirror.state);
    status.name = Some(mirror.name.to_string());
    status.state = Some(mirror.state.to_string());
    status.topics = Some(mirror.topic_count);
    status.partitions = Some(mirror.partition_count);
    status.stopped_partitions = Some(mirror.stopped_partitions).filter(|it| *it > 0);
    status.aborted_transactions = if state == Some(MirrorState::FailedOver) {
        i32::try_from(mirror.aborted.len()).ok()
    } else {
        None
    };
    let is_caught_up = mirror.lag_records == 0 && mirror.lag_ms < IDLE_LAG_MS;
    status.lag = (mirror.lag_records >= 0).then(|| MirrorLag {
        records: mirror.lag_records,
        seconds: if is_caught_up { 0 } else { mirror.lag_ms.max(0) / 1000 },
        seconds_remaining: (mirror.remaining_ms >= 0).then_some(mirror.remaining_ms / 1000),
    });
    let has_reason = |problem: &MirrorProblem, is_wanted: fn(ProblemReason) -> bool| {
        ProblemReason::parse(&problem.reason).is_some_and(is_wanted)
    };
    let mut problems: Vec<&MirrorProblem> = mirror.problems.iter().collect();
    problems.dedup_by_key(|problem| &problem.reason);
    problems.sort_by_key(|problem| {
        (has_reason(problem, ProblemReason::is_notice), problem.is_unrelated)
    });
    let first = problems.first().filter(|problem| !has_reason(problem, ProblemReason::is_notice));
    // A leader change or a new group must not make a running Mirror start again.
    let was_running = status.conditions.iter().any(|condition| {
        condition.reason == MirrorReason::Mirroring.as_str()
            && condition.observed_generation == status.observed_generation
    });
    let is_blocked = problems.iter().any(|it| {
        let needs_user = |reason| {
            matches!(
                reason,
                ProblemReason::NotAccepted
                    | ProblemReason::TopicNotMirrored
                    | ProblemReason::PartitionStopped
            )
        };
        has_reason(it, needs_user) && !it.is_unrelated
    });
    let is_cutting_over = state == Some(MirrorState::CuttingOver) || mirror.is_cutting_over_part;
    let reason = match (state, first) {
        _ if is_cutting_over && is_blocked => MirrorReason::PromotionBlocked,
        _ if is_cutting_over || state == Some(MirrorState::FailingOver) => MirrorReason::Promoting,
        (_, Some(problem)) if has_reason(problem, |it| it == ProblemReason::LateWrites) => {
            MirrorReason::LateWrites
        }
        (Some(MirrorState::Paused), _) => MirrorReason::Paused,
        (_, Some(_)) => MirrorReason::Degraded,
        (Some(MirrorState::CutOver), None) => MirrorReason::CutOver,
        (Some(MirrorState::FailedOver), None) => MirrorReason::FailedOver,
        (_, None) if status.lag.is_none() || (!was_running && !mirror.unexamined.is_empty()) => {
            MirrorReason::Starting
        }
        (_, None) => MirrorReason::Mirroring,
    };
    let mut sentences: Vec<String> =
        problems.iter().map(|problem| format!("{}: {}", problem.reason, problem.message)).collect();
    if first.is_some_and(|it| has_reason(it, |it| it == ProblemReason::NotAccepted)) {
        sentences.insert(
            0,
            "the cut-over waits until its hazards have ended or are named in spec.accept"
                .to_owned(),
        );
    }
    if reason == MirrorReason::Starting && !mirror.unexamined.is_empty() {
        sentences.insert(0, format!("waiting for {}", mirror.unexamined.join(", ")));
    }
    (reason, sentences.join(". ").chars().take(1000).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_of_a_recent_measurement_is_not_reported_as_lag() {
        for (lag_records, lag_ms, seconds) in
            [(0, 300, 0), (0, 1400, 0), (0, 5000, 5), (7, 1400, 1), (7, -1, 0)]
        {
            let mut status = MirrorStatus::default();
            update(&mut status, &DescribedMirror { lag_records, lag_ms, ..Default::default() });
            assert_eq!(status.lag.map(|it| it.seconds), Some(seconds), "{lag_records}, {lag_ms}");
        }
    }
}
