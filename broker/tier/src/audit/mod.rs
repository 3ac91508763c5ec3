//! Finds out whether the bucket still has the objects that the manifests list.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | `evidence` | Probes the objects of local copies, for [`engine::tier::deletion`] |
//! | `verify` | Reads whole segments |
//! | `markers` | Shares the list of damaged segments through the bucket |
//! | `watch` | Keeps that list current, and tells the leaders |

mod evidence;
pub(super) mod markers;
pub(super) mod verify;
pub(super) mod watch;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::Offset;
use engine::tier::{ManifestPointer, RemoteSegment};
use world::Clock;
use world::bucket::BucketError;

use self::markers::Listing;
use super::damage::Damage;
use super::keys::key;
use super::owner::BucketOwner;
use super::read::RemoteReader;
use super::requests::BucketClient;
use super::transfers::Transfers;

/// Writes may be waiting for the space, so this is much shorter than the timeout of other requests.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Checks objects, and records what it finds in [`Damage`].
pub struct Auditor {
    requests: Arc<BucketClient>,
    transfers: Arc<Transfers>,
    reader: Arc<RemoteReader>,
    owner: Arc<BucketOwner>,
    damage: Arc<Damage>,
    clock: Arc<dyn Clock>,
    markers: Listing,
    /// For each partition whose last probe failed while the store was working, the first such offset.
    denied_from: Mutex<BTreeMap<PartitionId, Offset>>,
}

impl Auditor {
    pub(super) fn new(
        requests: &Arc<BucketClient>,
        transfers: &Arc<Transfers>,
        reader: &Arc<RemoteReader>,
        owner: &Arc<BucketOwner>,
        damage: &Arc<Damage>,
    ) -> Self {
        Self {
            requests: Arc::clone(requests),
            transfers: Arc::clone(transfers),
            reader: Arc::clone(reader),
            owner: Arc::clone(owner),
            damage: Arc::clone(damage),
            clock: Arc::clone(&requests.clock),
            markers: Listing::default(),
            denied_from: Mutex::default(),
        }
    }

    /// Records a segment's damage. Returns `false` if the segment is no longer part of the log, which explains that
    /// its object is gone.
    pub(crate) async fn report_damage(
        &self,
        id: PartitionId,
        segment: RemoteSegment,
        damage: &str,
    ) -> bool {
        if matches!(self.reader.is_listed(id, segment).await, Ok(false)) {
            return false;
        }
        let partition = self.requests.partition_name(&key(id, &segment.name())).unwrap_or_default();
        let problem = self.describe_damage(id, &segment, damage);
        if self.damage.record(id, segment, problem, self.clock.tick()) {
            self.requests.metrics.damaged_objects.inc();
            tracing::error!(
                %partition, from = segment.base, to = segment.end, damage,
                "a segment in the bucket is damaged; it is uploaded again if the leader's disk still has it; hint: \
                 otherwise make a replica that has it the leader, or restore it from an object version or a backup"
            );
        }
        true
    }

    fn describe_damage(&self, id: PartitionId, segment: &RemoteSegment, damage: &str) -> String {
        let partition = self.requests.partition_name(&key(id, &segment.name())).unwrap_or_default();
        format!("{partition}, offsets {} to {}: {damage}", segment.base, segment.end - 1)
    }

    /// Has a manifest written again if the bucket has lost it, or one of its chunks. The cache may have the only copy.
    pub(crate) async fn check_manifest(&self, id: PartitionId, pointer: &ManifestPointer) {
        if matches!(
            self.requests.read_segment_list(id, *pointer).await,
            Err(BucketError::NotFound(_) | BucketError::Refused(_))
        ) {
            self.damage.manifests().insert(id);
        }
    }

    async fn in_time<T>(&self, request: impl Future<Output = T>) -> Option<T> {
        self.clock.timeout(PROBE_TIMEOUT, request).await
    }
}
