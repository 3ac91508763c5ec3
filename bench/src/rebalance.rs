//! One member joins a large consumer group (KIP-848), on one broker with default settings.
//!
//! Each member has its own connection, obeys the heartbeat interval of each response, and acknowledges an assignment at
//! once, as Java's consumer does. The group has settled when every partition has an owner and the shares are even.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use client::admin::NewTopic;
use client::{Admin, ClusterOptions};
use e2e::cluster::{Cluster, ClusterSpec, Product};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::sleep;
use wire::ConsumerGroupHeartbeatRequest;
use wire::consumer_group_heartbeat::request::TopicPartitions;
use world::World;
use world::real::RealOptions;

const TOPIC: &str = "events";
const GROUP: &str = "large";
const TIMEOUT: Duration = Duration::from_secs(180);
/// Members start over one heartbeat interval.
const RAMP_UP: Duration = Duration::from_secs(5);
/// Longer than the assignment interval.
const JOIN_INTERVAL: Duration = Duration::from_millis(1300);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The klamm binary.
    #[arg(long)]
    klamm: PathBuf,
    /// Members before the first measured join.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    members: u32,
    /// Partitions of the topic.
    #[arg(long, default_value_t = 5000)]
    partitions: i32,
    /// Measured joins, one after the other.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    joins: u32,
}

#[derive(Default)]
struct Measurement {
    /// The time to settle after each join, in ascending order.
    settle_times: Vec<Duration>,
    /// Partitions that went to a joining member.
    moved: usize,
    /// Other partitions that were revoked meanwhile.
    paused: usize,
    /// Resident memory that the group and its connections added.
    mib: f64,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let (klamm, kafka) = (
        measure(Product::Klamm(args.klamm.canonicalize()?), args)?,
        measure(Product::kafka()?, args)?,
    );
    println!(
        "| Broker | Time to settle | Partitions moved | Others paused | Added resident memory |"
    );
    for (name, it) in [("Klamm", &klamm), ("Kafka", &kafka)] {
        println!(
            "| {name} | {:.2?} | {} | {} | {:.1} MiB |",
            it.settle_times, it.moved, it.paused, it.mib
        );
    }
    let median = |it: &Measurement| it.settle_times[it.settle_times.len() / 2].as_secs_f64();
    let ratio = median(&klamm) / median(&kafka);
    println!("median time to settle: {ratio:.2} times Kafka's");
    ensure!(
        ratio <= 1.0 && klamm.paused == 0 && klamm.mib <= 32.0,
        "missed a target: no slower than Kafka, no other partition paused, 32 MiB"
    );
    Ok(())
}

#[derive(Default)]
struct Ownership {
    owned: Vec<BTreeSet<i32>>,
    revoked: BTreeSet<i32>,
}

struct Group {
    world: World,
    options: ClusterOptions,
    ownership: Rc<RefCell<Ownership>>,
    members: JoinSet<Result<()>>,
}

impl Group {
    fn client(&self) -> client::Cluster {
        client::Cluster::new(self.world.clone(), self.options.clone())
    }

    fn add_member(&mut self) {
        self.ownership.borrow_mut().owned.push(BTreeSet::new());
        let member = heartbeats(self.client(), self.members.len(), Rc::clone(&self.ownership));
        self.members.spawn_local(member);
    }

    async fn settle(&mut self, partitions: usize) -> Result<Duration> {
        let start = Instant::now();
        loop {
            if let Some(result) = self.members.try_join_next() {
                bail!("a member failed: {result:?}");
            }
            let counts: Vec<_> = self.ownership.borrow().owned.iter().map(BTreeSet::len).collect();
            let even = partitions / counts.len()..=partitions.div_ceil(counts.len());
            if counts.iter().sum::<usize>() == partitions
                && counts.iter().all(|it| even.contains(it))
            {
                return Ok(start.elapsed());
            }
            ensure!(start.elapsed() < TIMEOUT, "the group did not settle within {TIMEOUT:?}");
            sleep(Duration::from_millis(10)).await;
        }
    }
}

fn measure(product: Product, args: &Args) -> Result<Measurement> {
    let settings =
        ["offsets.topic.replication.factor=1", "min.insync.replicas=1"].map(str::to_owned).into();
    let cluster = Cluster::launch(ClusterSpec {
        count: 1,
        product,
        network: None,
        settings,
        prefix: Vec::new(),
        machines: None,
    })?;
    let resident = || e2e::process::memory_bytes(cluster.pids()[0], "VmRSS");
    let options = ClusterOptions {
        bootstrap: vec![cluster.bootstrap()],
        request_timeout: TIMEOUT,
        retry_for: TIMEOUT,
        ..Default::default()
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    LocalSet::new().block_on(&runtime, async {
        let mut group = Group {
            world: World::real(RealOptions::default()),
            options,
            ownership: Rc::default(),
            members: JoinSet::new(),
        };
        let admin = Admin::new(group.client());
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partitions: Some(args.partitions),
            replicas: Some(1),
            configs: Default::default(),
        };
        admin.create_topic(&topic, false).await?;
        // Waits for the coordinator, which starts after the topic's partitions.
        admin.fetch_offsets(GROUP).await?;
        let before = resident()?;
        for _ in 0..args.members {
            group.add_member();
            sleep(RAMP_UP / args.members).await;
        }
        group.settle(args.partitions as usize).await?;
        let mut measurement = Measurement::default();
        for _ in 0..args.joins {
            sleep(JOIN_INTERVAL).await;
            group.ownership.borrow_mut().revoked.clear();
            group.add_member();
            measurement.settle_times.push(group.settle(args.partitions as usize).await?);
            let Ownership { owned, revoked } = &*group.ownership.borrow();
            let received = &owned[owned.len() - 1];
            measurement.moved += received.len();
            measurement.paused += revoked.difference(received).count();
        }
        measurement.settle_times.sort();
        measurement.mib = resident()?.saturating_sub(before) as f64 / f64::from(1 << 20);
        Ok(measurement)
    })
}

async fn heartbeats(
    client: client::Cluster,
    index: usize,
    ownership: Rc<RefCell<Ownership>>,
) -> Result<()> {
    let member_id = format!("{:022x}", client.world().rng.next_u64("member-id")).into();
    let idle =
        ConsumerGroupHeartbeatRequest { group_id: GROUP.into(), member_id, ..Default::default() };
    let mut request = ConsumerGroupHeartbeatRequest {
        rebalance_timeout_ms: 300_000,
        subscribed_topic_names: Some(vec![TOPIC.into()]),
        topic_partitions: Some(Vec::new()),
        ..idle.clone()
    };
    loop {
        let response = client.send_to_coordinator(GROUP, &request, TIMEOUT).await?;
        ensure!(response.error_code == 0, "member {index}: {response:?}");
        request =
            ConsumerGroupHeartbeatRequest { member_epoch: response.member_epoch, ..idle.clone() };
        let Some(topics) = response.assignment.map(|it| it.topic_partitions) else {
            sleep(Duration::from_millis(response.heartbeat_interval_ms.try_into()?)).await;
            continue;
        };
        let assigned = topics.iter().flat_map(|it| it.partitions.iter().copied()).collect();
        let Ownership { owned, revoked } = &mut *ownership.borrow_mut();
        revoked.extend(owned[index].difference(&assigned));
        owned[index] = assigned;
        let topics = topics.into_iter().map(|it| TopicPartitions {
            topic_id: it.topic_id,
            partitions: it.partitions,
            ..Default::default()
        });
        request.topic_partitions = Some(topics.collect());
    }
}
