//! Probes each unfenced peer four times a second, and logs when it fails or returns.
//!
//! A probe is a FetchMetadata request that has nothing to fetch. Every release answers it, and the
//! peer's control thread does so without its disk or shards. After any failure with that peer, the
//! probe is thorough: it uses a new connection, and needs more than one packet in each direction.
//!
//! The response has the stamp of the peer's disk, which this node remembers (ADR 0053).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use broker_base::disk_stamps::CopyError;
use broker_base::peer::{Link, Purpose};
use broker_cluster::controller_client::BrokerLifecycle;
use broker_cluster::node::Node;
use bytes::Bytes;
use client::connection::Connection;
use engine::BrokerId;
use wire::private::stamps::Stamps;
use wire::{FetchMetadataRequest, Str, Tag, TaggedFields};
use world::tasks::TaskGuard;

use super::end_wait;

/// The delay between probes.
const INTERVAL: Duration = Duration::from_millis(250);
/// After this long, a probe is repeated on a new connection.
const TIMEOUT: Duration = Duration::from_secs(2);
/// More than a jumbo frame.
static PADDING: [u8; 16 << 10] = [0; 16 << 10];
/// For how long name servers may still give the old address of a restarted peer.
const NEW_ADDRESS_WAIT: Duration = Duration::from_secs(60);

/// Keeps one prober running for each unfenced peer.
pub(super) async fn probe_all(membership: &Arc<BrokerLifecycle>) {
    let node = &membership.node;
    let mut probers: BTreeMap<(BrokerId, i64), TaskGuard> = BTreeMap::new();
    let mut states = node.states();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let process = |id, epoch| state.image.broker(id).filter(|it| it.epoch == epoch);
        probers.retain(|(id, epoch), _| process(*id, *epoch).is_some_and(|it| !it.fenced));
        node.peers.reachability.retain(|id, epoch| process(id, epoch).is_some());
        node.disk.retain_peers(|id| state.image.broker(id).is_some());
        for (id, peer) in state.image.brokers().filter(|(id, _)| *id != node.id) {
            if !peer.fenced {
                probers
                    .entry((id, peer.epoch))
                    .or_insert_with(|| start(membership, id, peer.epoch));
            } else if !probers.contains_key(&(id, peer.epoch)) {
                // The wait until the fencing counts, so that repeated fencing adds up.
                node.peers
                    .reachability
                    .update(id, peer.epoch, |it| end_wait(membership, &mut it.waits));
            }
        }
        if states.changed().await.is_err() {
            return;
        }
    }
}

fn start(membership: &Arc<BrokerLifecycle>, id: BrokerId, epoch: i64) -> TaskGuard {
    let new_until = membership.node.world.clock.tick() + NEW_ADDRESS_WAIT;
    let prober = Prober { membership: Arc::clone(membership), id, epoch, connection: None };
    // A process that is fenced and unfenced has no new address.
    prober.link(|it| it.new_until = it.new_until.or(Some(new_until)));
    let supervisor = &membership.node.supervisor;
    let task =
        supervisor.spawn_periodic("peer-probe", INTERVAL, prober, async |it| it.probe().await);
    task.abort_on_drop()
}

/// Probes one process of a peer.
struct Prober {
    membership: Arc<BrokerLifecycle>,
    id: BrokerId,
    epoch: i64,
    connection: Option<Connection>,
}

impl Prober {
    fn link<T>(&self, change: impl FnOnce(&mut Link) -> T) -> T {
        self.membership.node.peers.reachability.update(self.id, self.epoch, change)
    }

    /// Completes when the peer has answered.
    async fn probe(&mut self) {
        let node = Arc::clone(&self.membership.node);
        let clock = &node.world.clock;
        let started_at = clock.tick();
        self.link(|it| it.waits.begin(started_at));
        let mut is_thorough = self.link(|it| std::mem::take(&mut it.is_in_doubt));
        loop {
            let result = clock.timeout(TIMEOUT, self.send(&node, is_thorough)).await;
            let Err(error) = result.unwrap_or_else(|| Err("no response".to_owned())) else { break };
            let now = clock.tick();
            if self.is_excused(&node, now) {
                self.link(|it| it.waits.begin(now));
            }
            let is_down = now >= started_at + node.stall_timeout() && !node.lifecycle.is_stopping();
            if is_down && !self.link(|it| std::mem::replace(&mut it.is_down, true)) {
                tracing::warn!(node = self.id.0, error, "cannot reach a node of this cluster");
            }
            is_thorough = true;
            clock.sleep(INTERVAL).await;
        }
        if self.is_excused(&node, clock.tick()) {
            self.link(|it| it.waits.cancel());
        }
        self.link(|it| it.new_until = Some(Duration::ZERO));
        self.link(|it| end_wait(&self.membership, &mut it.waits));
        if self.link(|it| std::mem::take(&mut it.is_down)) {
            tracing::info!(node = self.id.0, "a node of this cluster can be reached again");
        }
    }

    /// Whether the wait so far says nothing against the peer: this node is cut off itself, or the
    /// peer has just restarted and nothing depends on reaching it yet.
    fn is_excused(&self, node: &Node, now: Duration) -> bool {
        let leads_nothing = || {
            let state = node.state();
            let mut partitions = state.image.topics().flat_map(|topic| &topic.partitions);
            partitions.all(|partition| partition.leader != Some(self.id))
        };
        let is_new = self.link(|it| it.new_until.is_some_and(|until| now < until));
        !self.membership.has_controller_contact(now) || (is_new && leads_nothing())
    }

    async fn send(&mut self, node: &Node, is_thorough: bool) -> Result<(), String> {
        let open = self.connection.take().filter(|it| !is_thorough && !it.is_closed());
        let connection = match open {
            Some(connection) => connection,
            None => node.connect(self.id, Purpose::Health).await.map_err(|it| it.to_string())?,
        };
        let mut request = FetchMetadataRequest {
            cluster_id: Str::from(&*node.cluster_id),
            broker_id: node.id.0,
            version: i64::MAX,
            max_wait_ms: 0,
            unknown: TaggedFields::EMPTY,
            ..Default::default()
        };
        if is_thorough {
            request.unknown.add(Tag::Padding, Bytes::from_static(&PADDING));
        }
        node.disk.for_request(self.id).add_to(&mut request.unknown);
        let response = connection.send_with_version(&request, 0, TIMEOUT).await;
        let response = response.map_err(|it| it.to_string())?;
        if response.error_code != 0 {
            return Err(format!("it responded with error code {}", response.error_code));
        }
        self.connection = Some(connection);
        if let Some(Stamps { own: Some(stamp), is_behind, .. }) = Stamps::of(&response.unknown) {
            match node.leadership().leader {
                Some(leader) if is_behind && leader == self.id => {
                    node.disk.refuse(CopyError::AheadOfCluster(leader)).await;
                }
                // It may become the leader. A leader with a current disk has admitted it otherwise.
                None if is_behind => {}
                _ => node.disk.remember(self.id, stamp),
            }
        }
        Ok(())
    }
}
