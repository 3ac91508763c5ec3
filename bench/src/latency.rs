//! Measures end-to-end latency: the time from when a record was due until a consumer has it.
//! Records that are due within about a millisecond are sent together, as with `linger.ms=1`.
//!
//! The load is open-loop: records are due at a fixed rate whether or not the broker keeps up, so a
//! stall counts against every record that was due during it. Producer and consumers share one
//! process and one clock.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use hdrhistogram::Histogram;

use crate::connection::Connection;
use crate::load::{
    Assignment, FETCH_VERSION, Target, check_produced, fetch_request, produce_frame_for,
};
use crate::payload::{self, Template};
use crate::usage::{Cost, Meter};

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Records per second.
    #[arg(long, default_value_t = 9_765)]
    pub(crate) rate: u64,
    /// Seconds to measure.
    #[arg(long, default_value_t = 8)]
    pub(crate) seconds: u64,
    /// Seconds of warm-up before the measurement.
    #[arg(long, default_value_t = 2)]
    pub(crate) warm_up: u64,
    /// Bytes per record value.
    #[arg(long, default_value_t = 1024)]
    pub(crate) record_bytes: usize,
    /// Records per batch.
    #[arg(long, default_value_t = 10)]
    pub(crate) batch_records: u64,
    /// Consecutive batches for the same partition, as with a sticky partitioner.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) sticky_batches: u64,
    /// Batches that are sent together, each to another partition, as with keyed records.
    #[arg(long, default_value_t = 1, conflicts_with = "sticky_batches", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) request_batches: u64,
}

#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct LatencyStats {
    pub(crate) records: u64,
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
    pub(crate) p99_9_ms: f64,
    pub(crate) max_ms: f64,
    #[serde(flatten)]
    pub(crate) cost: Cost,
}

pub(crate) fn run(args: &Args) -> Result<LatencyStats> {
    let epoch = Instant::now();
    let batches = args.rate * (args.seconds + args.warm_up) / args.batch_records;
    let warm_up_records = args.rate * args.warm_up / args.batch_records * args.batch_records;
    let interval_ns = 1_000_000_000 / args.rate;
    let leaders = args.target.leaders()?;
    let partitions = u64::from(args.target.partitions.unsigned_abs());
    let partition_of =
        |number: u64| i32::try_from(number / args.sticky_batches % partitions).unwrap_or(0);
    let (histogram, cost) = std::thread::scope(|scope| -> Result<_> {
        let (mut senders, mut ack_readers, mut consumers) = (BTreeMap::new(), vec![], vec![]);
        for (index, leader) in leaders.iter().enumerate() {
            let (mut receiver, sender) = Connection::open(&leader.broker)?.split();
            let is_on_leader = |number: &u64| leader.partitions.contains(&partition_of(*number));
            let count = (0..batches).filter(is_on_leader).count();
            let requests: BTreeSet<u64> = (0..batches)
                .filter(is_on_leader)
                .map(|number| number / args.request_batches)
                .collect();
            ack_readers.push(scope.spawn(move || -> Result<()> {
                requests.iter().try_for_each(|_| check_produced(receiver.receive()?))
            }));
            let consumer = Connection::open(&leader.broker)?;
            let plan =
                ConsumePlan { epoch, total: count as u64 * args.batch_records, warm_up_records };
            consumers.push(scope.spawn(move || consume(args, consumer, leader, plan)));
            senders.insert(index, sender);
        }
        let leader_index = |partition: i32| {
            leaders.iter().position(|leader| leader.partitions.contains(&partition)).unwrap_or(0)
        };
        let mut template = Template::new(usize::try_from(args.batch_records)?, args.record_bytes);
        let mut meter = None;
        let mut unsent: BTreeMap<usize, Vec<(i32, Bytes)>> = BTreeMap::new();
        for number in 0..batches {
            let first = number * args.batch_records;
            if first == warm_up_records {
                meter = Some(Meter::start(&args.target.pids)?);
            }
            let batch =
                Bytes::copy_from_slice(template.stamp(0, first, first * interval_ns, interval_ns));
            let partition = partition_of(number);
            unsent.entry(leader_index(partition)).or_default().push((partition, batch));
            if !(number + 1).is_multiple_of(args.request_batches) && number + 1 < batches {
                continue;
            }
            // A request is sent when its last record is due. The wait of the earlier ones counts as
            // latency.
            let due = Duration::from_nanos((first + args.batch_records - 1) * interval_ns);
            if let Some(wait) = due.checked_sub(epoch.elapsed()) {
                std::thread::sleep(wait);
            }
            for (leader, batches) in std::mem::take(&mut unsent) {
                let sender = senders.get_mut(&leader).context("the partition has no leader")?;
                sender.write_all(&produce_frame_for(&args.target.topic, batches)?)?;
            }
        }
        for thread in ack_readers {
            thread.join().expect("a receiver does not panic")?;
        }
        let mut histogram = histogram()?;
        for thread in consumers {
            histogram.add(thread.join().expect("a consumer does not panic")?)?;
        }
        Ok((histogram, meter.context("nothing was measured")?.stop()?))
    })?;
    let quantile_ms = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e6;
    let records = histogram.len();
    Ok(LatencyStats {
        records,
        p50_ms: quantile_ms(0.5),
        p99_ms: quantile_ms(0.99),
        p99_9_ms: quantile_ms(0.999),
        max_ms: histogram.max() as f64 / 1e6,
        cost,
    })
}

fn histogram() -> Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1_000, 60_000_000_000, 3)?)
}

/// The start time, the number of records to consume, and the sequence number at which the warm-up
/// ends.
#[derive(Clone, Copy)]
struct ConsumePlan {
    epoch: Instant,
    total: u64,
    warm_up_records: u64,
}

/// Consumes all records from one leader, checking that each arrives once and in order.
fn consume(
    args: &Args,
    mut connection: Connection,
    leader: &Assignment,
    plan: ConsumePlan,
) -> Result<Histogram<u64>> {
    let ConsumePlan { epoch, total, warm_up_records } = plan;
    let mut histogram = histogram()?;
    let mut next_offsets: BTreeMap<i32, i64> =
        leader.partitions.iter().map(|partition| (*partition, 0)).collect();
    let mut last_sequences: BTreeMap<i32, u64> = BTreeMap::new();
    // As in clients, a request names only the partitions that have advanced (KIP-227).
    let mut changed = next_offsets.clone();
    let (mut count, mut session_id, mut session_epoch) = (0, 0, 0);
    while count < total {
        let mut request = fetch_request(&args.target.topic, &std::mem::take(&mut changed), 1 << 20);
        request.topics.retain(|topic| !topic.partitions.is_empty());
        (request.session_id, request.session_epoch) = (session_id, session_epoch);
        request.max_bytes = 50 << 20;
        let response = connection.call(&request, FETCH_VERSION)?;
        ensure!(response.error_code == 0, "fetch: error {}", response.error_code);
        ensure!(response.session_id != 0, "the broker created no fetch session");
        (session_id, session_epoch) = (response.session_id, session_epoch + 1);
        let now = u64::try_from(epoch.elapsed().as_nanos())?;
        for partition in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            ensure!(partition.error_code == 0, "fetch: error {}", partition.error_code);
            let index = partition.partition_index;
            let chunk = partition.records.unwrap_or_default().into_bytes();
            let from = next_offsets[&index];
            let mut in_order = true;
            let end = payload::read(&chunk, false, |record| {
                if record.offset >= from {
                    let last = last_sequences.insert(index, record.sequence);
                    in_order &= last.is_none_or(|last| last < record.sequence);
                    count += 1;
                    if record.sequence >= warm_up_records {
                        histogram.saturating_record(now.saturating_sub(record.due_ns).max(1_000));
                    }
                }
            })?;
            ensure!(in_order, "partition {index}: a record was duplicated or reordered");
            if end >= 0 {
                next_offsets.insert(index, end);
                changed.insert(index, end);
            }
        }
    }
    Ok(histogram)
}
