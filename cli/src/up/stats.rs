//! Periodically sampled statistics for the live view: topic sizes, rates and group lag.

use std::collections::BTreeMap;
use std::time::Duration;

use client::Admin;
use diagnostics::facts::rows::{self, GroupRow, TopicRow};
use diagnostics::facts::{self, Facts};

/// The base interval between samples. Each partition adds a millisecond.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of groups whose lag is shown, which limits the requests per sample.
const MAX_GROUPS: usize = 32;

/// The latest statistics.
#[derive(Default)]
pub(super) struct Stats {
    pub(super) topics: BTreeMap<String, TopicRow>,
    pub(super) groups: BTreeMap<String, GroupRow>,
    /// The first error of the latest sample, if any.
    pub(super) failure: Option<String>,
    previous: Facts,
    due: Duration,
}

impl Stats {
    /// Takes a sample, if one is due.
    pub(super) async fn sample(&mut self, admin: &Admin, now: Duration) {
        if now < self.due {
            return;
        }
        match facts::load(admin, MAX_GROUPS).await {
            Ok(facts) => self.update(facts),
            Err(error) => self.failure = Some(error.to_string()),
        }
        let partitions = u32::try_from(self.previous.partitions().count()).unwrap_or(u32::MAX);
        self.due = now + SAMPLE_INTERVAL + Duration::from_millis(1).saturating_mul(partitions);
    }

    fn update(&mut self, mut facts: Facts) {
        facts.compare(&self.previous);
        let topics = rows::topics(&facts).into_iter().map(|row| (row.name.clone(), row));
        let groups = rows::groups(&facts).into_iter().map(|row| (row.name.clone(), row));
        (self.topics, self.groups) = (topics.collect(), groups.collect());
        self.failure = facts.unknown.first().cloned();
        self.previous = facts;
    }
}
