//! Follows the source's topics and their settings.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use client::ClusterMetadata;
use client::mirror_source::{DescribedSettings, MirrorSource, SettingsKind};
use engine::TopicId;
use engine::metadata::{Record, SourceAcls, SourceTopic, TopicSync};
use engine::mirror::{Area, NameKind, Pass};
use error_report::hinted;
use wire::mirror::{Problem, ProblemReason};

use super::access::AccessState;
use super::{CUT_OVER_INTERVAL, Supervisor, TOPICS_INTERVAL};
use crate::source::unavailable;

/// How many topics one decision covers.
const TOPICS_PER_DECISION: usize = 100;
/// How often the source is asked what it hides. It logs each refusal.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_secs(60);

/// The names with which the source was asked what it hides, and that it refused.
#[derive(Default)]
pub(super) struct DeniedProbes {
    topics: BTreeSet<String>,
    pub(super) groups: BTreeSet<String>,
    due_at: Duration,
}

impl Supervisor {
    /// Copies topics, and then the group settings and ACLs that depend on them.
    pub(super) async fn follow_topics(&self) {
        let interval = if self.is_cutting_over() { 2 * CUT_OVER_INTERVAL } else { TOPICS_INTERVAL };
        let mut probes = DeniedProbes::default();
        let mut access = AccessState::default();
        loop {
            let started = self.node.now().tick;
            let source = self.connect().await;
            let pass = match &source {
                Ok(source) => Box::pin(self.sync_topics(source, &mut probes)).await,
                Err(problem) => Err(problem.clone()),
            };
            let is_right_source = pass.is_ok();
            self.report_pass(Area::Topics, pass);
            if is_right_source && let Ok(source) = source {
                Box::pin(self.sync_access(&source, &probes, &mut access)).await;
                Box::pin(self.find_other_groups(&source)).await;
            }
            tokio::select! {
                biased;
                () = self.pause(started, interval) => {}
                () = self.topics_due.notified() => {}
            }
        }
    }

    async fn sync_topics(
        &self,
        source: &MirrorSource,
        probes: &mut DeniedProbes,
    ) -> Result<Pass, Problem> {
        let mut pass = Pass { started_at: self.node.now().tick, ..Pass::default() };
        let state = self.node.state();
        let mut listing = self.list_topics(source, true).await?;
        if pass.started_at >= probes.due_at {
            probes.topics = source
                .denied_topics(&self.selection.probes(NameKind::Topic))
                .await
                .map_err(unavailable)?;
            probes.groups = source.denied_groups(&self.selection.probes(NameKind::Group)).await;
            probes.due_at = pass.started_at + PROBE_INTERVAL;
        }
        let linked = || state.image.mirrored_topics(&self.name).map(|(topic, _)| &*topic.name);
        let mut known = listing.names();
        known.append(&mut linked().collect::<Vec<_>>());
        pass.gaps = self.selection.listing_notices(NameKind::Topic, &known, &probes.topics);
        listing.retain(|name| self.should_copy(name));
        pass.items.extend(listing.problems().map(|(name, problem)| (name.clone(), vec![problem])));
        for (topic, _) in state.image.read_only_topics(&self.name) {
            if !listing.metadata.topics.contains_key(&*topic.name) {
                let message = format!(
                    "topic {} is no longer in the source; its copy stays, and may lack the last records",
                    topic.name
                );
                let deleted = Problem::new(ProblemReason::SourceTopicDeleted, message);
                pass.items.entry(topic.name.to_string()).or_insert(vec![deleted]);
            }
        }
        let names: Vec<String> = listing.metadata.topics.keys().cloned().collect();
        let has_new = names
            .iter()
            .any(|name| state.image.topic(name).is_none_or(|topic| topic.active_link().is_none()));
        let acls = self.acls_for_new_topics(source, has_new).await;
        for names in names.chunks(TOPICS_PER_DECISION) {
            let sync = self.read_topics(source, &listing.metadata, names, acls.clone()).await;
            let security = Arc::clone(&self.node.security);
            match self
                .decide(move |controller| {
                    controller.mirror_topics().sync_mirror_topics(&sync, &security.config)
                })
                .await
            {
                Ok(results) => pass.items.extend(results),
                Err(cause) => pass.gaps.push(Problem::new(ProblemReason::TopicNotMirrored, cause)),
            }
        }
        if listing.names().is_empty() && linked().next().is_none() {
            let cause = hinted(
                "no topic matches",
                "check the patterns, and that the source allows Describe",
            );
            pass.gaps.push(Problem::new(ProblemReason::TopicNotMirrored, cause));
        }
        Ok(pass)
    }

    async fn read_topics(
        &self,
        source: &MirrorSource,
        metadata: &ClusterMetadata,
        names: &[String],
        acls: SourceAcls,
    ) -> TopicSync {
        let state = self.node.state();
        let existing =
            names.iter().filter_map(|name| Some((name.clone(), state.image.topic(name)?)));
        let to_adopt: BTreeMap<String, TopicId> = existing
            .filter(|(_, topic)| topic.active_link().is_none())
            .map(|(name, topic)| (name, topic.id))
            .collect();
        let needs_former_link = |name: &&String| {
            let link = state.image.topic(name).and_then(|topic| topic.active_link());
            let is_first_link = link.is_none_or(|link| link.history.generation == 1);
            to_adopt.contains_key(*name) || (is_first_link && self.mirror.spec.adopt_existing)
        };
        let with_links = names.iter().filter(needs_former_link).cloned().collect();
        let described = source.read_settings(SettingsKind::Topic, names, &with_links).await;
        let empty = self.empty_topics(to_adopt.values().copied().collect()).await;
        let rng = &self.node.world.rng;
        let topics =
            described.into_iter().map(|(name, DescribedSettings { settings, former_link, .. })| {
                let topic = &metadata.topics[&name];
                let replicas = topic
                    .partitions
                    .values()
                    .map(|partition| partition.replicas.len())
                    .min()
                    .unwrap_or(1);
                SourceTopic {
                    id: topic.id,
                    partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
                    replication_factor: i16::try_from(replicas).unwrap_or(1),
                    settings,
                    former_link: match former_link.map(|bytes| Record::decode(&bytes)) {
                        Some(Ok(Record::MirrorLink { link, .. })) => link,
                        // Without it, the topic is adopted as if nothing were known of its records.
                        _ => None,
                    },
                    is_selected: self.selection.has_topic(&name),
                    empty_local: to_adopt.get(&name).copied().filter(|id| empty.contains(id)),
                    random_bits: [rng.next_u64("topic-id"), rng.next_u64("topic-id")],
                    name,
                }
            });
        TopicSync {
            name: Arc::clone(&self.name),
            source_cluster_id: metadata.cluster_id.as_deref().unwrap_or("").into(),
            topics: topics.collect(),
            acls,
            disks: self.active.disks(),
            now_ms: self.node.now().wall_ms,
        }
    }

    /// Returns the local topics that have never had a record.
    async fn empty_topics(&self, topics: Vec<TopicId>) -> BTreeSet<TopicId> {
        let reports = self.poll_leaders(&topics, None).await;
        let state = self.node.state();
        let is_empty = |id: &TopicId| {
            let count = state.image.topic_by_id(*id).map_or(0, |topic| topic.partitions.len());
            (0..).take(count).all(|index| {
                reports
                    .get(&PartitionId { topic: *id, index })
                    .is_some_and(|report| report.end_offset == 0)
            })
        };
        topics.into_iter().filter(is_empty).collect()
    }
}
