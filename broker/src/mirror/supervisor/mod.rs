//! The active controller's task for each mirror. It does everything except copy records.

mod groups;
mod partitions;
mod promotion;
mod schemas;
mod topics;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::Cluster;
use engine::BrokerId;
use engine::metadata::{Controller, Decision, Mirror};
use engine::mirror::{CatchUpEstimate, Selection};
use futures_util::future::join_all;
use wire::mirror::{MirrorState, ProblemReason};
use wire::{SyncMirrorRequest, SyncMirrorResponse};
use world::tasks::{TaskHandle, spawn_local};

use super::source::{self, Problem};
use super::status::{Stage, Status};
use super::{Mirrors, lock};
use crate::controller::ActiveController;
use crate::controller_client::ControllerChannel;
use crate::node::Node;
use crate::peer::Purpose;
use crate::peer_connections::{ConnectionKey, PeerConnections};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(750);
const TOPICS_INTERVAL: Duration = Duration::from_secs(5);
const SCHEMAS_INTERVAL: Duration = Duration::from_secs(10);
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a supervisor for each mirror while this node is the active controller. A change of a
/// mirror's state or definition replaces its supervisor, so nothing waits for an unreachable source.
pub(crate) async fn supervise(active: Arc<ActiveController>, shared: Arc<Mirrors>) {
    let node = &active.node;
    let (mut states, mut leaderships) = (node.states(), node.leaderships());
    let mut running: BTreeMap<Arc<str>, (Arc<Mirror>, TaskHandle)> = BTreeMap::new();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let is_active = leaderships.borrow_and_update().is_active;
        let current = |name: &str| state.image.mirror(name).filter(|_| is_active);
        running.retain(|name, (started, task)| {
            let is_same = current(name).is_some_and(|it| {
                (it.state, it.state_since_ms, &it.spec)
                    == (started.state, started.state_since_ms, &started.spec)
            });
            if !is_same {
                task.abort();
            }
            is_same
        });
        lock(&shared.statuses).retain(|name, _| current(name).is_some());
        for (name, mirror) in state.image.mirrors().filter(|_| is_active) {
            if running.contains_key(name) {
                continue;
            }
            // The patterns were compiled when they were stored.
            let Ok(selection) = Selection::new(&mirror.spec) else { continue };
            let supervisor = Supervisor {
                active: Arc::clone(&active),
                node: Arc::clone(node),
                name: Arc::clone(name),
                mirror: Arc::clone(mirror),
                selection,
                status: Arc::clone(lock(&shared.statuses).entry(Arc::clone(name)).or_default()),
                peers: PeerConnections::new(node),
                channel: ControllerChannel::new(&active),
                source: RefCell::default(),
                estimate: RefCell::default(),
                groups: RefCell::default(),
                deleted_topics: RefCell::default(),
                imported_schemas: RefCell::default(),
            };
            lock(&supervisor.status).problems.clear();
            running.insert(
                Arc::clone(name),
                (Arc::clone(mirror), spawn_local(Box::pin(supervisor.run()))),
            );
        }
        tokio::select! {
            biased;
            changed = states.changed() => if changed.is_err() { return },
            changed = leaderships.changed() => if changed.is_err() { return },
        }
    }
}

struct Supervisor {
    active: Arc<ActiveController>,
    node: Arc<Node>,
    name: Arc<str>,
    /// The mirror when this supervisor started. Its state and definition are still current.
    mirror: Arc<Mirror>,
    selection: Selection,
    status: Arc<Mutex<Status>>,
    peers: PeerConnections,
    channel: ControllerChannel,
    source: RefCell<Option<Cluster>>,
    estimate: RefCell<CatchUpEstimate>,
    /// The source's matching groups, as last listed.
    groups: RefCell<Vec<client::admin::GroupListing>>,
    /// The mirrored topics that the source has confirmed it does not have.
    deleted_topics: RefCell<BTreeSet<String>>,
    imported_schemas: RefCell<::schemas::registry::import::Contents>,
}

impl Supervisor {
    async fn run(self) {
        let measure = async || drop(self.measure().await);
        match self.mirror.state {
            MirrorState::Mirroring => {
                let copy_groups = async || {
                    if let Some(measured) = self.measure().await {
                        self.sync_groups(&measured).await;
                    }
                };
                tokio::join!(
                    biased;
                    self.repeat(TOPICS_INTERVAL, async || self.sync_topics().await),
                    self.repeat(PROGRESS_INTERVAL, copy_groups),
                    self.repeat(SCHEMAS_INTERVAL, async || self.sync_schemas().await),
                );
            }
            MirrorState::Paused => self.repeat(TOPICS_INTERVAL, measure).await,
            MirrorState::CuttingOver => {
                self.repeat(PROGRESS_INTERVAL / 3, async || self.try_cut_over().await).await;
            }
            MirrorState::FailingOver => {
                self.repeat(PROGRESS_INTERVAL, async || self.fail_over().await).await;
            }
            MirrorState::CutOver | MirrorState::FailedOver => {
                tokio::join!(
                    biased;
                    self.repeat(PROGRESS_INTERVAL, async || self.release_registry().await),
                    self.repeat(TOPICS_INTERVAL, async || self.watch_late_writes().await),
                );
            }
            MirrorState::Detached => {
                let clean_up = async || {
                    self.release_registry().await;
                    let name = Arc::clone(&self.name);
                    let _ = self.decide(move |it| it.remove_detached_mirror(&name)).await;
                };
                self.repeat(TOPICS_INTERVAL, clean_up).await;
            }
        }
    }

    /// Runs `work` forever. Work that takes longer than `interval` is followed by a short pause.
    async fn repeat(&self, interval: Duration, work: impl AsyncFn()) {
        let clock = &self.node.world.clock;
        loop {
            let started = clock.tick();
            Box::pin(work()).await;
            clock.sleep_until((started + interval).max(clock.tick() + interval / 4)).await;
        }
    }

    /// The mirror in the latest metadata.
    fn current(&self) -> Arc<Mirror> {
        Arc::clone(self.node.state().image.mirror(&self.name).unwrap_or(&self.mirror))
    }

    fn report(&self, stage: Stage, problems: Vec<Problem>) {
        let mut status = lock(&self.status);
        let previous = status.problems.entry(stage).or_default();
        let is_new = |reason: ProblemReason| {
            !reason.is_wait() && previous.iter().all(|(it, _)| *it != reason)
        };
        if let Some((reason, cause)) = problems.iter().find(|(reason, _)| is_new(*reason)) {
            tracing::warn!(mirror = %self.name, reason = reason.name(), ?cause, "the mirror has a problem");
        }
        *previous = problems;
    }

    /// Returns the source's client and the metadata of `topics`, or of all.
    async fn source_metadata(
        &self,
        topics: Option<&[String]>,
    ) -> Result<(Cluster, client::ClusterMetadata), Problem> {
        let cached = self.source.borrow().clone();
        let cluster = match cached {
            Some(cluster) => cluster,
            None => source::connect(&self.node, &self.name, &self.mirror.spec).await?,
        };
        let metadata = source::metadata(&self.node, &cluster, &self.current(), topics).await;
        self.source.replace(metadata.is_ok().then(|| cluster.clone()));
        Ok((cluster, metadata?))
    }

    /// Commits a decision. One that changes nothing does not reach the controller's queue.
    async fn decide<R: Send + 'static>(
        &self,
        decide: impl Fn(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, String> {
        let Decision { records, reply } = decide(&self.node.state().controller());
        if records.is_empty() {
            return Ok(reply);
        }
        self.active.control.decide(decide).await.map_err(|error| error.to_string())
    }

    /// Sends each request to its broker. Those that do not respond have no result.
    async fn call_brokers(
        &self,
        requests: BTreeMap<BrokerId, SyncMirrorRequest>,
    ) -> BTreeMap<BrokerId, SyncMirrorResponse> {
        let calls = requests.into_iter().map(async |(broker, request)| {
            let request = SyncMirrorRequest { name: (*self.name).into(), ..request };
            let send = self.peers.send(
                ConnectionKey::new(broker, Purpose::Mirrors),
                &request,
                2 * BROKER_TIMEOUT,
            );
            tokio::select! {
                biased;
                response = send => Some((broker, response.ok()?)),
                () = self.node.world.clock.sleep(BROKER_TIMEOUT) => {
                    self.peers.retain(|key| key.broker != broker);
                    None
                }
            }
        });
        join_all(calls).await.into_iter().flatten().collect()
    }
}
