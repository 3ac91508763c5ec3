//! Watches the source for producers and consumers that have not moved with their topics. A source that
//! is gone is no problem, and what was found before stays reported.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use broker_base::ids::PartitionId;
use client::TopicPartition;
use client::mirror_source::{MirrorSource, Position, TopicListing};
use engine::Offset;
use engine::metadata::{Image, MirrorLink};
use engine::mirror::PartitionLag;
use error_report::hinted;
use wire::mirror::{MirrorState, Problem, ProblemReason};

use super::Supervisor;
use crate::lock;

/// Which records of a source's partition were left behind.
enum LeftBehind {
    /// Those from the end of this copy on.
    After(PartitionId, Offset),
    /// All: the topic was never copied, or was created again.
    All,
    /// Those since the promotion. The copy was deleted, or its end is unknown.
    SincePromotion,
}

impl Supervisor {
    pub(super) async fn watch_source(&self) {
        let has_promoted =
            self.mirror.state.is_promoted() || !self.mirror.history.moved_topics.is_empty();
        if !has_promoted && !self.is_cutting_over() && self.mirror.history.moved_groups.is_empty() {
            return self.report(|status| {
                status.consumers.clear();
                status.late_writes.clear();
            });
        }
        let Ok(source) = self.connect().await else { return };
        let Ok(mut listing) = self.list_topics(&source, true).await else {
            return self.report(|status| status.consumers.clear());
        };
        let image = &self.node.state().image;
        listing.retain(|name| self.has_moved(image, name));
        self.find_late_writes(&source, &listing).await;
        self.find_consumers(&source).await;
    }

    fn own_link<'a>(&self, image: &'a Image, topic: &str) -> Option<&'a MirrorLink> {
        let link = image.topic(topic)?.link.as_deref()?;
        // A link loses its mirror's name when its topic is deleted, and the topic may have returned since.
        let was_own = link.mirror.is_empty()
            && link.history.promoted_at_ms.is_some()
            && self.mirror.history.promoted_ids.contains(&link.source_id);
        (link.mirror == self.name || was_own).then_some(link)
    }

    /// Whether the source's topic should no longer be used.
    fn has_moved(&self, image: &Image, topic: &str) -> bool {
        match image.topic(topic).and_then(|topic| topic.link.as_ref()) {
            Some(link) if link.mirror == self.name => link.promotion.is_some(),
            Some(link) if !link.mirror.is_empty() => false,
            _ if self.mirror.history.moved_topics.contains_key(topic) => true,
            _ => self.mirror.state.is_promoted() && self.selection.has_topic(topic),
        }
    }

    fn left_behind(
        &self,
        image: &Image,
        listing: &TopicListing,
        name: &TopicPartition,
    ) -> LeftBehind {
        let source_id = listing.metadata.topics[&name.topic].id;
        let promoted_ids = &self.mirror.history.promoted_ids;
        match self.own_link(image, &name.topic).zip(image.topic(&name.topic)) {
            Some((link, topic)) if link.is_from(source_id) => {
                match link
                    .promotion
                    .as_ref()
                    .and_then(|promotion| promotion.ends.get(name.partition as usize))
                {
                    Some(..0) => LeftBehind::SincePromotion,
                    Some(end) => {
                        let shared = link
                            .history
                            .diverged_at
                            .get(&name.partition)
                            .map_or(*end, |offset| *offset.min(end));
                        LeftBehind::After(
                            PartitionId { topic: topic.id, index: name.partition },
                            shared,
                        )
                    }
                    None => LeftBehind::All,
                }
            }
            None if promoted_ids.contains(&source_id) => LeftBehind::SincePromotion,
            // Releases before 0.3.0 stored no promoted IDs. Their cut-overs left nothing behind.
            None if promoted_ids.is_empty() && self.mirror.state == MirrorState::CutOver => {
                LeftBehind::SincePromotion
            }
            Some(_) | None => LeftBehind::All,
        }
    }

    async fn find_late_writes(&self, source: &MirrorSource, listing: &TopicListing) {
        let image = &self.node.state().image;
        let kinds: BTreeMap<_, _> = listing
            .partitions()
            .into_iter()
            .map(|name| {
                let kind = self.left_behind(image, listing, &name);
                (name, kind)
            })
            .collect();
        let list = async |is_wanted: fn(&LeftBehind) -> bool, position| {
            let partitions =
                kinds.iter().filter(|(_, kind)| is_wanted(kind)).map(|(name, _)| name.clone());
            source.list_offsets(&listing.metadata, &partitions.collect(), position).await
        };
        let mut starts = list(|kind| matches!(kind, LeftBehind::All), Position::Start).await;
        let mut by_promotion: BTreeMap<i64, BTreeSet<TopicPartition>> = BTreeMap::new();
        for (name, _) in kinds.iter().filter(|(_, kind)| matches!(kind, LeftBehind::SincePromotion))
        {
            let moved_ms = self.mirror.history.moved_topics.get(&name.topic).copied();
            by_promotion
                .entry(moved_ms.unwrap_or(self.mirror.state_since_ms))
                .or_default()
                .insert(name.clone());
        }
        for (promoted_ms, partitions) in by_promotion {
            starts.extend(
                source
                    .list_offsets(&listing.metadata, &partitions, Position::Since(promoted_ms))
                    .await,
            );
        }
        let ends = list(|_| true, Position::HighWatermark).await;
        let now_ms = self.node.now().wall_ms;
        let mut late = lock(&self.status).late_writes.clone();
        late.retain(|name, _| kinds.contains_key(name) || listing.errors.contains_key(&name.topic));
        for (name, kind) in kinds {
            let Ok(end) = ends[&name] else { continue };
            let start = match (kind, starts.get(&name)) {
                (LeftBehind::After(id, copied_end), _) => {
                    lock(&self.status)
                        .partitions
                        .entry(id)
                        .or_insert_with(|| PartitionLag::new(now_ms))
                        .source_end = Some(end);
                    copied_end
                }
                (_, Some(Ok(start))) => *start,
                _ => continue,
            };
            if (0..end).contains(&start) {
                late.insert(name, Range { start, end });
            } else {
                late.remove(&name);
            }
        }
        self.report(|status| status.late_writes = late);
    }

    /// Covers all groups that the source's user may see, whether or not their offsets are copied.
    async fn find_consumers(&self, source: &MirrorSource) {
        let mut listing = source.list_groups().await;
        listing.groups.retain(|_, group| group.has_members == Some(true));
        let offsets = source.read_offsets(&listing.groups).await;
        let image = &self.node.state().image;
        let is_moving = |topic: &str| {
            self.is_cutting_over()
                && self.should_copy(topic)
                && self.part.as_ref().is_none_or(|part| part.has_topic(topic))
        };
        let mut consumers = Vec::new();
        for (id, offsets) in &offsets {
            let has_moved = self.mirror.history.moved_groups.contains(id);
            let mut topics = offsets.iter().flat_map(BTreeMap::keys).map(|name| &name.topic);
            if let Some(topic) =
                topics.find(|topic| has_moved || self.has_moved(image, topic) || is_moving(topic))
            {
                let message = hinted(
                    format!("group {id} reads {topic}, and still has members in the source"),
                    "move them to this cluster",
                );
                consumers.push(Problem::new(ProblemReason::ConsumersOnSource, message));
            }
        }
        self.report(|status| status.consumers = consumers);
    }
}
