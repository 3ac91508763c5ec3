//! The clients of the mirror workload. They use the source, and the copy after its promotion.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use client::admin::{CommittedOffset, OffsetSpec};
use client::{
    Admin, Error, Isolation, Producer, ProducerOptions, ProducerRecord, TopicPartition,
    TransactionOptions, TransactionalProducer,
};
use wire::record::{Codec, NewRecord};
use world::World;
use world::clock::LocalFuture;
use world::simulated::{HostId, Simulation};

use super::{GROUP, partitions};
use crate::checks::mirror::key_of;
use crate::history::RecordId;
use crate::klamm::{ClientContext, RETRY_BACKOFF, draw, draw_millis, encode_value};

const RETRY_FOR: Duration = Duration::from_secs(4);
const TRANSACTION_TIMEOUT_MS: i32 = 2500;

/// The records of each partition.
pub(super) type RecordSets = BTreeMap<TopicPartition, BTreeSet<RecordId>>;

/// The clients of one cluster.
pub(super) struct Clients {
    pub(super) ctx: ClientContext,
    /// The records that were acknowledged outside a transaction, or whose commit was.
    pub(super) committed: RefCell<RecordSets>,
    /// The producer ID and the records of each transaction whose commit was requested.
    pub(super) transactions: RefCell<Vec<(i64, RecordSets)>>,
}

impl Clients {
    pub(super) fn new(ctx: ClientContext) -> Rc<Self> {
        Rc::new(Self { ctx, committed: RefCell::default(), transactions: RefCell::default() })
    }

    /// Starts the producers and optionally a group, and returns their hosts.
    pub(super) fn start(self: &Rc<Self>, simulation: &Simulation, has_group: bool) -> Vec<HostId> {
        let start = |name: &str, work: &dyn Fn(World, Rc<Self>) -> LocalFuture<()>| {
            let host = simulation.add_host(&format!("{name}-{}", simulation.hosts().len()));
            simulation.start(host, |world| work(world, Rc::clone(self)));
            host
        };
        let mut hosts = vec![
            start("producer", &|world, it| Box::pin(it.produce(world))),
            start("first-worker", &|world, it| Box::pin(it.run_transactions(world, "first"))),
            start("second-worker", &|world, it| Box::pin(it.run_transactions(world, "second"))),
        ];
        if has_group {
            hosts.push(start("group", &|world, it| Box::pin(it.commit_offsets(world))));
        }
        hosts
    }

    fn new_records(&self, count: u32) -> Vec<RecordId> {
        let producer = self.ctx.next_producer();
        (0..count).map(|sequence| RecordId { producer, sequence }).collect()
    }

    fn new_producer(&self, world: &World) -> Producer {
        let codec = [Codec::None, Codec::Lz4, Codec::Zstd][draw(world, "codec", 3) as usize];
        let options = ProducerOptions {
            codec,
            may_create_topics: false,
            delivery_timeout: RETRY_FOR,
            ..Default::default()
        };
        Producer::new(self.ctx.cluster(world, Duration::ZERO), options)
    }

    /// Sends one record. If that fails, the record may or may not be stored.
    async fn send(&self, producer: &Producer, to: &TopicPartition) -> bool {
        let id = self.new_records(1)[0];
        let record = ProducerRecord {
            topic: to.topic.clone(),
            partition: Some(to.partition),
            key: Some(key_of(id).to_string().into()),
            value: Some(encode_value(id)),
            ..Default::default()
        };
        let Ok(delivery) = producer.send(record).await else { return false };
        delivery.wait().await.is_ok()
            && self.committed.borrow_mut().entry(to.clone()).or_default().insert(id)
    }

    /// Writes one record, however many attempts that takes.
    pub(super) async fn write_to(&self, world: &World, partition: &TopicPartition) {
        while !self.send(&self.new_producer(world), partition).await {
            world.clock.sleep(RETRY_BACKOFF).await;
        }
    }

    /// The cluster's first producers write one record to each partition. If both clusters gave out the
    /// same producer IDs, the second one's records would look like duplicates.
    pub(super) async fn write_once(&self, world: &World) {
        for _ in 0..2 {
            let producer = self.new_producer(world);
            for partition in partitions() {
                while !self.send(&producer, &partition).await {
                    world.clock.sleep(RETRY_BACKOFF).await;
                }
            }
        }
    }

    async fn produce(self: Rc<Self>, world: World) {
        let producer = self.new_producer(&world);
        loop {
            self.send(&producer, &partitions()[draw(&world, "partition", 3) as usize]).await;
            world.clock.sleep(draw_millis(&world, "pace", 400)).await;
        }
    }

    pub(super) async fn new_transactional(
        &self,
        world: &World,
        id: &str,
        timeout_ms: i32,
    ) -> TransactionalProducer {
        loop {
            let options = TransactionOptions { id: id.to_owned(), timeout_ms, is_v2: true };
            match TransactionalProducer::init(self.ctx.cluster(world, RETRY_FOR), options).await {
                Ok(producer) => return producer,
                Err(_) => world.clock.sleep(4 * RETRY_BACKOFF).await,
            }
        }
    }

    /// Writes a batch to each partition in the producer's transaction.
    pub(super) async fn write_batches(
        &self,
        world: &World,
        producer: &mut TransactionalProducer,
    ) -> Result<RecordSets, Error> {
        let mut written = RecordSets::new();
        for partition in partitions() {
            let ids = self.new_records(3);
            let record = |id: &RecordId| {
                NewRecord::new(key_of(*id).to_string(), encode_value(*id), world.clock.wall_ms())
            };
            producer.send(&partition, &ids.iter().map(record).collect::<Vec<_>>()).await?;
            written.insert(partition, ids.into_iter().collect());
        }
        Ok(written)
    }

    pub(super) async fn commit(
        &self,
        producer: &mut TransactionalProducer,
        written: RecordSets,
    ) -> Result<(), Error> {
        self.transactions.borrow_mut().push((producer.identity().0, written.clone()));
        producer.commit().await?;
        for (partition, ids) in written {
            self.committed.borrow_mut().entry(partition).or_default().extend(ids);
        }
        Ok(())
    }

    async fn run_transactions(self: Rc<Self>, world: World, id: &'static str) {
        let mut producer = self.new_transactional(&world, id, TRANSACTION_TIMEOUT_MS).await;
        loop {
            let attempt = async {
                let written = self.write_batches(&world, &mut producer).await?;
                world.clock.sleep(draw_millis(&world, "open", 1500)).await;
                if draw(&world, "abort", 3) == 0 {
                    producer.abort().await
                } else {
                    self.commit(&mut producer, written).await
                }
            };
            if attempt.await.is_err() {
                producer = self.new_transactional(&world, id, TRANSACTION_TIMEOUT_MS).await;
            }
            world.clock.sleep(draw_millis(&world, "pace", 1000)).await;
        }
    }

    /// Acts as a group that keeps up with the source. The metadata of each commit lists all ends before it.
    async fn commit_offsets(self: Rc<Self>, world: World) {
        loop {
            let admin = Admin::new(self.ctx.cluster(&world, Duration::ZERO));
            let ends = admin
                .offsets_or_end(OffsetSpec::Latest, &partitions().into(), Isolation::Uncommitted)
                .await;
            if let Ok(ends) = ends {
                let metadata = ends.values().map(i64::to_string).collect::<Vec<_>>().join(" ");
                let committed = |(it, offset)| {
                    (
                        it,
                        CommittedOffset {
                            offset,
                            metadata: metadata.clone(),
                            ..Default::default()
                        },
                    )
                };
                // The audit reads the group's offsets from both clusters, so the outcome does not matter.
                let _ =
                    admin.commit_offsets(GROUP, &ends.into_iter().map(committed).collect()).await;
            }
            world.clock.sleep(draw_millis(&world, "pace", 2000)).await;
        }
    }
}
