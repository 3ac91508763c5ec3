//! Runs in which one broker gets a fault that lasts, and nobody repairs it until much later.
//!
//! The clients wait a minute for each response, as real ones do, and record how long writes, reads
//! and commits have paused. In one seed of eight, the clients of the default workload run too.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use client::admin::{CommittedOffset, OffsetSpec};
use client::{
    Admin, Cluster, ClusterOptions, Isolation, Producer, ProducerOptions, ProducerRecord,
};
use world::simulated::{Hang, HostId, HostNetFaults, PoolLatency, Simulation};
use world::tasks::spawn_local;
use world::{Pool, World};

use super::{
    BROKER_PREFIX, ClientContext, Klamm, PORT, RETRY_BACKOFF, TOPICS, encode_value, partitions,
    topic_partition,
};
use crate::faults::FaultCounts;
use crate::history::{Event, Partition, RecordId};
use crate::runner::{SharedHistory, System};

/// The names of the faults. A seed gets the one at its remainder.
pub(super) const FAULTS: [&str; 11] = [
    "frozen_disk",
    "frozen_shard",
    "hung_device",
    "slow_disk",
    "closed_port",
    "packet_loss",
    "isolated",
    "deaf",
    "mute",
    "name_server_and_kill",
    "clock_ahead",
];

/// With this, retention would delete every record soon after the clock has jumped.
pub(super) const SETTINGS: &[(&str, &str)] = &[("log.retention.check.interval.ms", "2000")];

const FAULT_DURATION: Duration = Duration::from_secs(35);
/// How long the clients run after the repair. The broker returns within it.
const RECOVERY_DURATION: Duration = Duration::from_secs(25);
const CLIENT_TIMEOUT: Duration = Duration::from_secs(60);
const CLIENT_INTERVAL: Duration = Duration::from_millis(500);
/// Enough groups for every broker to coordinate one.
const GROUPS: [&str; 3] = ["patient-0", "patient-1", "patient-2"];
const DISK_POOLS: [Pool; 7] = [
    Pool::Flush,
    Pool::Journal,
    Pool::DirectWrite,
    Pool::Write,
    Pool::Read,
    Pool::Files,
    Pool::Clean,
];
/// The pools that wait for the device, while the page cache still works.
const DEVICE_POOLS: [Pool; 3] = [Pool::Flush, Pool::Journal, Pool::DirectWrite];
const EIGHT_DAYS_MS: i64 = 8 * 86_400_000;

/// The time of an operation's last success.
type LastSuccess = Rc<Cell<Duration>>;

pub(super) async fn run(
    klamm: Klamm,
    simulation: Simulation,
    history: SharedHistory,
) -> FaultCounts {
    let ctx = if simulation.seed().is_multiple_of(8) {
        klamm.start_record_clients(&simulation, &history)
    } else {
        klamm.create_record_topics(&simulation, &history)
    };
    let world = simulation.world(simulation.add_host("patient"));
    let operations = start_patient_clients(&world, &ctx);
    while operations.iter().any(|(_, last)| last.get().is_zero()) {
        simulation.sleep(RETRY_BACKOFF).await;
    }
    let mut rng = simulation.random("lasting");
    simulation.sleep(rng.duration(&(Duration::from_secs(1)..Duration::from_secs(5)))).await;
    let brokers = klamm.hosts.borrow()[..klamm.brokers].to_vec();
    let victim = brokers[rng.index(brokers.len())];
    let index = usize::try_from(simulation.seed() % FAULTS.len() as u64).expect("there are few");
    let fault = FAULTS[index];

    set_fault(&simulation, fault, victim, &brokers, true);
    record_pauses(&world, &ctx, &operations, FAULT_DURATION).await;
    set_fault(&simulation, fault, victim, &brokers, false);
    if !simulation.is_running(victim) {
        klamm.start(&simulation, victim);
    }
    ctx.record(Event::Healed);
    record_pauses(&world, &ctx, &operations, RECOVERY_DURATION).await;
    ctx.has_ended.set(true);
    // The last patient requests are still on their way.
    simulation.sleep(4 * CLIENT_INTERVAL).await;
    klamm.collect(&simulation, &history).await;
    [(fault, 1)].into()
}

fn set_fault(
    simulation: &Simulation,
    fault: &str,
    victim: HostId,
    brokers: &[HostId],
    is_on: bool,
) {
    let peers: BTreeSet<HostId> = brokers.iter().copied().filter(|it| *it != victim).collect();
    let hang = |hang: Hang| simulation.set_hang(victim, if is_on { hang } else { Hang::default() });
    let set_net = |host: HostId, faults: HostNetFaults| {
        simulation.set_host_net_faults(host, if is_on { faults } else { HostNetFaults::default() });
    };
    let cut =
        |from, to| if is_on { simulation.block_link(from, to) } else { simulation.heal(from, to) };
    match fault {
        "frozen_disk" => hang(Hang { pools: &DISK_POOLS, shards: false }),
        "frozen_shard" => hang(Hang { pools: &DISK_POOLS, shards: true }),
        "hung_device" => hang(Hang { pools: &DEVICE_POOLS, shards: false }),
        "slow_disk" => {
            let flush = Duration::from_secs(1)..Duration::from_secs(4);
            let slow = is_on.then(|| PoolLatency { flush, ..PoolLatency::default() });
            simulation.set_pool_latency(victim, slow.unwrap_or_default());
        }
        "closed_port" => set_net(victim, HostNetFaults { closed_to: peers, ..Default::default() }),
        "packet_loss" => set_net(victim, HostNetFaults { packet_loss: 300, ..Default::default() }),
        "isolated" | "deaf" | "mute" => {
            for peer in peers {
                if fault != "mute" {
                    cut(peer, victim);
                }
                if fault != "deaf" {
                    cut(victim, peer);
                }
            }
        }
        "name_server_and_kill" => {
            let name_server_delay = Duration::from_secs(5);
            for host in brokers {
                set_net(*host, HostNetFaults { name_server_delay, ..Default::default() });
            }
            if is_on {
                simulation.kill(victim);
            }
        }
        "clock_ahead" => {
            simulation.jump_clock(victim, if is_on { EIGHT_DAYS_MS } else { -EIGHT_DAYS_MS });
        }
        _ => unreachable!("{fault} is not a fault"),
    }
}

/// Watches the operations for `duration`, and records the longest pause of each.
async fn record_pauses(
    world: &World,
    ctx: &ClientContext,
    operations: &[(String, LastSuccess)],
    duration: Duration,
) {
    let end = world.clock.tick() + duration;
    let mut pauses = vec![Duration::ZERO; operations.len()];
    while world.clock.tick() < end {
        world.clock.sleep(RETRY_BACKOFF).await;
        for (pause, (_, last)) in pauses.iter_mut().zip(operations) {
            *pause = world.clock.tick().saturating_sub(last.get()).max(*pause);
        }
    }
    for (longest, (operation, _)) in pauses.into_iter().zip(operations) {
        ctx.record(Event::Paused { operation: operation.clone(), longest });
    }
}

/// Starts a client for each operation. None shares a connection with another.
fn start_patient_clients(world: &World, ctx: &Rc<ClientContext>) -> Vec<(String, LastSuccess)> {
    let mut operations = Vec::new();
    let all: Vec<Partition> = TOPICS.into_iter().flat_map(|(topic, _)| partitions(topic)).collect();
    for partition in &all {
        let options = ProducerOptions {
            may_create_topics: false,
            delivery_timeout: 2 * CLIENT_TIMEOUT,
            ..Default::default()
        };
        let producer = Producer::new(patient_cluster(world, ctx), options);
        let (context, target) = (Rc::clone(ctx), partition.clone());
        let writes = repeat(world, ctx, async move || write(&context, &producer, &target).await);
        operations.push((format!("writes to {partition}"), writes));

        let admin = Admin::new(patient_cluster(world, ctx));
        let target = [topic_partition(partition)].into();
        let reads = repeat(world, ctx, async move || {
            admin.list_offsets(OffsetSpec::Latest, &target, Isolation::Uncommitted).await.is_ok()
        });
        operations.push((format!("reads of {partition}"), reads));
    }
    for group in GROUPS {
        let admin = Admin::new(patient_cluster(world, ctx));
        let offset = CommittedOffset { offset: 0, leader_epoch: -1, metadata: String::new() };
        let offsets = [(topic_partition(&all[0]), offset)].into();
        let commits =
            repeat(world, ctx, async move || admin.commit_offsets(group, &offsets).await.is_ok());
        operations.push((format!("commits of {group}"), commits));
    }
    operations
}

fn patient_cluster(world: &World, ctx: &ClientContext) -> Cluster {
    let options = ClusterOptions {
        bootstrap: (0..ctx.brokers).map(|id| format!("{BROKER_PREFIX}{id}:{PORT}")).collect(),
        request_timeout: CLIENT_TIMEOUT,
        retry_for: CLIENT_TIMEOUT,
        ..ClusterOptions::default()
    };
    Cluster::new(world.clone(), options)
}

fn repeat(
    world: &World,
    ctx: &Rc<ClientContext>,
    attempt: impl AsyncFn() -> bool + 'static,
) -> LastSuccess {
    let last_success = LastSuccess::default();
    let (world, ctx, last) = (world.clone(), Rc::clone(ctx), Rc::clone(&last_success));
    // Ends with the run.
    spawn_local(async move {
        while !ctx.has_ended.get() {
            if attempt().await {
                last.set(world.clock.tick());
            }
            world.clock.sleep(CLIENT_INTERVAL).await;
        }
    });
    last_success
}

/// Writes one record, and returns whether it was acknowledged.
async fn write(ctx: &ClientContext, producer: &Producer, partition: &Partition) -> bool {
    let record = RecordId { producer: ctx.next_producer(), sequence: 0 };
    ctx.record(Event::Sent { partition: partition.clone(), record, idempotent: true });
    let sent = producer.send(ProducerRecord {
        topic: partition.topic.clone(),
        partition: Some(partition.index),
        value: Some(encode_value(record)),
        ..Default::default()
    });
    let Ok(delivery) = sent.await else { return false };
    let Ok(delivered) = delivery.wait().await else { return false };
    if let Some(offset) = delivered.offset {
        // No machine loses power, so the time does not matter.
        ctx.record(Event::Acked {
            partition: partition.clone(),
            record,
            offset,
            at: Duration::ZERO,
        });
    }
    true
}
