//! The next manifest of a partition: begun from the one that the quorum knows, changed step by step, and committed as a
//! whole or not at all.
//!
//! ```text
//! open ─► collect ─► expire ─► copy ─► compact ─► commit
//!                               └ the segment is there before the manifest names it, and that before the quorum does
//! ```
//!
//! Who ends in between leaves objects that nothing names: [`super::sweep`] finds them.

use std::ops::Range;
use std::sync::Arc;

use engine::log::{Epochs, LogConfig};
use engine::metadata::LevelTooLow;
use engine::tier::{
    Chunk, DecodeTierError, Manifest, ManifestPointer, ObjectKind, ObjectName, RetentionAction,
};
use engine::{LeaderEpoch, Offset};
use storage::{CompactError, CopyJob, ReadError};
use wire::ErrorCode;
use world::bucket::{BucketError, Condition};

use super::cache::{Key, Part};
use super::commit::{ManifestCommitError, commit};
use super::load::decode_error;
use super::read::RemoteReadError;
use super::{TieredStorage, key, millis};
use crate::controller_client::ControllerChannel;
use crate::ids::PartitionId;
use crate::partition::Partition;
use crate::replica_manager::ReplicaManager;

/// Why a manifest was not replaced.
#[derive(Debug, thiserror::Error)]
pub(super) enum RemoteTaskError {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    RemoteRead(#[from] RemoteReadError),
    #[error("cannot read a segment for upload: {0}")]
    Segment(#[from] ReadError),
    #[error("an object does not match the manifest: {0}")]
    Decode(#[from] DecodeTierError),
    #[error("cannot compact remote segments: {0}")]
    Compaction(#[from] CompactError),
    #[error(transparent)]
    Commit(#[from] ManifestCommitError),
    #[error(transparent)]
    LevelTooLow(#[from] LevelTooLow),
    #[error(
        "the quorum was recovered and klamm.tier.bucket is not set; hint: set it, or set \
         remote.storage.enable=false on the topic to give up the records that only the bucket has"
    )]
    NoBucket,
    /// What is missing must not be left out of the bucket for ever.
    #[error(
        "offsets {} to {} are neither on this disk nor in the bucket; hint: if another replica \
         has them, make it the leader; to continue without them, delete the records before offset \
         {}",
        .0.start, .0.end, .0.end
    )]
    OffsetGap(Range<Offset>),
}

/// What there is to know of a log.
pub(super) struct LogSnapshot {
    pub(super) id: PartitionId,
    /// That of this leader.
    pub(super) epoch: LeaderEpoch,
    pub(super) tier: Option<ManifestPointer>,
    /// Where the log starts.
    pub(super) start: Offset,
    /// Bytes of it that are not in the bucket.
    pub(super) local_only_bytes: u64,
    pub(super) config: Arc<LogConfig>,
    pub(super) epochs: Epochs,
    /// What is neither on disk nor in the bucket, as far as the quorum knows.
    pub(super) gap: Option<Range<Offset>>,
}

impl LogSnapshot {
    /// As they are now, for one who leads or is about to.
    pub(super) fn capture(partition: &Partition) -> Self {
        Self {
            id: partition.id(),
            epoch: partition.leader_epoch(),
            tier: partition.tier(),
            start: partition.remote_start(),
            local_only_bytes: partition.local_only_bytes(),
            config: Arc::clone(partition.log_config()),
            epochs: partition.epochs().clone(),
            gap: partition.missing_offsets(),
        }
    }
}

/// The next manifest.
pub(super) struct ManifestDraft<'a> {
    pub(super) tiers: &'a Arc<TieredStorage>,
    pub(super) log_state: LogSnapshot,
    pub(super) manifest: Manifest,
    start: Offset,
    /// Whether there is anything to commit.
    pub(super) has_changed: bool,
    /// Why the segment that is due was not copied. All else can go on.
    pub(super) upload_error: Option<RemoteTaskError>,
    /// What was written for it.
    pub(super) written_objects: Vec<ObjectName>,
}

impl<'a> ManifestDraft<'a> {
    /// Begins with this manifest.
    pub(super) fn new(
        tiers: &'a Arc<TieredStorage>,
        log_state: LogSnapshot,
        manifest: Manifest,
        has_changed: bool,
    ) -> Self {
        let (start, upload_error, written_objects) = (log_state.start, None, Vec::new());
        Self { tiers, log_state, manifest, start, has_changed, upload_error, written_objects }
    }

    /// Begins with what the quorum knows, or with what it has forgotten.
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
                match tiers.retry_until_loaded(move |tiers| tiers.manifest(id, &tier)).await {
                    Err(RemoteReadError::Bucket(BucketError::NotFound(_))) => {
                        start..tier.end.max(start)
                    }
                    committed => return begin(Manifest::clone(&*committed?), log_state, false),
                }
            }
        };
        let recovered = match &log_state.gap {
            Some(_) => tiers.recover_manifest(id, &missing, &log_state.epochs).await?,
            None => tiers.rebuild_manifest(id, &missing, &log_state.epochs).await?,
        };
        match recovered {
            Some(manifest) => begin(manifest, log_state, true),
            None if missing.is_empty() => begin(Manifest::default(), log_state, true),
            // Where the manifest is lost, that is what is told: its segments, and those on this disk, may all be there. And
            // older brokers left gaps between the segments of compacted logs: but then nobody has copied anything of those.
            None if log_state.gap.is_none()
                || (log_state.config.compact && !tiers.has_segment_in(id, &missing).await?) =>
            {
                let committed = match log_state.tier {
                    Some(tier) => {
                        tiers.retry_until_loaded(move |tiers| tiers.manifest(id, &tier)).await?
                    }
                    None => Arc::default(),
                };
                begin(Manifest::clone(&committed), log_state, false)
            }
            None => Err(RemoteTaskError::OffsetGap(missing)),
        }
    }

    /// Removes the objects that manifests have done without for long enough, up to the one in force. This comes first:
    /// what the next one does without is needed until that counts, and a clock may jump, or this process stand still.
    /// It takes another manifest to say so, which leaves one more such object: for a single one it is not worth it.
    ///
    /// # Errors
    /// When the bucket does not let go of them. They stay noted, and all else can go on.
    pub(super) async fn delete_obsolete(&mut self) -> Result<(), BucketError> {
        let now_ms = self.tiers.clock.wall_ms();
        let expired = self.manifest.due_deletions(millis(self.tiers.grace), now_ms);
        let count = expired.len();
        if count > usize::from(!self.has_changed) {
            let is_manifest = |name: &ObjectName| name.kind == ObjectKind::Manifest;
            let (manifests, others): (Vec<ObjectName>, Vec<ObjectName>) =
                expired.iter().map(|pending| pending.name).partition(is_manifest);
            // As in a sweep: no manifest is left that names what is gone.
            for names in [manifests, others] {
                let keys = names.iter().map(|name| key(self.log_state.id, name)).collect();
                self.tiers.requests.delete(keys).await?;
            }
            self.manifest.complete_deletions(count);
            self.has_changed = true;
        }
        Ok(())
    }

    /// Lets go of segments that are too old, or more than wanted, or lie before the log's start.
    ///
    /// # Errors
    /// When it is not known which these are. All else can go on.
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
                    self.open_first(chunk, now_ms).await?;
                }
            }
            self.has_changed = true;
        }
    }

    /// Learns what the first chunk says of its segments. Where that is lost they do not go one by one, but once all of
    /// them are due.
    async fn open_first(&mut self, chunk: Chunk, now_ms: i64) -> Result<(), BucketError> {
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
        // Who lists the bucket finds what it has named.
        self.manifest.drop_first_chunk(now_ms);
        self.start = self.start.max(chunk.end);
        Ok(())
    }

    /// Copies a segment, unless it cannot be read. If there is more in the bucket than was known, another one is due. A
    /// full store that does not take it may take the manifest, if that lets go of something.
    pub(super) async fn upload_segment(&mut self, job: CopyJob) -> Result<(), RemoteTaskError> {
        let (base, epoch, id) = (job.base(), self.log_state.epoch, self.tiers.new_id());
        if self.manifest.end().is_some_and(|end| end > base) {
            return Ok(());
        }
        let name = ObjectName { base, epoch, id, kind: ObjectKind::Segment };
        self.written_objects.push(name);
        let job = match self.tiers.upload(key(self.log_state.id, &name), job).await {
            Ok(Ok(job)) => job,
            Ok(Err(error)) => {
                self.upload_error = Some(error.into());
                return Ok(());
            }
            Err(error) if self.has_changed => {
                self.upload_error = Some(error.into());
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        let meta = job.manifest_entry(epoch, id);
        self.tiers.confirm_upload(self.log_state.id, &meta).await?;
        self.manifest.push(meta, &self.log_state.epochs);
        // What is compacted is replaced now and then, and becomes less.
        while !self.log_state.config.compact
            && let Some((name, object)) = self.manifest.pack_chunk(epoch, self.tiers.new_id())
        {
            self.write(name, object).await?;
        }
        self.has_changed = true;
        Ok(())
    }

    /// Has the quorum point to it, if anything has changed. Gives what is in force then.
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
            // An older manifest that took the place of a lost one knows less: then that is compacted once more.
            cleaned_offset: self.manifest.cleaned_offset().max(cleaned),
            generation: generation + 1,
            epoch,
            manifest: self.tiers.new_id(),
            crc,
        };
        let bytes = object.len();
        self.write(tier.name(), object).await?;
        match commit(replicas, channel, id, &tier).await {
            Ok(()) => {}
            Err(ManifestCommitError::Rejected { code: ErrorCode::UnknownTopicId, reason }) => {
                let written_objects =
                    self.written_objects.iter().map(|name| key(id, name)).collect();
                // If they stay, the active controller finds them.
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
        self.tiers.cache.put(cache_key, Arc::new(self.manifest.clone()), bytes);
        if let Some(old) = old {
            self.tiers.cache.invalidate(id, &old.name());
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
            local_only_bytes: 0,
            config: Arc::new(config),
            epochs: Epochs::default(),
            gap: None,
        }
    }

    /// Whoever is told that records are lost may delete those that are left.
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

    /// Else nothing would ever leave the bucket.
    #[test]
    fn segments_of_a_lost_chunk_expire_once_all_are_due() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (tiers, _bucket) = TieredStorage::simulated(&simulation);
            let now_ms = tiers.clock.wall_ms();
            // The first one is too old in any case.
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
                manifest.pack_chunk(epoch, id).expect("they fill a chunk");
                let config = LogConfig { retention_ms: Some(1000), ..LogConfig::default() };
                let mut draft = ManifestDraft {
                    tiers: &tiers,
                    log_state: log_state(None, config),
                    manifest,
                    start: 0,
                    has_changed: false,
                    upload_error: None,
                    written_objects: Vec::new(),
                };
                let result = draft.expire().await;
                (result.map_err(|error| error.to_string()), draft.start)
            };
            let (result, start) = expire(now_ms).await;
            let reason = result.expect_err("some are young");
            assert!(
                reason.ends_with("lists the segments for offsets 0 to 1023") && start == 0,
                "{reason}"
            );
            assert_eq!(expire(now_ms - 2000).await, (Ok(()), 1025));
        });
    }
}
