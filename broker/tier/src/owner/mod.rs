//! Ownership of the bucket. Two clusters that wrote under one prefix would delete each other's
//! objects as orphans, and so would a cluster and one restored from its backup.
//!
//! The owner [`object`] is written conditionally, so only one of several concurrent claims wins. It is read
//! before every write or deletion. A later incarnation of the same cluster takes it over, which
//! fences the earlier one. It does so only once: its metadata snapshots show that it has been the owner.
//!
//! The active controller starts a cluster's first incarnation with a metadata record. A cluster
//! that awaits a restore has none until it is restored ([`super::backup`]), so it cannot
//! delete the data beforehand.

pub(super) mod object;
pub(super) mod snapshots;
pub(super) mod stamps;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_cluster::controller::ActiveController;
use broker_cluster::node::Node;
use bytes::Bytes;
use engine::metadata::ClusterIncarnation;
use engine::tier::deletion::BucketState;
use error_report::{ErrorReport, hinted};
use wire::Uuid;
use world::bucket::{BucketError, Condition};
use world::sync::lock;

use self::object::{CONTINUE_HINT, Owner, Ownership};
use self::snapshots::Snapshots;
use super::requests::{BucketClient, OWNER_KEY as KEY};

/// The maximum number of attempts to claim a concurrently changing owner object.
const CLAIM_ATTEMPTS: usize = 5;
/// How often to check whether the first incarnation can start.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Why an incarnation claims the bucket.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Claim {
    /// It is running, and may succeed only the incarnation that it was recovered from.
    Running,
    /// It is being restored, from a snapshot of this incarnation.
    Restore(Option<ClusterIncarnation>),
}

/// Returns the ID of the cluster that owns the bucket.
pub(super) async fn cluster_id(bucket: &dyn world::Bucket) -> Result<String, BucketError> {
    Ok(parse(&bucket.get(KEY).await?.bytes)?.cluster_id)
}

fn parse(object: &[u8]) -> Result<Owner, BucketError> {
    Owner::decode(object)
        .ok_or_else(|| BucketError::Refused(format!("the object {KEY} cannot be read").into()))
}

/// Starts the cluster's first incarnation if that is possible.
pub(crate) async fn start_first_incarnation(active_controller: &ActiveController) {
    let node = &active_controller.node;
    let can_start = {
        let image = &node.state().image;
        image.incarnation().is_none() && !image.only_reads_bucket()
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
fn confirm_takeover(node: &Node, owner: ClusterIncarnation) -> Result<(), ErrorReport> {
    let id = owner.id.to_string();
    if node.state().settings.broker.tier_takeover.as_ref() == Some(&id) {
        return Ok(());
    }
    Err(hinted(
        "the store rejects If-Match even with the current ETag, so the bucket cannot be taken \
         over safely",
        format!(
            "make sure that no broker of the previous cluster will run again, then set \
             klamm.tier.takeover={id}"
        ),
    ))
}

fn new_id(node: &Node) -> Uuid {
    let mut id = Uuid::ZERO;
    node.world.rng.fill("cluster-life", &mut id.0);
    id
}

/// Whether this broker may write to and delete from the bucket.
pub struct BucketOwner {
    requests: Arc<BucketClient>,
    pub(super) snapshots: Snapshots,
    /// The reason why writes and deletions are suspended: another cluster owns the bucket, or this
    /// cluster has yet to be restored from it.
    fence_reason: Mutex<Option<String>>,
    /// Whether the bucket has shown that this broker's disk is not an older copy.
    is_disk_checked: AtomicBool,
    /// Held by the task that waits for a sign of this disk's original.
    waiting_for_original: tokio::sync::Mutex<()>,
    /// Whether this incarnation is known to have taken back what its predecessor had uploaded.
    has_taken_back: tokio::sync::Mutex<bool>,
}

impl BucketOwner {
    pub(super) fn new(requests: &Arc<BucketClient>) -> Self {
        Self {
            requests: Arc::clone(requests),
            snapshots: Snapshots::new(requests),
            fence_reason: Mutex::default(),
            is_disk_checked: AtomicBool::new(false),
            waiting_for_original: tokio::sync::Mutex::default(),
            has_taken_back: tokio::sync::Mutex::default(),
        }
    }

    /// Suspends writes and deletions for `reason`, or resumes them for `None`. Returns the reason
    /// if it has changed.
    pub(super) fn set_fence(&self, reason: Option<String>) -> Option<String> {
        let previous = std::mem::replace(&mut *lock(&self.fence_reason), reason.clone());
        reason.filter(|reason| previous.as_ref() != Some(reason))
    }

    /// Returns the reason why writes and deletions are suspended.
    pub(super) fn fence_reason(&self) -> Option<String> {
        lock(&self.fence_reason).clone()
    }

    /// Returns whether the bucket can be relied on to keep this cluster's objects.
    pub(super) fn bucket_state(&self) -> BucketState {
        if lock(&self.fence_reason).is_some() {
            BucketState::Foreign
        } else if self.requests.refuses_reads() {
            BucketState::Refused
        } else {
            BucketState::Trusted
        }
    }

    /// Whether the topics' retention is settled. After a recovery, the controller first takes back
    /// longer ones from the bucket, and then writes the incarnation's first snapshot.
    pub(super) async fn has_taken_back(
        &self,
        node: &Node,
        incarnation: ClusterIncarnation,
    ) -> bool {
        let mut has_taken_back = self.has_taken_back.lock().await;
        *has_taken_back = *has_taken_back
            || incarnation.number == 1
            || self.snapshots.has_snapshot_of(node, incarnation).await == Ok(true);
        *has_taken_back
    }

    pub(super) async fn read_owner(&self) -> Result<Option<Owner>, BucketError> {
        match self.requests.get(KEY.to_owned()).await {
            Err(BucketError::NotFound(_)) => Ok(None),
            object => parse(&object?.bytes).map(Some),
        }
    }

    /// Verifies that this cluster owns the bucket, and claims it if it has no owner or belongs to
    /// an earlier incarnation. After a power loss, the first call takes most of a minute.
    ///
    /// # Errors
    /// Fails if the bucket has another owner or is unreachable, the cluster has no incarnation yet,
    /// or this broker's disk is an older copy.
    pub(super) async fn claim(&self, node: &Node) -> Result<Owner, BucketError> {
        let incarnation = node.state().image.incarnation();
        let incarnation = incarnation.ok_or_else(|| {
            BucketError::Unavailable("the cluster has not claimed its bucket yet".into())
        })?;
        if let Some(reason) = node.disk.refusal() {
            return Err(BucketError::Refused(reason));
        }
        if !self.is_disk_checked.load(Ordering::Relaxed) {
            // Only a failure to read the owner object counts as an outage of the whole bucket.
            match self.requests.get(KEY.to_owned()).await {
                Ok(_) | Err(BucketError::NotFound(_)) => self.check_disk(node).await?,
                Err(error) => return Err(error),
            };
        }
        if node.disk.may_be_copy() {
            self.claim_for(node, incarnation, Claim::Running).await?;
            self.rule_out_original(node).await?;
        }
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
            Ok(()) => Err(BucketError::Refused(hinted(
                "the object store ignores conditional writes, so the previous cluster would not \
                 detect that the bucket has a new owner",
                format!(
                    "make sure that its brokers never run again and confirm with \
                     klamm.tier.takeover={}, or inspect the data with \
                     klamm.tier.restore=read-only",
                    incarnation.id
                ),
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
        if let Some(reason) = self.set_fence(claimed.as_ref().err().map(ToString::to_string)) {
            tracing::error!(why = reason, "uploads to and deletions from the bucket are suspended");
        }
        claimed.map_err(BucketError::Refused)
    }

    async fn try_claim(
        &self,
        node: &Node,
        incarnation: ClusterIncarnation,
        claim: Claim,
    ) -> Result<Result<Owner, ErrorReport>, BucketError> {
        let (cluster_id, since_ms) = (node.cluster_id.to_string(), self.requests.clock.wall_ms());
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
                        && let Some(snapshot) =
                            self.snapshots.successor_snapshot(node, incarnation).await?
                    {
                        return Ok(Err(hinted(
                            format!(
                                "the bucket has no owner, but {snapshot} shows that a later \
                                 instance of this cluster has taken over its topics"
                            ),
                            CONTINUE_HINT,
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
                        && (is_other_history
                            || self.snapshots.has_snapshot_of(node, incarnation).await?)
                    {
                        // Another broker of this incarnation may have claimed the bucket just now.
                        if self.read_owner().await? != stored {
                            continue;
                        }
                        ownership = Ownership::Foreign(hinted(
                            "this cluster has owned the bucket before, and it was then given to \
                             another instance",
                            format!(
                                "stop these brokers; if the other instance no longer exists, \
                                 remove the object {KEY}"
                            ),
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
        Err(BucketError::Unavailable(
            format!("repeated write conflicts on the object {KEY}").into(),
        ))
    }
}
