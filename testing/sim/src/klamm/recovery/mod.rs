//! The recovery workload: faults that lose acknowledged records, one after another, while clients keep running.
//!
//! The other workloads inject only faults that the cluster must tolerate. Here the cluster has
//! three quorum voters and a fourth broker that is not a voter. The topic `views` has replicas on
//! the fourth broker and two voters. The topic `orders` has its only replica on the fourth broker.

pub(super) mod clients;
mod faults;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use client::admin::{ConfigResource, OffsetSpec};
use client::{Admin, Consumer, Error, Isolation, TopicPartition};
use wire::ErrorCode;
use world::World;
use world::clock::LocalFuture;
use world::simulated::{HostId, Simulation};

use self::clients::{CLASSIC_GROUP, Progress, SHARE_GROUP, record_id};
use super::{ClientContext, Klamm, ORDERS, RETRY_BACKOFF, VIEWS, draw, moves, partition, read};
use crate::checks::recovery::{READERS, RecoveryEvent};
use crate::faults::FaultCounts;
use crate::history::{Event, RecordId};
use crate::runner::{SharedHistory, System};

pub(super) use faults::NAMES as FAULTS;

/// Broker settings of this workload.
pub(super) const SETTINGS: &[(&str, &str)] = &[("offsets.topic.num.partitions", "1")];
const TOPICS: [&str; 2] = [ORDERS, VIEWS];
/// The topic of a share group that is idle except during the faults that target it.
const JOBS: &str = "jobs";
const IDLE_GROUP: &str = "idle";
/// The broker that is not a voter.
const SPARE: i32 = 3;
/// How long the readers get to catch up at the end.
const CATCH_UP: Duration = Duration::from_secs(150);

struct Run {
    klamm: Klamm,
    simulation: Simulation,
    /// The clock, network and other I/O of the administrator's host.
    world: World,
    progress: Rc<Progress>,
}

/// Runs the workload, and returns the faults that it injected.
pub(super) async fn run(
    klamm: Klamm,
    simulation: Simulation,
    history: SharedHistory,
) -> FaultCounts {
    let ctx = ClientContext::new(klamm.brokers, simulation.seed(), history);
    let progress = Rc::new(Progress {
        ctx,
        batches: RefCell::default(),
        read: RefCell::default(),
        is_catching_up: false.into(),
    });
    let world = simulation.world(simulation.add_host("admin"));
    let run = Run { klamm, simulation, world, progress };
    run.start(SPARE);
    while run.set_up().await.is_err() {
        run.simulation.sleep(RETRY_BACKOFF).await;
    }
    run.assign_replicas().await;
    let producers = run.start_clients();
    // Groups need a committed offset first, or recovery would have no offset to correct.
    while run.admin().fetch_offsets(CLASSIC_GROUP).await.map_or(0, |it| it.len()) < TOPICS.len() {
        run.simulation.sleep(10 * RETRY_BACKOFF).await;
    }
    let mut fault_counts = FaultCounts::new();
    for _ in 0..2 + run.draw("rounds", 2) {
        run.write_batches(2 + run.draw("batches", 10)).await;
        *fault_counts.entry(run.inject().await).or_default() += 1;
        run.await_recovery().await;
    }
    run.write_batches(run.draw("batches", 30)).await;
    producers.into_iter().for_each(|host| run.simulation.kill(host));
    run.audit().await;
    fault_counts
}

impl Run {
    fn draw(&self, stream: &'static str, bound: u64) -> u64 {
        draw(&self.world, stream, bound)
    }

    fn admin(&self) -> Admin {
        Admin::new(self.progress.ctx.cluster(&self.world, Duration::ZERO))
    }

    fn host(&self, broker: i32) -> HostId {
        self.klamm.hosts.borrow()[broker as usize]
    }

    fn start(&self, broker: i32) {
        self.klamm.start(&self.simulation, self.host(broker));
    }

    fn record(&self, event: RecoveryEvent) {
        self.progress.ctx.record(Event::Recovery(event));
    }

    async fn set_up(&self) -> Result<(), Error> {
        let admin = self.admin();
        let earliest = [("share.auto.offset.reset".to_owned(), Some("earliest".to_owned()))].into();
        for group in [SHARE_GROUP, IDLE_GROUP] {
            admin.alter_configs(&ConfigResource::Group(group.into()), &earliest, false).await?;
        }
        for name in [ORDERS, VIEWS, JOBS] {
            let mut topic = self.progress.ctx.topic(name, 1);
            if name != JOBS {
                topic.configs.insert("min.insync.replicas".into(), "1".into());
            }
            match admin.create_topic(&topic, false).await {
                Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => {
                    return Err(error);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Gives the topics their replicas, in an order that depends on the seed.
    async fn assign_replicas(&self) {
        let mut replicas = [SPARE, 0, 1];
        replicas.rotate_left(self.draw("order", 3) as usize);
        let ctx = &self.progress.ctx;
        moves::assign_replicas(&self.world, ctx, &partition(VIEWS, 0), &replicas).await;
        moves::assign_replicas(&self.world, ctx, &partition(ORDERS, 0), &[SPARE]).await;
        while !self.admin().list_reassignments().await.is_ok_and(|it| it.is_empty()) {
            self.simulation.sleep(5 * RETRY_BACKOFF).await;
        }
    }

    /// Returns the hosts of the producers.
    fn start_clients(&self) -> Vec<HostId> {
        let start = |name: &str, work: &dyn Fn(World, Rc<Progress>) -> LocalFuture<()>| {
            let host = self.simulation.add_host(name);
            self.simulation.start(host, |world| work(world, Rc::clone(&self.progress)));
            host
        };
        start("member", &|world, it| Box::pin(clients::consume_in_group(world, it)));
        start("worker", &|world, it| Box::pin(clients::consume_as_worker(world, it)));
        let producers = TOPICS.map(|topic| {
            start(&format!("{topic}-reader"), &|world, it| {
                Box::pin(clients::consume_without_group(world, it, topic))
            });
            start(&format!("{topic}-producer"), &|world, it| {
                Box::pin(clients::produce(world, it, topic))
            })
        });
        producers.into()
    }

    /// Waits until `count` more batches of a topic are acknowledged.
    async fn write_to(&self, topic: &str, count: u64) {
        let written = || self.progress.batches.borrow().get(topic).copied().unwrap_or(0);
        let target = written() + count;
        while written() < target {
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
    }

    async fn write_batches(&self, count: u64) {
        self.write_to(VIEWS, count).await;
    }

    /// Waits until both topics accept writes, and all replicas are in sync.
    async fn await_recovery(&self) {
        for topic in TOPICS {
            self.write_to(topic, 2).await;
        }
        loop {
            let topics = self.admin().topics(None).await.map(|it| it.topics).unwrap_or_default();
            let mut partitions = topics.values().flat_map(|it| it.partitions.values());
            if topics.len() > TOPICS.len()
                && partitions.all(|it| it.leader.is_some() && it.isr.len() == it.replicas.len())
            {
                return;
            }
            self.simulation.sleep(5 * RETRY_BACKOFF).await;
        }
    }

    /// Returns the records of a topic.
    async fn read_log(&self, topic: &str) -> BTreeSet<RecordId> {
        let partition = TopicPartition::new(topic, 0);
        let read = async || -> Result<_, Error> {
            let (admin, mut records) = (self.admin(), BTreeSet::new());
            let partitions = [partition.clone()].into();
            let bound = |spec| admin.offsets_or_end(spec, &partitions, Isolation::Uncommitted);
            let (starts, ends) =
                (bound(OffsetSpec::Earliest).await?, bound(OffsetSpec::Latest).await?);
            let mut consumer = Consumer::new(admin.cluster().clone(), read::options());
            consumer.assign(starts);
            while consumer.positions().get(&partition) < ends.get(&partition) {
                records.extend(consumer.poll().await?.iter().map(record_id));
            }
            Ok(records)
        };
        loop {
            match read().await {
                Ok(records) => return records,
                Err(_) => self.simulation.sleep(RETRY_BACKOFF).await,
            }
        }
    }

    async fn audit(&self) {
        self.progress.is_catching_up.set(true);
        let surviving = &self.read_log(ORDERS).await | &self.read_log(VIEWS).await;
        let deadline = self.simulation.elapsed() + CATCH_UP;
        let has_read_all = || {
            let read = self.progress.read.borrow();
            READERS
                .iter()
                .all(|reader| surviving.iter().rev().all(|it| read.contains(&(*reader, *it))))
        };
        while !has_read_all() && self.simulation.elapsed() < deadline {
            self.simulation.sleep(10 * RETRY_BACKOFF).await;
        }
        self.record(RecoveryEvent::FinalRecords(surviving));
    }
}
