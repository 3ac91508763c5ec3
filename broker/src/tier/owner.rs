//! Whose the bucket is. Two clusters that write below one prefix would take each other's objects for orphans, and so
//! would a cluster and what was made of its backup.
//!
//! ```text
//! owner    clusterId=…        who it is
//!          life=2             counts its lives: one more whenever it goes on from what was left of it
//!          lifeId=…           tells this one from others with the same number
//!          sinceMs=…          when it has claimed the bucket
//! ```
//!
//! The object is written under a condition, so one of several that claim it at once wins. It is read before anything is
//! written or removed. A later life of the same cluster takes it over, and ends what an earlier one may still be doing.
//!
//! A cluster begins its first life by a decision of its quorum. One that is to go on with what is in the bucket has
//! none until it does ([`mod@super::restore`]): so nobody removes that before.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use engine::metadata::Life;
use wire::Uuid;
use world::bucket::{BucketError, Condition};

use super::Tiers;
use crate::controller::ActiveController;
use crate::node::Node;

const KEY: &str = "owner";
/// How often it may change while somebody claims it.
const ATTEMPTS: usize = 5;
/// How often it is looked whether the cluster is to begin a life.
const LOOK: Duration = Duration::from_secs(1);

/// Who may write and remove.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    cluster_id: String,
    life: Life,
    /// Since when, in milliseconds since the Unix epoch.
    pub(super) since_ms: i64,
}

/// What to do about what was found.
#[derive(Debug, PartialEq, Eq)]
enum Standing {
    /// It is ours.
    Ours,
    /// It was ours in an earlier life.
    Earlier,
    /// It is not, for this reason.
    Others(String),
}

impl Owner {
    fn encode(&self) -> Bytes {
        let Self { cluster_id, life: Life { number, id }, since_ms } = self;
        format!("clusterId={cluster_id}\nlife={number}\nlifeId={id}\nsinceMs={since_ms}\n").into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        let value =
            |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
        Some(Self {
            cluster_id: value("clusterId")?.to_owned(),
            life: Life { number: value("life")?.parse().ok()?, id: value("lifeId")?.parse().ok()? },
            since_ms: value("sinceMs")?.parse().ok()?,
        })
    }

    /// What `found` is to this one.
    fn standing_of(&self, found: Option<&Self>) -> Standing {
        match found {
            None => Standing::Others(format!(
                "the object {KEY} in the bucket cannot be read; hint: it may have been written by \
                 a newer version of klamm or by another program"
            )),
            Some(found) if found.cluster_id != self.cluster_id => Standing::Others(format!(
                "the bucket belongs to cluster {}; hint: use a different bucket or prefix; if \
                 that cluster no longer exists, remove the object {KEY} and that cluster's other \
                 objects",
                found.cluster_id
            )),
            Some(found) if found.life == self.life => Standing::Ours,
            Some(found) if found.life.number < self.life.number => Standing::Earlier,
            Some(found) => Standing::Others(format!(
                "this cluster was recovered, restored or recreated elsewhere, and that instance \
                 owns the bucket (incarnation {} there, {} here); hint: stop one of the two; to \
                 give these brokers the bucket, remove the object {KEY}; to continue from the \
                 bucket's data, start them with empty disks and klamm.tier.restore=true",
                found.life.number, self.life.number
            )),
        }
    }
}

/// Whose the bucket is.
pub(super) async fn cluster_id(bucket: &dyn world::Bucket) -> Result<String, BucketError> {
    let object = bucket.get(KEY).await?;
    let owner = Owner::decode(&object.bytes).map(|owner| owner.cluster_id);
    owner.ok_or_else(|| BucketError::Refused(format!("the object {KEY} cannot be read")))
}

/// Has the cluster begin its first life once it can, for ever: a level of its features may end it.
pub(crate) async fn begin_life(active: Arc<ActiveController>) {
    let node = &active.node;
    loop {
        node.world.clock.sleep(LOOK).await;
        let can_begin = {
            let image = &node.state().image;
            image.life().is_none() && !image.is_copy() && image.check_tiers().is_ok()
        };
        if can_begin && node.leadership().is_me {
            let id = new_id(node);
            // If it cannot be decided now, it is the next time.
            let _ = active.control.decide(move |controller| controller.begin_life(id)).await;
        }
    }
}

/// Whether the user allows an unconditional takeover from `owner`, on a store that rejects the current ETag.
fn confirm_takeover(node: &Node, owner: Life) -> Result<(), String> {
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
    node.world.dice.fill("cluster-life", &mut id.0);
    id
}

impl Tiers {
    /// Makes sure that the bucket is this cluster's; claims it if it is nobody's.
    ///
    /// # Errors
    /// When it is another's, or does not answer; or the cluster has not begun a life yet.
    pub(super) async fn claim(&self, node: &Node) -> Result<Owner, BucketError> {
        let life = node.state().image.life();
        let life = life.ok_or_else(|| {
            BucketError::Unavailable("the cluster has not claimed its bucket yet".to_owned())
        })?;
        self.claim_for(node, life).await
    }

    /// Takes the bucket over for a life that is later than the last one, whether that is named by the owner or `known`
    /// otherwise.
    pub(super) async fn take_over(
        &self,
        node: &Node,
        known: Option<Life>,
    ) -> Result<Life, BucketError> {
        let owner = match self.requests.get(KEY.to_owned()).await {
            Ok(object) => Owner::decode(&object.bytes).map(|owner| (owner.life, object.bytes)),
            Err(BucketError::NotFound(_)) => None,
            Err(error) => return Err(error),
        };
        if let Some((life, object)) = &owner {
            let said = node.state().settings.broker.tier_takeover.clone();
            // An earlier try may have claimed it already: then `known` is whose it was.
            let mut lives = [Some(*life), known].into_iter().flatten();
            if !lives.any(|life| said.as_ref() == Some(&life.id.to_string())) {
                self.check_conditions(*life, object.clone()).await?;
            }
        }
        let lives = owner.map(|(life, _)| life).into_iter().chain(known);
        let last = lives.map(|life| life.number).max();
        let life = Life { number: last.unwrap_or(0) + 1, id: new_id(node) };
        self.claim_for(node, life).await?;
        Ok(life)
    }

    /// Whoever has the bucket finds out that it has another owner, if the store keeps conditions. Else somebody has to
    /// say that nobody is left who would have to.
    async fn check_conditions(&self, life: Life, owner: Bytes) -> Result<(), BucketError> {
        // There is one. Who passes over that writes what is there already.
        match self.requests.put(KEY.to_owned(), owner, Condition::Absent).await {
            Err(BucketError::Conflict(_)) => Ok(()),
            Ok(()) => Err(BucketError::Refused(format!(
                "the object store ignores conditional writes, so the previous cluster would not \
                 detect that the bucket has a new owner; hint: make sure that its brokers never \
                 run again and confirm with klamm.tier.takeover={}, or inspect the data with \
                 klamm.tier.restore=read-only",
                life.id
            ))),
            Err(error) => Err(error),
        }
    }

    async fn claim_for(&self, node: &Node, life: Life) -> Result<Owner, BucketError> {
        let claimed = self.try_claim(node, life).await?;
        if let Some(why) = self.hold_back(claimed.as_ref().err().cloned()) {
            tracing::error!(why, "uploads to and deletions from the bucket are suspended");
        }
        claimed.map_err(BucketError::Refused)
    }

    async fn try_claim(
        &self,
        node: &Node,
        life: Life,
    ) -> Result<Result<Owner, String>, BucketError> {
        let (cluster_id, since_ms) = (node.cluster_id.to_string(), self.clock.wall_ms());
        let me = Owner { cluster_id, life, since_ms };
        // The conditions that the store rejected.
        let mut rejected = Vec::new();
        for _ in 0..ATTEMPTS {
            let condition = match self.requests.get(KEY.to_owned()).await {
                Err(BucketError::NotFound(_)) => Condition::Absent,
                Err(error) => return Err(error),
                Ok(object) => {
                    let found = Owner::decode(&object.bytes);
                    match (me.standing_of(found.as_ref()), found) {
                        (Standing::Others(why), _) => return Ok(Err(why)),
                        (Standing::Ours, Some(found)) => return Ok(Ok(found)),
                        (Standing::Earlier, Some(found))
                            if rejected.ends_with(&vec![Condition::Tag(object.tag.clone()); 2]) =>
                        {
                            match confirm_takeover(node, found.life) {
                                Ok(()) => Condition::None,
                                Err(why) => return Ok(Err(why)),
                            }
                        }
                        (Standing::Ours | Standing::Earlier, _) => Condition::Tag(object.tag),
                    }
                }
            };
            match self.requests.put(KEY.to_owned(), me.encode(), condition.clone()).await {
                // Read it back: on a store that ignores conditions, the last writer wins.
                Ok(()) => {}
                // Somebody else was faster, maybe another broker of this cluster; or this one, and the answer was lost.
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
        let life = Life { number, id: Uuid([id; 16]) };
        Owner { cluster_id: cluster_id.to_owned(), life, since_ms: 7 }
    }

    #[test]
    fn it_is_read_as_it_was_written() {
        let me = owner("AAAAAAAAAAAAAAAAAAAAAQ", 3, 5);
        assert_eq!(Owner::decode(&me.encode()), Some(me));
        for other in ["", "clusterId=a\nlife=x\nlifeId=y\nsinceMs=1\n", "{}"] {
            assert_eq!(Owner::decode(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn a_later_life_takes_over_and_nobody_else() {
        let me = owner("a", 3, 5);
        assert_eq!(me.standing_of(Some(&owner("a", 3, 5))), Standing::Ours);
        assert_eq!(me.standing_of(Some(&owner("a", 2, 5))), Standing::Earlier);
        let others = [Some(owner("a", 4, 5)), Some(owner("a", 3, 6)), Some(owner("b", 0, 5)), None];
        for found in others {
            assert!(matches!(me.standing_of(found.as_ref()), Standing::Others(_)), "{found:?}");
        }
    }
}
