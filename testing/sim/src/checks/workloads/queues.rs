//! The events and properties of the queue workload, which tests share groups (KIP-932). A job is
//! one record of the topic that the share group consumes.

use std::collections::{BTreeMap, BTreeSet};

use wire::queue::JobCounts;

use crate::checks::{Check, CheckResult};
use crate::history::{Event, History, Moment};

/// The group's `share.delivery.count.limit`.
pub const DELIVERY_LIMIT: i16 = 3;

/// A record of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The record's value.
    pub number: u32,
}

/// A client's observation of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobEvent {
    /// The broker acknowledged the job to its producer.
    Produced,
    /// A share fetch returned the job.
    Delivered {
        /// When the fetch started.
        polled_at: Moment,
        /// The delivery count.
        count: i16,
        /// When the response arrived, by the true time.
        at_ms: i64,
    },
    /// The job must not be delivered before this time, because of the delay.
    Delayed(i64),
    /// The broker confirmed a release, whose backoff cannot end before this time.
    Released(i64),
    /// The jobs before this offset are about to be deleted. A leader may skip them and then fail,
    /// while its successor still has them.
    Trimming,
    /// A share consumer is about to acknowledge the job as accepted.
    Accepting,
    /// The broker confirmed that the job was accepted.
    Accepted,
    /// The broker confirmed that the job was rejected.
    Rejected,
    /// The job is in the dead-letter topic at the end of the run.
    DeadLetter,
}

/// A partition after the workers had time to finish all its jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueEnd {
    /// The partition.
    pub partition: i32,
    /// The end of its log. The queue started at 0.
    pub log_end: i64,
    /// Whether the queue has no dead-letter topic.
    pub discards: bool,
    /// The counts that the brokers report.
    pub jobs: JobCounts,
}

/// All properties of queues. The run also fails if the queue cannot be drained.
pub const ALL: [Check; 6] = [
    Check { name: "no_early_job", run: no_early_job },
    Check { name: "jobs_become_due", run: jobs_become_due },
    Check { name: "outcomes_add_up", run: outcomes_add_up },
    Check { name: "delivery_limit", run: delivery_limit },
    Check { name: "no_lost_job", run: no_lost_job },
    Check { name: "no_redelivery", run: no_redelivery },
];

fn events(history: &History) -> impl Iterator<Item = (Moment, Job, JobEvent)> {
    history.events().filter_map(|(moment, event)| match event {
        Event::Job(job, event) => Some((moment, *job, *event)),
        _ => None,
    })
}

fn ends(history: &History) -> impl Iterator<Item = &QueueEnd> {
    history.events().filter_map(|(_, event)| match event {
        Event::QueueEnd(end) => Some(&**end),
        _ => None,
    })
}

/// The highest offset before which a deletion was requested.
fn trimmed(history: &History, partition: i32) -> i64 {
    let trims = events(history)
        .filter(|(_, job, event)| job.partition == partition && *event == JobEvent::Trimming);
    trims.map(|(_, job, _)| job.offset).max().unwrap_or(0)
}

/// No job arrives during its delay, or during the backoff after a confirmed release.
fn no_early_job(history: &History) -> CheckResult {
    let delays = events(history).filter_map(|(_, job, event)| match event {
        JobEvent::Delayed(until_ms) => Some((job, until_ms)),
        _ => None,
    });
    let delays: BTreeMap<_, _> = delays.collect();
    let mut backoffs = BTreeMap::new();
    let mut result = CheckResult::default();
    for (moment, job, event) in events(history) {
        match event {
            JobEvent::Released(until_ms) => _ = backoffs.insert(job, (moment, until_ms)),
            JobEvent::Delivered { polled_at, count, at_ms } => {
                let backoff = backoffs.get(&job).filter(|(confirmed, _)| polled_at > *confirmed);
                if let Some(due_ms) = backoff.map(|(_, until_ms)| until_ms).max(delays.get(&job)) {
                    result.expect(at_ms >= *due_ms, || {
                        format!("attempt {count} of {job:?} is {} ms early", due_ms - at_ms)
                    });
                }
            }
            _ => {}
        }
    }
    result
}

/// No job is left waiting or undelivered.
fn jobs_become_due(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for end in ends(history) {
        result
            .expect(end.jobs.waiting() + end.jobs.ready == 0, || format!("jobs are left: {end:?}"));
    }
    result
}

/// Each job is counted once, under an outcome that agrees with what the clients saw.
fn outcomes_add_up(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for end in ends(history) {
        let seen = |kind| {
            let events = events(history)
                .filter(|(_, job, event)| job.partition == end.partition && *event == kind);
            events.map(|(_, job, _)| job.offset).collect::<BTreeSet<_>>().len() as i64
        };
        let totals = end.jobs.totals;
        let holds = totals.finished() == end.log_end
            && totals.accepted <= seen(JobEvent::Accepting)
            // A job that was deleted before it could be copied has a letter, but counts as expired.
            && (0..=totals.expired.count).contains(&(seen(JobEvent::DeadLetter) - totals.dead_lettered))
            && totals.expired.count <= trimmed(history, end.partition)
            && (end.discards || totals.discarded.count == 0);
        result.expect(holds, || {
            format!(
                "{end:?}, with {} accepts and {} dead letters",
                seen(JobEvent::Accepting),
                seen(JobEvent::DeadLetter)
            )
        });
    }
    result
}

fn delivery_limit(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, job, event) in events(history) {
        if let JobEvent::Delivered { count, .. } = event {
            result.expect((1..=DELIVERY_LIMIT).contains(&count), || {
                format!("attempt {count} of {job:?}")
            });
        }
    }
    result
}

/// Returns the jobs that were delivered more than once. The broker may confirm a late
/// acknowledgement of such a job without applying it.
fn redelivered(history: &History) -> BTreeSet<Job> {
    let mut seen = BTreeSet::new();
    let delivered = events(history).filter(|it| matches!(it.2, JobEvent::Delivered { .. }));
    delivered.map(|it| it.1).filter(|job| !seen.insert(*job)).collect()
}

/// Every job is accepted or dead-lettered, and every rejected job is dead-lettered, unless it was
/// deleted or the queue discards failed jobs.
fn no_lost_job(history: &History) -> CheckResult {
    let jobs = |kind| -> BTreeSet<_> {
        events(history).filter(|it| it.2 == kind).map(|it| it.1).collect()
    };
    let accepted =
        &jobs(JobEvent::Accepting) - &(&jobs(JobEvent::Rejected) - &redelivered(history));
    let (mut result, done) = (CheckResult::default(), &accepted | &jobs(JobEvent::DeadLetter));
    let first_kept =
        |end: &QueueEnd| if end.discards { end.log_end } else { trimmed(history, end.partition) };
    let kept_from: BTreeMap<_, _> =
        ends(history).map(|it| (it.partition, first_kept(it))).collect();
    let may_be_lost = |job: &Job| kept_from.get(&job.partition).is_some_and(|it| job.offset < *it);
    for job in jobs(JobEvent::Produced).into_iter().filter(|it| !may_be_lost(it)) {
        result.expect(done.contains(&job), || format!("{job:?} is lost"));
    }
    result
}

/// A confirmed accept or reject is final.
fn no_redelivery(history: &History) -> CheckResult {
    let (mut result, mut settled) = (CheckResult::default(), BTreeMap::new());
    let redelivered = redelivered(history);
    for (moment, job, event) in events(history) {
        let earlier: Option<(Moment, JobEvent)> = settled.get(&job).copied();
        let holds = match event {
            JobEvent::Accepted | JobEvent::Rejected => {
                settled.entry(job).or_insert((moment, event));
                earlier.is_none() || redelivered.contains(&job)
            }
            JobEvent::Delivered { polled_at, .. } => earlier.is_none_or(|(at, _)| polled_at <= at),
            JobEvent::DeadLetter => {
                earlier.is_none_or(|(_, outcome)| outcome == JobEvent::Rejected)
                    || redelivered.contains(&job)
            }
            JobEvent::Produced
            | JobEvent::Trimming
            | JobEvent::Accepting
            | JobEvent::Delayed(_)
            | JobEvent::Released(_) => continue,
        };
        result.expect(holds, || format!("{job:?}: {event:?} after {earlier:?}"));
    }
    result
}
