//! Administrative operations: voter changes, drains, the disruption lease (the cluster-wide lock
//! for restarting a broker), replica balancing, and adding and removing a broker. At the end of a
//! run, this module reports any state that they left behind.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use client::admin::{BrokerDetails, DrainMode, ImpactKind};
use client::{Admin, Error};
use wire::add_raft_voter::request::Listener;
use wire::{AddRaftVoterRequest, Uuid};
use world::World;
use world::simulated::{HostId, Simulation};

use super::{ClientContext, Klamm, ORDERS, PORT, RETRY_BACKOFF, VIEWS, moves, partitions};
use crate::faults::{Fault, FaultKind};
use crate::runner::{SharedHistory, System};

/// The host from which the operations are run.
pub(super) const OPERATOR: &str = "operator";
/// The timeout for removing a voter, and for stopping a broker.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How long leases, reassignments and reverted operations may take to finish after all faults have
/// ended.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// A simulated administrator of the cluster.
pub(super) struct Administrator {
    system: Klamm,
    simulation: Simulation,
    world: World,
    ctx: ClientContext,
}

impl Klamm {
    pub(super) fn operator(&self, simulation: &Simulation) -> Administrator {
        let mut hosts = simulation.hosts().into_iter();
        let host = hosts
            .find(|host| *simulation.name(*host) == *OPERATOR)
            .expect("the operator's host exists");
        let ctx = ClientContext::new(self.brokers, simulation.seed(), SharedHistory::default());
        let (system, world) = (self.clone(), simulation.world(host));
        Administrator { system, simulation: simulation.clone(), world, ctx }
    }
}

impl Administrator {
    /// Returns a new client, in case the previous one's broker has stale metadata.
    fn admin(&self) -> Admin {
        Admin::new(self.ctx.cluster(&self.world, Duration::ZERO))
    }

    /// Retries `attempt` until it returns a value.
    async fn retry<T>(&self, mut attempt: impl AsyncFnMut(Admin) -> Option<T>) -> T {
        loop {
            if let Some(result) = attempt(self.admin()).await {
                return result;
            }
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
    }

    async fn describe_brokers(&self) -> Vec<BrokerDetails> {
        self.retry(async |admin| admin.describe_brokers().await.ok()).await
    }

    fn host(&self, id: i32) -> HostId {
        self.system.hosts.borrow()[usize::try_from(id).expect("broker ids are not negative")]
    }

    /// Whether the broker can be stopped and its disk lost, without losing data or the quorum.
    pub(super) async fn can_lose_disk(&self, id: i32) -> bool {
        let Ok(check) = self.admin().restart_check(&[id]).await else { return false };
        let is_unsafe = |kind| matches!(kind, ImpactKind::DataLoss | ImpactKind::Quorum);
        check.is_ok && !check.impacts.iter().any(|impact| is_unsafe(impact.kind))
    }

    /// Whether the broker is unfenced and all its replicas are in sync.
    pub(super) async fn is_in_sync(&self, id: i32) -> bool {
        let brokers = self.describe_brokers().await;
        let details = brokers.iter().find(|broker| broker.id == id);
        details.is_some_and(|details| !details.is_fenced && details.in_sync == details.replicas)
    }

    /// Whether the broker is a voter with the disk that it has now.
    pub(super) async fn votes_with_its_disk(&self, id: i32) -> bool {
        let Ok(quorum) = self.admin().describe_quorum().await else { return false };
        let directory = directory_id(&self.simulation, self.host(id));
        directory.is_some() && quorum.voters.get(&id) == directory.as_ref()
    }

    /// Performs the operation, then reverts it. Returns whether it took effect.
    pub(super) async fn execute(&self, id: i32, fault: &Fault) -> bool {
        match fault.kind {
            FaultKind::RemoveVoter => self.remove_voter(id, fault).await,
            FaultKind::Drain => self.drain(id, fault).await,
            FaultKind::Lease => self.hold_disruption_lease(id, fault).await,
            FaultKind::Balance => self.balance(fault).await,
            FaultKind::AddBroker => self.add_and_remove_broker(fault).await,
            other => unreachable!("{other:?} is not a maintenance operation"),
        }
    }

    async fn remove_voter(&self, id: i32, fault: &Fault) -> bool {
        // If the remaining voters had no majority, the voter could not be added back.
        if !self.can_lose_disk(id).await {
            return false;
        }
        let removal = self.retry(async |admin| admin.remove_voter(id).await.ok());
        let is_removed = self.simulation.timeout(TIMEOUT, removal).await.is_some();
        self.simulation.sleep(fault.duration).await;
        self.add_voter(id).await;
        is_removed
    }

    /// Adds a broker as a voter, unless it already is one.
    async fn add_voter(&self, id: i32) {
        let is_voter = |brokers: Vec<BrokerDetails>| {
            brokers.iter().any(|broker| broker.id == id && broker.is_voter)
        };
        while !is_voter(self.describe_brokers().await) {
            let Some(directory) = directory_id(&self.simulation, self.host(id)) else { return };
            let request = AddRaftVoterRequest {
                cluster_id: None,
                voter_id: id,
                voter_directory_id: directory,
                listeners: vec![Listener {
                    name: "PLAINTEXT".into(),
                    host: self.host(id).address().to_string().as_str().into(),
                    port: PORT,
                    ..Default::default()
                }],
                ..Default::default()
            };
            // The loop condition checks the outcome.
            let _ = self.admin().cluster().send_to_any(&request).await;
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
    }

    async fn drain(&self, id: i32, fault: &Fault) -> bool {
        let drains_replicas = fault.param.is_multiple_of(2);
        let mode = if drains_replicas { DrainMode::All } else { DrainMode::Leadership };
        let is_started = self.admin().drain_broker(id, mode).await.is_ok();
        self.simulation.sleep(fault.duration).await;
        self.cancel_drain(id).await;
        is_started
    }

    async fn cancel_drain(&self, id: i32) {
        self.retry(async |admin| admin.drain_broker(id, DrainMode::None).await.ok()).await;
    }

    async fn hold_disruption_lease(&self, id: i32, fault: &Fault) -> bool {
        let ttl = fault.duration.max(Duration::from_secs(1));
        if self.admin().acquire_lease(id, OPERATOR, ttl).await.is_err() {
            return false;
        }
        self.simulation.sleep(fault.duration.mul_f32(0.9)).await;
        if fault.param.is_multiple_of(2) {
            // The lease may have expired, or the response may be lost. Any error code is final.
            let is_definite = |error: &Error| error.code().is_some();
            self.retry(async |admin| match admin.release_lease(id, OPERATOR).await {
                Err(error) if !is_definite(&error) => None,
                _ => Some(()),
            })
            .await;
        }
        true
    }

    async fn balance(&self, fault: &Fault) -> bool {
        let is_started = self.admin().balance(true).await.is_ok();
        self.simulation.sleep(fault.duration).await;
        if fault.param.is_multiple_of(2) {
            self.retry(async |admin| admin.balance(false).await.ok()).await;
        }
        is_started
    }

    /// Adds a broker with an empty disk, gives it a replica, sometimes kills and restarts it, then
    /// drains and unregisters it.
    async fn add_and_remove_broker(&self, fault: &Fault) -> bool {
        let id = i32::try_from(self.ctx.brokers).expect("the broker count fits in i32");
        let (host, sim) = (self.host(id), &self.simulation);
        if self.system.is_spare_in_use.replace(true) {
            return false;
        }
        self.system.start(sim, host);
        let find_broker = |brokers: Vec<BrokerDetails>| brokers.into_iter().find(|it| it.id == id);
        while find_broker(self.describe_brokers().await).is_none_or(|broker| broker.is_fenced) {
            sim.sleep(RETRY_BACKOFF).await;
        }
        let pick_index = |bound: usize| usize::try_from(fault.param % 1000).expect("small") % bound;
        let candidates = [partitions(ORDERS), partitions(VIEWS)].concat();
        let mut replicas: Vec<i32> = (0..id).collect();
        replicas.rotate_left(pick_index(self.ctx.brokers));
        replicas[0] = id;
        let partition = &candidates[pick_index(candidates.len())];
        let moved = self.retry(async |admin| {
            moves::reassign(admin.cluster(), partition, &replicas).await.then_some(())
        });
        sim.timeout(fault.duration.max(TIMEOUT), moved).await;
        sim.sleep(fault.duration).await;
        if fault.param.is_multiple_of(3) {
            sim.kill(host);
            sim.sleep(fault.duration).await;
            self.system.start(sim, host);
        }
        self.retry(async |admin| admin.drain_broker(id, DrainMode::All).await.ok()).await;
        let is_empty = |broker: &BrokerDetails| broker.is_drained && broker.replicas == 0;
        while !find_broker(self.describe_brokers().await).as_ref().is_some_and(is_empty) {
            sim.sleep(RETRY_BACKOFF).await;
        }
        self.system.stop(sim, host);
        let stopped = self.retry(async |_| (!sim.is_running(host)).then_some(()));
        sim.timeout(TIMEOUT, stopped).await;
        sim.kill(host);
        while let Some(broker) = find_broker(self.describe_brokers().await) {
            // The loop condition checks the outcome.
            let _ = self.admin().unregister_broker(id, Some(broker.epoch)).await;
            sim.sleep(RETRY_BACKOFF).await;
        }
        sim.disk(host).replace();
        self.system.is_spare_in_use.set(false);
        true
    }

    /// Returns the deviations from the configured state that remain after a timeout. A delayed
    /// request may have reapplied a reverted operation, so drains and voter removals are reverted
    /// again first.
    pub(super) async fn leftovers(&self) -> Vec<String> {
        let deadline = self.simulation.elapsed() + CONVERGENCE_TIMEOUT;
        let ids = 0..i32::try_from(self.ctx.brokers).expect("the broker count fits in i32");
        let revert = async {
            for broker in self.describe_brokers().await {
                if broker.drain != DrainMode::None {
                    self.cancel_drain(broker.id).await;
                }
            }
            for id in ids.clone() {
                self.add_voter(id).await;
            }
        };
        self.simulation.timeout(CONVERGENCE_TIMEOUT, revert).await;
        loop {
            let leftovers = self.find_leftovers(ids.clone().collect()).await;
            let leftovers =
                leftovers.unwrap_or_else(|error| vec![format!("no broker responds: {error}")]);
            if leftovers.is_empty() || self.simulation.elapsed() >= deadline {
                return leftovers;
            }
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
    }

    async fn find_leftovers(&self, ids: BTreeSet<i32>) -> Result<Vec<String>, Error> {
        let admin = self.admin();
        let mut leftovers = Vec::new();
        let brokers = admin.describe_brokers().await?;
        let registered: BTreeSet<i32> = brokers.iter().map(|broker| broker.id).collect();
        if registered != ids {
            leftovers.push(format!("brokers {registered:?} are registered"));
        }
        for broker in brokers {
            let BrokerDetails { is_fenced, is_stopping, is_cordoned, is_voter, drain, .. } = broker;
            let is_normal = !is_fenced && !is_stopping && !is_cordoned && is_voter;
            if !is_normal || drain != DrainMode::None {
                leftovers.push(format!("{broker:?}"));
            }
        }
        leftovers.extend(admin.lease().await?.map(|lease| format!("{lease:?}")));
        let reassignments = admin.list_reassignments().await?;
        leftovers.extend(
            reassignments
                .iter()
                .map(|(partition, reassignment)| format!("{partition}: {reassignment:?}")),
        );
        let plan = admin.balance_plan().await?;
        if plan.is_running {
            leftovers.push(format!("balancing is still running: {:?}", plan.paused_reason));
        }
        Ok(leftovers)
    }
}

/// Returns the id of the data directory on a host's disk, if there is one.
fn directory_id(simulation: &Simulation, host: HostId) -> Option<Uuid> {
    let properties = simulation.disk(host).read(Path::new("/data/meta.properties")).ok()?;
    let properties = String::from_utf8(properties).ok()?;
    properties.lines().find_map(|line| line.strip_prefix("directory.id="))?.parse().ok()
}
