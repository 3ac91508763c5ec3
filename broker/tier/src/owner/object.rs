//! The object that names the bucket's owner.
//!
//! ```text
//! owner    clusterId=…    the owning cluster
//!          life=2         its incarnation number, incremented by each recovery or restore
//!          lifeId=…       distinguishes incarnations with the same number
//!          sinceMs=…      when it claimed the bucket
//!          previous=…     the incarnations whose metadata it continues
//! ```

use bytes::Bytes;
use engine::metadata::ClusterIncarnation;
use error_report::{ErrorReport, hinted};
use wire::Uuid;

use crate::requests::OWNER_KEY as KEY;

/// The maximum number of previous incarnations that are listed. They matter only until the next snapshot.
const PREVIOUS_MAX: usize = 8;
/// What to do about brokers that another instance has replaced. Their manifests may name objects that it has deleted,
/// and they would delete its objects as orphans.
pub(super) const CONTINUE_HINT: &str = "stop one of the two instances; to continue from the bucket's data, start brokers with \
                             empty disks and klamm.tier.restore=true; a new cluster needs another prefix";
const RECOVER_HINT: &str = "; to continue from these snapshots instead, stop all nodes and run \
                            `klamm cluster recover --from-snapshot`";
const EARLY_SNAPSHOT_HINT: &str = ", and so do snapshots from before the first use of the bucket";

/// The cluster incarnation that may write to and delete from the bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    pub cluster_id: String,
    pub incarnation: ClusterIncarnation,
    /// When it claimed the bucket, in milliseconds since the Unix epoch.
    pub since_ms: i64,
    /// The IDs of the incarnations that it was recovered or restored from. Before 0.3.0, they were not recorded.
    pub(super) previous: Option<Vec<Uuid>>,
}

/// The relation of the stored owner to this cluster.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Ownership {
    /// This incarnation owns the bucket.
    Current,
    /// An earlier incarnation of this cluster owns the bucket.
    PreviousIncarnation,
    /// The bucket must not be claimed, for this reason.
    Foreign(ErrorReport),
}

impl Owner {
    /// Whether a snapshot by this cluster and incarnation is part of the owner's history. Numbers and versions of
    /// other histories say nothing about which is newer.
    pub(crate) fn continues(&self, cluster_id: &str, incarnation: ClusterIncarnation) -> bool {
        let is_previous = incarnation.number < self.incarnation.number
            && self.previous.as_ref().is_none_or(|ids| ids.contains(&incarnation.id));
        cluster_id == self.cluster_id && (incarnation == self.incarnation || is_previous)
    }

    /// Returns this owner as the successor of `stored`.
    pub(super) fn succeeding(&self, stored: Option<&Self>) -> Self {
        let mut previous = self.previous.clone().unwrap_or_default();
        if let Some(stored) = stored {
            let inherited =
                std::iter::once(&stored.incarnation.id).chain(stored.previous.iter().flatten());
            previous.extend(
                inherited.filter(|id| self.previous.iter().flatten().all(|own| own != *id)),
            );
        }
        previous.truncate(PREVIOUS_MAX);
        Self { previous: Some(previous), ..self.clone() }
    }

    pub(super) fn encode(&self) -> Bytes {
        let Self { cluster_id, incarnation: ClusterIncarnation { number, id }, since_ms, previous } =
            self;
        let previous = previous.iter().flatten().map(Uuid::to_string).collect::<Vec<_>>().join(",");
        format!("clusterId={cluster_id}\nlife={number}\nlifeId={id}\nsinceMs={since_ms}\nprevious={previous}\n").into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let value =
            |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        Some(Self {
            cluster_id: value("clusterId")?.to_owned(),
            incarnation: ClusterIncarnation {
                number: value("life")?.parse().ok()?,
                id: value("lifeId")?.parse().ok()?,
            },
            since_ms: value("sinceMs")?.parse().ok()?,
            previous: value("previous")
                .map(|ids| ids.split(',').filter_map(|id| id.parse().ok()).collect()),
        })
    }

    /// Compares the `stored` owner with this one. `None` is an owner object that cannot be parsed.
    pub(super) fn classify(&self, stored: Option<&Self>) -> Ownership {
        match stored {
            None => Ownership::Foreign(hinted(
                format!("the object {KEY} in the bucket cannot be read"),
                "it may have been written by a newer version of klamm or by another program",
            )),
            Some(stored) if stored.cluster_id != self.cluster_id => Ownership::Foreign(hinted(
                format!("the bucket belongs to cluster {}", stored.cluster_id),
                format!(
                    "use a different bucket or prefix; if that cluster no longer exists, remove \
                     the object {KEY}"
                ),
            )),
            Some(stored) if stored.incarnation == self.incarnation => Ownership::Current,
            Some(stored) if stored.incarnation.number < self.incarnation.number => {
                Ownership::PreviousIncarnation
            }
            Some(stored) => {
                // A recovery cannot take the bucket from another history.
                let can_recover = self.incarnation.has_history_of(stored.incarnation);
                Ownership::Foreign(hinted(
                    format!(
                        "this cluster was recovered, restored or recreated elsewhere, and that \
                         instance owns the bucket (incarnation {} there, {} here)",
                        stored.incarnation.number, self.incarnation.number
                    ),
                    format!(
                        "{CONTINUE_HINT}{}",
                        if can_recover { RECOVER_HINT } else { EARLY_SNAPSHOT_HINT }
                    ),
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(cluster_id: &str, number: u64, id: u8) -> Owner {
        let incarnation = ClusterIncarnation { number, id: Uuid([id; 16]) };
        Owner {
            cluster_id: cluster_id.to_owned(),
            incarnation,
            since_ms: 7,
            previous: Some(Vec::new()),
        }
    }

    #[test]
    fn owner_round_trips() {
        let claimant = owner("AAAAAAAAAAAAAAAAAAAAAQ", 3, 5);
        assert_eq!(Owner::decode(&claimant.encode()), Some(claimant));
        for other in ["", "clusterId=a\nlife=x\nlifeId=y\nsinceMs=1\n", "{}"] {
            assert_eq!(Owner::decode(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn owner_continues_only_its_own_history() {
        let continues =
            |owner: &Owner, other: &Owner| owner.continues(&other.cluster_id, other.incarnation);
        let first = owner("a", 1, 1);
        let mut current = first.clone();
        // Each failed attempt of a restore starts an incarnation.
        for id in 2..30 {
            let attempt =
                Owner { previous: Some(vec![first.incarnation.id]), ..owner("a", id.into(), id) };
            current = Owner::decode(&attempt.succeeding(Some(&current)).encode()).unwrap();
        }
        assert!(continues(&current, &current) && continues(&current, &first));
        for other in [owner("a", 1, 99), owner("a", 29, 99), owner("a", 30, 99), owner("b", 1, 1)] {
            assert!(!continues(&current, &other), "{other:?}");
        }
        let released = Owner { previous: None, ..owner("a", 2, 2) };
        assert!(continues(&released, &first) && !continues(&released, &owner("a", 2, 99)));
    }

    #[test]
    fn recovery_is_suggested_only_within_one_history() {
        for (stored, is_suggested) in [(owner("a", 2, 5), true), (owner("a", 1, 6), false)] {
            let Ownership::Foreign(reason) = owner("a", 1, 5).classify(Some(&stored)) else {
                panic!("{stored:?} keeps the bucket");
            };
            assert_eq!(reason.to_string().contains("--from-snapshot"), is_suggested, "{reason}");
        }
    }

    #[test]
    fn only_a_later_incarnation_of_the_same_cluster_takes_over() {
        let claimant = owner("a", 3, 5);
        assert_eq!(claimant.classify(Some(&owner("a", 3, 5))), Ownership::Current);
        assert_eq!(claimant.classify(Some(&owner("a", 2, 5))), Ownership::PreviousIncarnation);
        let others = [Some(owner("a", 4, 5)), Some(owner("a", 3, 6)), Some(owner("b", 0, 5)), None];
        for stored in others {
            assert!(
                matches!(claimant.classify(stored.as_ref()), Ownership::Foreign(_)),
                "{stored:?}"
            );
        }
    }
}
