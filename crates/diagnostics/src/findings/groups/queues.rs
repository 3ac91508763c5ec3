//! Checks for queues that have lost jobs, or cannot deliver them on time.

use super::{Finding, Urgency, pluralize, suggested_command};
use crate::facts::Facts;
use crate::facts::queues::JobFacts;
use crate::text;

/// How long a loss is reported, which covers a weekend. `klamm group describe` shows it for good.
const LOSS_REPORTED_MS: i64 = 3 * 24 * 60 * 60 * 1000;

pub(super) fn find(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, group) in &facts.groups {
        for (topic, jobs) in &group.jobs {
            let Some(jobs) = jobs else { continue };
            findings.extend(losses(facts, name, topic, jobs).into_iter().flatten());
            findings.extend(jobs.obstacles(topic).into_iter().map(|it| {
                Finding::new(
                    Urgency::Soon,
                    it.name,
                    format!("queue {name}: {}", it.problem),
                    it.remedy,
                )
            }));
        }
    }
    findings
}

fn losses(facts: &Facts, name: &str, topic: &str, jobs: &JobFacts) -> [Option<Finding>; 2] {
    let recent = |count: i64, at_ms: Option<i64>| {
        let age_ms = (facts.collected_at_ms - at_ms?).max(0);
        let jobs = pluralize(count as usize, "job");
        (age_ms < LOSS_REPORTED_MS)
            .then(|| format!("{jobs} of {topic}, the last {} ago", text::age(age_ms)))
    };
    let discarded = recent(jobs.discarded, jobs.discarded_at_ms).map(|lost| {
        let command = suggested_command("group alter", name, "-c errors.deadletterqueue.topic.name=TOPIC");
        Finding::new(
            Urgency::Soon,
            "queue-discarded-jobs",
            format!("queue {name} has discarded {lost}"),
            format!("keep failed jobs in a dead-letter topic, with `spec.queue.deadLetterTopic` or {command}"),
        )
    });
    let expired = recent(jobs.expired, jobs.expired_at_ms).map(|lost| {
        Finding::new(
            Urgency::Soon,
            "queue-expired-jobs",
            format!("jobs expired before queue {name} finished them: {lost}"),
            format!("have their producers send them again; then add workers, or raise the topic's retention \
             or `min.compaction.lag.ms`. If the queue no longer reads the topic, stop its workers and run {}", suggested_command("group delete-offsets", name, "--topic TOPIC")),
        )
    });
    [discarded, expired]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::fixtures::healthy;

    /// The findings for a queue whose start offsets have stood still for ten minutes.
    fn names(jobs: JobFacts) -> Vec<&'static str> {
        let mut facts = healthy();
        let group = facts.groups.get_mut("shop").unwrap();
        group.jobs.insert("orders".into(), Some(jobs));
        group.offsets[0].consumed = Some(0);
        group.offsets[0].time_lag_ms = Some(600_000);
        super::super::find(&facts).iter().map(|it| it.name).collect()
    }

    #[test]
    fn waiting_jobs_are_no_stall_and_only_recent_losses_are_reported() {
        let waiting = JobFacts { waiting: 5, ..JobFacts::default() };
        assert_eq!(names(waiting), [""; 0]);
        assert_eq!(names(JobFacts { ready: 1, ..waiting }), ["group-stalled"]);
        let now = Some(healthy().collected_at_ms);
        let old = JobFacts {
            discarded: 1,
            discarded_at_ms: Some(0),
            expired: 2,
            expired_at_ms: Some(0),
            ..waiting
        };
        assert_eq!(names(JobFacts { expired_at_ms: now, ..old }), ["queue-expired-jobs"]);
        assert_eq!(names(JobFacts { discarded_at_ms: now, ..old }), ["queue-discarded-jobs"]);
    }
}
