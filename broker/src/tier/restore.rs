//! A new cluster goes on with what an earlier one has left in its bucket, when all disks are gone.
//!
//! ```text
//! newest state ─► enough brokers? ─► the bucket is taken over ─► newest state, newest manifests ─► a decision
//! ```
//!
//! The state is a minute old, or older: what was copied since then is known to manifests alone, and its offsets must
//! not be given away again. Whoever has had the bucket writes nothing more by then, so what is found is the last.
//!
//! A read-only copy takes nothing over: it shows what the newest state names, and looks for a newer one every minute.
//! What that does without stays in the bucket for longer.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use engine::metadata::{Image, Remains, RestoredTopic};
use engine::tier::{Entry, Manifest, Tier, partition_prefix};
use engine::{BrokerId, Offset, TopicId};
use futures_util::{StreamExt, TryStreamExt, stream};
use world::Bucket;
use world::bucket::BucketError;

use super::read::Unread;
use super::{Tiers, key, owner};
use crate::controller::ActiveController;
use crate::data_dir;
use crate::ids::PartitionId;
use crate::metadata::State;

/// How often a new cluster looks whether it can begin.
const LOOK: Duration = Duration::from_secs(5);
/// So long it waits for brokers that are not there, before partitions have fewer replicas than they had.
const PATIENCE: Duration = Duration::from_secs(600);
/// Partitions that are looked for at the same time.
const AT_ONCE: usize = 16;
/// How often a read-only copy looks for a newer state: as often as one may be written.
const FOLLOW: Duration = Duration::from_secs(60);

/// Makes a new cluster go on with what is in its bucket, if it is to.
pub(crate) async fn restore(tiers: Arc<Tiers>, active: Arc<ActiveController>) {
    let (began, mut told) = (active.node.now().tick, String::new());
    loop {
        active.node.world.clock.sleep(LOOK).await;
        let state = active.node.state();
        let controller = state.controller();
        if !controller.awaits_restore() {
            return;
        }
        let is_patient = active.node.now().tick < began + PATIENCE;
        if !active.node.leadership().is_me || (is_patient && !all_there(&state)) {
            // Who leads tells why nothing happens.
            tiers.hold_back(None);
            continue;
        }
        match tiers.begin_anew(&active, is_patient).await {
            Ok(topics) => topics.iter().for_each(tell),
            Err(why) => {
                complain(&tiers, &mut told, format!("cannot restore the cluster: {why}"));
            }
        }
    }
}

/// Makes a new cluster a read-only copy of what another one has in its bucket, if it is to be one, and follows that for
/// ever.
pub(crate) async fn mirror(tiers: Arc<Tiers>, active: Arc<ActiveController>) {
    let began = active.node.now().tick;
    let (mut is_begun, mut told, mut shown) = (false, String::new(), (0, 0));
    loop {
        active.node.world.clock.sleep(if is_begun { FOLLOW } else { LOOK }).await;
        let (leads, state) = (active.node.leadership().is_me, active.node.state());
        let controller = state.controller();
        if !state.image.is_copy() && !controller.awaits_restore() {
            // Others may not have heard yet that it is one.
            if leads {
                return;
            }
            continue;
        }
        is_begun = state.image.is_copy();
        let waits = !is_begun && active.node.now().tick < began + PATIENCE && !all_there(&state);
        if !leads || waits {
            tiers.hold_back(None);
            continue;
        }
        match tiers.show(&active, &mut shown).await {
            Ok(()) => {
                tiers.hold_back(None);
                told.clear();
            }
            Err(why) => {
                complain(
                    &tiers,
                    &mut told,
                    format!("cannot refresh the read-only copy from the bucket: {why}"),
                );
            }
        }
    }
}

/// Has everybody who asks know why, and the log once.
fn complain(tiers: &Tiers, told: &mut String, why: String) {
    if why != *told {
        tracing::warn!("{why}");
    }
    tiers.hold_back(Some(why.clone()));
    *told = why;
}

fn all_there(state: &State) -> bool {
    let mut voters = state.settings.broker.controller_quorum_voters.iter();
    voters.all(|voter| state.image.is_active(BrokerId(voter.id)))
}

fn tell(topic: &RestoredTopic) {
    let RestoredTopic { name, offsets, replicas_missing } = topic;
    let offsets = offsets.iter().enumerate().map(|(index, offsets)| match offsets.is_empty() {
        true => format!("{index}: none"),
        false => format!("{index}: {} to {}", offsets.start, offsets.end - 1),
    });
    let offsets = offsets.collect::<Vec<_>>().join(", ");
    tracing::info!(topic = %name, offsets, "restored a topic from the bucket");
    if *replicas_missing > 0 {
        tracing::warn!(
            topic = %name, replicas_missing,
            "too few brokers to restore the topic's replication factor; hint: add brokers, then \
             run `klamm topic set-replicas`"
        );
    }
}

/// The id that a new cluster is to have, if it goes on with an earlier one.
pub(crate) async fn former_cluster_id(
    world: &world::World,
    data_dir: &Path,
    bucket: Option<&dyn Bucket>,
) -> Result<Option<String>, BucketError> {
    match bucket.filter(|_| data_dir::is_new(&*world.disk, data_dir)) {
        Some(bucket) => owner::cluster_id(bucket).await.map(Some),
        None => Ok(None),
    }
}

impl Tiers {
    /// Goes on with what is there, if it can; says what has come back, or in words why nothing has.
    async fn begin_anew(
        self: &Arc<Self>,
        active: &ActiveController,
        is_patient: bool,
    ) -> Result<Vec<RestoredTopic>, String> {
        let before = self.newest_state(&active.node).await?.image;
        let missing = {
            let state = active.node.state();
            let controller = state.controller();
            controller.brokers_missing(&before)
        };
        if missing > 0 && is_patient {
            let minutes = PATIENCE.as_secs() / 60;
            return Err(format!(
                "{missing} more brokers are needed for the original replication factor; hint: \
                 start them, or the restore continues with fewer replicas {minutes} minutes after \
                 startup"
            ));
        }
        let life = self.take_over(&active.node, before.life()).await;
        let life = life.map_err(|error| error.to_string())?;
        // The former owner may have written until now.
        let image = self.newest_state(&active.node).await?.image;
        let tiers = self.newest_of_all(&image).await.map_err(|error| error.to_string())?;
        let remains = Remains { image, tiers };
        let decided =
            active.control.decide(move |controller| controller.restore(&remains, life)).await;
        decided.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// Brings a read-only copy up to date; says in words why it cannot. `shown` is the life and the version of the last
    /// state: a store may list an older one after that.
    async fn show(&self, active: &ActiveController, shown: &mut (u64, u64)) -> Result<(), String> {
        let State { image: of, version, .. } = self.newest_state(&active.node).await?;
        let newest = (of.life().map_or(0, |life| life.number), version);
        if newest < *shown {
            return Ok(());
        }
        let decided = active.control.decide(move |controller| controller.mirror(&of)).await;
        decided.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
        *shown = newest;
        Ok(())
    }

    async fn newest_of_all(
        self: &Arc<Self>,
        image: &Image,
    ) -> Result<BTreeMap<(TopicId, i32), Tier>, Unread> {
        let partitions = image.topics().flat_map(|topic| {
            (0..).zip(&topic.partitions).map(move |(index, _)| {
                (PartitionId { topic: topic.id, index }, topic.tiers.get(&index).copied())
            })
        });
        let looks = partitions.map(|(id, known)| async move {
            let newest = self.newest(id, known).await?;
            if let (None, Some(known)) = (newest, known) {
                self.confirm_loss(image, id, &known).await?;
            }
            Ok::<_, Unread>(newest.map(|tier| ((id.topic, id.index), tier)))
        });
        let found = stream::iter(looks).buffer_unordered(AT_ONCE);
        let found: Vec<Option<((TopicId, i32), Tier)>> = found.try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Stops a restore at a partition that was uploaded and has no usable manifest, until the user confirms the loss.
    async fn confirm_loss(
        &self,
        image: &Image,
        id: PartitionId,
        known: &Tier,
    ) -> Result<(), BucketError> {
        let marker = format!("{}lost", partition_prefix(id.topic, id.index));
        let topic = image.topic_by_id(id.topic).map_or("", |topic| &topic.name);
        match self.requests.get(marker.clone()).await {
            Err(BucketError::NotFound(_)) => Err(BucketError::Refused(format!(
                "{topic}-{} was uploaded up to offset {} but has no usable manifest; hint: restore \
                 the object {}, or create an object named {marker} to restore the partition empty \
                 and delete its remaining objects (both names are relative to klamm.tier.bucket)",
                id.index,
                known.end,
                key(id, &known.name())
            ))),
            found => found.map(drop),
        }
    }

    /// The pointer to the newest manifest of a partition that is whole; `known` is the one that the state had.
    pub(super) async fn newest(
        self: &Arc<Self>,
        id: PartitionId,
        known: Option<Tier>,
    ) -> Result<Option<Tier>, Unread> {
        let listed = self.manifests(id).await?;
        // A listing that omits a manifest that exists may omit newer ones too.
        if let Some(name) = known.map(|known| known.name()).filter(|name| !listed.contains(name))
            && self.found(id, &name).await?.is_some()
        {
            let why = format!(
                "the store's listing omits {}, which exists; hint: on a versioned bucket, remove \
                 expired delete markers",
                key(id, &name)
            );
            return Err(BucketError::Refused(why).into());
        }
        for name in listed {
            if let Some(known) = known.filter(|known| known.name() == name) {
                return Ok(Some(known));
            }
            let Some(manifest) = self.found(id, &name).await? else { continue };
            let (manifest, start) = (Arc::new(manifest), name.base);
            let end = manifest.end().unwrap_or(start).max(start);
            // What the state knew of was there, and who replaces it writes first.
            let from = known.map_or(start, |known| known.end).max(start);
            let from = if from <= end { from } else { start };
            if self.has_all(id, &manifest, &(from..end)).await?
                && self.has_rewritten(id, &manifest, known, from).await?
            {
                return Ok(Some(Tier {
                    start,
                    end,
                    cleaned: manifest.cleaned(),
                    generation: known.map_or(0, |known| known.generation) + 1,
                    epoch: name.epoch,
                    manifest: name.id,
                    // What was read is written as it was.
                    crc: manifest.encode().1,
                }));
            }
        }
        Ok(None)
    }

    /// Whether the segments before an offset are there that compaction has written after the `known` manifest. One that
    /// never came to count outlives them: it is younger, and objects are removed by their age.
    async fn has_rewritten(
        self: &Arc<Self>,
        id: PartitionId,
        manifest: &Arc<Manifest>,
        known: Option<Tier>,
        before: Offset,
    ) -> Result<bool, Unread> {
        let Some(known) = known else { return Ok(true) };
        for entry in manifest.newest_first() {
            if let Entry::Segment(it) = entry
                && it.base < before
                && (it.epoch, it.id) > (known.epoch, known.manifest)
                && !self.has_all(id, manifest, &(it.base..it.end)).await?
            {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
