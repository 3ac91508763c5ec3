//! Sends a leader the offsets that its followers on this shard have synced.

use std::rc::{Rc, Weak};
use std::time::Duration;

use broker_base::peer::Purpose;
use broker_cluster::peer_connections::{ConnectionKey, PeerConnections};
use broker_replicas::replica_manager::ReplicaManager;
use engine::BrokerId;
use wire::ReportSyncsRequest;
use wire::report_syncs::request::SyncedPartition;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Has a connection of its own, because a request on the fetcher's would wait behind the records.
pub(super) struct SyncReporter {
    replicas: Weak<ReplicaManager>,
    connections: PeerConnections,
    leader: BrokerId,
}

impl SyncReporter {
    pub(super) fn new(replicas: &Rc<ReplicaManager>, leader: BrokerId) -> Self {
        let connections = PeerConnections::new(&replicas.node);
        Self { replicas: Rc::downgrade(replicas), connections, leader }
    }

    /// Returns whether the leader has accepted the whole report.
    pub(super) async fn send(&self, partitions: Vec<SyncedPartition>) -> bool {
        let Some(replicas) = self.replicas.upgrade() else { return false };
        let request = ReportSyncsRequest {
            broker_id: replicas.node.id.0,
            broker_epoch: replicas.membership.epoch(),
            partitions,
            ..Default::default()
        };
        let key = ConnectionKey::new(self.leader, Purpose::Replication);
        let response = self.connections.send(key, &request, REQUEST_TIMEOUT).await;
        response.is_ok_and(|it| it.error_code == 0)
    }
}
