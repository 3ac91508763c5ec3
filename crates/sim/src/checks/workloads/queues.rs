//! The events and properties of the queue workload, which tests share groups (KIP-932). A job is
//! one record of the topic that the share group consumes.

use std::collections::{BTreeMap, BTreeSet};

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
    /// A share fetch returned the job. Holds the moment at which the fetch started, and the
    /// delivery count.
    Delivered(Moment, i16),
    /// A share consumer is about to acknowledge the job as accepted.
    Accepting,
    /// The broker confirmed that the job was accepted.
    Accepted,
    /// The broker confirmed that the job was rejected.
    Rejected,
    /// The job is in the dead-letter topic at the end of the run.
    DeadLetter,
}

/// All properties of queues. The run also fails if the queue cannot be drained.
pub const ALL: [Check; 3] = [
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

fn delivery_limit(history: &History) -> CheckResult {
    let mut result = CheckResult::default();
    for (_, job, event) in events(history) {
        if let JobEvent::Delivered(_, count) = event {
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
    let delivered = events(history).filter(|it| matches!(it.2, JobEvent::Delivered(..)));
    delivered.map(|it| it.1).filter(|job| !seen.insert(*job)).collect()
}

/// Every job is accepted or dead-lettered, and every rejected job is dead-lettered.
fn no_lost_job(history: &History) -> CheckResult {
    let jobs = |kind| -> BTreeSet<_> {
        events(history).filter(|it| it.2 == kind).map(|it| it.1).collect()
    };
    let accepted =
        &jobs(JobEvent::Accepting) - &(&jobs(JobEvent::Rejected) - &redelivered(history));
    let (mut result, done) = (CheckResult::default(), &accepted | &jobs(JobEvent::DeadLetter));
    for job in jobs(JobEvent::Produced) {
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
            JobEvent::Delivered(fetched, _) => earlier.is_none_or(|(at, _)| fetched <= at),
            JobEvent::DeadLetter => {
                earlier.is_none_or(|(_, outcome)| outcome == JobEvent::Rejected)
                    || redelivered.contains(&job)
            }
            JobEvent::Produced | JobEvent::Accepting => continue,
        };
        result.expect(holds, || format!("{job:?}: {event:?} after {earlier:?}"));
    }
    result
}
