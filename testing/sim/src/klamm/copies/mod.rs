//! The workload of copied disks: snapshots are taken of running or stopped nodes, and later started
//! in their place or beside them, while clients keep writing (ADR 0053).
//!
//! An administrator does only what a node's message says. Three runs of four have a bucket.

mod objects;
mod site;
mod steps;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use client::admin::OffsetSpec;
use client::{Admin, Cluster, ClusterOptions, Consumer, Error, Isolation, TopicPartition};
use wire::ErrorCode;
use world::World;
use world::simulated::{HostId, Simulation};

use self::site::{NodeState, Site};
use super::recovery::clients::{record_id, send};
use super::{
    ClientContext, Klamm, PORT, REQUEST_TIMEOUT, RETRY_BACKOFF, draw, draw_millis, partition, read,
};
use crate::checks::copies::CopyEvent;
use crate::faults::FaultCounts;
use crate::history::{Event, RecordId};
use crate::runner::SharedHistory;

pub(super) use self::steps::NAMES as FAULTS;

/// The first topic. Each step adds one after its snapshots.
const ORDERS: &str = "orders";
/// With these, a snapshot of the metadata often falls between two of the disks.
const FREQUENT_SNAPSHOTS: [(&str, &str); 1] =
    [("metadata.log.max.record.bytes.between.snapshots", "1")];

/// An acknowledged record.
#[derive(Clone)]
struct Acked {
    topic: String,
    offset: i64,
    record: RecordId,
    at: Duration,
}

struct Run {
    simulation: Simulation,
    admin_host: HostId,
    /// That of the administrator's host.
    world: World,
    ctx: ClientContext,
    original: Site,
    /// The settings of all sites.
    settings: &'static [(&'static str, &'static str)],
    topics: RefCell<Vec<String>>,
    /// The records that the original must have.
    acked: RefCell<Vec<Acked>>,
    /// The records that were sent to clones.
    cloned: RefCell<BTreeSet<RecordId>>,
    is_producing: Cell<bool>,
}

/// Runs the workload, and returns the steps that it took.
pub(super) async fn run(
    klamm: Klamm,
    simulation: Simulation,
    history: SharedHistory,
) -> FaultCounts {
    let seed = simulation.seed();
    let mut ctx = ClientContext::new(klamm.brokers, seed, history);
    ctx.has_bucket = !seed.is_multiple_of(4);
    // In every third run, the spare broker takes part. It is not a voter.
    let node_count = klamm.brokers + usize::from(klamm.brokers > 1 && seed.is_multiple_of(3));
    let hosts = klamm.hosts.borrow()[..node_count].to_vec();
    let voters = hosts[..klamm.brokers].to_vec();
    let settings: &[_] = if seed % 8 < 4 { &FREQUENT_SNAPSHOTS } else { &[] };
    let admin_host = simulation.add_host("admin");
    let run = Rc::new(Run {
        admin_host,
        world: simulation.world(admin_host),
        original: Site::new(&simulation, (hosts, voters), ctx.has_bucket, settings),
        simulation,
        ctx,
        settings,
        topics: RefCell::default(),
        acked: RefCell::default(),
        cloned: RefCell::default(),
        is_producing: Cell::new(true),
    });
    run.original.ids().for_each(|id| run.original.start(id));
    run.wait_until_serving(&run.original).await;
    // A snapshot from before the first use of the bucket needs another prefix.
    while run.ctx.has_bucket && !run.keys().await.contains("owner") {
        run.simulation.sleep(RETRY_BACKOFF).await;
    }
    run.create_topic(ORDERS).await;
    let producer = run.simulation.add_host("producer");
    run.simulation.start(producer, |world| Box::pin(produce(world, Rc::clone(&run))));
    let mut counts = FaultCounts::new();
    for round in 0..2 + run.draw("rounds", 2) {
        run.wait_until_in_sync().await;
        run.sleep_up_to("calm", 8000).await;
        let name = run.take_step(round).await;
        *counts.entry(name).or_default() += 1;
        run.check_original(name).await;
    }
    run.is_producing.set(false);
    run.check_original("all steps").await;
    counts
}

/// Writes to the original's topics. Each batch is sent once, so that no record is stored twice.
async fn produce(world: World, run: Rc<Run>) {
    let (mut cluster, producer) = (client_of(&world, &run.original.hosts), run.ctx.next_producer());
    for sequence in 0..=u32::MAX {
        world.clock.sleep(draw_millis(&world, "pace", 600)).await;
        let topics = run.topics.borrow().clone();
        let topic = &topics[draw(&world, "topic", topics.len() as u64) as usize];
        let record = RecordId { producer, sequence };
        if !run.is_producing.get() {
            continue;
        }
        let Some(offset) = send(&cluster, topic, &[record]).await else {
            cluster = client_of(&world, &run.original.hosts);
            continue;
        };
        let at = run.simulation.elapsed();
        run.acked.borrow_mut().push(Acked { topic: topic.clone(), offset, record, at });
        run.ctx.record(Event::Acked { partition: partition(topic, 0), record, offset, at });
    }
}

fn client_of(world: &World, hosts: &[HostId]) -> Cluster {
    let mut bootstrap: Vec<String> =
        hosts.iter().map(|it| format!("{}:{PORT}", it.address())).collect();
    bootstrap.rotate_left(draw(world, "bootstrap", hosts.len() as u64) as usize);
    let options = ClusterOptions {
        bootstrap,
        request_timeout: REQUEST_TIMEOUT,
        retry_for: Duration::ZERO,
        ..ClusterOptions::default()
    };
    Cluster::new(world.clone(), options)
}

impl Run {
    fn draw(&self, stream: &'static str, bound: u64) -> u64 {
        draw(&self.world, stream, bound)
    }

    async fn sleep_up_to(&self, stream: &'static str, millis: u64) {
        self.simulation.sleep(draw_millis(&self.world, stream, millis)).await;
    }

    fn admin(&self, site: &Site) -> Admin {
        Admin::new(client_of(&self.world, &site.hosts))
    }

    fn record(&self, event: CopyEvent) {
        self.ctx.record(Event::Copy(Box::new(event)));
    }

    async fn create_topic(&self, name: &str) {
        let topic = self.ctx.topic(name, 1);
        while let Err(error) = self.admin(&self.original).create_topic(&topic, false).await
            && error.code() != Some(ErrorCode::TopicAlreadyExists)
        {
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
        self.topics.borrow_mut().push(name.to_owned());
    }

    /// Waits until all started nodes serve. None may need an administrator.
    async fn wait_until_serving(&self, site: &Site) {
        loop {
            site.restart_rejoining();
            let states: Vec<NodeState> = site.ids().filter_map(|id| site.state(id)).collect();
            let exited = states.iter().find(|it| matches!(it, NodeState::Exited(_)));
            let seed = self.simulation.seed();
            assert!(exited.is_none(), "seed {seed}: a node does not start: {exited:?}");
            if states.iter().all(|it| *it == NodeState::Serving) {
                return;
            }
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
    }

    /// Waits until all of the original's replicas are in sync, and all voters vote with their current disks.
    async fn wait_until_in_sync(&self) {
        let mut recorded = None;
        loop {
            self.wait_until_serving(&self.original).await;
            let Some(reason) = self.why_not_in_sync().await else { return };
            if recorded.as_ref() != Some(&reason) {
                self.simulation.record(format_args!("waiting: {reason}"));
                recorded = Some(reason);
            }
            self.simulation.sleep(5 * RETRY_BACKOFF).await;
        }
    }

    async fn why_not_in_sync(&self) -> Option<String> {
        let admin = self.admin(&self.original);
        let metadata = match admin.topics(None).await {
            Ok(metadata) => metadata,
            Err(error) => return Some(error.to_string()),
        };
        let brokers = admin.describe_brokers().await.unwrap_or_default();
        for (name, topic) in &metadata.topics {
            let mut partitions = topic.partitions.values();
            let unready =
                partitions.find(|it| it.leader.is_none() || it.isr.len() < it.replicas.len());
            if let Some(partition) = unready {
                return Some(format!("{name} has {partition:?}"));
            }
        }
        let voters = brokers.iter().filter(|it| it.is_voter).count();
        (voters != self.ctx.brokers).then(|| format!("{voters} brokers are voters"))
    }

    /// Returns the records of all of a cluster's topics.
    async fn read(&self, site: &Site) -> BTreeSet<RecordId> {
        let read = async || -> Result<_, Error> {
            let (admin, mut records) = (self.admin(site), BTreeSet::new());
            let topics = admin.topics(None).await?.topics.into_keys();
            let partitions = topics.map(|topic| TopicPartition::new(topic, 0)).collect();
            let bound = |spec| admin.offsets_or_end(spec, &partitions, Isolation::Uncommitted);
            let (starts, ends) =
                (bound(OffsetSpec::Earliest).await?, bound(OffsetSpec::Latest).await?);
            let mut consumer = Consumer::new(admin.cluster().clone(), read::options());
            consumer.assign(starts);
            while ends
                .iter()
                .any(|(partition, end)| consumer.positions().get(partition) < Some(end))
            {
                records.extend(consumer.poll().await?.iter().map(record_id));
            }
            Ok(records)
        };
        loop {
            self.wait_until_serving(site).await;
            match read().await {
                Ok(records) => return records,
                Err(_) => self.simulation.sleep(5 * RETRY_BACKOFF).await,
            }
        }
    }

    fn acked_where(&self, is_selected: impl Fn(&Acked) -> bool) -> BTreeSet<RecordId> {
        self.acked.borrow().iter().filter(|it| is_selected(it)).map(|it| it.record).collect()
    }

    async fn check_original(&self, after: &'static str) {
        self.wait_until_in_sync().await;
        let expected = self.acked_where(|_| true);
        let found = self.read(&self.original).await;
        self.record(CopyEvent::Read {
            after,
            expected,
            forbidden: self.cloned.borrow().clone(),
            found,
        });
    }
}
