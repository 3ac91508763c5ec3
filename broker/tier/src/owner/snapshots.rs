//! Reads and selects snapshots of the cluster metadata in the bucket. With them and the uploaded segments, a
//! cluster survives the loss of all its disks ([`crate::backup`]).
//!
//! ```text
//! state/INCARNATION-VERSION-ID
//!     klamm-state 1
//!     clusterId=…
//!     life=…           the incarnation's number and ID; before 0.3.0, only the records had them
//!     lifeId=…
//!     protections=…    security features that a restored cluster needs, such as `authorization`
//!     retention=…      the brokers' defaults for topics, since 0.3.0
//!     crc=…            CRC-32C of the metadata records, which follow the empty line
//! ```
//!
//! Keys ascend only within one history. A prefix may have had other owners, so the owner object decides which
//! snapshots count. The owner moves the others to `previous-state/`, where no version of Klamm looks for one.

use std::sync::Arc;

use broker_base::metadata::State;
use broker_cluster::node::Node;
use bytes::Bytes;
use engine::metadata::ClusterIncarnation;
use engine::tier::ObjectId;
use error_report::hinted;
use wire::private::tier::DefaultRetention;
use wire::record::batch::crc32c;
use world::bucket::BucketError;

use super::object::Owner;
use crate::requests::BucketClient;

pub(crate) const PREFIX: &str = "state/";
/// The keys are `previous-state/MS/NAME`, where `MS` is the time at which the next owner claimed the bucket.
pub(crate) const SET_ASIDE_PREFIX: &str = "previous-state/";
/// The maximum number of snapshots that one cleanup reads. They pile up without the permission to delete.
pub(crate) const CLEANUP_READS_MAX: usize = 16;

/// The reason why a snapshot cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SnapshotError {
    /// The previous snapshot may be intact.
    #[error("the metadata snapshot is corrupt")]
    Corrupt,
    /// The user must intervene.
    #[error("{0}")]
    Unusable(String),
    #[error(transparent)]
    Bucket(#[from] BucketError),
}

/// The content of a snapshot's object.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Content {
    cluster_id: String,
    incarnation: Option<ClusterIncarnation>,
    protections: String,
    retention: Option<DefaultRetention>,
    records: Bytes,
}

/// An intact snapshot in the bucket.
pub(crate) struct Snapshot {
    pub key: String,
    content: Content,
}

impl Snapshot {
    /// When it was written, in milliseconds since the Unix epoch.
    pub(crate) fn created_ms(&self) -> Option<i64> {
        let (_, id) = self.key.rsplit_once('-')?;
        Some(ObjectId(u128::from_str_radix(id, 16).ok()?).created_ms())
    }

    pub(crate) fn incarnation(&self) -> Option<ClusterIncarnation> {
        self.content.incarnation
    }

    /// The security features that a restored cluster needs.
    pub(crate) fn protections(&self) -> &str {
        &self.content.protections
    }

    /// The brokers' defaults for topics.
    pub(crate) fn retention(&self) -> Option<DefaultRetention> {
        self.content.retention
    }

    pub(crate) fn belongs_to(&self, owner: &Owner) -> bool {
        self.content.incarnation.is_some_and(|it| owner.continues(&self.content.cluster_id, it))
    }

    pub(crate) fn to_state(&self, node: &Node) -> Result<State, SnapshotError> {
        let mut state = State::clone(&node.state());
        let restored = state.restore(self.content.records.clone(), node.id);
        restored.map_err(|error| SnapshotError::Unusable(format!("{}: {error}", self.key)))?;
        Ok(state)
    }
}

/// The metadata snapshots in the bucket.
pub(crate) struct Snapshots {
    requests: Arc<BucketClient>,
}

impl Snapshots {
    pub(crate) fn new(requests: &Arc<BucketClient>) -> Self {
        Self { requests: Arc::clone(requests) }
    }

    /// Returns when the last cluster with another history lost the bucket, if there was one.
    pub(crate) async fn other_history_end_ms(&self) -> Result<Option<i64>, BucketError> {
        let keys = self.requests.list_all(SET_ASIDE_PREFIX).await?;
        Ok(keys.iter().filter_map(|key| key.split('/').nth(1)?.parse().ok()).max())
    }

    /// Whether an incarnation has written a snapshot, which only an owner does.
    pub(crate) async fn has_snapshot_of(
        &self,
        node: &Node,
        incarnation: ClusterIncarnation,
    ) -> Result<bool, BucketError> {
        let name_start = format!("/{:010}-", incarnation.number);
        // Snapshots move in this direction.
        for prefix in [PREFIX, SET_ASIDE_PREFIX] {
            for key in
                self.requests.list_all(prefix).await?.iter().filter(|key| key.contains(&name_start))
            {
                match self.read_snapshot(node, key).await {
                    Ok(snapshot) if snapshot.content.incarnation == Some(incarnation) => {
                        return Ok(true);
                    }
                    Err(SnapshotError::Bucket(error @ BucketError::Unavailable(_))) => {
                        return Err(error);
                    }
                    Ok(_) | Err(_) => {}
                }
            }
        }
        Ok(false)
    }

    /// Returns the key of a snapshot by a cluster that was restored or recovered from this one, and so has taken over its
    /// topics' objects. A cluster that only has the same ID shares no topic.
    pub(crate) async fn successor_snapshot(
        &self,
        node: &Node,
        incarnation: ClusterIncarnation,
    ) -> Result<Option<String>, BucketError> {
        let unreadable = |error: SnapshotError| {
            BucketError::Refused(format!(
                "the bucket cannot be claimed while {PREFIX} has an unreadable snapshot: {error}"
            ).into())
        };
        for key in self.requests.list_all(PREFIX).await?.into_iter().rev().take(CLEANUP_READS_MAX) {
            let snapshot = match self.read_snapshot(node, &key).await {
                Ok(snapshot) => snapshot,
                Err(SnapshotError::Corrupt | SnapshotError::Bucket(BucketError::NotFound(_))) => {
                    continue;
                }
                Err(SnapshotError::Bucket(error @ BucketError::Unavailable(_))) => {
                    return Err(error);
                }
                Err(error) => return Err(unreadable(error)),
            };
            let is_later = snapshot
                .content
                .incarnation
                .is_some_and(|other| other != incarnation && other.number >= incarnation.number);
            if !is_later || snapshot.content.cluster_id != *node.cluster_id {
                continue;
            }
            let other = snapshot.to_state(node).map_err(unreadable)?.image;
            if node.state().image.topics().any(|topic| other.topic_by_id(topic.id).is_some()) {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    pub(crate) async fn read_snapshot(
        &self,
        node: &Node,
        key: &str,
    ) -> Result<Snapshot, SnapshotError> {
        let object = self.requests.get(key.to_owned()).await?;
        let mut snapshot = Snapshot { key: key.to_owned(), content: decode(key, &object.bytes)? };
        if snapshot.content.incarnation.is_none() && snapshot.content.cluster_id == *node.cluster_id
        {
            snapshot.content.incarnation = snapshot.to_state(node)?.image.incarnation();
        }
        Ok(snapshot)
    }

    /// Returns the snapshot from which a restore starts: the newest intact one in the history of `owner`. Without
    /// an owner, all of this cluster's snapshots must be of one incarnation.
    pub(crate) async fn select_snapshot(
        &self,
        node: &Node,
        owner: Option<&Owner>,
    ) -> Result<Option<Snapshot>, SnapshotError> {
        let mut newest: Option<Snapshot> = None;
        for key in self.requests.list_all(PREFIX).await?.into_iter().rev() {
            let snapshot = match self.read_snapshot(node, &key).await {
                Err(SnapshotError::Bucket(BucketError::NotFound(_))) => continue,
                Err(SnapshotError::Corrupt) => {
                    tracing::warn!(key, "a cluster metadata snapshot in the bucket is corrupt");
                    continue;
                }
                Err(SnapshotError::Bucket(BucketError::Refused(error))) => {
                    let hint = format!(
                        "make it readable, or move it out of {PREFIX} to use an older snapshot"
                    );
                    return Err(SnapshotError::Unusable(hinted(error, hint).to_string()));
                }
                snapshot => snapshot?,
            };
            match (owner, &newest) {
                (Some(owner), _) if snapshot.belongs_to(owner) => return Ok(Some(snapshot)),
                _ if snapshot.content.cluster_id != *node.cluster_id => {}
                (None, None) => newest = Some(snapshot),
                (None, Some(other))
                    if other.content.incarnation != snapshot.content.incarnation =>
                {
                    return Err(SnapshotError::Unusable(format!(
                        "the bucket has no owner, and {} and {key} are of different incarnations; hint: restore \
                         the object owner, or move the snapshots that you do not want out of {PREFIX}",
                        other.key
                    )));
                }
                _ => {}
            }
        }
        Ok(newest)
    }
}

pub(crate) fn encode(
    cluster_id: &str,
    incarnation: ClusterIncarnation,
    protections: &str,
    retention: DefaultRetention,
    records: &[u8],
) -> Bytes {
    let ClusterIncarnation { number, id } = incarnation;
    let crc = crc32c(records);
    let header = format!(
        "klamm-state 1\nclusterId={cluster_id}\nlife={number}\nlifeId={id}\nprotections={protections}\nretention={retention}\ncrc={crc:08x}\n\n"
    );
    [header.as_bytes(), records].concat().into()
}

fn decode(key: &str, object: &Bytes) -> Result<Content, SnapshotError> {
    let end = object.windows(2).position(|pair| pair == b"\n\n").ok_or(SnapshotError::Corrupt)?;
    let header = std::str::from_utf8(&object[..end]).map_err(|_| SnapshotError::Corrupt)?;
    let (format, rest) = header.split_once('\n').ok_or(SnapshotError::Corrupt)?;
    let value = |key: &str| rest.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    if format != "klamm-state 1" {
        return Err(SnapshotError::Unusable(format!(
            "{key}: unknown snapshot format; hint: use the version of klamm that wrote it, or a newer one"
        )));
    }
    let records = object.slice(end + 2..);
    if value("crc").and_then(|crc| u32::from_str_radix(crc, 16).ok()) != Some(crc32c(&records)) {
        return Err(SnapshotError::Corrupt);
    }
    let incarnation = || {
        Some(ClusterIncarnation {
            number: value("life")?.parse().ok()?,
            id: value("lifeId")?.parse().ok()?,
        })
    };
    Ok(Content {
        cluster_id: value("clusterId").unwrap_or_default().to_owned(),
        incarnation: incarnation(),
        protections: value("protections").unwrap_or_default().to_owned(),
        retention: value("retention").and_then(DefaultRetention::parse),
        records,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_round_trips_and_invalid_ones_are_rejected() {
        let incarnation = ClusterIncarnation { number: 2, id: wire::Uuid([5; 16]) };
        let retention = DefaultRetention::parse("-1,7,delete");
        let object = encode("me", incarnation, "authorization", retention.unwrap(), b"\n\nrecords");
        let expected = Content {
            cluster_id: "me".to_owned(),
            incarnation: Some(incarnation),
            protections: "authorization".to_owned(),
            retention,
            records: "\n\nrecords".into(),
        };
        assert_eq!(decode("key", &object), Ok(expected));
        let newer = Bytes::from_static(b"klamm-state 2\nclusterId=me\n\n");
        let newer = decode("key", &newer).unwrap_err().to_string();
        assert!(newer.starts_with("key: unknown snapshot format; hint"), "{newer}");
        let mut corrupt = object.to_vec();
        *corrupt.last_mut().unwrap() ^= 1;
        for invalid in [corrupt.into(), object.slice(..9), Bytes::from_static(b"\n\n")] {
            assert_eq!(decode("key", &invalid), Err(SnapshotError::Corrupt), "{invalid:?}");
        }
    }
}
