//! Counts the jobs of the queues that this broker coordinates, along with their lag.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::metrics::OTHERS;
use engine::group::{GroupProgress, GroupType};
use futures_util::future::join_all;
use tokio::sync::oneshot;
use wire::queue::JobCounts;
use world::tasks::spawn_local;

use super::Exporter;

const CONCURRENT_GROUPS: usize = 32;
/// The jobs of the groups that are not reached in this time are unknown.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// The jobs by group and topic. Those that are unknown in some partition are left out.
pub(super) type QueueJobs = BTreeMap<(Arc<str>, Arc<str>), JobCounts>;

/// Pairs of group and topic beyond `max` are combined.
pub(super) async fn measure(
    exporter: &Exporter,
    groups: &[GroupProgress],
    max: usize,
) -> QueueJobs {
    let clock = &exporter.node.world.clock;
    let deadline = clock.tick() + TIME_LIMIT;
    let queues: Vec<_> = groups
        .iter()
        .filter(|it| it.kind == GroupType::Share && !it.positions.is_empty())
        .collect();
    let mut jobs = QueueJobs::new();
    for chunk in queues.chunks(CONCURRENT_GROUPS).take_while(|_| clock.tick() < deadline) {
        let counted = join_all(chunk.iter().map(|it| count(exporter, &it.group))).await;
        for (labels, counts) in counted.into_iter().flatten() {
            let labels = if jobs.len() < max { labels } else { (OTHERS.into(), OTHERS.into()) };
            jobs.entry(labels).or_default().add(counts);
        }
    }
    jobs
}

async fn count(exporter: &Exporter, group: &Arc<str>) -> QueueJobs {
    let (sender, receiver) = oneshot::channel();
    let id = Arc::clone(group);
    exporter.shards.shard(0).send(Box::new(move |shard| {
        let share = Rc::clone(&shard.share);
        // Ends with the count.
        spawn_local(async move {
            let _ = sender.send(share.count_group(&id).await);
        });
    }));
    // The broker is stopping, or no longer coordinates the group.
    let Ok(Ok(counted)) = receiver.await else { return QueueJobs::new() };
    let state = exporter.node.state();
    let mut by_topic: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (id, counts) in counted {
        by_topic.entry(id.topic).or_default().push(counts);
    }
    let topics = by_topic.into_iter().filter_map(|(id, partitions)| {
        let topic = Arc::clone(&state.image.visible_topic_by_id(id)?.name);
        Some(((Arc::clone(group), topic), JobCounts::sum(partitions)?))
    });
    topics.collect()
}
