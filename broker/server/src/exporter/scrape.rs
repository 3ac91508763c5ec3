//! Collects the values for one scrape.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::metadata::State;
use broker_base::metrics::{Metrics, OTHERS};
use broker_cluster::quorum::Progress;
use broker_coordinators::share::ShareStats;
use engine::Now;
use engine::metadata::PartitionHealth;
use tokio::sync::{mpsc, oneshot};
use wire::describe_mirrors::response::DescribedMirror;
use world::disk::Space;
use world::tasks::{Pool, ResourceUsage, blocking};

use super::Exporter;
use super::group_lag::GroupLag;
use super::partition_stats::{LogTotals, PartitionStats};
use super::rows::SECTIONS;

/// How long a scrape waits for the shards and the disk. It leaves out what they have not reported by
/// then, because the other metrics are needed most while one of them hangs.
const COLLECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A snapshot of the values that one scrape reports.
pub(super) struct Scrape {
    /// The source of values that can be read synchronously.
    pub(super) exporter: Arc<Exporter>,
    pub(super) state: Arc<State>,
    pub(super) now: Now,
    pub(super) is_ready: bool,
    pub(super) is_controller: bool,
    pub(super) health: PartitionHealth,
    pub(super) quorum: Option<Progress>,
    /// `None` if a shard has not responded.
    pub(super) logs: Option<PartitionStats>,
    pub(super) topics: Vec<TopicStats>,
    pub(super) share: BTreeMap<Arc<str>, ShareStats>,
    pub(super) groups: Option<Arc<GroupLag>>,
    /// Empty unless this node is the active controller.
    pub(super) mirrors: Vec<DescribedMirror>,
    pub(super) space: Option<Space>,
    pub(super) usage: Option<ResourceUsage>,
}

/// The statistics of one topic, or of all topics without their own label.
pub(super) struct TopicStats {
    pub(super) name: Arc<str>,
    pub(super) received_bytes: u64,
    pub(super) received_records: u64,
    pub(super) sent_bytes: u64,
    pub(super) sent_records: u64,
    /// Totals over the partitions that this broker leads.
    pub(super) logs: Option<LogTotals>,
}

/// Renders `/metrics` for one request at a time, which bounds the memory to one page.
pub(crate) async fn serve_scrapes(
    exporter: &Arc<Exporter>,
    requests: &mut mpsc::Receiver<oneshot::Sender<String>>,
) {
    while let Some(reply_tx) = requests.recv().await {
        let scrape = Scrape::collect(exporter).await;
        // The client may have disconnected.
        let _ = reply_tx.send(collectors::encode(SECTIONS, &scrape));
    }
}

impl Scrape {
    /// Returns each topic's name with the totals of its logs, if those are known.
    pub(super) fn topic_logs(&self) -> impl Iterator<Item = (&str, LogTotals)> {
        self.topics.iter().filter_map(|topic| Some((&*topic.name, topic.logs?)))
    }

    async fn collect(exporter: &Arc<Exporter>) -> Self {
        let world = &exporter.node.world;
        let (disk, tasks) = (Arc::clone(&world.disk), Arc::clone(&world.tasks));
        let log_dir = exporter.logs.log_dir.path().to_owned();
        let space = blocking(&*world.tasks, Pool::Read, move || disk.space(&log_dir).ok());
        let usage = blocking(&*world.tasks, Pool::Codecs, move || tasks.usage());
        let (logs, share, space, usage) = tokio::join!(
            biased;
            world.clock.timeout(COLLECT_TIMEOUT, partition_stats(exporter)),
            world.clock.timeout(COLLECT_TIMEOUT, share_groups(exporter)),
            world.clock.timeout(COLLECT_TIMEOUT, space),
            world.clock.timeout(COLLECT_TIMEOUT, usage),
        );
        let quorum = exporter.controller.quorum.progress().await;
        let (state, now) = (exporter.node.state(), exporter.node.now());
        let controller = state.controller();
        let health = controller.replication().partition_health(exporter.node.id);
        Self {
            now,
            is_ready: exporter.readiness.is_ready().is_ok(),
            is_controller: exporter.node.leadership().is_active,
            health,
            quorum,
            share: share.unwrap_or_default(),
            topics: topics(&exporter.metrics, logs.as_ref()),
            logs,
            groups: exporter.group_lag.on_scrape(now.tick),
            mirrors: exporter.mirrors.describe(&exporter.node, None, false),
            space: space.flatten(),
            usage: usage.flatten(),
            exporter: Arc::clone(exporter),
            state,
        }
    }
}

async fn partition_stats(exporter: &Exporter) -> PartitionStats {
    let mut logs = PartitionStats::default();
    for index in 0..exporter.shards.len() {
        let shard = exporter.shards.shard(index);
        // A stopped shard has no partitions.
        logs.add(
            shard.call(|shard| PartitionStats::collect(&shard.replicas)).await.unwrap_or_default(),
        );
    }
    logs
}

fn topics(metrics: &Metrics, logs: Option<&PartitionStats>) -> Vec<TopicStats> {
    let topics = metrics.topics.all().into_iter().map(|(name, slot)| TopicStats {
        name,
        received_bytes: metrics.sum(|shard| shard.topic(slot).received_bytes.get()),
        received_records: metrics.sum(|shard| shard.topic(slot).received_records.get()),
        sent_bytes: metrics.sum(|shard| shard.topic(slot).sent_bytes.get()),
        sent_records: metrics.sum(|shard| shard.topic(slot).sent_records.get()),
        logs: logs.map(|it| it.topics.get(&slot).copied().unwrap_or_default()),
    });
    let should_report = |topic: &TopicStats| {
        *topic.name != *OTHERS
            || topic.received_bytes + topic.sent_bytes > 0
            || topic.logs.is_some_and(|it| it.segments > 0)
    };
    topics.filter(should_report).collect()
}

/// Returns the share partition statistics of each group, summed over all shards. Groups beyond
/// `klamm.metrics.groups.max` are combined.
async fn share_groups(exporter: &Exporter) -> BTreeMap<Arc<str>, ShareStats> {
    let max =
        usize::try_from(exporter.node.state().settings.broker.metrics_groups_max).unwrap_or(0);
    let mut groups: BTreeMap<Arc<str>, ShareStats> = BTreeMap::new();
    for index in 0..exporter.shards.len() {
        let partitions = exporter.shards.shard(index).call(|shard| shard.share.stats()).await;
        for (group, stats) in partitions.unwrap_or_default() {
            let has_label = groups.len() < max || groups.contains_key(&group);
            groups.entry(if has_label { group } else { OTHERS.into() }).or_default().add(stats);
        }
    }
    groups
}
