//! Counts the jobs of a queue by state. Only partition leaders know the locks and waits, so the
//! coordinator asks them. It sends its snapshots along, so that idle partitions need not be loaded.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker_base::errors::KafkaCode;
use broker_base::ids::PartitionId;
use broker_base::peer::Purpose;
use config::{GroupSettings, TimestampType};
use engine::Offset;
use engine::group::ClusterView;
use engine::metadata::Resource;
use engine::share::{LogBounds, Policy, ShareError, SharePartition, Snapshot};
use futures_util::future::join_all;
use tokio::sync::oneshot;
use wire::queue::{JobCounts, JobTotals};
use wire::read_share_group_state::request::{PartitionData, ReadStateData};
use wire::record::{self, Header};
use wire::{
    DecodeError, ErrorCode, ReadShareGroupStateRequest, Reader, Str, Tag, TaggedFields, Writer,
};
use world::tasks::spawn_local;

use super::SharePartitions;
use super::acquire::read;

/// The jobs of a leader that takes longer are unknown.
const TIMEOUT: Duration = Duration::from_secs(3);
const PARTITIONS_PER_REQUEST: usize = 64;
/// More writes than a leader can make while a request is on its way.
const VERSIONS_AHEAD_MAX: i32 = 1 << 20;

/// What the coordinator has stored for a share partition.
#[derive(Clone)]
pub struct StoredState {
    version: i32,
    snapshot: Snapshot,
}

impl StoredState {
    fn write(&self, w: &mut Writer) {
        w.i32(self.version);
        self.snapshot.totals.write(w);
        self.snapshot.write_ranges(w);
    }

    /// Returns `None` if the snapshot is inconsistent.
    pub fn read(r: &mut Reader) -> Result<Option<Self>, DecodeError> {
        let version = r.i32()?;
        let totals = JobTotals::read(r)?;
        let Some(mut snapshot) = Snapshot::read_ranges(r)? else { return Ok(None) };
        snapshot.totals = totals;
        Ok(Some(Self { version, snapshot }))
    }

    /// Whether a leader's state of this version follows from the stored one. After a reset it does not.
    fn precedes(&self, version: i32) -> bool {
        (0..VERSIONS_AHEAD_MAX).contains(&version.wrapping_sub(self.version))
    }
}

/// The jobs of each partition, or `None` where its leader did not count them.
type Counted = BTreeMap<PartitionId, Option<JobCounts>>;

impl SharePartitions {
    /// Counts the jobs of a group that this broker coordinates.
    pub async fn count_group(self: &Rc<Self>, group: &str) -> Result<Counted, ShareError> {
        let node = &self.replicas.node;
        let state = node.state();
        let id = group.to_owned();
        let snapshots = self.groups.read(group, move |groups| match groups.share_group(&id) {
            Ok(group) => group.snapshots(&state.image).collect(),
            Err(_) => Vec::new(),
        });
        let mut counted = Counted::new();
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for ((topic, index), version, snapshot) in snapshots.await.map_err(|it| it.code())? {
            let id = PartitionId { topic, index };
            counted.insert(id, None);
            by_leader
                .entry(node.leader_of(id))
                .or_default()
                .push((id, StoredState { version, snapshot }));
        }
        let chunks = by_leader.values().flat_map(|it| it.chunks(PARTITIONS_PER_REQUEST));
        let requests = chunks.map(async |partitions| {
            node.world
                .clock
                .timeout(TIMEOUT, self.ask_leader(group, partitions))
                .await
                .unwrap_or(Err(ErrorCode::RequestTimedOut.into()))
        });
        for result in join_all(requests).await {
            match result {
                Ok(partitions) => counted.extend(partitions),
                Err(error) => tracing::debug!(?group, %error, "cannot count jobs"),
            }
        }
        Ok(counted)
    }

    async fn ask_leader(
        self: &Rc<Self>,
        group: &str,
        partitions: &[(PartitionId, StoredState)],
    ) -> Result<Counted, ShareError> {
        let node = &self.replicas.node;
        let (first, _) = partitions[0];
        if node.leader_of(first) == Some(node.id) {
            return Ok(self.count_led(group, partitions.to_vec()).await);
        }
        let topics = partitions.iter().map(|(id, stored)| ReadStateData {
            topic_id: id.topic,
            partitions: vec![PartitionData {
                partition: id.index,
                // The request only counts jobs, and claims no partition.
                leader_epoch: -1,
                unknown: TaggedFields::with(Tag::Jobs, |w| stored.write(w)),
            }],
            ..Default::default()
        });
        let request = ReadShareGroupStateRequest {
            group_id: Str::from(group),
            topics: topics.collect(),
            unknown: TaggedFields::flag(Tag::Jobs),
        };
        let mut counted = Counted::new();
        for topic in self.send_for(Purpose::GroupLag, first, &request).await?.results {
            for it in topic.partitions {
                let id = PartitionId { topic: topic.topic_id, index: it.partition };
                counted.insert(id, it.unknown.read(Tag::Jobs, JobCounts::read)?);
            }
        }
        Ok(counted)
    }

    /// Counts the jobs in partitions that this broker leads.
    pub async fn count_led(
        self: &Rc<Self>,
        group: &str,
        partitions: Vec<(PartitionId, StoredState)>,
    ) -> Counted {
        let settings = Arc::new(self.replicas.node.state().group_settings(group));
        let mut started = Vec::new();
        for (id, stored) in partitions {
            let (sender, receiver) = oneshot::channel();
            let group = Arc::from(group);
            let settings = Arc::clone(&settings);
            let start = move |owner: &Rc<Self>| {
                let owner = Rc::clone(owner);
                // Ends with the count.
                spawn_local(async move {
                    match owner.count_owned(id, &group, &settings, &stored).await {
                        Ok(counts) => _ = sender.send(counts),
                        Err(error) => tracing::debug!(?group, %error, "cannot count jobs"),
                    }
                });
            };
            self.on_owner(id, start).await;
            started.push((id, receiver));
        }
        let mut counted = Counted::new();
        for (id, receiver) in started {
            // Without a result, the counts are unknown. The task has logged the cause.
            counted.insert(id, receiver.await.ok());
        }
        counted
    }

    async fn count_owned(
        self: &Rc<Self>,
        id: PartitionId,
        group: &Arc<str>,
        settings: &GroupSettings,
        stored: &StoredState,
    ) -> Result<JobCounts, ShareError> {
        let log = self.led_log(id)?;
        if !log.borrow().role().is_watermark_current() {
            return Err(ErrorCode::OffsetNotAvailable.into());
        }
        let offsets = log.borrow().offsets();
        let policy = Policy::from(settings);
        let mut counts = self.check_topics(&log.borrow().name().topic, settings);
        let mut bounds =
            LogBounds { aged: 0, last_stable: offsets.last_stable, end: offsets.high_watermark };
        let undelivered =
            stored.snapshot.rows().last().map_or(0, |(first, ..)| first).max(offsets.start);
        let mut needs_arrivals = counts.lacks_append_time;
        if undelivered < bounds.end && !policy.delay.is_zero() && !needs_arrivals {
            let aged = self.first_younger_than(&log, policy.delay).await?.unwrap_or(bounds.end);
            // Records from before the topic's setting have their producers' timestamps.
            needs_arrivals = (offsets.local_start..aged).contains(&undelivered)
                && self.has_create_time(id, undelivered).await;
            bounds.aged = if needs_arrivals { 0 } else { aged };
        }
        let now = self.replicas.now();
        if let Some(loaded) = self.get(id, group)
            && loaded.version.get().is_some_and(|it| stored.precedes(it))
        {
            loaded.refresh();
            counts.add(loaded.state.borrow().count(bounds, now.tick));
            return Ok(counts);
        }
        let mut state = SharePartition::restore(&stored.snapshot, policy, now.tick);
        if needs_arrivals {
            state.observe_end(bounds.end, now.tick);
        }
        state.skip_deleted(offsets.start);
        // A start offset that follows another cluster is behind that cluster's deletions.
        let is_mirrored = self
            .replicas
            .node
            .state()
            .image
            .topic_by_id(id.topic)
            .is_some_and(|it| it.active_link().is_some());
        if !is_mirrored {
            let has_losses = state.take_outcomes(now.wall_ms).expired > 0;
            // Even without workers, losses must be stored and waits must end.
            if (has_losses || state.remembers_waits()) && self.has_room_for_idle() {
                self.share_partition(id, group)?;
            }
        }
        let mut counted_at = now.tick;
        if !self.has_room_for_idle() {
            // No task times these waits. They count as over, so that a scaler starts a worker.
            counted_at += policy.total_wait() * 2;
            state.expire(counted_at);
        }
        counts.add(state.count(bounds, counted_at));
        Ok(counts)
    }

    async fn has_create_time(&self, id: PartitionId, offset: Offset) -> bool {
        let records = read(self, id, offset, 1, false).await.records;
        let Some(batch) = records.chunks().next() else { return false };
        Header::parse(batch).is_ok_and(|it| {
            !it.is_control() && it.timestamp_type() == record::TimestampType::CreateTime
        })
    }

    /// Returns empty counts that say whether the topic and the dead-letter topic suit the group.
    fn check_topics(&self, topic: &str, group: &GroupSettings) -> JobCounts {
        let state = self.replicas.node.state();
        let config_of = |name: &str| {
            state.settings.topic_lenient(&state.image.config(&Resource::Topic(name.into())))
        };
        let mut counts = JobCounts::default();
        let wait_ms = Policy::from(group).total_wait().as_millis() as i64;
        if wait_ms > 0 {
            let config = config_of(topic);
            let delay_ms = group.share_delivery_delay_ms;
            counts.lacks_append_time =
                delay_ms > 0 && config.message_timestamp_type != TimestampType::LogAppendTime;
            counts.outlasts_retention = (config.cleanup_policy.delete
                && (0..=wait_ms).contains(&config.retention_ms))
                || (config.cleanup_policy.compact && config.min_compaction_lag_ms < delay_ms);
        }
        let is_mirrored =
            |name: &str| state.image.topic(name).is_some_and(|it| it.active_link().is_some());
        let destination = &group.dead_letter_topic;
        if state.image.topic(destination).is_some() {
            let config = config_of(destination);
            counts.has_unusable_dead_letter_topic = !config.dead_letter_enable
                || destination == topic
                || (is_mirrored(destination) && !is_mirrored(topic));
            counts.compacts_dead_letters = config.cleanup_policy.compact;
        } else if !destination.is_empty() {
            counts.has_unusable_dead_letter_topic = !state.settings.groups.dead_letter_auto_create;
        }
        counts
    }
}
