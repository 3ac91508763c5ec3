//! The active controller's task for each mirror. It does everything except copy records.
//!
//! Independent loops copy each area, and leave their results in the mirror's inventory. For a
//! cut-over they run more often, and the engine judges the inventory after each reading of the partitions.

mod access;
mod groups;
mod late_use;
mod partitions;
mod promotion;
mod schemas;
mod siblings;
mod topics;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_base::peer::Purpose;
use broker_cluster::controller::ActiveController;
use broker_cluster::controller_client::ControllerChannel;
use broker_cluster::node::Node;
use broker_cluster::peer_connections::{ConnectionKey, PeerConnections};
use client::mirror_source::{MirrorSource, TopicListing};
use engine::BrokerId;
use engine::metadata::{Controller, Decision, Mirror, MirrorPart};
use engine::mirror::{Area, Inventory, NameKind, Pass, Selection};
use futures_util::future::join_all;
use tokio::sync::Notify;
use wire::mirror::{MirrorState, Problem};
use wire::{SyncMirrorRequest, SyncMirrorResponse};
use world::tasks::TaskGuard;

use super::status::Status;
use super::{Mirrors, lock, source};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(750);
const TOPICS_INTERVAL: Duration = Duration::from_secs(5);
/// How often every loop runs during a cut-over.
const CUT_OVER_INTERVAL: Duration = Duration::from_millis(250);
const BROKER_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a supervisor for each mirror while this node is the active controller. A change of a
/// mirror's state or definition replaces its supervisor, so nothing waits for an unreachable source.
pub async fn supervise(active: &Arc<ActiveController>, shared: &Arc<Mirrors>) {
    let node = &active.node;
    let mut states = node.states();
    let mut leaderships = node.leaderships();
    let mut running: BTreeMap<Arc<str>, (Arc<Mirror>, TaskGuard)> = BTreeMap::new();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let is_active = leaderships.borrow_and_update().is_active;
        let current = |name: &str| if is_active { state.image.mirror(name) } else { None };
        running.retain(|name, (started, _)| {
            current(name).is_some_and(|mirror| mirror.has_same_task(started))
        });
        lock(&shared.statuses).retain(|name, _| current(name).is_some());
        for (name, mirror) in state.image.mirrors() {
            if !is_active || running.contains_key(name) {
                continue;
            }
            // The patterns were compiled when they were stored.
            let Ok(selection) = Selection::new(&mirror.spec) else { continue };
            let Ok(part) = mirror.pending_part().map(MirrorPart::selection).transpose() else {
                continue;
            };
            let supervisor = Supervisor {
                shared: Arc::clone(shared),
                active: Arc::clone(active),
                node: Arc::clone(node),
                name: Arc::clone(name),
                mirror: Arc::clone(mirror),
                selection: Arc::new(selection),
                part,
                status: Arc::clone(lock(&shared.statuses).entry(Arc::clone(name)).or_default()),
                peers: PeerConnections::new(node),
                channel: ControllerChannel::new(active),
                source: RefCell::default(),
                topics_due: Notify::new(),
            };
            supervisor.forget_findings();
            let task =
                node.supervisor.spawn_restarting("mirror", supervisor, async |it| it.run().await);
            running.insert(Arc::clone(name), (Arc::clone(mirror), task.abort_on_drop()));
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
    selection: Arc<Selection>,
    /// The topics and groups that are being cut over while the rest go on.
    part: Option<Selection>,
    shared: Arc<Mirrors>,
    status: Arc<Mutex<Status>>,
    peers: PeerConnections,
    channel: ControllerChannel,
    source: RefCell<Option<MirrorSource>>,
    /// Notified when a matching topic or partition appears.
    topics_due: Notify,
}

impl Supervisor {
    fn forget_findings(&self) {
        self.report(|status| {
            status.inventory = Inventory::default();
            status.obstacles.clear();
        });
    }

    async fn run(&self) {
        // After a restart, these would be the findings of passes that did not finish.
        self.forget_findings();
        let watch_interval =
            if self.is_cutting_over() { 4 * CUT_OVER_INTERVAL } else { TOPICS_INTERVAL };
        let watch = self.repeat(watch_interval, async || self.watch_source().await);
        match self.mirror.state {
            MirrorState::Mirroring | MirrorState::CuttingOver => {
                tokio::join!(biased; self.follow_topics(), self.follow_progress(), self.follow_schemas(), watch);
            }
            MirrorState::Paused => drop(tokio::join!(biased; self.follow_progress(), watch)),
            MirrorState::FailingOver => {
                self.repeat(PROGRESS_INTERVAL, async || self.fail_over().await).await;
            }
            MirrorState::CutOver | MirrorState::FailedOver => {
                tokio::join!(biased; self.repeat(PROGRESS_INTERVAL, async || self.release_registry().await), watch);
            }
            MirrorState::Detached => {
                let clean_up = async || {
                    self.release_registry().await;
                    let name = Arc::clone(&self.name);
                    let _ = self.decide(move |it| it.mirrors().remove_detached_mirror(&name)).await;
                };
                self.repeat(TOPICS_INTERVAL, clean_up).await;
            }
        }
    }

    fn is_cutting_over(&self) -> bool {
        self.mirror.is_cutting_over()
    }

    async fn repeat(&self, interval: Duration, work: impl AsyncFn()) {
        loop {
            let started = self.node.now().tick;
            Box::pin(work()).await;
            self.pause(started, interval).await;
        }
    }

    /// Waits until `interval` after `started`. Work that took longer is followed by a short pause.
    async fn pause(&self, started: Duration, interval: Duration) {
        let clock = &self.node.world.clock;
        clock.sleep_until((started + interval).max(clock.tick() + interval / 4)).await;
    }

    /// The mirror in the latest metadata.
    fn current(&self) -> Arc<Mirror> {
        Arc::clone(self.node.state().image.mirror(&self.name).unwrap_or(&self.mirror))
    }

    /// Changes the status, and logs the kinds of problems that are new.
    fn report(&self, change: impl FnOnce(&mut Status)) {
        let mut status = lock(&self.status);
        change(&mut status);
        let mut reasons = BTreeSet::new();
        for Problem { reason, message } in status.problems() {
            if reasons.insert(reason) && !reason.is_wait() && !status.logged.contains(&reason) {
                tracing::warn!(mirror = %self.name, reason = reason.name(), cause = message.to_string(), "the mirror has a problem");
            }
        }
        status.logged = reasons;
    }

    /// Stores the result of a pass. One that failed as a whole keeps what was known of its items.
    fn report_pass(&self, area: Area, result: Result<Pass, Problem>) {
        self.report(|status| {
            let stored = status.inventory.passes.entry(area).or_default();
            match result {
                Ok(pass) => *stored = pass,
                Err(problem) => stored.gaps = vec![problem],
            }
        });
    }

    async fn connect(&self) -> Result<MirrorSource, Problem> {
        if let Some(source) = self.source.borrow().clone() {
            return Ok(source);
        }
        let source =
            source::connect(&self.node, &self.shared, &self.name, &self.mirror.spec).await?;
        Ok(self.source.borrow_mut().get_or_insert(source).clone())
    }

    /// Lists the source's topics. Those that the mirror has or names are requested explicitly.
    async fn list_topics(
        &self,
        source: &MirrorSource,
        lists_all: bool,
    ) -> Result<TopicListing, Problem> {
        let mut named = self.selection.literal_names(NameKind::Topic);
        named.extend(
            self.node
                .state()
                .image
                .mirrored_topics(&self.name)
                .map(|(topic, _)| topic.name.to_string()),
        );
        let listing =
            source::list_topics(&self.node, source, &self.current(), &named, lists_all).await;
        if listing.is_err() {
            // The credentials may have changed.
            self.source.take();
        }
        listing
    }

    /// Whether the mirror copies a topic of the source, or should.
    fn should_copy(&self, name: &str) -> bool {
        self.node.state().image.should_copy(&self.name, name, self.selection.has_topic(name))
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
            let Some(response) = self.node.world.clock.timeout(BROKER_TIMEOUT, send).await else {
                self.peers.retain(|key| key.broker != broker);
                return None;
            };
            Some((broker, response.ok()?))
        });
        join_all(calls).await.into_iter().flatten().collect()
    }
}
