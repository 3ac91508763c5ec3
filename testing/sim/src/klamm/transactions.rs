//! The transaction workload.
//!
//! Workers process numbered inputs: each transaction writes to all outputs and commits the next input offset. They
//! also abort, and are replaced while a transaction is open. One-off producers abandon transactions or write late.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Buf;
use client::admin::OffsetSpec;
use client::{
    Admin, Cluster, ConsumedRecord, Consumer, ConsumerOptions, Error, Isolation, TopicPartition,
    TransactionOptions, TransactionalProducer,
};
use engine::metadata::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use wire::ErrorCode;
use wire::record::NewRecord;
use world::World;
use world::clock::LocalFuture;
use world::simulated::Simulation;

use super::{ClientContext, ORDERS, RETRY_BACKOFF, VIEWS, draw, draw_millis, moves, partition};
use crate::faults::Schedule;
use crate::history::Event;
use crate::txn_history::{BATCH, OUTPUTS, Txn, TxnEvent, WORKERS};

/// Broker settings of this workload.
pub(super) const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "2"),
    ("log.cleaner.backoff.ms", "4000"),
    ("log.cleaner.min.cleanable.ratio", "0.1"),
    ("log.cleaner.delete.retention.ms", "3000"),
];
const PARTITIONS: [(&str, i32); OUTPUTS] = [(ORDERS, 0), (ORDERS, 1), (VIEWS, 0)];
const GROUP: &str = "workers";
const TIMEOUT_MS: i32 = 2500;
const RETRY_FOR: Duration = Duration::from_secs(4);

/// Starts the clients.
pub(super) fn start(simulation: &Simulation, ctx: &Rc<ClientContext>) {
    let start = |name: &str, work: &dyn Fn(World, Rc<ClientContext>) -> LocalFuture<()>| {
        simulation.start(simulation.add_host(name), |world| work(world, Rc::clone(ctx)));
    };
    let schedule = Schedule::generate(&mut simulation.random("faults"), ctx.brokers);
    let needs_fsync = ctx.brokers == 1 || schedule.may_lose_unflushed();
    start("admin", &|world, ctx| Box::pin(administer(world, ctx, needs_fsync)));
    for worker in 0..WORKERS {
        start(&format!("worker-{worker}"), &|world, ctx| Box::pin(work(world, ctx, worker)));
    }
    start("one-off", &|world, ctx| Box::pin(run_one_off_producers(world, ctx)));
    start("reader", &|world, ctx| Box::pin(tail_outputs(world, ctx)));
}

/// Creates the topics, then keeps reassigning their partitions and those of the coordinators.
async fn administer(world: World, ctx: Rc<ClientContext>, needs_fsync: bool) {
    let admin = Admin::new(ctx.cluster(&world, Duration::ZERO));
    let durability = if needs_fsync { "fsync" } else { "replicated" };
    for (name, partitions, policy) in [(ORDERS, 2, "delete"), (VIEWS, 1, "compact")] {
        let mut topic = ctx.topic(name, partitions);
        topic.configs.insert("klamm.durability".to_owned(), durability.to_owned());
        topic.configs.insert("cleanup.policy".to_owned(), policy.to_owned());
        while admin
            .create_topic(&topic, false)
            .await
            .is_err_and(|error| error.code() != Some(ErrorCode::TopicAlreadyExists))
        {
            world.clock.sleep(RETRY_BACKOFF).await;
        }
    }
    if ctx.brokers > 1 {
        let internal = [(CONSUMER_OFFSETS, 0), (TRANSACTION_STATE, 0), (TRANSACTION_STATE, 1)];
        let all =
            PARTITIONS.into_iter().chain(internal).map(|(topic, index)| partition(topic, index));
        moves::reassign_randomly_among(world, ctx, all.collect()).await;
    }
}

fn output(index: usize) -> TopicPartition {
    TopicPartition::new(PARTITIONS[index].0, PARTITIONS[index].1)
}

/// Returns a worker's input partition. Only its offsets matter, so any existing partition will do.
fn input_of(worker: u32) -> TopicPartition {
    output(worker as usize)
}

fn record(ctx: &ClientContext, event: TxnEvent) {
    ctx.record(Event::Transaction(event));
}

fn batch(world: &World, txn: Txn) -> Vec<NewRecord> {
    let value = [txn.number, txn.worker, txn.input].map(u32::to_be_bytes).concat();
    vec![NewRecord::new(format!("{:?}", txn.key()), value, world.clock.wall_ms()); BATCH]
}

fn decode(record: &ConsumedRecord) -> Txn {
    let mut value = record.value.clone().expect("every record has a value");
    Txn { number: value.get_u32(), worker: value.get_u32(), input: value.get_u32() }
}

/// Creates producers that use either transaction protocol version and share their connections.
struct Producers {
    v1: Cluster,
    v2: Cluster,
}

impl Producers {
    fn new(world: &World, ctx: &ClientContext) -> Self {
        // Version 1 does not retry: the first EndTxn could arrive late and end the next transaction (KIP-890).
        Self { v1: ctx.cluster(world, Duration::ZERO), v2: ctx.cluster(world, RETRY_FOR) }
    }

    async fn start(&self, id: &str) -> TransactionalProducer {
        let world = self.v1.world();
        loop {
            let is_v2 = draw(world, "protocol", 2) == 0;
            let cluster = if is_v2 { &self.v2 } else { &self.v1 };
            let options = TransactionOptions { id: id.to_owned(), timeout_ms: TIMEOUT_MS, is_v2 };
            match TransactionalProducer::init(cluster.clone(), options).await {
                Ok(producer) => return producer,
                Err(_) => world.clock.sleep(4 * RETRY_BACKOFF).await,
            }
        }
    }
}

async fn work(world: World, ctx: Rc<ClientContext>, worker: u32) {
    let (producers, id) = (Producers::new(&world, &ctx), format!("worker-{worker}"));
    let mut producer = producers.start(&id).await;
    loop {
        let attempt = async {
            let txn = write(&world, &ctx, &mut producer, worker).await?;
            match draw(&world, "ending", 10) {
                0 | 1 => producer.abort().await?,
                2 => {
                    let mut old = std::mem::replace(&mut producer, producers.start(&id).await);
                    // The successor has a transaction open, which the old instance must not join or end.
                    producer.send(&output(0), &batch(&world, txn)).await?;
                    let wrote = old.send(&output(1), &batch(&world, txn)).await.is_ok();
                    record(&ctx, TxnEvent::Zombie(txn, wrote || old.commit().await.is_ok()));
                    producer.abort().await?;
                }
                _ => {
                    record(&ctx, TxnEvent::Committing(txn));
                    producer.commit().await?;
                    record(&ctx, TxnEvent::Committed(txn));
                }
            }
            Ok::<_, Error>(())
        };
        let has_failed = attempt.await.is_err();
        if has_failed || draw(&world, "back-to-back", 3) > 0 {
            world.clock.sleep(draw_millis(&world, "pace", 2800)).await;
        }
        if has_failed && producer.recover().await.is_err() {
            producer = producers.start(&id).await;
        }
    }
}

/// Makes all writes of a worker's next transaction.
async fn write(
    world: &World,
    ctx: &ClientContext,
    producer: &mut TransactionalProducer,
    worker: u32,
) -> Result<Txn, Error> {
    let offset = loop {
        match producer.stable_offset(GROUP, &input_of(worker)).await {
            Err(error) if error.code() == Some(ErrorCode::UnstableOffsetCommit) => {
                world.clock.sleep(RETRY_BACKOFF).await;
            }
            Ok(None) if ctx.may_hide_offsets.get() => world.clock.sleep(4 * RETRY_BACKOFF).await,
            result => break result?.unwrap_or(0),
        }
    };
    let txn = Txn {
        number: ctx.next_producer(),
        worker,
        input: u32::try_from(offset).expect("a run is short"),
    };
    for index in 0..OUTPUTS {
        producer.send(&output(index), &batch(world, txn)).await?;
    }
    producer.send_offset(GROUP, &input_of(worker), offset + 1).await?;
    world.clock.sleep(draw_millis(world, "open", 1000)).await;
    Ok(txn)
}

/// Runs one-off producers. Each transactional id is used once, so only the brokers can end an
/// abandoned transaction.
async fn run_one_off_producers(world: World, ctx: Rc<ClientContext>) {
    let producers = Producers::new(&world, &ctx);
    loop {
        world.clock.sleep(draw_millis(&world, "pace", 10_000)).await;
        let number = ctx.next_producer();
        let mut producer = producers.start(&format!("one-off-{number}")).await;
        // The batch uses the key of a committed record, which compaction must keep.
        let records = batch(&world, Txn { number, worker: 0, input: 0 });
        let to = output(number as usize % OUTPUTS);
        if producer.send(&to, &records).await.is_err() || draw(&world, "abandon", 3) == 0 {
            continue;
        }
        let mut delayed = producer.clone();
        let late_write = async {
            world.clock.sleep(draw_millis(&world, "delay", 60)).await;
            delayed.send(&output(0), &records).await
        };
        // Any outcome is allowed, as long as nothing stays open.
        let _ = tokio::join!(producer.abort(), late_write);
    }
}

async fn tail_outputs(world: World, ctx: Rc<ClientContext>) {
    let cluster = ctx.cluster(&world, Duration::ZERO);
    let mut consumer = Consumer::new(cluster.clone(), ConsumerOptions::default());
    consumer.assign((0..OUTPUTS).map(|index| (output(index), 0)).collect());
    loop {
        for read in
            consumer.poll().await.inspect_err(|_| cluster.invalidate_cache()).unwrap_or_default()
        {
            let index = PARTITIONS.iter().position(|it| *it == (&read.topic, read.partition));
            record(&ctx, TxnEvent::Read(index.expect("it was assigned"), decode(&read)));
        }
        world.clock.sleep(draw_millis(&world, "pace", 2000)).await;
    }
}

/// Waits for open transactions to time out, then reads all outputs and offsets.
pub(super) async fn audit(world: World, ctx: Rc<ClientContext>) {
    let admin = Admin::new(ctx.cluster(&world, Duration::from_secs(60)));
    let mut open = Vec::new();
    for _ in 0..40 {
        world.clock.sleep(Duration::from_secs(1)).await;
        open = still_open(&admin).await.unwrap_or_else(|error| vec![error.to_string()]);
        if open.is_empty() {
            break;
        }
    }
    record(&ctx, TxnEvent::LeftOpen(open));
    while read_results(&admin, &ctx).await.is_err() {
        world.clock.sleep(RETRY_BACKOFF).await;
    }
}

async fn still_open(admin: &Admin) -> Result<Vec<String>, Error> {
    let mut listed = admin.list_transactions(&[]).await?;
    listed.retain(|it| it.state == "Ongoing" || it.state.starts_with("Prepare"));
    let mut open: Vec<_> = listed.iter().map(|it| format!("{it:?}")).collect();
    admin.cluster().invalidate_cache();
    for partition in (0..OUTPUTS).map(output).chain([TopicPartition::new(CONSUMER_OFFSETS, 0)]) {
        open.extend(admin.open_transactions(&partition).await?.iter().map(|it| format!("{it:?}")));
    }
    Ok(open)
}

async fn read_results(admin: &Admin, ctx: &ClientContext) -> Result<(), Error> {
    let all = (0..OUTPUTS).map(output).collect();
    let ends = admin.offsets_or_end(OffsetSpec::Latest, &all, Isolation::Committed).await?;
    for index in 0..OUTPUTS {
        let (partition, mut records) = (output(index), Vec::new());
        // Small fetches also start and end inside transactions.
        let options = ConsumerOptions { partition_max_bytes: 1500, ..ConsumerOptions::default() };
        let mut consumer = Consumer::new(admin.cluster().clone(), options);
        consumer.assign(BTreeMap::from([(partition.clone(), 0)]));
        while Some(&consumer.positions()[&partition]) < ends.get(&partition) {
            records.extend(consumer.poll().await?.iter().map(decode));
        }
        record(ctx, TxnEvent::Final(index, records));
    }
    let offsets = admin.fetch_offsets(GROUP).await?;
    for worker in 0..WORKERS {
        let offset = offsets.get(&input_of(worker)).map_or(0, |it| it.offset);
        record(ctx, TxnEvent::FinalOffset(worker, offset));
    }
    Ok(())
}
