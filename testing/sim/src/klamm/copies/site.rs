//! The hosts of one cluster, either the original or a copy, and what their processes have reported.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::Notify;
use world::bucket::{BucketError, Condition, Object, Upload};
use world::clock::LocalFuture;
use world::simulated::{HostId, Simulation};
use world::sync::lock;
use world::{Bucket, World};

use crate::klamm::{bucket, settings};

pub(super) const DATA_DIR: &str = "/data";

/// The state of a node's last process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NodeState {
    Starting,
    Serving,
    /// It has exited with this message, and waits for an administrator.
    Exited(String),
    /// It has exited, and `klamm broker` would start again by itself.
    Restarting,
}

/// One cluster's hosts and settings.
#[derive(Clone)]
pub(super) struct Site {
    simulation: Simulation,
    /// The hosts, by node ID.
    pub(super) hosts: Vec<HostId>,
    /// The hosts in `controller.quorum.voters`.
    voters: Vec<HostId>,
    settings: Vec<(&'static str, &'static str)>,
    has_bucket: bool,
    states: Rc<RefCell<BTreeMap<usize, NodeState>>>,
    stop_signals: Rc<RefCell<BTreeMap<usize, Rc<Notify>>>>,
    /// The keys that its nodes have written or deleted.
    pub(super) changed_keys: Arc<Mutex<Vec<String>>>,
}

impl Site {
    pub(super) fn new(
        simulation: &Simulation,
        (hosts, voters): (Vec<HostId>, Vec<HostId>),
        has_bucket: bool,
        extra: &[(&'static str, &'static str)],
    ) -> Self {
        let tiering = bucket::SETTINGS.into_iter().filter(|_| has_bucket);
        Self {
            simulation: simulation.clone(),
            hosts,
            voters,
            settings: tiering.chain(extra.iter().copied()).collect(),
            has_bucket,
            states: Rc::default(),
            stop_signals: Rc::default(),
            changed_keys: Arc::default(),
        }
    }

    pub(super) fn ids(&self) -> Range<usize> {
        0..self.hosts.len()
    }

    /// Returns the state of a node that was started, and not killed or stopped since.
    pub(super) fn state(&self, id: usize) -> Option<NodeState> {
        self.states.borrow().get(&id).cloned()
    }

    pub(super) fn start(&self, id: usize) {
        let (site, host) = (self.clone(), self.hosts[id]);
        let stop = Rc::new(Notify::new());
        self.stop_signals.borrow_mut().insert(id, Rc::clone(&stop));
        self.states.borrow_mut().insert(id, NodeState::Starting);
        self.simulation.start(host, move |world| {
            Box::pin(async move {
                let rejoins = || broker::rejoins_at_next_start(&*world.disk, Path::new(DATA_DIR));
                let was_rejoining = rejoins();
                match site.serve(world.clone(), id, &stop).await {
                    None => drop(site.states.borrow_mut().remove(&id)),
                    Some(reason) => {
                        site.simulation.record(format_args!("exited: {reason}"));
                        let restarts = !was_rejoining && rejoins();
                        let state = if restarts {
                            NodeState::Restarting
                        } else {
                            NodeState::Exited(reason)
                        };
                        site.states.borrow_mut().insert(id, state);
                    }
                }
                site.simulation.kill(host);
            })
        });
    }

    /// Runs a broker, and returns its error unless it was stopped.
    async fn serve(&self, world: World, id: usize, stop: &Notify) -> Option<String> {
        let address = |host: &HostId| host.address().to_string();
        let voters: Vec<String> = self.voters.iter().map(address).collect();
        let node = (i32::try_from(id).expect("there are few nodes"), &*address(&self.hosts[id]));
        let settings = settings(self.simulation.seed(), &voters, node, &self.settings);
        let bucket = self.has_bucket.then(|| -> Arc<dyn Bucket> {
            let inner = self.simulation.bucket(self.hosts[id]);
            Arc::new(WatchedBucket { inner, changed_keys: Arc::clone(&self.changed_keys) })
        });
        let running = match broker::Broker::start(world, settings, bucket).await {
            Ok(running) => running,
            Err(error) => return Some(error.to_string()),
        };
        self.states.borrow_mut().insert(id, NodeState::Serving);
        tokio::select! {
            biased;
            reason = running.failed() => Some(reason.to_string()),
            () = stop.notified() => running.stop().await.err().map(|error| error.to_string()),
        }
    }

    /// Starts the nodes whose process would have replaced itself.
    pub(super) fn restart_rejoining(&self) {
        for id in self.ids().filter(|id| self.state(*id) == Some(NodeState::Restarting)) {
            self.start(id);
        }
    }

    /// Asks a node to stop gracefully.
    pub(super) fn stop(&self, id: usize) {
        self.stop_signals.borrow()[&id].notify_one();
    }

    pub(super) fn kill(&self, id: usize) {
        self.states.borrow_mut().remove(&id);
        self.simulation.kill(self.hosts[id]);
    }
}

/// Records the keys that a node changes.
struct WatchedBucket {
    inner: Arc<dyn Bucket>,
    changed_keys: Arc<Mutex<Vec<String>>>,
}

impl WatchedBucket {
    fn changing(&self, key: &str) -> &dyn Bucket {
        lock(&self.changed_keys).push(key.to_owned());
        &*self.inner
    }
}

type Response<T> = LocalFuture<Result<T, BucketError>>;

impl Bucket for WatchedBucket {
    fn put(&self, key: &str, bytes: Bytes, condition: Condition) -> Response<String> {
        self.changing(key).put(key, bytes, condition)
    }

    fn upload(&self, key: &str) -> Box<dyn Upload> {
        self.changing(key).upload(key)
    }

    fn get(&self, key: &str) -> Response<Object> {
        self.inner.get(key)
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Response<Bytes> {
        self.inner.get_range(key, range)
    }

    fn delete(&self, key: &str) -> Response<()> {
        self.changing(key).delete(key)
    }

    fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Response<Vec<String>> {
        self.inner.list(prefix, after, limit)
    }

    fn abort_uploads(&self, prefix: &str, before_ms: i64) -> Response<usize> {
        self.changing(prefix).abort_uploads(prefix, before_ms)
    }
}
