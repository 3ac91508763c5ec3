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
use engine::tier::{Chunk, DecodeTierError, Expired, Manifest, ObjectKind, ObjectName, Tier};
use engine::{LeaderEpoch, Offset};
use storage::{CompactError, CopyJob, ReadError};
use wire::ErrorCode;
use world::bucket::{BucketError, Condition};

use super::cache::{Key, Part};
use super::commit::{Uncommitted, commit};
use super::load::unreadable;
use super::read::Unread;
use super::{Tiers, key, millis};
use crate::controller_client::ControllerChannel;
use crate::ids::PartitionId;
use crate::partition::Partition;
use crate::replica_manager::ReplicaManager;

/// Why a manifest was not replaced.
#[derive(Debug, thiserror::Error)]
pub(super) enum Undone {
    #[error(transparent)]
    Bucket(#[from] BucketError),
    #[error(transparent)]
    Unread(#[from] Unread),
    #[error("cannot read a segment for upload: {0}")]
    Segment(#[from] ReadError),
    #[error("an object does not match the manifest: {0}")]
    Damaged(#[from] DecodeTierError),
    #[error("cannot compact remote segments: {0}")]
    Uncompacted(#[from] CompactError),
    #[error(transparent)]
    Uncommitted(#[from] Uncommitted),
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
    Hole(Range<Offset>),
}

/// What there is to know of a log.
pub(super) struct Facts {
    pub(super) id: PartitionId,
    /// That of this leader.
    pub(super) epoch: LeaderEpoch,
    pub(super) tier: Option<Tier>,
    /// Where the log starts.
    pub(super) start: Offset,
    /// Bytes of it that are not in the bucket.
    pub(super) here_alone: u64,
    pub(super) config: Arc<LogConfig>,
    pub(super) epochs: Epochs,
    /// What is neither on disk nor in the bucket, as far as the quorum knows.
    pub(super) hole: Option<Range<Offset>>,
}

impl Facts {
    /// As they are now, for one who leads or is about to.
    pub(super) fn of(partition: &Partition) -> Self {
        Self {
            id: partition.id(),
            epoch: partition.leader_epoch(),
            tier: partition.tier(),
            start: partition.remote_start(),
            here_alone: partition.local_only_bytes(),
            config: Arc::clone(partition.log_config()),
            epochs: partition.epochs().clone(),
            hole: partition.missing_offsets(),
        }
    }
}

/// The next manifest.
pub(super) struct Draft<'a> {
    pub(super) tiers: &'a Arc<Tiers>,
    pub(super) facts: Facts,
    pub(super) manifest: Manifest,
    start: Offset,
    /// Whether there is anything to commit.
    pub(super) has_changed: bool,
    /// Why the segment that is due was not copied. All else can go on.
    pub(super) uncopied: Option<Undone>,
    /// What was written for it.
    pub(super) made: Vec<ObjectName>,
}

impl<'a> Draft<'a> {
    /// Begins with this manifest.
    pub(super) fn of(
        tiers: &'a Arc<Tiers>,
        facts: Facts,
        manifest: Manifest,
        has_changed: bool,
    ) -> Self {
        let (start, uncopied, made) = (facts.start, None, Vec::new());
        Self { tiers, facts, manifest, start, has_changed, uncopied, made }
    }

    /// Begins with what the quorum knows, or with what it has forgotten.
    pub(super) async fn open(tiers: &'a Arc<Tiers>, facts: Facts) -> Result<Self, Undone> {
        let (id, start) = (facts.id, facts.start);
        let begin =
            |manifest, facts, has_changed| Ok(Self::of(tiers, facts, manifest, has_changed));
        let missing = match (&facts.hole, facts.tier) {
            (Some(hole), _) => hole.clone(),
            (None, None) => return begin(Manifest::default(), facts, false),
            (None, Some(tier)) => {
                match tiers.settle(move |tiers| tiers.manifest(id, &tier)).await {
                    Err(Unread::Bucket(BucketError::NotFound(_))) => start..tier.end.max(start),
                    known => return begin(Manifest::clone(&*known?), facts, false),
                }
            }
        };
        let found = match &facts.hole {
            Some(_) => tiers.rescue(id, &missing, &facts.epochs).await?,
            None => tiers.rebuild(id, &missing, &facts.epochs).await?,
        };
        match found {
            Some(manifest) => begin(manifest, facts, true),
            None if missing.is_empty() => begin(Manifest::default(), facts, true),
            // Where the manifest is lost, that is what is told: its segments, and those on this disk, may all be there. And
            // older brokers left gaps between the segments of compacted logs: but then nobody has copied anything of those.
            None if facts.hole.is_none()
                || (facts.config.compact && !tiers.has_any(id, &missing).await?) =>
            {
                let known = match facts.tier {
                    Some(tier) => tiers.settle(move |tiers| tiers.manifest(id, &tier)).await?,
                    None => Arc::default(),
                };
                begin(Manifest::clone(&known), facts, false)
            }
            None => Err(Undone::Hole(missing)),
        }
    }

    /// Removes the objects that manifests have done without for long enough, up to the one in force. This comes first:
    /// what the next one does without is needed until that counts, and a clock may jump, or this process stand still.
    /// It takes another manifest to say so, which leaves one more such object: for a single one it is not worth it.
    ///
    /// # Errors
    /// When the bucket does not let go of them. They stay noted, and all else can go on.
    pub(super) async fn collect(&mut self) -> Result<(), BucketError> {
        let now_ms = self.tiers.clock.wall_ms();
        let over = self.manifest.removable(millis(self.tiers.grace), now_ms);
        let count = over.len();
        if count > usize::from(!self.has_changed) {
            let is_manifest = |name: &ObjectName| name.kind == ObjectKind::Manifest;
            let (manifests, others): (Vec<ObjectName>, Vec<ObjectName>) =
                over.iter().map(|gone| gone.name).partition(is_manifest);
            // As in a sweep: no manifest is left that names what is gone.
            for names in [manifests, others] {
                let keys = names.iter().map(|name| key(self.facts.id, name)).collect();
                self.tiers.requests.delete(keys).await?;
            }
            self.manifest.forget(count);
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
            let Facts { here_alone, config, .. } = &self.facts;
            match self.manifest.expired(self.start, *here_alone, config, now_ms) {
                None => return Ok(()),
                Some(Expired::Start(to)) => {
                    self.manifest.truncate_start(to, now_ms);
                    self.start = self.start.max(to);
                }
                Some(Expired::Opens(chunk)) => {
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
        let (Facts { id, here_alone, config, .. }, name) = (&self.facts, chunk.name());
        let object = self.tiers.requests.get(key(*id, &name)).await;
        let opened = object.and_then(|object| {
            let opened = self.manifest.open_first(&object.bytes, now_ms);
            opened.map_err(|error| unreadable(&name, &error))
        });
        let lost = match opened {
            Err(BucketError::NotFound(lost)) => lost,
            done => return done,
        };
        if !self.manifest.is_first_chunk_due(self.start, *here_alone, config, now_ms) {
            let (from, to) = (chunk.base, chunk.end - 1);
            let why = format!("{lost}, which lists the segments for offsets {from} to {to}");
            return Err(BucketError::NotFound(why));
        }
        // Who lists the bucket finds what it has named.
        self.manifest.drop_first(now_ms);
        self.start = self.start.max(chunk.end);
        Ok(())
    }

    /// Copies a segment, unless it cannot be read. If there is more in the bucket than was known, another one is due. A
    /// full store that does not take it may take the manifest, if that lets go of something.
    pub(super) async fn copy(&mut self, job: CopyJob) -> Result<(), Undone> {
        let (base, epoch, id) = (job.base(), self.facts.epoch, self.tiers.new_id());
        if self.manifest.end().is_some_and(|end| end > base) {
            return Ok(());
        }
        let name = ObjectName { base, epoch, id, kind: ObjectKind::Segment };
        self.made.push(name);
        let job = match self.tiers.upload(key(self.facts.id, &name), job).await {
            Ok(Ok(job)) => job,
            Ok(Err(error)) => {
                self.uncopied = Some(error.into());
                return Ok(());
            }
            Err(error) if self.has_changed => {
                self.uncopied = Some(error.into());
                return Ok(());
            }
            Err(error) => return Err(error.into()),
        };
        let stored = job.stored(epoch, id);
        self.tiers.confirm_upload(self.facts.id, &stored).await?;
        self.manifest.push(stored, &self.facts.epochs);
        // What is compacted is replaced now and then, and becomes less.
        while !self.facts.config.compact
            && let Some((name, object)) = self.manifest.gather(epoch, self.tiers.new_id())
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
    ) -> Result<(Option<Tier>, Manifest), Undone> {
        let Facts { id, epoch, tier: old, .. } = self.facts;
        if !self.has_changed {
            return Ok((old, self.manifest));
        }
        if let Some(old) = &old {
            self.manifest.replaces(old, self.tiers.clock.wall_ms());
        }
        let (object, crc) = self.manifest.encode();
        let (start, end, cleaned, generation) =
            old.map_or((0, 0, 0, 0), |old| (old.start, old.end, old.cleaned, old.generation));
        let end = self.manifest.end().unwrap_or(0).max(end);
        let tier = Tier {
            start: self.start.min(end).max(start),
            end,
            // An older manifest that took the place of a lost one knows less: then that is compacted once more.
            cleaned: self.manifest.cleaned().max(cleaned),
            generation: generation + 1,
            epoch,
            manifest: self.tiers.new_id(),
            crc,
        };
        let bytes = object.len();
        self.write(tier.name(), object).await?;
        match commit(replicas, channel, id, &tier).await {
            Ok(()) => {}
            Err(Uncommitted::Refused { code: ErrorCode::UnknownTopicId, why }) => {
                let made = self.made.iter().map(|name| key(id, name)).collect();
                // If they stay, the active controller finds them.
                let _ = self.tiers.requests.delete(made).await;
                return Err(Uncommitted::Refused { code: ErrorCode::UnknownTopicId, why }.into());
            }
            Err(error) => return Err(error.into()),
        }
        let its = Key { partition: id, object: tier.name(), part: Part::Meaning };
        self.tiers.cache.keep(its, Arc::new(self.manifest.clone()), bytes);
        if let Some(old) = old {
            self.tiers.cache.forget(id, &old.name());
        }
        Ok((Some(tier), self.manifest))
    }

    async fn write(&mut self, name: ObjectName, object: Vec<u8>) -> Result<(), BucketError> {
        self.made.push(name);
        let key = key(self.facts.id, &name);
        self.tiers.requests.put(key, object.into(), Condition::None).await
    }
}

#[cfg(test)]
mod tests {
    use engine::tier::manifest::CHUNK_LEN;
    use engine::tier::{ObjectId, Stored};
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    fn facts(tier: Option<Tier>, config: LogConfig) -> Facts {
        Facts {
            id: PartitionId { topic: wire::Uuid([1; 16]), index: 0 },
            epoch: LeaderEpoch(0),
            tier,
            start: 0,
            here_alone: 0,
            config: Arc::new(config),
            epochs: Epochs::default(),
            hole: None,
        }
    }

    /// Whoever is told that records are lost may delete those that are left.
    #[test]
    fn a_lost_manifest_is_no_loss_of_records() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (tiers, _bucket) = Tiers::simulated(&simulation);
            let (epoch, manifest) = (LeaderEpoch(0), ObjectId(1));
            let tier =
                Tier { start: 0, end: 9, cleaned: 0, generation: 1, epoch, manifest, crc: 0 };
            let facts = facts(Some(tier), LogConfig::default());
            let refused = Draft::open(&tiers, facts).await.err().expect("there is no manifest");
            assert!(refused.to_string().contains("no object: "), "{refused}");
        });
    }

    /// Else nothing would ever leave the bucket.
    #[test]
    fn segments_whose_entries_are_lost_go_when_all_of_them_are_too_old() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let (tiers, _bucket) = Tiers::simulated(&simulation);
            let now_ms = tiers.clock.wall_ms();
            // The first one is too old in any case.
            let expire = async |others_ms: i64| {
                let (epoch, id) = (LeaderEpoch(0), ObjectId(1));
                let mut manifest = Manifest::default();
                for base in (0..).take(CHUNK_LEN + 1) {
                    let newest_ms = if base == 0 { now_ms - 5000 } else { others_ms };
                    let (end, log_bytes, notes_bytes, crc) = (base + 1, 1, 1, 0);
                    let segment =
                        Stored { base, end, epoch, id, newest_ms, log_bytes, notes_bytes, crc };
                    manifest.push(segment, &Epochs::default());
                }
                manifest.gather(epoch, id).expect("they fill a chunk");
                let config = LogConfig { retention_ms: Some(1000), ..LogConfig::default() };
                let mut draft = Draft {
                    tiers: &tiers,
                    facts: facts(None, config),
                    manifest,
                    start: 0,
                    has_changed: false,
                    uncopied: None,
                    made: Vec::new(),
                };
                let done = draft.expire().await;
                (done.map_err(|error| error.to_string()), draft.start)
            };
            let (kept, start) = expire(now_ms).await;
            let why = kept.expect_err("some are young");
            assert!(
                why.ends_with("lists the segments for offsets 0 to 1023") && start == 0,
                "{why}"
            );
            assert_eq!(expire(now_ms - 2000).await, (Ok(()), 1025));
        });
    }
}
