//! Keeps the list of damaged segments current, and tells the leaders of their partitions.

use std::time::Duration;

use broker_base::ids::PartitionId;
use broker_base::peer::Purpose;
use broker_cluster::node::Node;
use broker_cluster::peer_connections::{ConnectionKey, PeerConnections};
use broker_replicas::replica_manager::ReplicaManager;
use wire::private::tier::TierOperation;
use world::sync::lock;

use super::Auditor;
use super::markers::LISTING_TTL;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_secs(10);

/// Verifies suspected and damaged segments, and forgets those that were replaced or deleted. Never returns.
pub(crate) async fn watch_damage(auditor: &Auditor, node: &Node) {
    let verify = async {
        loop {
            auditor.clock.sleep(POLL_INTERVAL).await;
            if let Some((id, segment)) = auditor.damage.take_due(auditor.clock.tick())
                && let Err(error) = auditor.verify_segment(id, segment).await
            {
                tracing::debug!(%error, "cannot verify a remote segment; will retry");
            }
        }
    };
    let forget = async {
        loop {
            auditor.clock.sleep(POLL_INTERVAL).await;
            auditor.forget_unlisted().await;
        }
    };
    let share = async {
        loop {
            auditor.clock.sleep(POLL_INTERVAL).await;
            let mut result = auditor.write_damage_markers(node).await;
            if !auditor.damage.entries().is_empty() {
                result = result.and(auditor.read_damage_markers(LISTING_TTL).await);
            }
            if let Err(error) = result {
                tracing::debug!(%error, "cannot update the markers of damaged segments; will retry");
                auditor.clock.sleep(RETRY_BACKOFF).await;
            }
        }
    };
    futures_util::future::join3(verify, forget, share).await;
}

/// Passes what this node has noticed on to the partitions' leaders, which can repair it. Never returns.
pub async fn request_repairs(replicas: &ReplicaManager, auditor: &Auditor) {
    let connections = PeerConnections::new(&replicas.node);
    let mut list_at = Duration::ZERO;
    loop {
        auditor.clock.sleep(POLL_INTERVAL).await;
        // The markers must be known before an outage, and can be read only with current metadata.
        if !auditor.markers.was_read()
            && auditor.clock.tick() >= list_at
            && replicas.membership.lease.is_valid(replicas.now())
        {
            list_at = auditor.clock.tick() + LISTING_TTL;
            auditor.in_time(auditor.read_damage_markers(LISTING_TTL)).await;
        }
        let partitions = std::mem::take(&mut *auditor.damage.suspect_partitions());
        for id in partitions {
            let Some(leader) = replicas.node.leader_of(id) else { continue };
            if leader == replicas.node.id {
                auditor.probe_copies(replicas, id).await;
                continue;
            }
            let request = TierOperation::ProbeCopies(id.into()).request();
            let key = ConnectionKey::new(leader, Purpose::Controller);
            if let Err(error) = connections.send(key, &request, REQUEST_TIMEOUT).await {
                tracing::debug!(leader = leader.0, %error, "cannot ask a leader to repair remote segments");
            }
        }
    }
}

impl Auditor {
    async fn probe_copies(&self, replicas: &ReplicaManager, id: PartitionId) {
        let shard = replicas.router.shard(id.shard(replicas.router.len()));
        let local_start = shard.call(move |replicas| {
            Some(replicas.partition(id).ok()?.borrow().offsets().local_start)
        });
        if let Some((local_start, pointer)) =
            local_start.await.flatten().zip(self.requests.current_pointer(id))
        {
            self.check_manifest(id, &pointer).await;
            self.in_time(self.read_damage_markers(Duration::ZERO)).await;
            self.probe_range(id, local_start..pointer.end).await;
        }
    }

    async fn forget_unlisted(&self) {
        lock(&self.denied_from).retain(|id, _| self.requests.current_pointer(*id).is_some());
        let known: Vec<_> = self
            .damage
            .entries()
            .iter()
            .map(|((id, _), it)| (*id, it.segment, it.listed_in))
            .collect();
        for (id, segment, listed_in) in known {
            let pointer = self.requests.current_pointer(id);
            if pointer.is_some() && pointer == listed_in {
                continue;
            }
            match self.reader.is_listed(id, segment).await {
                Ok(true) => self.damage.update(id, &segment, |entry| entry.listed_in = pointer),
                Ok(false) => self.damage.clear(id, &segment),
                Err(error) => {
                    tracing::debug!(%error, "cannot look up a damaged segment; will retry");
                }
            }
        }
    }
}
