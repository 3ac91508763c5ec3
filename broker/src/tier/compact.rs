//! Compacts what is in the bucket, in steps: each is a turn of its partition, and copies are made in between. Where
//! nothing is compacted, small segments become one, group by group.
//!
//! ```text
//! bucket ─► a segment, or a group ─► this disk, for one step ─► what is left ─► bucket ─► the next manifest
//! ```

use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::compact::Compaction;
use engine::tier::{Entry, Manifest, ObjectKind, ObjectName, Stored};
use storage::{BucketPass, BucketSegment, CompactError};
use tokio::sync::OwnedSemaphorePermit;
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};

use super::draft::{Draft, Undone};
use super::read::Unread;
use super::{Tiers, key};

/// A pass that is under way.
pub(super) struct Pass {
    /// Elsewhere while it works.
    job: Option<BucketPass>,
    is_learning: bool,
    /// What is next begins here, or ends behind it.
    next: Offset,
    /// It goes by a manifest that does not count yet.
    pub(super) is_ahead: bool,
    /// Keys take memory: there is one pass at a time.
    _turn: OwnedSemaphorePermit,
}

impl Pass {
    pub(super) fn new(job: BucketPass, turn: OwnedSemaphorePermit, is_ahead: bool) -> Self {
        let Compaction { from: next, keeps_all, .. } = job.plan();
        Self { next, job: Some(job), is_learning: !keeps_all, is_ahead, _turn: turn }
    }

    /// The keys are known, or as many as there is room for: from now on segments are written anew, from the first on.
    fn begin_to_write(&mut self) {
        (self.is_learning, self.next) = (false, 0);
    }

    /// What it is about.
    pub(super) fn plan(&self) -> Compaction {
        self.job.as_ref().expect("it is here between two steps").plan()
    }

    /// Has the job do something that blocks.
    async fn run<T: Send + 'static>(
        &mut self,
        tiers: &Tiers,
        work: impl FnOnce(&mut BucketPass) -> T + Send + 'static,
    ) -> T {
        let mut job = self.job.take().expect("it does one thing at a time");
        let work = move || {
            let done = work(&mut job);
            (job, done)
        };
        let (job, done) = blocking(&*tiers.tasks, Pool::Clean, work).await;
        self.job = Some(job);
        done
    }
}

impl Draft<'_> {
    /// What a pass would be about, if it is worth it.
    pub(super) async fn compaction(&mut self) -> Result<Option<Compaction>, Undone> {
        if !self.facts.config.compact {
            return Ok(self.manifest.merger(&self.facts.config));
        }
        while let Some(chunk) = self.manifest.last_chunk() {
            let object = self.tiers.requests.get(key(self.facts.id, &chunk.name())).await?;
            self.manifest.open_last(&object.bytes, self.tiers.clock.wall_ms())?;
            self.has_changed = true;
        }
        Ok(self.manifest.compaction(&self.facts.config, self.tiers.clock.wall_ms()))
    }

    /// The next step of a pass. Says how many bytes it has moved; nothing if it is over.
    pub(super) async fn compact(&mut self, pass: &mut Pass) -> Result<Option<u64>, Undone> {
        let group = self.next_step(pass);
        if group.is_empty() {
            self.manifest.clean_to(pass.plan().to);
            self.has_changed = true;
            return Ok(None);
        }
        let done = self.step(pass, &group).await;
        let bases = group.into_iter().map(|it| it.base);
        pass.run(self.tiers, move |job| job.clear(bases)).await;
        done.map(Some)
    }

    /// One segment whose keys are not known yet, or a group that becomes one; nothing at the end.
    fn next_step(&self, pass: &mut Pass) -> Vec<Stored> {
        let to = pass.plan().to;
        if pass.is_learning {
            match self.manifest.find_time(i64::MIN, pass.next) {
                Some(Entry::Segment(next)) if next.base < to => return vec![*next],
                _ => pass.begin_to_write(),
            }
        }
        self.manifest.next_group(pass.next, to, &self.facts.config)
    }

    async fn step(&mut self, pass: &mut Pass, group: &[Stored]) -> Result<u64, Undone> {
        let (mut segments, manifest) =
            (Vec::with_capacity(group.len()), Arc::new(self.manifest.clone()));
        for stored in group {
            match self.bring(pass, *stored, &manifest).await {
                // Nothing has changed by that: the next step is the same.
                Err(
                    Undone::Bucket(BucketError::Unavailable(_))
                    | Undone::Unread(Unread::Bucket(BucketError::Unavailable(_))),
                ) => return Ok(0),
                brought => segments.push(brought?),
            }
        }
        let had: u64 = group.iter().map(|it| it.log_bytes).sum();
        if pass.is_learning {
            let [segment] = &segments[..] else { panic!("keys are learned one by one") };
            let (segment, end) = (Arc::clone(segment), segment.stored().end);
            let has_room = pass.run(self.tiers, move |job| job.learn(&segment)).await?;
            pass.next = end;
            if !has_room {
                pass.begin_to_write();
            }
            return Ok(had);
        }
        let epochs = self.manifest.epochs().clone();
        let copy = pass.run(self.tiers, move |job| job.write(&segments, &epochs)).await?;
        let (base, epoch, id) = (copy.base(), self.facts.epoch, self.tiers.new_id());
        let name = ObjectName { base, epoch, id, kind: ObjectKind::Segment };
        self.made.push(name);
        let copy = self.tiers.upload(key(self.facts.id, &name), copy).await?;
        let left = copy.map_err(CompactError::Read)?.stored(epoch, id);
        self.tiers.confirm_upload(self.facts.id, &left).await?;
        self.manifest.replace(left, self.tiers.clock.wall_ms());
        (pass.next, pass.is_ahead) = (left.end, true);
        self.has_changed = true;
        Ok(had + left.log_bytes)
    }

    /// Has a segment on this disk, whole as it was written.
    async fn bring(
        &self,
        pass: &mut Pass,
        stored: Stored,
        manifest: &Arc<Manifest>,
    ) -> Result<Arc<BucketSegment>, Undone> {
        let (tiers, id, manifest) = (self.tiers, self.facts.id, Arc::clone(manifest));
        let notes = tiers.settle(move |tiers| tiers.segment(id, &manifest, &stored)).await?;
        let take = async |part: Bytes, at: u64| -> Result<(), Undone> {
            Ok(pass.run(tiers, move |job| job.take(&stored, &part, at)).await?)
        };
        tiers.read_whole(id, &stored, take).await?;
        Ok(notes)
    }
}
