//! Reads a whole segment, and checks it against its manifest entry.

use broker_base::ids::PartitionId;
use bytes::Bytes;
use engine::log::Epochs;
use engine::tier::{ObjectName, RemoteSegment};
use futures_util::{StreamExt, stream};
use storage::SegmentInspector;
use wire::record::batch::Crc32c;
use world::bucket::BucketError;
use world::tasks::{Pool, blocking};

use super::Transfers;
use crate::keys::{describe_placeholder, key};
use crate::limits::TRANSFER_PART_BYTES;

/// The size of each range read.
const PART_BYTES: u64 = TRANSFER_PART_BYTES as u64;

impl Transfers {
    /// Reads a new object back, before the copy from which it was made may be deleted.
    pub(crate) async fn confirm_upload(
        &self,
        id: PartitionId,
        meta: &RemoteSegment,
    ) -> Result<(), BucketError> {
        if self.verifies_uploads
            && let Some(damage) = self.check_segment(id, meta).await?
        {
            return Err(BucketError::Unavailable(
                format!("the store did not keep an upload: {damage}").into(),
            ));
        }
        Ok(())
    }

    /// Reads a segment's object and describes the damage, if it is missing or corrupt.
    pub(crate) async fn check_segment(
        &self,
        id: PartitionId,
        meta: &RemoteSegment,
    ) -> Result<Option<String>, BucketError> {
        if meta.is_placeholder() {
            return Ok(Some(describe_placeholder(id, meta)));
        }
        match self.read_verified(id, meta, async |_, _| Ok(())).await {
            Ok(()) => Ok(None),
            Err(BucketError::NotFound(damage)) => Ok(Some(damage)),
            Err(error) => Err(error),
        }
    }

    /// Reads a segment's object in parts, and passes each to `consume` with its position.
    ///
    /// # Errors
    /// Returns [`BucketError::NotFound`] if the object is missing or corrupt. The consumed parts
    /// must then be discarded.
    pub(crate) async fn read_verified<E: From<BucketError>>(
        &self,
        id: PartitionId,
        meta: &RemoteSegment,
        mut consume: impl AsyncFnMut(Bytes, u64) -> Result<(), E>,
    ) -> Result<(), E> {
        let size = meta.log_bytes + u64::from(meta.index_bytes);
        let name = key(id, &meta.name());
        let damage_error = |problem: &str| BucketError::NotFound(format!("{name} {problem}"));
        let name = &name;
        let download = |position: u64| async move {
            let end = (position + PART_BYTES).min(size);
            let memory = self.reserve_transfer(id, end - position).await;
            let part = match self.requests.get_range(name.clone(), position..end).await {
                Err(BucketError::NotFound(_)) => return Err(damage_error("is missing")),
                part => part?,
            };
            self.requests.metrics.read_bytes.add(part.len() as u64);
            if part.len() as u64 != end - position {
                return Err(damage_error(&format!("is shorter than its {size} bytes")));
            }
            self.transferred_parts.inc();
            Ok((part, position, memory))
        };
        // Memory is granted in the order of the parts, so the next one never waits for a later one.
        let positions = (0..size).step_by(TRANSFER_PART_BYTES);
        let mut parts = stream::iter(positions).map(download).buffered(self.read_back_parts());
        let mut crc = Crc32c::default();
        while let Some(result) = parts.next().await {
            let (part, position, _memory) = result?;
            let checked = part.clone();
            let update = move || {
                crc.update(&checked);
                crc
            };
            crc = blocking(&*self.tasks, Pool::Files, update).await;
            consume(part, position).await?;
        }
        match crc.get() == meta.crc {
            true => Ok(()),
            false => Err(damage_error("does not match its checksum").into()),
        }
    }

    /// The number of an object's parts that are read at once. While uploads are limited, a burst of reads would
    /// defeat the limit.
    fn read_back_parts(&self) -> usize {
        let per_second = self.rates.upload.limit().unwrap_or(u64::MAX) / PART_BYTES;
        usize::try_from(per_second / 4)
            .unwrap_or(usize::MAX)
            .clamp(1, (self.limits.transfer_parts() * 2 / 3).min(16))
    }

    /// Derives a segment's manifest entry and epochs from its object alone. Returns `None` if the object is
    /// not intact. `epochs` are the log's leader epochs.
    pub(crate) async fn inspect(
        &self,
        id: PartitionId,
        name: &ObjectName,
        epochs: &Epochs,
    ) -> Result<Option<(RemoteSegment, Epochs)>, BucketError> {
        let (mut inspection, mut position) = (SegmentInspector::new(name, epochs.clone()), 0);
        loop {
            let _memory = self.reserve_transfer(id, PART_BYTES).await;
            let part = match self
                .requests
                .get_range(key(id, name), position..position + PART_BYTES)
                .await
            {
                // The object ended exactly with the previous part.
                Err(BucketError::NotFound(_)) => Bytes::new(),
                Err(error) if self.requests.concerns_one_object(&error).await => return Ok(None),
                part => part?,
            };
            let len = part.len() as u64;
            self.requests.metrics.read_bytes.add(len);
            if !inspection.feed(&part) {
                return Ok(None);
            }
            if len < PART_BYTES {
                let epochs = inspection.epochs().clone();
                return Ok(inspection.finish().map(|entry| (entry, epochs)));
            }
            position += len;
        }
    }
}
