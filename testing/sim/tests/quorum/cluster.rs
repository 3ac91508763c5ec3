//! The test fixture: a cluster of three brokers in the simulator, and a client that connects to one
//! broker at a time.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::{Broker, Recovery, RecoveryKind, RunningBroker};
use client::connection::Connection;
use config::Settings;
use tokio::sync::Notify;
use tracing_subscriber::EnvFilter;
use wire::create_topics::request::CreatableTopic;
use wire::{CreateTopicsRequest, ErrorCode, MetadataRequest, Str};
use world::simulated::{DiskSnapshot, HostId, Simulation, SimulationOptions, Trace};
use world::{Bucket, World};

use super::tiers::bucket::{FaultyBucket, StoreFaults};

pub(crate) const PORT: u16 = 9092;
pub(crate) const DATA_DIR: &str = "/data";
pub(crate) const CLUSTER_ID: &str = "AAAAAAAAAAAAAAAAAAAAAQ";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

/// A broker process, with the signal that stops it.
#[derive(Default)]
struct Process {
    running: RefCell<Option<RunningBroker>>,
    stop: Notify,
    /// The reason why the broker exited on its own or failed to stop cleanly.
    failure: RefCell<Option<String>>,
    /// The reason why the broker did not start.
    start_failure: RefCell<Option<String>>,
    is_serving: Cell<bool>,
    waits_until_safe: Cell<bool>,
}

/// A cluster whose voters have node IDs 1 to 3. Brokers 4 to 6 can be added as observers.
#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) simulation: Simulation,
    hosts: Vec<HostId>,
    pub(crate) client: World,
    extra_settings: Rc<RefCell<Vec<(&'static str, &'static str)>>>,
    /// The faults that are injected into the bucket.
    pub(crate) bucket_faults: Arc<StoreFaults>,
    processes: Rc<RefCell<BTreeMap<i32, Rc<Process>>>>,
}

pub(crate) const NODES: [i32; 3] = [1, 2, 3];

/// Returns the rack of a broker.
pub(crate) fn rack(id: i32) -> String {
    format!("rack-{id}")
}

/// Starts three brokers and runs `test`.
pub(crate) fn run<T>(seed: u64, test: impl AsyncFnOnce(&Cluster) -> T) -> (T, Trace) {
    run_with(seed, &[], test)
}

/// Like [`run`], with extra settings. In their values, `{address}` stands for the broker's own
/// address and `{address-1}` for that of node 1.
pub(crate) fn run_with<T>(
    seed: u64,
    extra_settings: &[(&'static str, &'static str)],
    test: impl AsyncFnOnce(&Cluster) -> T,
) -> (T, Trace) {
    // Show broker logs with `RUST_LOG=broker=debug`. Another test may already have installed the
    // subscriber.
    let log = tracing_subscriber::fmt().with_env_filter(EnvFilter::from_default_env());
    let _ = log.with_test_writer().try_init();
    let options = SimulationOptions { trace_lines_max: 100_000, ..SimulationOptions::new(seed) };
    let simulation = Simulation::new(options);
    let result = simulation.run(async {
        let add = |id: i32| simulation.add_host(&format!("broker-{id}"));
        let mut hosts: Vec<HostId> = (1..=5).map(add).collect();
        let client = simulation.world(simulation.add_host("client"));
        // Add this host last, because the run that a seed produces depends on the order of the
        // hosts.
        hosts.push(add(6));
        let (simulation, extra_settings) =
            (simulation.clone(), Rc::new(RefCell::new(extra_settings.to_vec())));
        let (bucket_faults, processes) = (Arc::default(), Rc::default());
        let cluster =
            Cluster { simulation, hosts, client, extra_settings, bucket_faults, processes };
        NODES.iter().for_each(|id| cluster.start(*id));
        test(&cluster).await
    });
    (result, simulation.trace())
}

impl Cluster {
    pub(crate) fn host(&self, id: i32) -> HostId {
        self.hosts[usize::try_from(id - 1).expect("node IDs start at 1")]
    }

    /// Returns a client for the cluster.
    pub(crate) fn clients(&self) -> client::Cluster {
        let bootstrap = NODES.map(|id| format!("{}:{PORT}", self.host(id).address())).into();
        let options = client::ClusterOptions { bootstrap, ..Default::default() };
        client::Cluster::new(self.client.clone(), options)
    }

    /// Returns a broker's settings. Each broker is in its own rack.
    fn settings(&self, id: i32) -> Settings {
        let address = |id: i32| self.host(id).address();
        let voters = NODES.map(|id| format!("{id}@{}:{PORT}", address(id))).join(",");
        let (listener, node) = (format!("PLAINTEXT://{}:{PORT}", address(id)), id.to_string());
        let rack = rack(id);
        let mut settings: config::Properties = [
            ("log.dirs", DATA_DIR),
            ("listeners", &listener),
            ("klamm.http.listener", ""),
            ("node.id", &node),
            ("broker.rack", &rack),
            ("klamm.cluster.id", CLUSTER_ID),
            ("controller.quorum.voters", &voters),
            ("klamm.shards", "1"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
        for (key, value) in &*self.extra_settings.borrow() {
            let mut value = value.replace("{address}", &address(id).to_string());
            let (role, name) = if NODES.contains(&id) {
                ("controller", "CONTROLLER")
            } else {
                ("broker", "PLAINTEXT")
            };
            value = value.replace("{role}", role).replace("{name}", name);
            for node in NODES {
                value = value.replace(&format!("{{address-{node}}}"), &address(node).to_string());
            }
            settings.insert((*key).to_owned(), value);
        }
        Settings::resolve(settings).expect("the settings are valid")
    }

    /// Adds a setting for brokers that are started later.
    pub(crate) fn set(&self, key: &'static str, value: &'static str) {
        self.extra_settings.borrow_mut().push((key, value));
    }

    /// Removes a setting for brokers that are started later.
    pub(crate) fn unset(&self, key: &str) {
        self.extra_settings.borrow_mut().retain(|(other, _)| *other != key);
    }

    /// Starts a stopped broker.
    pub(crate) fn start(&self, id: i32) {
        let process = Rc::new(Process::default());
        self.processes.borrow_mut().insert(id, Rc::clone(&process));
        let (settings, simulation, host) =
            (self.settings(id), self.simulation.clone(), self.host(id));
        let bucket_faults = Arc::clone(&self.bucket_faults);
        self.simulation.start(host, move |world| {
            Box::pin(async move {
                let has_bucket = settings.broker.tier_bucket.is_some();
                let bucket = has_bucket.then(|| -> Arc<dyn Bucket> {
                    Arc::new(FaultyBucket { inner: simulation.bucket(host), faults: bucket_faults })
                });
                let running = match Broker::launch(world, settings, bucket).await {
                    Ok(running) => running,
                    Err(error) => {
                        *process.start_failure.borrow_mut() = Some(error.to_string());
                        return simulation.kill(host);
                    }
                };
                let (failed, serving) = (running.failed(), running.wait_until_serving());
                *process.running.borrow_mut() = Some(running);
                let mark_serving = async {
                    serving.await;
                    process.is_serving.set(true);
                    std::future::pending::<()>().await;
                };
                tokio::select! {
                    biased;
                    () = mark_serving => {}
                    () = process.stop.notified() => {}
                    reason = failed => {
                        process.running.borrow_mut().take();
                        *process.failure.borrow_mut() = Some(reason.to_string());
                        return simulation.kill(host);
                    }
                }
                let running = process.running.borrow_mut().take().expect("the broker is running");
                if process.waits_until_safe.get() {
                    running.wait_until_safe().await;
                }
                if let Err(error) = running.stop().await {
                    *process.failure.borrow_mut() = Some(error.to_string());
                }
                simulation.kill(host);
            })
        });
    }

    pub(crate) fn kill(&self, id: i32) {
        self.processes.borrow_mut().remove(&id);
        self.simulation.kill(self.host(id));
    }

    pub(crate) fn power_loss(&self, id: i32) {
        self.processes.borrow_mut().remove(&id);
        self.simulation.power_loss(self.host(id));
    }

    /// Returns the reason why a broker exited on its own or failed to stop cleanly, if any.
    pub(crate) fn failure(&self, id: i32) -> Option<String> {
        self.processes.borrow().get(&id)?.failure.borrow().clone()
    }

    /// Returns the reason why a broker did not start, if any.
    pub(crate) fn start_failure(&self, id: i32) -> Option<String> {
        self.processes.borrow().get(&id)?.start_failure.borrow().clone()
    }

    /// Stops a broker gracefully, without waiting for the disruption lease.
    pub(crate) fn stop(&self, id: i32) {
        self.processes.borrow()[&id].stop.notify_one();
    }

    /// Stops a broker as SIGTERM does, by first waiting until that is safe.
    pub(crate) fn stop_when_safe(&self, id: i32) {
        self.processes.borrow()[&id].waits_until_safe.set(true);
        self.stop(id);
    }

    /// Deletes the data directory of a stopped broker.
    pub(crate) fn wipe(&self, id: i32) {
        let disk = self.simulation.world(self.host(id)).disk;
        disk.remove_dir_all(Path::new(DATA_DIR)).expect("removes");
    }

    /// Exchanges the data directory of a stopped broker for a second one, which is empty at first.
    pub(crate) fn swap_disk(&self, id: i32) {
        let disk = self.simulation.world(self.host(id)).disk;
        let current = Path::new(DATA_DIR);
        let [spare, moved] = ["spare", "moved"].map(|name| current.with_extension(name));
        disk.rename(current, &moved).expect("renames");
        if disk.exists(&spare) {
            disk.rename(&spare, current).expect("renames");
        }
        disk.rename(&moved, &spare).expect("renames");
    }

    /// Takes a snapshot of each voter's disk, at the same moment.
    pub(crate) fn snapshots(&self) -> [DiskSnapshot; 3] {
        NODES.map(|id| self.simulation.disk(self.host(id)).snapshot())
    }

    /// Kills the voters, and replaces their disks.
    pub(crate) fn restore(&self, snapshots: &[DiskSnapshot; 3]) {
        for (id, snapshot) in NODES.into_iter().zip(snapshots) {
            self.kill(id);
            self.simulation.disk(self.host(id)).restore(snapshot);
        }
    }

    /// Stops the voters, and runs `klamm cluster recover --from-snapshot` on node 1.
    pub(crate) fn accept_snapshots(&self) {
        NODES.into_iter().for_each(|id| self.kill(id));
        let recovery = Recovery::open(&self.simulation.world(self.host(1)), Path::new(DATA_DIR));
        recovery
            .expect("it has metadata")
            .execute(RecoveryKind::Snapshots)
            .expect("it is recovered");
    }

    /// Accepts the snapshots, and starts the voters.
    pub(crate) async fn recover_from_snapshots(&self) {
        self.accept_snapshots();
        NODES.into_iter().for_each(|id| self.start(id));
        for id in [2, 3] {
            let has_exited = |it: &Self| it.start_failure(id).or(it.failure(id)).is_some();
            self.wait_until(Duration::from_secs(10), "the other voter restarts", has_exited).await;
            self.start(id);
        }
        self.wait_until_ready().await;
    }

    /// Starts over with broker 1 as the only node.
    pub(crate) fn keep_only_first(&self) {
        for id in NODES {
            self.kill(id);
            self.wipe(id);
        }
        self.processes.borrow_mut().clear();
        self.set("controller.quorum.voters", "1@{address}:9092");
        self.start(1);
    }

    /// Moves all leadership to the preferred replicas.
    pub(crate) async fn elect_preferred(&self) {
        let request = wire::ElectLeadersRequest { topic_partitions: None, ..Default::default() };
        let connection = self.connect(2).await.expect("the broker is listening");
        connection.send(&request, 5 * TIMEOUT).await.expect("the broker responds");
    }

    /// Returns the directory ID of a broker's data directory.
    pub(crate) fn directory(&self, id: i32) -> wire::Uuid {
        let disk = self.simulation.world(self.host(id)).disk;
        let properties = disk
            .read(&Path::new(DATA_DIR).join("meta.properties"))
            .expect("meta.properties exists");
        let properties = String::from_utf8(properties).expect("text");
        let line = properties.lines().find_map(|line| line.strip_prefix("directory.id="));
        line.expect("meta.properties has a directory ID")
            .parse()
            .expect("the directory ID is valid")
    }

    /// Whether a broker has written the clean shutdown marker.
    pub(crate) fn is_marked_clean(&self, id: i32) -> bool {
        let path = Path::new(DATA_DIR).join(".kafka_cleanshutdown");
        self.simulation.world(self.host(id)).disk.exists(&path)
    }

    /// Whether a broker's quorum directory contains this file.
    pub(crate) fn has_file(&self, id: i32, name: &str) -> bool {
        let path = Path::new(DATA_DIR).join("__cluster_metadata").join(name);
        self.simulation.world(self.host(id)).disk.exists(&path)
    }

    /// Whether a broker serves clients.
    pub(crate) fn is_serving(&self, id: i32) -> bool {
        let processes = self.processes.borrow();
        let is_up = |it: &Rc<Process>| it.is_serving.get() && it.running.borrow().is_some();
        processes.get(&id).is_some_and(is_up)
    }

    /// Returns the quorum leader according to one broker.
    pub(crate) fn leader_seen_by(&self, id: i32) -> Option<i32> {
        let processes = self.processes.borrow();
        let process = processes.get(&id).filter(|process| process.is_serving.get())?;
        process.running.borrow().as_ref()?.controller_id()
    }

    /// Returns the quorum leader, if all started brokers except `excluded` agree on one of them.
    pub(crate) fn leader_excluding(&self, excluded: &[i32]) -> Option<i32> {
        let processes = self.processes.borrow();
        let others = processes.iter().filter(|(id, _)| !excluded.contains(id));
        let mut leaders = others.map(|(id, _)| self.leader_seen_by(*id));
        let first = leaders.next()??;
        let is_included = processes.contains_key(&first) && !excluded.contains(&first);
        (is_included && leaders.all(|leader| leader == Some(first))).then_some(first)
    }

    pub(crate) fn leader(&self) -> Option<i32> {
        self.leader_excluding(&[])
    }

    /// Waits up to `timeout` for `condition`, and returns the elapsed time. Panics on timeout.
    pub(crate) async fn wait_until(
        &self,
        timeout: Duration,
        description: &str,
        condition: impl Fn(&Self) -> bool,
    ) -> Duration {
        let started_at = self.simulation.elapsed();
        while !condition(self) {
            let elapsed = self.simulation.elapsed().saturating_sub(started_at);
            assert!(
                elapsed < timeout,
                "seed {}: timed out waiting for: {description}",
                self.simulation.seed()
            );
            self.simulation.sleep(Duration::from_millis(5)).await;
        }
        self.simulation.elapsed().saturating_sub(started_at)
    }

    /// Waits until all started brokers serve and agree on a leader, and returns that leader.
    pub(crate) async fn wait_until_ready(&self) -> i32 {
        let all_serving = |cluster: &Self| {
            let ids: Vec<i32> = cluster.processes.borrow().keys().copied().collect();
            ids.iter().all(|id| cluster.is_serving(*id)) && cluster.leader().is_some()
        };
        self.wait_until(
            Duration::from_secs(20),
            "all brokers serve and agree on a leader",
            all_serving,
        )
        .await;
        self.leader().expect("there is a leader")
    }

    pub(crate) async fn connect(&self, id: i32) -> Result<Connection, client::Error> {
        let host = self.host(id).address().to_string();
        Connection::open(&self.client, &host, PORT, "tester").await
    }

    /// Returns a broker's `/metrics` page. Its `klamm.http.listener` must be on port 9644.
    pub(crate) async fn metrics(&self, id: i32) -> String {
        let host = self.host(id).address().to_string();
        let stream = self.client.net.connect(&host, 9644).await.expect("the broker is listening");
        client::http::get(stream, &host, "/metrics").await.expect("it responds").into_body()
    }

    /// Creates a topic through the current leader, retrying until it exists.
    pub(crate) async fn create(&self, name: &str) {
        for _ in 0..200 {
            let code = match self.leader() {
                Some(leader) => self.create_via(leader, name).await,
                None => None,
            };
            if matches!(code, Some(ErrorCode::None | ErrorCode::TopicAlreadyExists)) {
                return;
            }
            self.simulation.sleep(Duration::from_millis(50)).await;
        }
        panic!("seed {}: {name} cannot be created", self.simulation.seed());
    }

    /// Sends one CreateTopics request to a broker, and returns its error code if it responds.
    pub(crate) async fn create_via(&self, id: i32, name: &str) -> Option<ErrorCode> {
        let topic = CreatableTopic {
            name: Str::from(name),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let connection = self.connect(id).await.ok()?;
        let response = connection.send(&request, TIMEOUT).await.ok()?;
        ErrorCode::from_number(response.topics.first()?.error_code)
    }

    /// Returns the topics in a broker's metadata.
    pub(crate) async fn topics(&self, id: i32) -> Vec<String> {
        let request = MetadataRequest { topics: None, ..Default::default() };
        let Ok(connection) = self.connect(id).await else { return Vec::new() };
        let Ok(response) = connection.send(&request, TIMEOUT).await else { return Vec::new() };
        let names = response.topics.into_iter().filter_map(|topic| topic.name);
        names.map(|name| name.to_string()).collect()
    }

    /// Waits until a broker's metadata has exactly these topics.
    pub(crate) async fn wait_for_topics(&self, id: i32, topics: &[String]) {
        let mut actual = Vec::new();
        for _ in 0..400 {
            actual = self.topics(id).await;
            if actual == topics {
                return;
            }
            self.simulation.sleep(Duration::from_millis(25)).await;
        }
        panic!("seed {}: node {id} has topics {actual:?}", self.simulation.seed());
    }
}
