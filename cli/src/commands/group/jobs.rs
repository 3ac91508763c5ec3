//! The jobs of a queue, as `klamm group describe` shows them.

use std::collections::BTreeMap;

use client::admin::ShareOffset;
use client::{Admin, TopicPartition};
use diagnostics::facts::queues::{JobFacts, by_topic};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{self, Table};

pub(super) type Offsets = BTreeMap<TopicPartition, ShareOffset>;

/// A queue's jobs in one topic.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct JobRow {
    topic: String,
    /// `None` if a leader has not counted them.
    #[serde(flatten)]
    jobs: Option<JobFacts>,
    /// The age of the oldest unfinished job, if there is one and it is known.
    oldest_ms: Option<i64>,
}

pub(super) async fn rows(admin: &Admin, offsets: &Offsets) -> Result<Vec<JobRow>, Failure> {
    // Apache Kafka neither counts jobs nor has ListTimestamps.
    let unfinished = offsets.iter().filter(|(_, it)| it.jobs.is_some() && it.lag > Some(0));
    let times = admin
        .list_timestamps(&unfinished.map(|(partition, it)| (partition.clone(), it.start)).collect())
        .await?;
    let now_ms = admin.cluster().world().clock.wall_ms();
    let row = |(topic, jobs): (String, Option<JobFacts>)| {
        let times = times.iter().filter(|(partition, at)| partition.topic == topic && **at >= 0);
        let oldest_ms = jobs.and(times.map(|(_, at)| (now_ms - at).max(0)).max());
        JobRow { topic, jobs, oldest_ms }
    };
    Ok(by_topic(offsets).into_iter().map(row).collect())
}

/// Says what keeps the queue from working as its settings ask.
pub(super) fn warnings(offsets: &Offsets) -> Vec<String> {
    let topics =
        by_topic(offsets).into_iter().filter_map(|(topic, jobs)| Some(jobs?.obstacles(&topic)));
    topics.flatten().map(|it| it.to_string()).collect()
}

pub(super) fn print(rows: &[JobRow]) -> Result<(), Failure> {
    output::line("")?;
    if rows.is_empty() {
        return output::line(
            "the queue has no start offsets; unless share.auto.offset.reset says otherwise, it skips \
             the jobs that are sent before its first worker or `klamm group create-queue`",
        );
    }
    let mut table = Table::new(&[
        "TOPIC",
        "READY",
        "RUNNING",
        "WAITING",
        "OLDEST",
        "ACCEPTED",
        "DEAD",
        "DISCARDED",
        "EXPIRED",
    ]);
    for row in rows {
        let cell = |count: fn(JobFacts) -> i64| {
            row.jobs.map_or("unknown".to_owned(), |it| count(it).to_string())
        };
        table.row([
            row.topic.clone(),
            cell(|it| it.ready),
            cell(|it| it.running),
            cell(|it| it.waiting),
            row.oldest_ms.map_or("-".to_owned(), diagnostics::text::age),
            cell(|it| it.accepted),
            cell(|it| it.dead),
            cell(|it| it.discarded),
            cell(|it| it.expired),
        ]);
    }
    table.print()?;
    let mut obstacles =
        rows.iter().filter_map(|row| Some(row.jobs?.obstacles(&row.topic))).flatten();
    obstacles.try_for_each(output::line)
}
