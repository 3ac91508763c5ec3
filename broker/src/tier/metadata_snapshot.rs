//! Uploads snapshots of the cluster metadata to the bucket. With them and the uploaded segments, a
//! cluster survives the loss of all its disks.
//!
//! ```text
//! state/INCARNATION-VERSION-ID
//!     klamm-state 1
//!     clusterId=…
//!     protections=…    security features that a restored cluster needs, such as `authorization`
//!     crc=…            CRC-32C of the metadata records, which follow the empty line
//! ```
//!
//! The active controller uploads a snapshot whenever the metadata has changed. A new cluster can be
//! restored from the newest one ([`mod@super::restore`]).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use wire::record::batch::crc32c;
use world::bucket::{BucketError, Condition};

use super::TieredStorage;
use crate::metadata::State;
use crate::node::Node;

const PREFIX: &str = "state/";
/// How often to upload a snapshot, if the metadata has changed.
const UPLOAD_INTERVAL: Duration = Duration::from_secs(60);

/// Uploads a snapshot periodically while this node is the active controller. Never returns.
pub(crate) async fn upload_metadata_snapshots(tiers: Arc<TieredStorage>, node: Arc<Node>) {
    let mut uploaded_version = None;
    loop {
        node.world.clock.sleep(UPLOAD_INTERVAL).await;
        let state = node.state();
        let is_due = node.leadership().is_active && uploaded_version != Some(state.version);
        // A cluster without topics has nothing to save, and may be about to be restored.
        if !is_due || state.image.topics().next().is_none() {
            continue;
        }
        match tiers.upload_snapshot(&node, &state).await {
            Ok(()) => uploaded_version = Some(state.version),
            Err(error) => {
                tracing::debug!(%error, "cannot upload the cluster metadata snapshot; will retry");
            }
        }
    }
}

/// The reason why a snapshot cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum SnapshotError {
    /// The snapshot is corrupt. The previous one may be intact.
    #[error("the metadata snapshot is corrupt")]
    Corrupt,
    /// The snapshot has an unknown format or belongs to another cluster. The user must intervene.
    #[error("{0}")]
    Incompatible(String),
}

impl TieredStorage {
    /// Uploads a snapshot, and deletes all but the newest two.
    async fn upload_snapshot(&self, node: &Node, state: &State) -> Result<(), BucketError> {
        self.claim(node).await?;
        let incarnation = state.image.incarnation().map_or(0, |incarnation| incarnation.number);
        let key = format!("{PREFIX}{incarnation:010}-{:020}-{}", state.version, self.new_id());
        let mut redacted = state.clone();
        redacted.image.remove_credentials();
        let protections = node.security.protections(!state.settings.broker.is_controller_only());
        let object = encode(&node.cluster_id, &protections, &redacted.to_snapshot());
        self.requests.put(key, object, Condition::None).await?;
        let mut keys = self.list_snapshots().await?;
        keys.truncate(keys.len().saturating_sub(2));
        self.requests.delete(keys).await
    }

    /// Returns the keys of all snapshots, oldest first.
    async fn list_snapshots(&self) -> Result<Vec<String>, BucketError> {
        let (mut pages, mut all) = (self.requests.list(PREFIX.to_owned()), Vec::new());
        while let Some(keys) = pages.next().await? {
            all.extend(keys);
        }
        Ok(all)
    }

    /// Returns the state in the newest intact snapshot.
    ///
    /// # Errors
    /// Returns a message if there is no usable snapshot or the bucket cannot be read.
    pub(super) async fn newest_snapshot(&self, node: &Node) -> Result<State, String> {
        let keys = self.list_snapshots().await.map_err(|error| error.to_string())?;
        for key in keys.into_iter().rev() {
            let object = match self.requests.get(key.clone()).await {
                Err(BucketError::NotFound(_)) => continue,
                object => object.map_err(|error| error.to_string())?,
            };
            let (snapshot, protections) = match decode(&node.cluster_id, &object.bytes) {
                Ok(snapshot) => snapshot,
                Err(SnapshotError::Corrupt) => {
                    tracing::warn!(key, "a cluster metadata snapshot in the bucket is corrupt");
                    continue;
                }
                Err(SnapshotError::Incompatible(reason)) => return Err(format!("{key}: {reason}")),
            };
            let mut state = State::clone(&node.state());
            node.security.check_protections(
                protections,
                !state.image.is_read_only_copy()
                    && state.settings.broker.tier_restore == config::Restore::Full,
            )?;
            state.restore(snapshot, node.id).map_err(|error| format!("{key}: {error}"))?;
            return Ok(state);
        }
        let reason = "the bucket has no cluster metadata snapshot; hint: check the prefix in \
                   klamm.tier.bucket, or unset klamm.tier.restore to create a new cluster";
        Err(reason.to_owned())
    }
}

fn encode(cluster_id: &str, protections: &str, snapshot: &[u8]) -> Bytes {
    let crc = crc32c(snapshot);
    let header = format!(
        "klamm-state 1\nclusterId={cluster_id}\nprotections={protections}\ncrc={crc:08x}\n\n"
    );
    [header.as_bytes(), snapshot].concat().into()
}

/// The snapshot in an object, and the protections of the cluster that wrote it.
fn decode<'a>(cluster_id: &str, object: &'a Bytes) -> Result<(Bytes, &'a str), SnapshotError> {
    let end = object.windows(2).position(|pair| pair == b"\n\n").ok_or(SnapshotError::Corrupt)?;
    let header = std::str::from_utf8(&object[..end]).map_err(|_| SnapshotError::Corrupt)?;
    let (format, rest) = header.split_once('\n').ok_or(SnapshotError::Corrupt)?;
    let value = |key: &str| rest.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    if format != "klamm-state 1" {
        let reason =
            "unknown snapshot format; hint: use the version of klamm that wrote it, or a newer one";
        return Err(SnapshotError::Incompatible(reason.to_owned()));
    }
    let owner = value("clusterId").unwrap_or_default();
    if owner != cluster_id {
        let reason = format!(
            "the snapshot belongs to cluster {owner}; hint: this cluster has \
                 klamm.cluster.id={cluster_id}"
        );
        return Err(SnapshotError::Incompatible(reason));
    }
    let snapshot = object.slice(end + 2..);
    let crc = value("crc").and_then(|crc| u32::from_str_radix(crc, 16).ok());
    if crc == Some(crc32c(&snapshot)) {
        Ok((snapshot, value("protections").unwrap_or_default()))
    } else {
        Err(SnapshotError::Corrupt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_round_trips_and_invalid_ones_are_rejected() {
        let object = encode("me", "authorization", b"\n\nrecords");
        assert_eq!(decode("me", &object), Ok(("\n\nrecords".into(), "authorization")));
        let error = decode("you", &object).unwrap_err().to_string();
        assert!(error.starts_with("the snapshot belongs to cluster me; hint"), "{error}");
        let newer = Bytes::from_static(b"klamm-state 2\nclusterId=me\n\n");
        let newer = decode("me", &newer).unwrap_err().to_string();
        assert!(newer.starts_with("unknown snapshot format; hint"), "{newer}");
        let mut corrupt = object.to_vec();
        *corrupt.last_mut().unwrap() ^= 1;
        for invalid in [corrupt.into(), object.slice(..9), Bytes::from_static(b"\n\n")] {
            assert_eq!(decode("me", &invalid), Err(SnapshotError::Corrupt), "{invalid:?}");
        }
    }
}
