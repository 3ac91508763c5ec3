//! The system under test: one or more unmodified brokers, and the clients that use them.
//!
//! | File | Purpose |
//! | --- | --- |
//! | `context`, `value` | what all clients share; the values of their records |
//! | `produce` | produces unique records, with and without idempotence |
//! | `read` | follows each topic from its start, and reads everything at the end |
//! | `group` | members that join, consume, commit, and leave or die; offset fetches |
//! | `transactions` | replaces those three in the transaction workload |
//! | `undeletes` | deletes the topics of that workload, and brings them back |
//! | `rebalance` | replaces them in the workload of consumer and streams groups |
//! | `queues` | replaces them in the share group workload |
//! | `recovery` | replaces them and the fault schedule in runs that lose records |
//! | `copies` | replaces clients and schedule, and starts brokers from snapshots of disks |
//! | `lasting` | adds patient clients, and replaces the schedule by one fault that lasts |
//! | `outages` | replaces the schedule by power cuts of all machines |
//! | `mirror` | replaces clients and schedule, and adds a second cluster, which this one copies |
//! | `moves` | reassigns replicas and elects leaders, given several brokers |
//! | `maintenance` | voter changes, drains, leases, balancing, and adding and removing a broker |
//! | `bucket` | looks for orphaned and missing objects at the end |
//! | `replicas` | waits for all replicas to be in sync at the end, and compares their logs |
//!
//! `orders` has the default durability, and `views` has `replicated`. With three brokers, each partition
//! has three replicas and a minimum ISR of two.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use client::{Admin, TopicPartition};
use tokio::sync::Notify;
use wire::ErrorCode;
use world::World;
use world::clock::LocalFuture;
use world::simulated::{HostId, SeededRng, Simulation};

use crate::checks::{self, Check};
use crate::faults::{Fault, FaultCounts};
use crate::history::{Event, Partition};
use crate::runner::{SharedHistory, System};

mod bucket;
mod context;
mod copies;
mod group;
mod lasting;
mod maintenance;
mod mirror;
mod moves;
mod outages;
mod produce;
mod queues;
mod read;
mod rebalance;
mod recovery;
mod replicas;
mod transactions;
mod undeletes;
mod value;

use context::ClientContext;
use value::{encode_value, parse_value};

pub use bucket::{is_used as has_bucket, is_used_for_replication as replicates_via_bucket};

/// The prefix of the brokers' host names, which is followed by the broker id.
const BROKER_PREFIX: &str = "broker-";
const PORT: u16 = 9092;
/// The topic that uses fsync.
const ORDERS: &str = "orders";
/// The topic that does not use fsync.
const VIEWS: &str = "views";
/// The topics and their partition counts.
const TOPICS: [(&str, i32); 2] = [(ORDERS, 3), (VIEWS, 2)];
const GROUPS: [&str; 2] = ["inventory", "notification"];
/// Shorter than most faults, so that clients retry during a fault.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a client waits after an error.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The client workload of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// Plain producers, readers and classic groups.
    #[default]
    Records,
    /// Transactional workers.
    Transactions,
    /// Transactional workers whose topics are deleted, replaced and undeleted.
    Undeletes,
    /// Members of consumer and streams groups.
    Groups,
    /// Workers of a share group.
    Queues,
    /// Groups that keep running through power losses, unclean elections, repairs, restores and snapshots. Needs three brokers.
    Recovery,
    /// A mirror of a second cluster, which ends in a cut-over, a failover or a loss in the source. Needs three brokers.
    Mirror,
    /// Cut-overs, failovers and reversals between two clusters, while clients run and change things. Needs three brokers.
    Drills,
    /// The default clients, while one broker has a fault of its disk, network or clock that lasts. Needs three brokers or more.
    LastingFaults,
    /// Brokers, whole clusters and clones start from snapshots of disks. Needs one broker or three.
    Copies,
    /// The default clients and durability, while all machines lose power and disks are lost. Needs three brokers or more.
    Outages,
}

/// A cluster of real brokers as the system under test. Create one for each run.
#[derive(Clone)]
pub struct Klamm {
    brokers: usize,
    /// The brokers' hosts, by id. With several brokers, the last is a spare that joins and leaves.
    hosts: Rc<RefCell<Vec<HostId>>>,
    /// The shutdown signal of each broker.
    stop_signals: Rc<RefCell<BTreeMap<HostId, Rc<Notify>>>>,
    /// The hosts whose disks are currently failing.
    failing: Rc<RefCell<BTreeSet<HostId>>>,
    /// The hosts on which a bit has been flipped.
    corrupted: Rc<RefCell<BTreeSet<HostId>>>,
    /// Whether the spare broker is in the cluster or joining it.
    is_spare_in_use: Rc<Cell<bool>>,
    /// Whether brokers restore the cluster from the bucket.
    is_restoring: Rc<Cell<bool>>,
    /// Whether this is the source of the mirror workload, which has its own id and no bucket.
    is_source: bool,
    workload: Workload,
}

impl Klamm {
    /// Creates a cluster of `brokers` brokers, all of which are voters.
    pub fn new(brokers: usize) -> Self {
        Self {
            brokers,
            hosts: Rc::default(),
            stop_signals: Rc::default(),
            failing: Rc::default(),
            corrupted: Rc::default(),
            is_spare_in_use: Rc::default(),
            is_restoring: Rc::default(),
            is_source: false,
            workload: Workload::Records,
        }
    }

    /// Selects the workload.
    #[must_use]
    pub fn with_workload(self, workload: Workload) -> Self {
        Self { workload, ..self }
    }

    /// Whether this run has disk pressure. The other workloads mostly fill internal topics.
    pub fn has_disk_pressure(&self, seed: u64) -> bool {
        self.workload == Workload::Records && bucket::has_disk_pressure(seed)
    }

    fn client_context(
        &self,
        simulation: &Simulation,
        history: &SharedHistory,
    ) -> Rc<ClientContext> {
        let mut ctx = ClientContext::new(self.brokers, simulation.seed(), Rc::clone(history));
        if self.has_disk_pressure(simulation.seed()) {
            ctx.tiering = &bucket::PRESSURE_TOPIC_SETTINGS;
        }
        if self.workload == Workload::Outages {
            ctx.replicas = outages::replicas(simulation.seed(), self.brokers);
            ctx.has_replicated_topic = false;
        }
        Rc::new(ctx)
    }

    /// Starts the producers, readers and groups of the default workload.
    fn start_record_clients(
        &self,
        simulation: &Simulation,
        history: &SharedHistory,
    ) -> Rc<ClientContext> {
        let ctx = self.create_record_topics(simulation, history);
        let start = |name: &str, work: &dyn Fn(World, Rc<ClientContext>) -> LocalFuture<()>| {
            let host = simulation.add_host(name);
            simulation.start(host, |world| work(world, Rc::clone(&ctx)));
        };
        start("shop-1", &|world, ctx| Box::pin(produce::idempotent(world, ctx)));
        start("shop-2", &|world, ctx| Box::pin(produce::idempotent(world, ctx)));
        start("sensor", &|world, ctx| Box::pin(produce::plain(world, ctx)));
        start("reader", &|world, ctx| Box::pin(read::follow(world, ctx)));
        start("wanderer", &|world, ctx| Box::pin(read::follow_with_new_clients(world, ctx)));
        start("worker-1", &|world, ctx| Box::pin(group::run_members(world, ctx)));
        start("worker-2", &|world, ctx| Box::pin(group::run_members(world, ctx)));
        start("observer", &|world, ctx| Box::pin(group::poll_offsets(world, ctx)));
        ctx
    }

    /// Starts the client that creates the topics of the default workload.
    fn create_record_topics(
        &self,
        simulation: &Simulation,
        history: &SharedHistory,
    ) -> Rc<ClientContext> {
        let ctx = self.client_context(simulation, history);
        for partition in TOPICS.into_iter().flat_map(|(topic, _)| partitions(topic)) {
            ctx.record(Event::ProduceTarget { partition });
        }
        let host = simulation.add_host("admin");
        simulation.start(host, |world| Box::pin(create_topics(world, Rc::clone(&ctx))));
        ctx
    }

    /// Returns the id of the broker on `host`.
    fn id(&self, host: HostId) -> i32 {
        let hosts = self.hosts.borrow();
        let index =
            hosts.iter().position(|other| *other == host).expect("the host belongs to a broker");
        i32::try_from(index).expect("the broker id fits in i32")
    }
}

impl System for Klamm {
    fn checks(&self) -> &'static [Check] {
        match self.workload {
            Workload::Records => &checks::ALL,
            Workload::Transactions | Workload::Undeletes => &checks::transactions::ALL,
            Workload::Groups => &checks::groups::ALL,
            Workload::Queues => &checks::queues::ALL,
            Workload::Recovery => &checks::recovery::ALL,
            Workload::Mirror => &checks::mirror::ALL,
            Workload::Drills => &checks::drills::ALL,
            Workload::LastingFaults => &checks::LASTING_FAULTS,
            Workload::Copies => &checks::copies::ALL,
            Workload::Outages => &checks::OUTAGES,
        }
    }

    fn scripted_faults(&self) -> &'static [&'static str] {
        match self.workload {
            Workload::Recovery => &recovery::FAULTS,
            Workload::Mirror => &mirror::FAULTS,
            Workload::Drills => &mirror::drills::STEPS,
            Workload::LastingFaults => &lasting::FAULTS,
            Workload::Outages => &outages::FAULTS,
            // The last step needs other replicas.
            Workload::Copies if self.brokers == 1 => &copies::FAULTS[..3],
            Workload::Copies => &copies::FAULTS,
            _ => &[],
        }
    }

    fn script(
        &self,
        simulation: &Simulation,
        history: &SharedHistory,
    ) -> Option<LocalFuture<FaultCounts>> {
        let (klamm, simulation, history) = (self.clone(), simulation.clone(), Rc::clone(history));
        match self.workload {
            Workload::Recovery => Some(Box::pin(recovery::run(klamm, simulation, history))),
            Workload::Mirror => Some(Box::pin(mirror::run(klamm, simulation, history))),
            Workload::Drills => Some(Box::pin(mirror::drills::run(klamm, simulation, history))),
            Workload::LastingFaults => Some(Box::pin(lasting::run(klamm, simulation, history))),
            Workload::Copies => Some(Box::pin(copies::run(klamm, simulation, history))),
            Workload::Outages => Some(Box::pin(outages::run(klamm, simulation, history))),
            _ => None,
        }
    }

    /// A full disk purges deleted topics.
    fn may_fill_disks(&self) -> bool {
        self.workload != Workload::Undeletes
    }

    /// A delay from the append time is only as exact as the brokers' clocks.
    fn may_jump_clocks(&self, seed: u64) -> bool {
        self.workload != Workload::Queues || !queues::Variant::of(seed).has_append_time
    }

    fn tests_bucket_gc(&self) -> bool {
        self.workload == Workload::Records
    }

    fn build(&self, simulation: &Simulation) -> Vec<HostId> {
        let add = |number| simulation.add_host(&format!("{BROKER_PREFIX}{number}"));
        let spare = usize::from(self.brokers > 1);
        let mut hosts: Vec<HostId> = (0..self.brokers + spare).map(add).collect();
        self.hosts.borrow_mut().clone_from(&hosts);
        if self.brokers > 1 {
            simulation.add_host(maintenance::OPERATOR);
        }
        hosts.truncate(self.brokers);
        hosts
    }

    fn lossy_topics(&self, power_losses: usize) -> Vec<String> {
        // A replicated cluster tolerates one power loss. Two may overlap and lose records.
        let tolerated = usize::from(self.brokers > 1);
        if power_losses > tolerated { vec![VIEWS.to_owned()] } else { Vec::new() }
    }

    fn start(&self, simulation: &Simulation, host: HostId) {
        if self.workload == Workload::Copies {
            // Its script starts the brokers, which are expected to refuse some disks.
            return;
        }
        let stop = Rc::new(Notify::new());
        self.stop_signals.borrow_mut().insert(host, Rc::clone(&stop));
        let voters = &self.hosts.borrow()[..self.brokers];
        let extra = match self.workload {
            Workload::Records | Workload::Copies => &[],
            Workload::Transactions | Workload::Undeletes => transactions::SETTINGS,
            Workload::Groups => rebalance::SETTINGS,
            Workload::Queues => queues::SETTINGS,
            Workload::Recovery => recovery::SETTINGS,
            Workload::LastingFaults => lasting::SETTINGS,
            Workload::Outages => outages::SETTINGS,
            Workload::Mirror | Workload::Drills => transactions::SETTINGS,
        };
        let restore = self.is_restoring.get().then_some(("klamm.tier.restore", "true"));
        let source = mirror::SOURCE_SETTINGS.into_iter().filter(|_| self.is_source);
        let has_bucket = self.has_bucket(simulation);
        let tiering = bucket::SETTINGS.into_iter().filter(|_| has_bucket);
        let via_bucket = has_bucket && self.brokers > 1 && replicates_via_bucket(simulation.seed());
        let replication = bucket::replication_settings(simulation.seed(), self.id(host))
            .into_iter()
            .filter(|_| via_bucket);
        let limit = bucket::storage_limit(simulation.seed(), self.id(host));
        let extra: Vec<_> = tiering
            .chain(self.has_disk_pressure(simulation.seed()).then_some(limit))
            .chain(replication)
            .chain(extra.iter().copied())
            .chain((self.workload == Workload::Undeletes).then_some(undeletes::RETENTION))
            .chain(
                mirror::drills::SETTINGS.into_iter().filter(|_| self.workload == Workload::Drills),
            )
            .chain(restore)
            .chain(source)
            .collect();
        // Only that workload has a name server that fails.
        let address_of = |host: HostId| match self.workload {
            Workload::LastingFaults => simulation.name(host).to_string(),
            _ => host.address().to_string(),
        };
        let voters: Vec<String> = voters.iter().copied().map(address_of).collect();
        let settings =
            settings(simulation.seed(), &voters, (self.id(host), &address_of(host)), &extra);
        let (sim, failing) = (simulation.clone(), Rc::clone(&self.failing));
        let is_recovery = self.workload == Workload::Recovery;
        simulation.start(host, move |world| {
            Box::pin(async move {
                // Choose between a controlled shutdown, as on SIGTERM, and an immediate stop.
                let is_graceful = draw(&world, "careful", 2) == 0;
                let bucket = has_bucket.then(|| sim.bucket(host));
                let disk = Arc::clone(&world.disk);
                let rejoins = || is_recovery && broker::rejoins_at_next_start(&*disk, Path::new("/data"));
                let running = match broker::Broker::start(world, settings, bucket).await {
                    Ok(running) => running,
                    Err(error) if failing.borrow().contains(&host) || rejoins() => {
                        sim.record(format_args!("not started: {error}"));
                        sim.kill(host);
                        return;
                    }
                    // The panic recorder reports this as a violation.
                    Err(error) => panic!("the broker does not start: {error}"),
                };
                tokio::select! {
                    biased;
                    reason = running.failed() => sim.record(format_args!("broker failed: {reason}")),
                    () = stop.notified() => {
                        if is_graceful {
                            running.wait_until_safe().await;
                        }
                        if let Err(error) = running.stop().await {
                            sim.record(format_args!("not stopped cleanly: {error}"));
                        }
                    }
                }
                sim.kill(host);
            })
        });
    }

    fn stop(&self, simulation: &Simulation, host: HostId) {
        simulation.record(format_args!("fault: stop"));
        if let Some(stop) = self.stop_signals.borrow().get(&host) {
            stop.notify_one();
        }
    }

    fn set_disk_failing(&self, host: HostId, is_failing: bool) {
        let mut failing = self.failing.borrow_mut();
        if is_failing {
            failing.insert(host);
        } else {
            failing.remove(&host);
        }
    }

    fn flip_bit(&self, simulation: &Simulation, host: HostId, seed: u64) -> bool {
        // Records served from the tail cache would hide the corruption.
        if !is_cache_disabled(simulation.seed()) {
            return false;
        }
        // A broker refuses to start with corrupt metadata. `testing/sim/tests/quorum/disks/` covers those files.
        let is_repairable = |path: &Path| !path.starts_with("/data/__cluster_metadata");
        let disk = simulation.disk(host);
        let mut files = disk.files();
        files.retain(|(path, len)| is_repairable(path) && *len > 0);

        let mut rng = SeededRng::new(seed, &["rot"]);
        // Half of the flips hit log segments, as do all later ones on a host, so that a file and
        // its backup copy are never both corrupted.
        if rng.chance(1, 2) || self.corrupted.borrow().contains(&host) {
            files.retain(|(path, _)| path.extension().is_some_and(|kind| kind == "log"));
        }
        if files.is_empty() {
            return false;
        }
        let (path, len) = &files[rng.index(files.len())];
        let bit = u8::try_from(rng.index(8)).expect("a byte has eight bits");
        disk.corrupt(path, rng.in_range(0..*len), bit).expect("the file was listed");
        self.corrupted.borrow_mut().insert(host);
        true
    }

    fn can_lose_disk(&self, simulation: &Simulation, host: HostId) -> LocalFuture<bool> {
        let (operator, id) = (self.operator(simulation), self.id(host));
        Box::pin(async move { operator.can_lose_disk(id).await })
    }

    fn is_in_sync(&self, simulation: &Simulation, host: HostId) -> LocalFuture<bool> {
        let (operator, id) = (self.operator(simulation), self.id(host));
        Box::pin(async move { operator.is_in_sync(id).await })
    }

    fn maintenance(
        &self,
        simulation: &Simulation,
        host: HostId,
        fault: &Fault,
    ) -> LocalFuture<bool> {
        let (operator, id, fault) = (self.operator(simulation), self.id(host), fault.clone());
        Box::pin(async move { operator.execute(id, &fault).await })
    }

    fn has_bucket(&self, simulation: &Simulation) -> bool {
        bucket::is_used(simulation.seed()) && !self.is_source
    }

    fn start_clients(&self, simulation: &Simulation, history: &SharedHistory) {
        let context = || self.client_context(simulation, history);
        match self.workload {
            Workload::Records => {
                let ctx = self.start_record_clients(simulation, history);
                if self.brokers > 1 {
                    let mover = simulation.add_host("mover");
                    simulation.start(mover, |world| Box::pin(moves::reassign_randomly(world, ctx)));
                }
            }
            Workload::Transactions => transactions::start(simulation, &context()),
            Workload::Undeletes => undeletes::start(simulation, &context()),
            Workload::Groups => rebalance::start(simulation, &context()),
            Workload::Queues => queues::start(simulation, &context()),
            Workload::Recovery
            | Workload::Mirror
            | Workload::Drills
            | Workload::LastingFaults
            | Workload::Copies
            | Workload::Outages => {
                unreachable!("its script starts the clients")
            }
        }
    }

    fn stop_clients(&self, simulation: &Simulation) {
        for host in simulation.hosts() {
            if !simulation.name(host).starts_with(BROKER_PREFIX) {
                simulation.kill(host);
            }
        }
    }

    fn collect(&self, simulation: &Simulation, history: &SharedHistory) -> LocalFuture<()> {
        if self.workload == Workload::Groups {
            return Box::pin(rebalance::finish(simulation.clone(), Rc::clone(history)));
        }
        self.stop_clients(simulation);
        let auditor = simulation.add_host("auditor");
        let world = simulation.world(auditor);
        let ctx = Rc::new(ClientContext::new(self.brokers, simulation.seed(), Rc::clone(history)));
        if self.workload == Workload::Queues {
            return Box::pin(queues::audit(world, ctx));
        }
        if self.workload == Workload::Undeletes {
            return Box::pin(undeletes::audit(world, ctx));
        }
        if self.workload == Workload::Transactions {
            return Box::pin(transactions::audit(world, ctx));
        }
        let (hosts, sim) = (self.hosts.borrow().clone(), simulation.clone());
        let corrupted =
            (0..).zip(&hosts).filter(|(_, host)| self.corrupted.borrow().contains(host));
        let corrupted: Vec<i32> = corrupted.map(|(id, _)| id).collect();
        let tests_bucket_gc = self.tests_bucket_gc();
        let operator = (self.brokers > 1).then(|| self.operator(simulation));
        Box::pin(async move {
            if let Some(operator) = operator {
                ctx.record(Event::MaintenanceLeftovers { items: operator.leftovers().await });
            }
            if ctx.has_bucket && tests_bucket_gc {
                bucket::audit(&world, &ctx, &sim, auditor).await;
            }
            read::read_all(&world, &ctx).await;
            for broker in corrupted {
                replicas::read_from_broker(&world, &ctx, broker).await;
            }
            replicas::compare(&world, &ctx, &sim, &hosts, |_| true).await;
        })
    }
}

/// Whether this seed disables the tail cache, so that all reads come from disk.
fn is_cache_disabled(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

fn settings(
    seed: u64,
    initial: &[String],
    (id, host): (i32, &str),
    extra: &[(&str, &str)],
) -> config::Settings {
    let shards = (1 + seed % 2).to_string();
    let cached = if is_cache_disabled(seed) { "0" } else { "67108864" };
    let listener = format!("PLAINTEXT://0.0.0.0:{PORT}");
    let advertised = format!("PLAINTEXT://{host}:{PORT}");
    let id = id.to_string();
    let voters = (0..).zip(initial).map(|(id, host): (u32, _)| format!("{id}@{host}:{PORT}"));
    let voters = voters.collect::<Vec<_>>().join(",");
    let (replicas, in_sync, voters) =
        if initial.len() == 1 { ("1", "1", String::new()) } else { ("3", "2", voters) };
    let mut settings: config::Properties = [
        ("log.dirs", "/data"),
        ("listeners", &listener),
        ("advertised.listeners", &advertised),
        ("klamm.http.listener", ""),
        ("node.id", &id),
        ("klamm.cluster.id", "c3Rvcm0tb2YtYnJva2Vycw"),
        ("controller.quorum.voters", &voters),
        ("offsets.topic.replication.factor", replicas),
        ("min.insync.replicas", in_sync),
        ("klamm.shards", &shards),
        ("klamm.tail.cache.bytes", cached),
        // Batches are small here, so the defaults would not exercise these paths.
        ("klamm.zero.copy.min.bytes", "0"),
        ("klamm.write.offload.min.bytes", if seed % 5 < 2 { "0" } else { "256" }),
        // With 16, followers change between the two kinds of write as their traffic does.
        (
            "klamm.direct.write.min.bytes",
            ["0", "16", "-1", "-1", "16", "16", "-1"][(seed % 7) as usize],
        ),
        // The journal is off, or so small that its chunks are reused and it sometimes overflows.
        (
            "klamm.journal.bytes",
            match seed % 11 {
                0 => "0",
                1..=4 => "16384",
                _ => "262144",
            },
        ),
        ("klamm.journal.buffer.min.partitions", if seed % 13 < 9 { "0" } else { "4" }),
        ("group.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", "3"),
        ("auto.create.topics.enable", "false"),
        // Short timeouts, because a run is short.
        ("klamm.stop.wait.ms", "3000"),
        ("klamm.stop.lease.ms", "5000"),
        // Roll segments by age, because a run writes too few bytes to fill them.
        ("log.roll.ms", "5000"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .into();
    settings.extend(extra.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())));
    config::Settings::resolve(settings).expect("the settings are valid")
}

async fn create_topics(world: World, ctx: Rc<ClientContext>) {
    let admin = Admin::new(ctx.cluster(&world, Duration::ZERO));
    for (name, partitions) in TOPICS {
        let topic = ctx.topic(name, partitions);
        loop {
            match admin.create_topic(&topic, false).await {
                Ok(_) => break,
                Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => break,
                Err(_) => world.clock.sleep(RETRY_BACKOFF).await,
            }
        }
    }
}

fn partition(topic: &str, index: i32) -> Partition {
    Partition { topic: topic.to_owned(), index }
}

fn topic_partition(partition: &Partition) -> TopicPartition {
    TopicPartition::new(&partition.topic, partition.index)
}

fn partitions(name: &str) -> Vec<Partition> {
    let topics = TOPICS.into_iter().filter(|(topic, _)| *topic == name);
    topics.flat_map(|(topic, count)| (0..count).map(|index| partition(topic, index))).collect()
}

/// Draws a number below `bound` from the named random stream.
fn draw(world: &World, stream: &'static str, bound: u64) -> u64 {
    world.rng.next_u64(stream) % bound
}

fn draw_millis(world: &World, stream: &'static str, bound: u64) -> Duration {
    Duration::from_millis(draw(world, stream, bound))
}
