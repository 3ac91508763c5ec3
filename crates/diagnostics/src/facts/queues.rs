//! The jobs of a queue, by state and by outcome.

use std::collections::BTreeMap;
use std::fmt;

use client::TopicPartition;
use client::admin::{JobCounts, ShareOffset};
use error_report::hinted;
use serde::{Deserialize, Serialize};

/// A queue's jobs in one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct JobFacts {
    /// Due, and not taken by a worker.
    pub ready: i64,
    /// Locked by a worker.
    pub running: i64,
    /// Not due, because of a backoff, a delay or a pause.
    pub waiting: i64,
    /// The waiting jobs that are in a backoff.
    pub retrying: i64,
    /// The waiting jobs that only a pause holds back.
    pub paused: i64,
    /// Accepted by a worker.
    pub accepted: i64,
    /// Written to the dead-letter topic, or about to be.
    pub dead: i64,
    /// Failed without a dead-letter topic.
    pub discarded: i64,
    /// Removed from the log before they were finished.
    pub expired: i64,
    /// When a job was last discarded, in milliseconds since the Unix epoch.
    pub discarded_at_ms: Option<i64>,
    /// When a job was last found expired.
    pub expired_at_ms: Option<i64>,
    /// Whether retries fill a partition's limit of records in flight.
    pub is_held_up: bool,
    /// Whether the queue has a delay, but the topic does not use `LogAppendTime`.
    pub lacks_append_time: bool,
    /// Whether a job's waits can outlast the topic's retention.
    pub outlasts_retention: bool,
    /// Whether the dead-letter topic is missing, or does not take this topic's letters.
    pub has_unusable_dead_letter_topic: bool,
    /// Whether the dead-letter topic is compacted.
    pub compacts_dead_letters: bool,
}

impl From<JobCounts> for JobFacts {
    fn from(counts: JobCounts) -> Self {
        let totals = counts.totals;
        Self {
            ready: counts.ready,
            running: counts.running,
            waiting: counts.waiting(),
            retrying: counts.retrying,
            paused: counts.paused,
            accepted: totals.accepted,
            dead: counts.dead(),
            discarded: totals.discarded.count,
            expired: totals.expired.count,
            discarded_at_ms: totals.discarded.last_at_ms,
            expired_at_ms: totals.expired.last_at_ms,
            is_held_up: counts.is_held_up,
            lacks_append_time: counts.lacks_append_time,
            outlasts_retention: counts.outlasts_retention,
            has_unusable_dead_letter_topic: counts.has_unusable_dead_letter_topic,
            compacts_dead_letters: counts.compacts_dead_letters,
        }
    }
}

/// Something that keeps jobs from being delivered on time.
#[derive(Clone, Debug)]
pub struct Obstacle {
    /// The name of its finding.
    pub name: &'static str,
    /// What is wrong.
    pub problem: String,
    /// What to do.
    pub remedy: &'static str,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        hinted(&self.problem, self.remedy).fmt(f)
    }
}

impl JobFacts {
    /// Lists what keeps these jobs of `topic` from being delivered on time.
    pub fn obstacles(&self, topic: &str) -> Vec<Obstacle> {
        let all = [
            self.is_held_up.then(|| Obstacle {
                name: "queue-held-up",
                problem: format!(
                    "{} jobs of {topic} wait for a retry, and hold up the ready ones",
                    self.retrying
                ),
                remedy: "fix what makes them fail, or raise `share.partition.max.record.locks`",
            }),
            (self.paused > 0).then(|| Obstacle {
                name: "queue-paused",
                problem: format!(
                    "the queue is paused, and jobs of {topic} wait while its retention goes on"
                ),
                remedy: "to resume, remove `spec.queue.paused` or unset `klamm.share.paused`",
            }),
            self.outlasts_retention.then(|| Obstacle {
                name: "queue-outlasts-retention",
                problem: format!(
                    "the retention of {topic} can delete a job during its delay and backoffs"
                ),
                remedy: "raise the topic's `retention.ms`, or `min.compaction.lag.ms` if it is compacted",
            }),
            self.has_unusable_dead_letter_topic.then(|| Obstacle {
                name: "queue-dead-letter-topic-unusable",
                problem: format!("the dead-letter topic cannot take failed jobs of {topic}"),
                remedy: "`errors.deadletterqueue.topic.name` must name another topic, which exists and has `errors.deadletterqueue.group.enable=true`",
            }),
            self.compacts_dead_letters.then(|| Obstacle {
                name: "queue-dead-letters-compacted",
                problem: format!("the dead-letter topic is compacted, so failed jobs of {topic} with the same key replace each other, and one without a key blocks the rest"),
                remedy: "set `cleanup.policy=delete` on it",
            }),
            self.lacks_append_time.then(|| Obstacle {
                name: "queue-without-append-time",
                problem: format!(
                    "{topic} has producers' timestamps, so delays start anew when a leader changes"
                ),
                remedy: "set `message.timestamp.type=LogAppendTime` on the topic",
            }),
        ];
        all.into_iter().flatten().collect()
    }
}

/// Sums a queue's partitions by topic. A topic's jobs are unknown if those of one partition are.
pub fn by_topic(
    offsets: &BTreeMap<TopicPartition, ShareOffset>,
) -> BTreeMap<String, Option<JobFacts>> {
    let mut topics: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    for (partition, offset) in offsets {
        topics.entry(&partition.topic).or_default().push(offset.jobs);
    }
    topics
        .into_iter()
        .map(|(topic, all)| (topic.to_owned(), JobCounts::sum(all).map(JobFacts::from)))
        .collect()
}
