//! The mirror workload: the cluster copies a second one through faults on both sides. Then it cuts
//! over, fails over, or sees the source lose records.
//!
//! The source has one or three brokers. `orders` has two partitions, and `views` is compacted.

mod audit;
mod clients;
pub(super) mod drills;
mod endings;
mod faults;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use client::admin::ConfigResource;
use client::admin::mirrors::{
    DescribedMirror, MirrorChange, MirrorOperation, MirrorSpec, MirrorState,
};
use client::{Admin, Error, TopicPartition};
use wire::ErrorCode;
use world::World;
use world::simulated::{HostId, Simulation};

use self::clients::Clients;
use super::{ClientContext, Klamm, ORDERS, PORT, RETRY_BACKOFF, VIEWS, bucket, draw};
use crate::checks::mirror::{Ending, FIRST_COPY_PRODUCER};
use crate::faults::FaultCounts;
use crate::runner::{SharedHistory, System};

pub(super) use faults::NAMES as FAULTS;

/// The source flushes rarely, so that a power loss takes records that were copied.
pub(super) const SOURCE_SETTINGS: [(&str, &str); 2] =
    [("klamm.cluster.id", "c291cmNlLW9mLW1pcnJvcg"), ("klamm.flush.interval.ms", "10000")];
const SOURCE_PREFIX: &str = "source-";
const MIRROR: &str = "copy";
const GROUP: &str = "readers";
const PARTITIONS: [(&str, i32); 3] = [(ORDERS, 0), (ORDERS, 1), (VIEWS, 0)];

fn partitions() -> [TopicPartition; 3] {
    PARTITIONS.map(|(topic, index)| TopicPartition::new(topic, index))
}

/// One of the two clusters.
struct Side {
    klamm: Klamm,
    hosts: Vec<HostId>,
    clients: Rc<Clients>,
}

struct Run {
    simulation: Simulation,
    /// The I/O of the administrator's host, which always reaches both clusters.
    world: World,
    source: Side,
    copy: Side,
    ending: Ending,
}

/// Runs the workload, and returns the faults that it injected.
pub(super) async fn run(
    klamm: Klamm,
    simulation: Simulation,
    history: SharedHistory,
) -> FaultCounts {
    let run = Run::new(klamm, simulation, &history);
    run.create_topics().await;
    run.source.clients.write_once(&run.world).await;
    let producers = run.source.clients.start(&run.simulation, true);
    // The source's leader epochs get ahead of the copy's.
    run.restart_one(&run.source).await;
    run.create_mirror().await;
    let mut counts = FaultCounts::new();
    // In the other runs, the faults begin while the topics are being created.
    if run.simulation.seed().is_multiple_of(2) && !run.audit_first_copy().await {
        return counts;
    }
    for _ in 0..2 + run.draw("rounds", 4) {
        run.sleep_up_to("calm", 3000).await;
        *counts.entry(run.inject().await).or_default() += 1;
    }
    run.wait_for(|it| it.topic_count == 2).await;
    let required = run.end(&producers).await;
    if run.audit(required).await {
        counts.insert(faults::PARTITION_STOPPED, 1);
    }
    counts.insert(faults::name_of(run.ending), 1);
    counts
}

impl Run {
    fn new(klamm: Klamm, simulation: Simulation, history: &SharedHistory) -> Self {
        let world = simulation.world(simulation.add_host("admin"));
        let size = if draw(&world, "source-size", 3) == 0 { 3 } else { 1 };
        let source = Klamm { is_source: true, ..Klamm::new(size).with_workload(klamm.workload) };
        let add = |id| simulation.add_host(&format!("{SOURCE_PREFIX}{id}"));
        source.hosts.replace((0..size).map(add).collect());
        let side = |klamm: Klamm, prefix, first_producer: u32| {
            let ctx = ClientContext {
                prefix,
                has_bucket: klamm.has_bucket(&simulation),
                producers: first_producer.into(),
                ..ClientContext::new(klamm.brokers, simulation.seed(), Rc::clone(history))
            };
            let hosts = klamm.hosts.borrow()[..klamm.brokers].to_vec();
            Side { klamm, hosts, clients: Clients::new(ctx) }
        };
        let (source, copy) = (
            side(source, SOURCE_PREFIX, 0),
            side(klamm, super::BROKER_PREFIX, FIRST_COPY_PRODUCER),
        );
        source.hosts.iter().for_each(|host| source.klamm.start(&simulation, *host));
        let endings = [Ending::CutOver, Ending::Failover, Ending::SourceLoss];
        let ending = endings[draw(&world, "ending", 3) as usize];
        Self { simulation, world, source, copy, ending }
    }

    fn draw(&self, stream: &'static str, bound: u64) -> u64 {
        draw(&self.world, stream, bound)
    }

    async fn sleep_up_to(&self, stream: &'static str, millis: u64) {
        self.simulation.sleep(Duration::from_millis(self.draw(stream, millis))).await;
    }

    /// Repeats `attempt`, each time with a new client, until it succeeds.
    async fn retry<T>(&self, side: &Side, attempt: impl AsyncFn(&Admin) -> Result<T, Error>) -> T {
        loop {
            match attempt(&Admin::new(side.clients.ctx.cluster(&self.world, Duration::ZERO))).await
            {
                Ok(result) => return result,
                Err(error) => self.simulation.record(format_args!("retrying: {error}")),
            }
            self.simulation.sleep(3 * RETRY_BACKOFF).await;
        }
    }

    async fn create_topics(&self) {
        let durability = if self.ending == Ending::SourceLoss { "replicated" } else { "fsync" };
        for (name, partitions, policy) in [(ORDERS, 2, "delete"), (VIEWS, 1, "compact")] {
            let mut topic = self.source.clients.ctx.topic(name, partitions);
            let settings = [
                ("klamm.durability", durability),
                ("cleanup.policy", policy),
                ("delete.retention.ms", "86400000"),
            ];
            topic.configs.extend(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
            let create = async |admin: &Admin| match admin.create_topic(&topic, false).await {
                Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => Err(error),
                _ => Ok(()),
            };
            self.retry(&self.source, create).await;
        }
    }

    async fn create_mirror(&self) {
        let spec = MirrorSpec {
            bootstrap: (0..self.source.hosts.len())
                .map(|id| format!("{SOURCE_PREFIX}{id}:{PORT}"))
                .collect(),
            topics: vec![".*".to_owned()],
            groups: vec![GROUP.to_owned()],
            rate_limit: (self.draw("rate-limit", 4) == 0).then_some(16 << 10),
            replication_factor: Some(3),
            ..MirrorSpec::default()
        };
        let change =
            MirrorChange { spec: Some(&spec), ..MirrorChange::new(MIRROR, MirrorOperation::Apply) };
        self.retry(&self.copy, async |admin| admin.alter_mirror(change).await).await;
        if self.copy.clients.ctx.has_bucket {
            let tiering =
                bucket::TOPIC_SETTINGS.map(|(key, value)| (key.to_owned(), Some(value.to_owned())));
            let (topic, tiering) = (ConfigResource::Topic(ORDERS.into()), BTreeMap::from(tiering));
            self.retry(&self.copy, async |admin| {
                admin.alter_configs(&topic, &tiering, false).await
            })
            .await;
        }
    }

    async fn set_state(&self, state: MirrorState) {
        let change = MirrorChange {
            state: Some(state),
            ..MirrorChange::new(MIRROR, MirrorOperation::SetState)
        };
        self.retry(&self.copy, async |admin| admin.alter_mirror(change).await).await;
    }

    /// Returns the mirror's status once it satisfies `condition`.
    async fn wait_for(&self, condition: impl Fn(&DescribedMirror) -> bool) -> DescribedMirror {
        loop {
            let mirrors = self
                .retry(&self.copy, async |admin| admin.describe_mirrors(Some(MIRROR), true).await)
                .await;
            for mirror in mirrors {
                if condition(&mirror) {
                    return mirror;
                }
                let problems: Vec<_> = mirror.problems.iter().map(|it| &*it.message).collect();
                self.simulation.record(format_args!(
                    "mirror: {}, lag {}, {problems:?}",
                    mirror.state, mirror.lag_records
                ));
            }
            self.simulation.sleep(5 * RETRY_BACKOFF).await;
        }
    }

    async fn wait_until_in_sync(&self, side: &Side) {
        loop {
            let metadata = self.retry(side, async |admin| admin.topics(None).await).await;
            let mut partitions = metadata.topics.values().flat_map(|it| it.partitions.values());
            if metadata.brokers.len() == side.hosts.len()
                && partitions.all(|it| it.leader.is_some() && it.isr.len() == it.replicas.len())
            {
                return;
            }
            self.simulation.sleep(5 * RETRY_BACKOFF).await;
        }
    }
}
