//! Ownership of the bucket. Two clusters that wrote under one prefix would delete each other's
//! objects as orphans, and so would a cluster and one restored from its backup.
//!
//! ```text
//! owner    clusterId=…    the owning cluster
//!          life=2         its incarnation number, incremented by each recovery or restore
//!          lifeId=…       distinguishes incarnations with the same number
//!          sinceMs=…      when it claimed the bucket
//!          previous=…     the incarnations whose metadata it continues
//! ```
//!
//! The object is written conditionally, so only one of several concurrent claims wins. It is read
//! before every write or deletion. A later incarnation of the same cluster takes it over, which
//! fences the earlier one. It does so only once: its metadata snapshots show that it has been the owner.
//!
//! The active controller starts a cluster's first incarnation with a metadata record. A cluster
//! that awaits a restore has none until it is restored ([`mod@super::restore`]), so it cannot
//! delete the data beforehand.

use std::time::Duration;

use bytes::Bytes;
use engine::metadata::ClusterIncarnation;
use wire::Uuid;
use world::bucket::{BucketError, Condition};

use super::TieredStorage;
use super::requests::OWNER_KEY as KEY;
use crate::controller::ActiveController;
use crate::node::Node;

/// The maximum number of previous incarnations that are listed. They matter only until the next snapshot.
const PREVIOUS_MAX: usize = 8;
/// The maximum number of attempts to claim a concurrently changing owner object.
const CLAIM_ATTEMPTS: usize = 5;
/// How often to check whether the first incarnation can start.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// What to do about brokers that another instance has replaced. Their manifests may name objects that it has deleted,
/// and they would delete its objects as orphans.
const CONTINUE_HINT: &str = "stop one of the two instances; to continue from the bucket's data, start brokers with \
                             empty disks and klamm.tier.restore=true; a new cluster needs another prefix";

/// The cluster incarnation that may write to and delete from the bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) cluster_id: String,
    pub(super) incarnation: ClusterIncarnation,
    /// When it claimed the bucket, in milliseconds since the Unix epoch.
    pub(super) since_ms: i64,
    /// The IDs of the incarnations that it was recovered or restored from. Before 0.3.0, they were not recorded.
    previous: Option<Vec<Uuid>>,
}

/// The relation of the stored owner to this cluster.
#[derive(Debug, PartialEq, Eq)]
enum Ownership {
    /// This incarnation owns the bucket.
    Current,
    /// An earlier incarnation of this cluster owns the bucket.
    PreviousIncarnation,
    /// The bucket must not be claimed, for this reason.
    Foreign(String),
}

/// Why an incarnation claims the bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// It is running, and may succeed only the incarnation that it was recovered from.
    Running,
    /// It is being restored, from a snapshot of this incarnation.
    Restore(Option<ClusterIncarnation>),
}

impl Owner {
    /// Whether a snapshot by this cluster and incarnation is part of the owner's history. Numbers and versions of
    /// other histories say nothing about which is newer.
    pub(super) fn continues(&self, cluster_id: &str, incarnation: ClusterIncarnation) -> bool {
        let is_previous = incarnation.number < self.incarnation.number
            && self.previous.as_ref().is_none_or(|ids| ids.contains(&incarnation.id));
        cluster_id == self.cluster_id && (incarnation == self.incarnation || is_previous)
    }

    /// Returns this owner as the successor of `stored`.
    fn succeeding(&self, stored: Option<&Self>) -> Self {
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

    fn encode(&self) -> Bytes {
        let Self { cluster_id, incarnation: ClusterIncarnation { number, id }, since_ms, previous } =
            self;
        let previous = previous.iter().flatten().map(Uuid::to_string).collect::<Vec<_>>().join(",");
        format!("clusterId={cluster_id}\nlife={number}\nlifeId={id}\nsinceMs={since_ms}\nprevious={previous}\n").into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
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
    fn classify(&self, stored: Option<&Self>) -> Ownership {
        match stored {
            None => Ownership::Foreign(format!(
                "the object {KEY} in the bucket cannot be read; hint: it may have been written by \
                 a newer version of klamm or by another program"
            )),
            Some(stored) if stored.cluster_id != self.cluster_id => Ownership::Foreign(format!(
                "the bucket belongs to cluster {}; hint: use a different bucket or prefix; if \
                 that cluster no longer exists, remove the object {KEY}",
                stored.cluster_id
            )),
            Some(stored) if stored.incarnation == self.incarnation => Ownership::Current,
            Some(stored) if stored.incarnation.number < self.incarnation.number => {
                Ownership::PreviousIncarnation
            }
            Some(stored) => Ownership::Foreign(format!(
                "this cluster was recovered, restored or recreated elsewhere, and that instance \
                 owns the bucket (incarnation {} there, {} here); hint: {CONTINUE_HINT}",
                stored.incarnation.number, self.incarnation.number
            )),
        }
    }
}

/// Returns the ID of the cluster that owns the bucket.
pub(super) async fn cluster_id(bucket: &dyn world::Bucket) -> Result<String, BucketError> {
    Ok(parse(&bucket.get(KEY).await?.bytes)?.cluster_id)
}

fn parse(object: &[u8]) -> Result<Owner, BucketError> {
    Owner::decode(object)
        .ok_or_else(|| BucketError::Refused(format!("the object {KEY} cannot be read")))
}

/// Starts the cluster's first incarnation if that is possible. It runs periodically, because a
/// feature level downgrade can remove the incarnation.
pub(crate) async fn start_first_incarnation(active_controller: &ActiveController) {
    let node = &active_controller.node;
    let can_start = {
        let image = &node.state().image;
        image.incarnation().is_none()
            && !image.is_read_only_copy()
            && image.check_tiered_storage().is_ok()
    };
    if can_start && node.leadership().is_active {
        let id = new_id(node);
        // A failed commit is retried in the next round.
        let _ = active_controller
            .control
            .decide(move |controller| controller.incarnations().start_first_incarnation(id))
            .await;
    }
}

/// Whether the user allows an unconditional takeover from `owner`, on a store that rejects the current ETag.
fn confirm_takeover(node: &Node, owner: ClusterIncarnation) -> Result<(), String> {
    let id = owner.id.to_string();
    if node.state().settings.broker.tier_takeover.as_ref() == Some(&id) {
        return Ok(());
    }
    Err(format!(
        "the store rejects If-Match even with the current ETag, so the bucket cannot be taken over \
         safely; hint: make sure that no broker of the previous cluster will run again, then set \
         klamm.tier.takeover={id}"
    ))
}

fn new_id(node: &Node) -> Uuid {
    let mut id = Uuid::ZERO;
    node.world.rng.fill("cluster-life", &mut id.0);
    id
}

impl TieredStorage {
    /// Returns the bucket's owner, if it has one.
    pub(super) async fn read_owner(&self) -> Result<Option<Owner>, BucketError> {
        match self.requests.get(KEY.to_owned()).await {
            Err(BucketError::NotFound(_)) => Ok(None),
            object => parse(&object?.bytes).map(Some),
        }
    }

    /// Verifies that this cluster owns the bucket, and claims it if it has no owner or belongs to
    /// an earlier incarnation.
    ///
    /// # Errors
    /// Fails if the bucket has another owner or is unreachable, or the cluster has no incarnation
    /// yet.
    pub(super) async fn claim(&self, node: &Node) -> Result<Owner, BucketError> {
        let incarnation = node.state().image.incarnation();
        let incarnation = incarnation.ok_or_else(|| {
            BucketError::Unavailable("the cluster has not claimed its bucket yet".to_owned())
        })?;
        self.claim_for(node, incarnation, Claim::Running).await
    }

    /// Claims the bucket for a new incarnation, numbered above both the stored owner's and
    /// `known_incarnation`.
    pub(super) async fn take_over(
        &self,
        node: &Node,
        known_incarnation: Option<ClusterIncarnation>,
    ) -> Result<ClusterIncarnation, BucketError> {
        let owner = match self.requests.get(KEY.to_owned()).await {
            Ok(object) => {
                Owner::decode(&object.bytes).map(|owner| (owner.incarnation, object.bytes))
            }
            Err(BucketError::NotFound(_)) => None,
            Err(error) => return Err(error),
        };
        if let Some((incarnation, object)) = &owner {
            let confirmed_id = node.state().settings.broker.tier_takeover.clone();
            // An earlier attempt may have claimed the bucket already. `known_incarnation` is then
            // the original owner.
            let mut incarnations = [Some(*incarnation), known_incarnation].into_iter().flatten();
            if !incarnations
                .any(|incarnation| confirmed_id.as_ref() == Some(&incarnation.id.to_string()))
            {
                self.check_conditional_writes(*incarnation, object.clone()).await?;
            }
        }
        let incarnations =
            owner.map(|(incarnation, _)| incarnation).into_iter().chain(known_incarnation);
        let last = incarnations.map(|incarnation| incarnation.number).max();
        let incarnation = ClusterIncarnation { number: last.unwrap_or(0) + 1, id: new_id(node) };
        self.claim_for(node, incarnation, Claim::Restore(known_incarnation)).await?;
        Ok(incarnation)
    }

    /// Checks that the store enforces conditional writes, which the previous owner needs to detect
    /// a takeover. Otherwise the user must confirm that none of its brokers remain.
    async fn check_conditional_writes(
        &self,
        incarnation: ClusterIncarnation,
        owner: Bytes,
    ) -> Result<(), BucketError> {
        // The object exists, so this must conflict. A store that ignores the condition rewrites the
        // same bytes.
        match self.requests.put(KEY.to_owned(), owner, Condition::Absent).await {
            Err(BucketError::Conflict(_)) => Ok(()),
            Ok(()) => Err(BucketError::Refused(format!(
                "the object store ignores conditional writes, so the previous cluster would not \
                 detect that the bucket has a new owner; hint: make sure that its brokers never \
                 run again and confirm with klamm.tier.takeover={}, or inspect the data with \
                 klamm.tier.restore=read-only",
                incarnation.id
            ))),
            Err(error) => Err(error),
        }
    }

    async fn claim_for(
        &self,
        node: &Node,
        incarnation: ClusterIncarnation,
        claim: Claim,
    ) -> Result<Owner, BucketError> {
        let claimed = self.try_claim(node, incarnation, claim).await?;
        if let Some(reason) = self.set_fence(claimed.as_ref().err().cloned()) {
            tracing::error!(why = reason, "uploads to and deletions from the bucket are suspended");
        }
        claimed.map_err(BucketError::Refused)
    }

    async fn try_claim(
        &self,
        node: &Node,
        incarnation: ClusterIncarnation,
        claim: Claim,
    ) -> Result<Result<Owner, String>, BucketError> {
        let (cluster_id, since_ms) = (node.cluster_id.to_string(), self.clock.wall_ms());
        let previous = Some(match claim {
            Claim::Restore(Some(source)) => vec![source.id],
            Claim::Restore(None) | Claim::Running => Vec::new(),
        });
        let claimant = Owner { cluster_id, incarnation, since_ms, previous };
        // The conditions that the store rejected.
        let mut rejected = Vec::new();
        for _ in 0..CLAIM_ATTEMPTS {
            let mut successor = claimant.clone();
            let condition = match self.requests.get(KEY.to_owned()).await {
                Err(BucketError::NotFound(_)) => {
                    if claim == Claim::Running
                        && let Some(snapshot) = self.successor_snapshot(node, incarnation).await?
                    {
                        return Ok(Err(format!(
                            "the bucket has no owner, but {snapshot} shows that a later instance of this cluster has \
                             taken over its topics; hint: {CONTINUE_HINT}"
                        )));
                    }
                    Condition::Absent
                }
                Err(error) => return Err(error),
                Ok(object) => {
                    let stored = Owner::decode(&object.bytes);
                    successor = claimant.succeeding(stored.as_ref());
                    let mut ownership = claimant.classify(stored.as_ref());
                    let is_other_history = claim == Claim::Running
                        && stored
                            .as_ref()
                            .is_some_and(|it| !incarnation.has_history_of(it.incarnation));
                    if ownership == Ownership::PreviousIncarnation
                        && (is_other_history || self.has_snapshot_of(node, incarnation).await?)
                    {
                        // Another broker of this incarnation may have claimed the bucket just now.
                        if self.read_owner().await? != stored {
                            continue;
                        }
                        ownership = Ownership::Foreign(format!(
                            "this cluster has owned the bucket before, and it was then given to another instance; hint: \
                             stop these brokers; if the other instance no longer exists, remove the object {KEY}"
                        ));
                    }
                    match (ownership, stored) {
                        (Ownership::Foreign(reason), _) => return Ok(Err(reason)),
                        (Ownership::Current, Some(stored)) => return Ok(Ok(stored)),
                        (Ownership::PreviousIncarnation, Some(stored))
                            if rejected
                                .ends_with(&vec![Condition::Tag(object.etag.clone()); 2]) =>
                        {
                            match confirm_takeover(node, stored.incarnation) {
                                Ok(()) => Condition::None,
                                Err(reason) => return Ok(Err(reason)),
                            }
                        }
                        (Ownership::Current | Ownership::PreviousIncarnation, _) => {
                            Condition::Tag(object.etag)
                        }
                    }
                }
            };
            match self.requests.put(KEY.to_owned(), successor.encode(), condition.clone()).await {
                // Read it back: on a store that ignores conditions, the last writer wins.
                Ok(()) => {}
                // Another writer was faster, possibly a broker of this cluster, or this broker's
                // own write succeeded and the response was lost.
                Err(BucketError::Conflict(_)) => rejected.push(condition),
                Err(error) => return Err(error),
            }
        }
        Err(BucketError::Unavailable(format!("repeated write conflicts on the object {KEY}")))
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
