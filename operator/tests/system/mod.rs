//! Runs the reconcilers against a real broker. A test chooses the time that they see, and changes or
//! inspects the broker as another client.

mod network;
mod platform;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use client::admin::{CommittedOffset, ConfigResource, ConfigSource, NewTopic};
use client::{Admin, ClusterOptions, TopicPartition};
use crds::{Key, Resource};
use operator::platform::{Event, RunningBrokers};
use operator::reconcile::Pass;
use operator::{Now, Reconciler};
use world::World;
use world::simulated::{HostId, NetFaults, Simulation, SimulationOptions};

pub(crate) use self::network::Fault;
use self::network::{LossyNet, Traffic};
pub(crate) use self::platform::ready;

const CLUSTER_ID: &str = "c3Rvcm0tb2YtYnJva2Vycw";
/// How long the brokers get to finish what a request has started.
const PAUSE: Duration = Duration::from_millis(50);

/// A broker, and a platform for its operator.
pub(crate) struct System {
    pub(crate) simulation: Simulation,
    pub(crate) broker: HostId,
    /// The test's own client, which meets no faults.
    pub(crate) admin: Admin,
    operator_admin: RefCell<Admin>,
    net: LossyNet,
    pub(crate) resources: RefCell<BTreeMap<Key, Resource>>,
    pub(crate) running: RefCell<BTreeMap<Key, RunningBrokers>>,
    pub(crate) events: RefCell<Vec<Event>>,
    /// The number of statuses that were written.
    pub(crate) writes: Cell<usize>,
    /// Whether status updates are lost, as if the operator crashed before writing them.
    pub(crate) lose_statuses: Cell<bool>,
    /// Whether the Clusters have been deleted, although the cached resources do not show it yet.
    pub(crate) are_clusters_deleted: Cell<bool>,
}

/// A topic as the broker has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BrokerTopic {
    pub(crate) id: String,
    pub(crate) partitions: usize,
    pub(crate) replicas: usize,
    /// The settings that the topic overrides.
    pub(crate) config: BTreeMap<String, String>,
}

pub(crate) fn simulate(test: impl AsyncFnOnce(&Simulation)) {
    let simulation = Simulation::new(SimulationOptions::new(1));
    // A request is then one write.
    simulation.set_net_faults(NetFaults { short_write: 0, ..NetFaults::default() });
    let test: std::pin::Pin<Box<dyn Future<Output = ()>>> = Box::pin(test(&simulation));
    simulation.run(test);
}

/// Returns the time `seconds` after the start of a test.
pub(crate) fn at(seconds: u64) -> Now {
    let tick = Duration::from_secs(seconds);
    Now { wall_ms: 1_000_000_000 + i64::try_from(tick.as_millis()).unwrap(), tick }
}

/// Starts a broker on a new host, and waits until it serves.
pub(crate) async fn start_broker(simulation: &Simulation, overrides: &[(&str, &str)]) -> HostId {
    let host = simulation.add_host(&format!("broker-{}", simulation.hosts().len()));
    let (listener, voters) =
        (format!("PLAINTEXT://{}:9092", host.address()), format!("0@{}:9092", host.address()));
    let defaults = [
        ("log.dirs", "/data"),
        ("listeners", &listener),
        ("node.id", "0"),
        ("controller.quorum.voters", &voters),
        ("klamm.cluster.id", CLUSTER_ID),
        ("auto.create.topics.enable", "false"),
        ("offsets.topic.num.partitions", "1"),
        ("klamm.http.listener", ""),
        ("klamm.shards", "1"),
        ("klamm.deleted.topic.retention.ms", "0"),
    ];
    let settings =
        defaults.iter().chain(overrides).map(|(key, value)| (key.to_string(), value.to_string()));
    let settings = config::Settings::resolve(settings.collect()).unwrap();
    let has_bucket = overrides.iter().any(|(key, _)| *key == "klamm.tier.bucket");
    let (started, is_started) = tokio::sync::oneshot::channel();
    let bucket = has_bucket.then(|| simulation.bucket(host));
    simulation.start(host, |world| {
        Box::pin(async {
            let running = broker::Broker::start(world, settings, bucket).await.unwrap();
            started.send(()).unwrap();
            panic!("the broker failed: {}", running.failed().await);
        })
    });
    is_started.await.unwrap();
    host
}

fn connect(world: World, broker: HostId, retry_for: Duration) -> Admin {
    let bootstrap = vec![format!("{}:9092", broker.address())];
    Admin::new(client::Cluster::new(
        world,
        ClusterOptions { bootstrap, retry_for, ..ClusterOptions::default() },
    ))
}

impl System {
    /// Starts an empty broker, and declares a Cluster `demo` and the resources in `yaml`. It ends the previous system.
    pub(crate) async fn start(simulation: &Simulation, yaml: &str) -> Rc<Self> {
        Self::with_settings(simulation, yaml, &[]).await
    }

    pub(crate) async fn with_settings(
        simulation: &Simulation,
        yaml: &str,
        settings: &[(&str, &str)],
    ) -> Rc<Self> {
        simulation.hosts().into_iter().for_each(|host| simulation.kill(host));
        let broker = start_broker(simulation, settings).await;
        let world =
            simulation.world(simulation.add_host(&format!("client-{}", simulation.hosts().len())));
        let admin = connect(world.clone(), broker, Duration::from_secs(30));
        while admin.describe_cluster().await.unwrap().brokers.is_empty() {
            simulation.sleep(PAUSE).await;
        }
        let system = Self {
            simulation: simulation.clone(),
            broker,
            operator_admin: RefCell::new(admin.clone()),
            admin,
            net: LossyNet { inner: world.net, traffic: Arc::default() },
            resources: RefCell::default(),
            running: RefCell::default(),
            events: RefCell::default(),
            writes: Cell::default(),
            lose_statuses: Cell::default(),
            are_clusters_deleted: Cell::default(),
        };
        system.connect_operator(broker, Duration::from_secs(2));
        system.declare_only(yaml);
        Rc::new(system)
    }

    /// Gives the operator a new client. One that does not retry passes each fault on to the reconcilers.
    pub(crate) fn connect_operator(&self, broker: HostId, retry_for: Duration) {
        let world =
            World { net: Arc::new(self.net.clone()), ..self.admin.cluster().world().clone() };
        self.operator_admin.replace(connect(world, broker, retry_for));
    }

    /// Returns the operator's requests and their faults.
    pub(crate) fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.net.traffic()
    }

    /// Injects a fault into the operator's request after the next `skipped` ones.
    pub(crate) fn inject(&self, skipped: usize, fault: Fault) {
        let mut traffic = self.traffic();
        traffic.fault = Some((traffic.requests + skipped, fault));
    }

    /// Returns whether the injected fault has happened, and withdraws it otherwise.
    pub(crate) fn end_fault(&self) -> bool {
        self.traffic().fault.take().is_none()
    }

    pub(crate) fn reconciler(self: &Rc<Self>) -> Reconciler {
        Reconciler::new(self.clone())
    }

    /// Reconciles everything once.
    pub(crate) async fn pass(&self, reconciler: &mut Reconciler, second: u64) -> Pass {
        let pass = reconciler.reconcile_all(at(second)).await;
        self.simulation.sleep(PAUSE).await;
        pass
    }

    /// Reconciles everything once per second, starting at `from`, until two consecutive passes do
    /// nothing. Panics after 20 passes.
    pub(crate) async fn settle(self: &Rc<Self>, from: u64) -> u64 {
        let mut reconciler = self.reconciler();
        let mut idle_passes = 0;
        for second in from..from + 20 {
            let pass = self.pass(&mut reconciler, second).await;
            idle_passes = if pass.steps == 0 && pass.written == 0 { idle_passes + 1 } else { 0 };
            if idle_passes == 2 {
                return second;
            }
        }
        panic!("reconciliation does not converge: {:#?}", self.resources.borrow());
    }

    pub(crate) async fn broker_topic(&self, name: &str) -> Option<BrokerTopic> {
        let topic =
            self.admin.topics(Some(&[name.to_owned()])).await.unwrap().topics.remove(name)?;
        let resource = ConfigResource::Topic(name.to_owned());
        let mut config = self.admin.describe_configs(&resource, false).await.unwrap();
        config.retain(|_, it| it.source == ConfigSource::Topic);
        Some(BrokerTopic {
            id: topic.id.to_string(),
            partitions: topic.partitions.len(),
            replicas: topic.partitions[&0].replicas.len(),
            config: config.into_iter().map(|(key, it)| (key, it.value.unwrap())).collect(),
        })
    }

    /// Returns the names of the topics that are not the broker's own.
    pub(crate) async fn topic_names(&self) -> Vec<String> {
        let topics = self.admin.topics(None).await.unwrap().topics;
        topics.into_keys().filter(|name| !name.starts_with("__")).collect()
    }

    pub(crate) async fn create_topic(
        &self,
        name: &str,
        partitions: i32,
        config: &[(&str, &str)],
    ) -> BrokerTopic {
        let configs =
            config.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: Some(partitions),
            replicas: Some(1),
            configs,
        };
        self.admin.create_topic(&topic, false).await.unwrap();
        self.broker_topic(name).await.unwrap()
    }

    pub(crate) async fn delete_topic(&self, name: &str) {
        self.admin.delete_topic(name).await.unwrap();
    }

    /// Sets a topic's setting, or removes it.
    pub(crate) async fn alter_topic(&self, name: &str, key: &str, value: Option<&str>) {
        let change = [(key.to_owned(), value.map(str::to_owned))].into();
        self.admin
            .alter_configs(&ConfigResource::Topic(name.to_owned()), &change, false)
            .await
            .unwrap();
    }

    /// Commits an offset for each of a topic's first partitions.
    pub(crate) async fn commit(&self, group: &str, topic: &str, offsets: &[i64]) {
        let committed = |offset: &i64| CommittedOffset {
            offset: *offset,
            leader_epoch: -1,
            metadata: String::new(),
        };
        let partitions = (0..).map(|index| TopicPartition::new(topic, index));
        let offsets = partitions.zip(offsets.iter().map(committed)).collect();
        self.admin.commit_offsets(group, &offsets).await.unwrap();
    }

    pub(crate) async fn has_group(&self, group: &str) -> bool {
        self.admin.describe_group(group).await.unwrap().is_some()
    }
}
