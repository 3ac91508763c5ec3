//! Looks whether a segment in the bucket still is what the manifest says: stores and those who may write there are not
//! above mistakes, and most of what is there is never read.

use std::sync::Arc;

use bytes::Bytes;
use engine::Offset;
use engine::log::Epochs;
use engine::tier::{ObjectName, Stored, Tier};
use storage::Inspection;
use wire::record::batch::Crc32c;
use world::bucket::BucketError;

use super::read::Unread;
use super::upload::PART_MIB;
use super::{Tiers, key};
use crate::ids::PartitionId;

/// What is read at once.
const PART_BYTES: u64 = (PART_MIB as u64) << 20;

/// What a look at a segment has shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verified {
    /// Where it ends.
    pub(crate) end: Offset,
    /// Bytes of its object.
    pub(crate) bytes: u64,
    /// What is wrong with it.
    pub(crate) damage: Option<String>,
}

impl Tiers {
    /// Reads the object of the segment that has `from`, or of the next one behind it, and compares it with what is
    /// known of it. Gives nothing if there is none.
    ///
    /// # Errors
    /// When the bucket does not answer, or refuses: that says nothing of the object.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        id: PartitionId,
        tier: Tier,
        from: Offset,
    ) -> Result<Option<Verified>, Unread> {
        let find = move |tiers: &Arc<Self>| {
            let manifest = tiers.manifest(id, &tier)?;
            tiers.find(id, &manifest, from, i64::MIN)
        };
        let Some(stored) = self.settle(find).await? else { return Ok(None) };
        let damage = self.damage_of(id, &stored).await?;
        if damage.is_some() {
            self.repairs.request(id, stored);
        }
        let bytes = stored.log_bytes + u64::from(stored.notes_bytes);
        Ok(Some(Verified { end: stored.end, bytes, damage }))
    }

    /// Reads a new object back, before the copy from which it was made may be deleted.
    pub(super) async fn confirm_upload(
        &self,
        id: PartitionId,
        stored: &Stored,
    ) -> Result<(), BucketError> {
        if self.verifies_uploads
            && let Some(damage) = self.damage_of(id, stored).await?
        {
            return Err(BucketError::Unavailable(format!(
                "the store did not keep an upload: {damage}"
            )));
        }
        Ok(())
    }

    /// Reads a segment's object, and says what is wrong with it.
    pub(super) async fn damage_of(
        &self,
        id: PartitionId,
        stored: &Stored,
    ) -> Result<Option<String>, BucketError> {
        match self.read_whole(id, stored, async |_, _| Ok(())).await {
            Ok(()) => Ok(None),
            Err(BucketError::NotFound(damage)) => Ok(Some(damage)),
            Err(error) => Err(error),
        }
    }

    /// Reads a segment's object part by part, and gives each to `take` with its position.
    ///
    /// # Errors
    /// [`BucketError::NotFound`] if it is not as it was written: what was taken is not to be used then.
    pub(super) async fn read_whole<E: From<BucketError>>(
        &self,
        id: PartitionId,
        stored: &Stored,
        mut take: impl AsyncFnMut(Bytes, u64) -> Result<(), E>,
    ) -> Result<(), E> {
        let size = stored.log_bytes + u64::from(stored.notes_bytes);
        let name = key(id, &stored.name());
        let damaged = |what: &str| BucketError::NotFound(format!("{name} {what}"));
        let (mut at, mut crc) = (0, Crc32c::default());
        while at < size {
            let _room =
                self.room.acquire_many(PART_MIB).await.expect("the semaphore is never closed");
            let range = at..(at + PART_BYTES).min(size);
            let wanted = range.end - range.start;
            let part = match self.requests.get_range(name.clone(), range).await {
                Err(BucketError::NotFound(_)) => return Err(damaged("is missing").into()),
                part => part?,
            };
            self.figures.read.add(part.len() as u64);
            if part.len() as u64 != wanted {
                return Err(damaged(&format!("is shorter than its {size} bytes")).into());
            }
            crc.update(&part);
            take(part, at).await?;
            at += wanted;
        }
        match crc.get() == stored.crc {
            true => Ok(()),
            false => Err(damaged("does not match its checksum").into()),
        }
    }

    /// What a manifest says of a segment, found out from its object alone; nothing if that is not whole. `epochs` are
    /// those of the log.
    pub(super) async fn inspect(
        &self,
        id: PartitionId,
        name: &ObjectName,
        epochs: &Epochs,
    ) -> Result<Option<Stored>, BucketError> {
        let (mut inspection, mut at) = (Inspection::new(name, epochs.clone()), 0);
        loop {
            let _room =
                self.room.acquire_many(PART_MIB).await.expect("the semaphore is never closed");
            let part = match self.requests.get_range(key(id, name), at..at + PART_BYTES).await {
                // It has ended with the part before.
                Err(BucketError::NotFound(_)) => Bytes::new(),
                part => part?,
            };
            let len = part.len() as u64;
            self.figures.read.add(len);
            if !inspection.take(&part) {
                return Ok(None);
            }
            if len < PART_BYTES {
                return Ok(inspection.stored());
            }
            at += len;
        }
    }
}
