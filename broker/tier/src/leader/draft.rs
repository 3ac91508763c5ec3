//! Builds a partition's next manifest, the object that lists its remote segments. Older entries are
//! packed into separate objects, called chunks. A draft starts from the committed manifest, is
//! changed step by step, and is committed atomically.
//!
//! ```text
//! open ─► delete_obsolete ─► expire ─► upload_segments or compact ─► commit
//! ```
//!
//! A segment is written before the manifest that references it, and the manifest before the pointer
//! commit. An interruption leaves only orphans, which [`crate::collect`] deletes.

use std::ops::Range;
use std::sync::Arc;

use broker_base::ids::PartitionId;
use broker_cluster::controller_client::ControllerChannel;
use broker_replicas::partition::Partition;
use broker_replicas::replica_manager::ReplicaManager;
use engine::log::{Epochs, LogConfig};
use engine::tier::{
    Chunk, Manifest, ManifestPointer, ObjectKind, ObjectName, RemoteSegment, RetentionAction,
};
use engine::{LeaderEpoch, Offset};
use storage::{CompactError, ReadError};
use wire::ErrorCode;
use world::bucket::{BucketError, Condition};

use super::commit::{ManifestCommitError, commit};
use crate::keys::{decode_error, key, millis};
use crate::read::RemoteReadError;
use crate::read::cache::{Key, Part};
use crate::recovery::LostManifest;
use crate::requests::BucketOperation;
use crate::storage::TieredStorage;

/// The error of a remote task, such as an upload or a manifest commit.
#[derive(Debug, thiserror::Error)]
pub(super) enum RemoteTaskError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    RemoteRead(#[from] RemoteReadError),
    #[error("cannot read a segment for upload: {0}")]
    Segment(#[from] ReadError),
    #[error("an object does not match the manifest: {0}")]
    Decode(#[from] engine::DecodeError),
    #[error("cannot compact remote segments: {0}")]
    Compaction(#[from] CompactError),
    #[error(transparent)]
    Commit(#[from] ManifestCommitError),
    #[error(
        "the quorum was recovered and klamm.tier.bucket is not set; hint: set it, or set \
         remote.storage.enable=false on the topic to give up the records that only the bucket has"
    )]
    NoBucket,
    #[error(
        "the manifest and some segments are missing from the bucket, and this disk has only the records from offset {0} \
         on; hint: restore the objects, or give up the earlier records with `klamm topic trim`"
    )]
    ObjectsLost(Offset),
    /// Uploading past the gap would leave these offsets out of the bucket permanently.
    #[error(
        "offsets {} to {} are neither on this disk nor in the bucket; hint: if another replica \
         has them, make it the leader; to continue without them, delete the records before offset \
         {}",
        .0.start, .0.end, .0.end
    )]
    OffsetGap(Range<Offset>),
    #[error("the task has panicked")]
    Panicked,
}

/// The state of a log at the start of a cycle.
pub(super) struct LogSnapshot {
    pub(super) id: PartitionId,
    /// The current leader epoch.
    pub(super) epoch: LeaderEpoch,
    pub(super) tier: Option<ManifestPointer>,
    pub(super) start: Offset,
    pub(super) end: Offset,
    /// The size of the data that is not uploaded yet.
    pub(super) local_only_bytes: u64,
    pub(super) config: Arc<LogConfig>,
    pub(super) epochs: Epochs,
    /// The base offsets of the local segments.
    pub(super) local_bases: Vec<Offset>,
    /// The offsets that are neither on disk nor, according to the committed pointer, in the bucket.
    pub(super) gap: Option<Range<Offset>>,
}

impl LogSnapshot {
    /// Captures the current state of a partition that this broker leads or is about to lead.
    pub(super) fn capture(partition: &Partition) -> Self {
        Self {
            id: partition.id(),
            epoch: partition.leader_epoch(),
            tier: partition.settings().tier,
            start: partition.uploads().remote_start(),
            end: partition.offsets().end,
            local_only_bytes: partition.log().uploads().local_only_bytes(),
            config: Arc::clone(&partition.settings().log),
            epochs: partition.log().epochs().clone(),
            local_bases: partition.log().segments().bases().collect(),
            gap: partition.log().uploads().missing_range(),
        }
    }
}

/// The next manifest, while it is being built.
pub(super) struct ManifestDraft<'a> {
    pub(super) tiers: &'a Arc<TieredStorage>,
    pub(super) log_state: LogSnapshot,
    pub(super) manifest: Manifest,
    start: Offset,
    /// Whether there is anything to commit.
    pub(super) has_changed: bool,
    /// The reason why the due segment was not uploaded. The other changes can still be committed.
    pub(super) upload_error: Option<RemoteTaskError>,
    /// Whether the draft leaves objects that no manifest will reference.
    pub(super) has_orphans: bool,
    /// The objects that were written for this draft.
    pub(super) written_objects: Vec<ObjectName>,
}

impl<'a> ManifestDraft<'a> {
    /// Creates a draft from `manifest`.
    pub(super) fn new(
        tiers: &'a Arc<TieredStorage>,
        log_state: LogSnapshot,
        manifest: Manifest,
        has_changed: bool,
    ) -> Self {
        let (start, upload_error, written_objects) = (log_state.start, None, Vec::new());
        Self {
            tiers,
            log_state,
            manifest,
            start,
            has_changed,
            upload_error,
            has_orphans: false,
            written_objects,
        }
    }

    /// Creates a draft from the committed manifest, or from a recovered one if that is lost or
    /// stale.
    pub(super) async fn open(
        tiers: &'a Arc<TieredStorage>,
        log_state: LogSnapshot,
    ) -> Result<Self, RemoteTaskError> {
        let (id, start) = (log_state.id, log_state.start);
        let begin = |manifest, log_state, has_changed| {
            Ok(Self::new(tiers, log_state, manifest, has_changed))
        };
        let missing = match (&log_state.gap, log_state.tier) {
            (Some(gap), _) => gap.clone(),
            (None, None) => return begin(Manifest::default(), log_state, false),
            (None, Some(tier)) => {
                match tiers
                    .reader
                    .retry_until_loaded(move |reader| reader.manifest(id, &tier))
                    .await
                {
                    Err(RemoteReadError::Bucket(BucketError::NotFound(_))) => {
                        start..tier.end.max(start)
                    }
                    // The store refuses it, as opposed to this version.
                    Err(RemoteReadError::Bucket(BucketError::Refused(_)))
                        if tiers
                            .requests
                            .is_isolated(BucketOperation::Get, &key(id, &tier.name())) =>
                    {
                        start..tier.end.max(start)
                    }
                    committed => return begin(Manifest::clone(&*committed?), log_state, false),
                }
            }
        };
        let recovered = match &log_state.gap {
            Some(_) => tiers.recovery.recover_manifest(id, &missing, &log_state.epochs).await?,
            None => {
                let LogSnapshot { epochs, local_bases, epoch, .. } = &log_state;
                let lost = LostManifest {
                    id,
                    offsets: missing.clone(),
                    epochs,
                    local_bases,
                    epoch_max: *epoch,
                };
                tiers.recovery.rebuild_manifest(&lost).await?
            }
        };
        match recovered {
            Some(manifest) => begin(manifest, log_state, true),
            None if missing.is_empty() => begin(Manifest::default(), log_state, true),
            None if log_state.gap.is_none() && log_state.local_bases.first() > Some(&start) => {
                Err(RemoteTaskError::ObjectsLost(log_state.local_bases[0]))
            }
            // If the manifest is lost, report that error instead of a gap: its segments and the
            // local ones may all be intact. Older brokers also left gaps between the segments of
            // compacted logs. Such a gap is accepted if the bucket has no segment in it.
            None if log_state.gap.is_none()
                || (log_state.config.compact
                    && !tiers.recovery.has_segment_in(id, &missing).await?) =>
            {
                let committed = match log_state.tier {
                    Some(tier) => {
                        tiers
                            .reader
                            .retry_until_loaded(move |reader| reader.manifest(id, &tier))
                            .await?
                    }
                    None => Arc::default(),
                };
                begin(Manifest::clone(&committed), log_state, false)
            }
            None => Err(RemoteTaskError::OffsetGap(missing)),
        }
    }

    /// Deletes the objects that were dropped by committed manifests and whose grace period has
    /// passed.
    ///
    /// This must be the first step. Objects that the draft itself drops are needed until it is
    /// committed, even if the clock jumps or the process stalls. Recording the deletion takes a new
    /// manifest, which makes the old one obsolete, so a single object alone is not worth deleting.
    ///
    /// # Errors
    /// Fails if the store rejects the deletion. The objects stay pending, and the other steps can
    /// continue.
    pub(super) async fn delete_obsolete(&mut self) -> Result<(), BucketError> {
        let now_ms = self.tiers.clock.wall_ms();
        let expired = self.manifest.due_deletions(millis(self.tiers.collector.grace), now_ms);
        let count = expired.len();
        if count > usize::from(!self.has_changed) {
            let is_manifest = |name: &ObjectName| name.kind == ObjectKind::Manifest;
            let (manifests, others): (Vec<ObjectName>, Vec<ObjectName>) =
                expired.iter().map(|pending| pending.name).partition(is_manifest);
            let keys = |names: Vec<ObjectName>| {
                names.iter().map(|name| key(self.log_state.id, name)).collect()
            };
            match self.tiers.requests.delete_in_order(keys(manifests), keys(others)).await {
                Ok(()) => {}
                // The orphan cleanup retries them. Here they would block retention in the end.
                Err(failure) if failure.is_isolated => self.has_orphans = true,
                Err(failure) => return Err(failure.error),
            }
            self.manifest.complete_deletions(count);
            self.has_changed = true;
        }
        Ok(())
    }

    /// Drops the segments that exceed the retention time or size, or are below the log start
    /// offset.
    ///
    /// # Errors
    /// Fails if a chunk that lists them cannot be read. The other steps can continue.
    pub(super) async fn expire(&mut self) -> Result<(), BucketError> {
        loop {
            let now_ms = self.tiers.clock.wall_ms();
            let LogSnapshot { local_only_bytes, config, .. } = &self.log_state;
            match self.manifest.plan_retention(self.start, *local_only_bytes, config, now_ms) {
                None => return Ok(()),
                Some(RetentionAction::AdvanceStart(to)) => {
                    self.manifest.truncate_start(to, now_ms);
                    self.start = self.start.max(to);
                }
                Some(RetentionAction::ExpandChunk(chunk)) => {
                    let chunk = *chunk;
                    self.load_first_chunk(chunk, now_ms).await?;
                }
            }
            self.has_changed = true;
        }
    }

    /// Loads the segment entries of the first chunk. If the chunk is lost, its segments expire
    /// together once all of them are due.
    async fn load_first_chunk(&mut self, chunk: Chunk, now_ms: i64) -> Result<(), BucketError> {
        let (LogSnapshot { id, local_only_bytes, config, .. }, name) =
            (&self.log_state, chunk.name());
        let object = self.tiers.requests.get(key(*id, &name)).await;
        let result = object.and_then(|object| {
            let result = self.manifest.expand_first_chunk(&object.bytes, now_ms);
            result.map_err(|error| decode_error(&name, &error))
        });
        let error = match result {
            Err(BucketError::NotFound(error)) => error,
            result => return result,
        };
        if !self.manifest.is_first_chunk_expired(self.start, *local_only_bytes, config, now_ms) {
            let (from, to) = (chunk.base, chunk.end - 1);
            let reason = format!("{error}, which lists the segments for offsets {from} to {to}");
            return Err(BucketError::NotFound(reason));
        }
        // Orphan cleanup will find the chunk's segments.
        self.manifest.drop_first_chunk(now_ms);
        self.start = self.start.max(chunk.end);
        Ok(())
    }

    /// Adds an uploaded segment to the manifest.
    pub(super) async fn add_segment(&mut self, meta: RemoteSegment) -> Result<(), RemoteTaskError> {
        let epoch = self.log_state.epoch;
        self.manifest.push(meta, &self.log_state.epochs);
        // Compacted topics use no chunks, because their segments are regularly replaced and merged.
        while !self.log_state.config.compact
            && let Some((name, object)) =
                self.manifest.pack_chunk(epoch, self.tiers.requests.new_id())
        {
            self.write(name, object).await?;
        }
        self.has_changed = true;
        Ok(())
    }

    /// Writes the manifest and commits its pointer, if anything has changed. Returns the pointer
    /// and manifest that are then in effect.
    pub(super) async fn commit(
        mut self,
        replicas: &ReplicaManager,
        channel: &ControllerChannel,
    ) -> Result<(Option<ManifestPointer>, Manifest), RemoteTaskError> {
        let LogSnapshot { id, epoch, tier: old, .. } = self.log_state;
        if !self.has_changed {
            return Ok((old, self.manifest));
        }
        if let Some(old) = &old {
            self.manifest.supersede(old, self.tiers.clock.wall_ms());
        }
        let (object, crc) = self.manifest.encode();
        let (start, end, cleaned, generation) = old
            .map_or((0, 0, 0, 0), |old| (old.start, old.end, old.cleaned_offset, old.generation));
        let end = self.manifest.end().unwrap_or(0).max(end);
        let tier = ManifestPointer {
            start: self.start.min(end).max(start),
            end,
            // An older manifest that replaced a lost one may be less compacted. That range is then
            // compacted again.
            cleaned_offset: self.manifest.cleaned_offset().max(cleaned),
            generation: generation + 1,
            epoch,
            manifest: self.tiers.requests.new_id(),
            crc,
        };
        let bytes = object.len();
        self.write(tier.name(), object).await?;
        match commit(replicas, channel, id, &tier).await {
            Ok(()) => {}
            Err(ManifestCommitError::Rejected { code: ErrorCode::UnknownTopicId, reason }) => {
                let written_objects =
                    self.written_objects.iter().map(|name| key(id, name)).collect();
                // If this fails, the active controller's garbage collection deletes them.
                let _ = self.tiers.requests.delete(written_objects).await;
                return Err(ManifestCommitError::Rejected {
                    code: ErrorCode::UnknownTopicId,
                    reason,
                }
                .into());
            }
            Err(error) => return Err(error.into()),
        }
        let cache_key = Key { partition: id, object: tier.name(), part: Part::Parsed };
        self.tiers.reader.cache.put(cache_key, Arc::new(self.manifest.clone()), bytes);
        if let Some(old) = old {
            self.tiers.reader.cache.invalidate(id, &old.name());
        }
        Ok((Some(tier), self.manifest))
    }

    async fn write(&mut self, name: ObjectName, object: Vec<u8>) -> Result<(), BucketError> {
        self.written_objects.push(name);
        let key = key(self.log_state.id, &name);
        self.tiers.requests.put(key, object.into(), Condition::None).await
    }
}

#[cfg(test)]
mod tests {
    use engine::tier::manifest::SEGMENTS_PER_CHUNK;
    use engine::tier::{ObjectId, RemoteSegment};
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    fn log_state(tier: Option<ManifestPointer>, config: LogConfig) -> LogSnapshot {
        LogSnapshot {
            id: PartitionId { topic: wire::Uuid([1; 16]), index: 0 },
            epoch: LeaderEpoch(0),
            tier,
            start: 0,
            end: 0,
            local_only_bytes: 0,
            config: Arc::new(config),
            epochs: Epochs::default(),
            local_bases: Vec::new(),
            gap: None,
        }
    }

    /// A false report of lost records might lead an operator to delete the remaining ones.
    #[test]
    fn lost_manifest_is_not_reported_as_lost_records() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (tiers, _bucket) = TieredStorage::simulated(&simulation);
            let (epoch, manifest) = (LeaderEpoch(0), ObjectId(1));
            let tier = ManifestPointer {
                start: 0,
                end: 9,
                cleaned_offset: 0,
                generation: 1,
                epoch,
                manifest,
                crc: 0,
            };
            let log_state = log_state(Some(tier), LogConfig::default());
            let error =
                ManifestDraft::open(&tiers, log_state).await.err().expect("there is no manifest");
            assert!(error.to_string().contains("no object: "), "{error}");
        });
    }

    /// A lost chunk must not block remote retention forever.
    #[test]
    fn segments_of_a_lost_chunk_expire_once_all_are_due() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (tiers, _bucket) = TieredStorage::simulated(&simulation);
            let now_ms = tiers.clock.wall_ms();
            // The first segment is always expired.
            let expire = async |others_ms: i64| {
                let (epoch, id) = (LeaderEpoch(0), ObjectId(1));
                let mut manifest = Manifest::default();
                for base in (0..).take(SEGMENTS_PER_CHUNK + 1) {
                    let newest_ms = if base == 0 { now_ms - 5000 } else { others_ms };
                    let (end, log_bytes, indexes_bytes, crc) = (base + 1, 1, 1, 0);
                    let segment = RemoteSegment {
                        base,
                        end,
                        epoch,
                        id,
                        newest_ms,
                        log_bytes,
                        index_bytes: indexes_bytes,
                        crc,
                    };
                    manifest.push(segment, &Epochs::default());
                }
                manifest.pack_chunk(epoch, id).expect("the segments fill a chunk");
                let config = LogConfig { retention_ms: Some(1000), ..LogConfig::default() };
                let mut draft = ManifestDraft {
                    tiers: &tiers,
                    log_state: log_state(None, config),
                    manifest,
                    start: 0,
                    has_changed: false,
                    upload_error: None,
                    has_orphans: false,
                    written_objects: Vec::new(),
                };
                let result = draft.expire().await;
                (result.map_err(|error| error.to_string()), draft.start)
            };
            let (result, start) = expire(now_ms).await;
            let reason = result.expect_err("some segments have not expired");
            assert!(
                reason.ends_with("lists the segments for offsets 0 to 1023") && start == 0,
                "{reason}"
            );
            assert_eq!(expire(now_ms - 2000).await, (Ok(()), 1025));
        });
    }
}
