//! Generates load on any Kafka-compatible cluster, and measures throughput and end-to-end latency.
//!
//! Batches are built once and stamped for each send, so that the generator is not the bottleneck. With a
//! rate, the load is open-loop: records are due whether or not the brokers keep up, and latency counts
//! from that time. So a stall counts against every record that was due during it. Producers and consumers
//! share one thread and one clock.

mod consume;
pub mod payload;
mod produce;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use client::ClusterOptions;
use client::cluster::split_address;
use client::connection::Connection;
use futures_util::future::try_join_all;
use hdrhistogram::Histogram;
use world::World;

const LATENCY_NS: std::ops::RangeInclusive<u64> = 1_000..=3_600_000_000_000;

/// Why a run has failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request failed. Nothing is retried, because that would distort the figures.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// The consumer did not get exactly what was acknowledged.
    #[error("{0}")]
    Mismatch(String),
}

/// A broker, and the partitions that it leads.
#[derive(Clone, Debug)]
pub struct Leader {
    /// Its `host:port`.
    pub address: String,
    /// The end offset of each partition before the run.
    pub partitions: BTreeMap<i32, i64>,
}

/// The load to generate.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The topic, which must exist.
    pub topic: String,
    /// The leaders of its partitions, which are numbered from 0.
    pub leaders: Vec<Leader>,
    /// Producer connections to each leader. Its partitions are divided among them.
    pub connections_per_leader: usize,
    /// Requests in flight on each of them.
    pub in_flight: usize,
    /// The size of a value, at least [`payload::HEADER_BYTES`].
    pub record_bytes: usize,
    pub batch_records: u64,
    /// Consecutive batches for the same partition, as with a sticky partitioner.
    pub sticky_batches: u64,
    /// Consecutive batches that are sent together, each to another partition, as with keyed records.
    pub request_batches: u64,
    /// Records per second, or as many as possible.
    pub rate: Option<u64>,
    /// The run ends after this many batches.
    pub batches_max: u64,
    /// It also ends after this time.
    pub duration_max: Duration,
    /// The latency of the first records is left out.
    pub warm_up_records: u64,
    /// Whether the records are read back.
    pub consumes: bool,
}

/// A run in progress. Its counts can be read, and it can be stopped, meanwhile.
pub struct Run {
    world: World,
    plan: Plan,
    /// The number of partitions.
    partitions: u64,
    /// Tells this run's records from any others in the topic.
    id: u32,
    started_at: Cell<Duration>,
    is_stopping: Cell<bool>,
    acknowledged: Cell<u64>,
    acknowledged_at: Cell<Duration>,
    latencies: RefCell<Histogram<u64>>,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The records that were acknowledged by all in-sync replicas.
    pub records: u64,
    /// The size of their values.
    pub bytes: u64,
    /// The time until the last acknowledgement.
    pub duration: Duration,
    /// The time from when a record was due until a consumer had it, if any was measured.
    pub latency: Option<Latency>,
}

/// Percentiles of the end-to-end latency.
#[derive(Clone, Copy, Debug)]
pub struct Latency {
    /// The number of records that were measured.
    pub records: u64,
    /// The median.
    pub p50: Duration,
    /// The 99th percentile.
    pub p99: Duration,
    /// The 99.9th percentile.
    pub p99_9: Duration,
    /// The maximum.
    pub max: Duration,
}

/// What the producers and the consumer of one leader share.
#[derive(Default)]
struct Ledger {
    acknowledged: Cell<u64>,
    consumed: Cell<u64>,
}

impl Run {
    /// Prepares a run.
    ///
    /// # Panics
    /// If the plan has no partition, or one of its counts is 0.
    pub fn new(world: World, plan: Plan) -> Self {
        let partitions = plan.leaders.iter().map(|it| it.partitions.len() as u64).sum();
        let counts = [
            partitions,
            plan.batch_records,
            plan.sticky_batches,
            plan.request_batches,
            plan.rate.unwrap_or(1),
        ];
        assert!(
            !counts.contains(&0) && plan.connections_per_leader > 0 && plan.in_flight > 0,
            "{plan:?}"
        );
        let latencies = Histogram::new_with_bounds(*LATENCY_NS.start(), *LATENCY_NS.end(), 3);
        Self {
            id: world.rng.next_u64("load-run") as u32,
            world,
            plan,
            partitions,
            started_at: Cell::default(),
            is_stopping: Cell::new(false),
            acknowledged: Cell::new(0),
            acknowledged_at: Cell::default(),
            latencies: RefCell::new(latencies.expect("the bounds are constants")),
        }
    }

    /// The number of records that were acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.get()
    }

    /// Sends no more records. Those that were sent are still awaited.
    pub fn stop(&self) {
        self.is_stopping.set(true);
    }

    /// Connects with the client id and security of `options`, and generates the load.
    ///
    /// # Errors
    /// If a request fails, or records are lost, repeated or reordered.
    pub async fn execute(&self, options: &ClusterOptions) -> Result<Report, Error> {
        let connect = async |address: &str| {
            let (host, port) = split_address(address)?;
            Connection::open_with(&self.world, host, port, &options.client_id, &options.security)
                .await
        };
        let mut leaders = Vec::new();
        for leader in &self.plan.leaders {
            let mut producers = Vec::new();
            for _ in 0..self.plan.connections_per_leader.min(leader.partitions.len()) {
                producers.push(connect(&leader.address).await?);
            }
            let consumer =
                if self.plan.consumes { Some(connect(&leader.address).await?) } else { None };
            leaders.push((leader, producers, consumer));
        }
        self.started_at.set(self.world.clock.tick());
        let timeout = options.request_timeout;
        try_join_all(leaders.iter().map(|(leader, producers, consumer)| {
            self.load_leader(leader, producers, consumer.as_ref(), timeout)
        }))
        .await?;
        Ok(self.report())
    }

    async fn load_leader(
        &self,
        leader: &Leader,
        producers: &[Connection],
        consumer: Option<&Connection>,
        timeout: Duration,
    ) -> Result<(), Error> {
        let ledger = &Ledger::default();
        let lanes = producers.iter().enumerate().map(|(index, connection)| {
            let partitions = leader.partitions.keys().copied().skip(index).step_by(producers.len());
            produce::Lane {
                run: self,
                ledger,
                connection,
                partitions: partitions.collect(),
                timeout,
            }
            .produce()
        });
        let producing = try_join_all(lanes);
        let Some(connection) = consumer else { return producing.await.map(drop) };
        let mut consumer = consume::Consumer::new(self, ledger, leader, connection, timeout);
        // One fetch stays in flight between the two phases, so that the session's epochs stay in step.
        let is_produced = Cell::new(false);
        let mut consuming = std::pin::pin!(consumer.consume(&is_produced));
        tokio::select! {
            biased;
            result = &mut consuming => return result,
            result = producing => result?,
        };
        is_produced.set(true);
        if ledger.consumed.get() == ledger.acknowledged.get() { Ok(()) } else { consuming.await }
    }

    /// The time since the start of the run.
    fn elapsed(&self) -> Duration {
        self.world.clock.tick().saturating_sub(self.started_at.get())
    }

    fn report(&self) -> Report {
        let latencies = self.latencies.borrow();
        let quantile = |quantile| Duration::from_nanos(latencies.value_at_quantile(quantile));
        let records = self.acknowledged.get();
        Report {
            records,
            bytes: records * self.plan.record_bytes as u64,
            duration: self.acknowledged_at.get(),
            latency: (!latencies.is_empty()).then(|| Latency {
                records: latencies.len(),
                p50: quantile(0.5),
                p99: quantile(0.99),
                p99_9: quantile(0.999),
                max: Duration::from_nanos(latencies.max()),
            }),
        }
    }
}
