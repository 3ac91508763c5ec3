//! `klamm bench`: generates load, and prints throughput and end-to-end latency.

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::{NewTopic, OffsetSpec};
use client::{Admin, Isolation, TopicPartition};
use loadgen::{Latency, Leader, Plan, Report, Run};
use records::position;
use serde_json::json;

use crate::failure::Failure;
use crate::options;
use crate::output::{self, Format};
use crate::session::{self, Session};

/// The batch size at full speed. With a rate, a batch has the records of a millisecond, as with `linger.ms=1`.
const BATCH_BYTES: u64 = 64 << 10;
const RECORD_BYTES_MAX: u64 = 64 << 20;
const IN_FLIGHT: usize = 5;
const DEFAULT_DURATION: Duration = Duration::from_secs(10);
const DEFAULT_BYTES_MAX: u64 = 1 << 30;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, clap::Args)]
#[command(
    after_help = "Records have no key, cannot be compressed, and are acknowledged by all in-sync replicas. Each is \
                        read back, and its latency is the time from when it was due until it was read. Without --rate, \
                        most of that is queueing.\n\nExamples:\n  klamm bench\n  klamm bench --rate 5000 --size 200 --duration 1m"
)]
pub(crate) struct BenchArgs {
    /// Topic to use. One that does not exist is created and removed afterwards [default: a new one]
    topic: Option<String>,
    /// How long to produce [default: 10s, or until 1 GiB is written]
    #[arg(short, long, value_name = "TIME", value_parser = options::duration)]
    duration: Option<Duration>,
    /// Produce this many records, rounded up to whole batches
    #[arg(short = 'n', long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..1 << 50))]
    records: Option<u64>,
    /// Records per second [default: as many as possible]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..1 << 40))]
    rate: Option<u64>,
    /// Size of each record, such as 100 or 10Ki
    #[arg(short, long, value_name = "SIZE", default_value = "1Ki", value_parser = record_size)]
    size: u64,
    /// Partitions of a new topic [default: 12]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Replication factor of a new topic [default: the brokers' default.replication.factor]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replicas: Option<i16>,
    /// A setting of a new topic; may be repeated
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = options::setting)]
    config: Vec<(String, String)>,
    /// Producer connections to each broker
    #[arg(long, value_name = "COUNT", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=1000))]
    connections: u16,
    /// Do not read the records back, and measure no latency
    #[arg(long)]
    produce_only: bool,
    /// Write to an existing topic. The generated ones stay, and its consumers get them
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    output: Format,
}

fn record_size(text: &str) -> Result<u64, String> {
    let sizes = loadgen::payload::HEADER_BYTES as u64..=RECORD_BYTES_MAX;
    Some(options::size(text).map_err(|problem| problem.to_string())?)
        .filter(|it| sizes.contains(it))
        .ok_or_else(|| format!("expected {} bytes to 64 MiB", sizes.start()))
}

impl BenchArgs {
    fn plan(&self, topic: &str, leaders: Vec<Leader>) -> Plan {
        let largest =
            (BATCH_BYTES / self.size).min(self.rate.map_or(u64::MAX, |rate| rate / 1000)).max(1);
        // All batches have one size, so a number of records is rounded up by as little as possible.
        let batch_records = self.records.map_or(largest, |all| all.div_ceil(all.div_ceil(largest)));
        let records = match (self.records, self.duration) {
            (Some(records), _) => records,
            (None, Some(_)) => 1 << 50,
            (None, None) => DEFAULT_BYTES_MAX / self.size,
        };
        Plan {
            topic: topic.to_owned(),
            leaders,
            connections_per_leader: self.connections.into(),
            in_flight: IN_FLIGHT,
            record_bytes: self.size as usize,
            batch_records,
            sticky_batches: 1,
            request_batches: 1,
            rate: self.rate,
            batches_max: records.div_ceil(batch_records),
            duration_max: self.duration.unwrap_or(if self.records.is_some() {
                Duration::MAX
            } else {
                DEFAULT_DURATION
            }),
            warm_up_records: 0,
            consumes: !self.produce_only,
        }
    }
}

pub(crate) async fn run(args: &BenchArgs, session: &Session) -> Result<(), Failure> {
    let configs = super::topic::validated_config(&args.config)?;
    let admin = session.admin()?;
    let random = || {
        format!("klamm-bench-{:08x}", admin.cluster().world().rng.next_u64("bench-topic") as u32)
    };
    let topic = args.topic.clone().unwrap_or_else(random);
    if admin.topics(Some(std::slice::from_ref(&topic))).await?.topics.contains_key(&topic) {
        check_existing(args, &topic)?;
        return measure(&admin, args, &topic).await;
    }
    let new = NewTopic {
        name: topic.clone(),
        partitions: args.partitions.or(Some(12)),
        replicas: args.replicas,
        configs,
    };
    admin.create_topic(&new, false).await?;
    let measured = measure(&admin, args, &topic).await;
    let removed = remove(&admin, &topic)
        .await
        .map_err(|failure| failure.context(format_args!("topic {topic} is left")));
    if let (Err(_), Err(failure)) = (&measured, &removed) {
        output::warning(failure.message());
    }
    measured.and(removed)
}

fn check_existing(args: &BenchArgs, topic: &str) -> Result<(), Failure> {
    if args.partitions.is_some() || args.replicas.is_some() || !args.config.is_empty() {
        return Err(Failure::usage(format!(
            "topic {topic} exists, so --partitions, --replicas and --config do not apply"
        )));
    }
    if !args.yes {
        return Err(Failure::new(format!(
            "topic {topic} exists, and its consumers would get random bytes"
        ))
        .hint("omit the topic to use a temporary one, or add --yes"));
    }
    Ok(())
}

/// Deletes the topic, and erases it if deleted topics are kept.
async fn remove(admin: &Admin, topic: &str) -> Result<(), Failure> {
    let id = position::find_topic(admin, topic).await?.id;
    admin.delete_topic(topic).await?;
    for kept in admin.deleted_topics().await?.topics.iter().filter(|it| it.topic_id == id) {
        admin.purge_topic(kept).await?;
    }
    Ok(())
}

/// Waits until each partition is served.
async fn leaders(admin: &Admin, topic: &str) -> Result<Vec<Leader>, Failure> {
    let partitions = position::partitions(admin, topic, &[]).await?;
    let ends =
        admin.offsets_or_end(OffsetSpec::Latest, &partitions, Isolation::Uncommitted).await?;
    let metadata = admin.topics(Some(&[topic.to_owned()])).await?;
    let mut by_address: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for partition @ TopicPartition { partition: index, .. } in &partitions {
        let leader = metadata
            .topics
            .get(topic)
            .and_then(|it| metadata.brokers.get(&it.partitions.get(index)?.leader?));
        let (leader, end) = leader
            .zip(ends.get(partition))
            .ok_or_else(|| Failure::new(format!("{partition} has no leader")))?;
        let host = if leader.host.contains(':') {
            format!("[{}]", leader.host)
        } else {
            leader.host.clone()
        };
        by_address.entry(format!("{host}:{}", leader.port)).or_default().insert(*index, *end);
    }
    Ok(by_address.into_iter().map(|(address, partitions)| Leader { address, partitions }).collect())
}

async fn measure(admin: &Admin, args: &BenchArgs, topic: &str) -> Result<(), Failure> {
    let cluster = admin.cluster();
    let plan = args.plan(topic, leaders(admin, topic).await?);
    let records_max = plan.batches_max * plan.batch_records;
    let duration_max = plan.duration_max;
    let run = Run::new(cluster.world().clone(), plan);
    let bar = output::progress(100, "%");
    let clock = &cluster.world().clock;
    let started_at = clock.tick();
    let show_progress = async {
        loop {
            clock.sleep(PROGRESS_INTERVAL).await;
            let by_time = clock.tick().saturating_sub(started_at).div_duration_f64(duration_max);
            bar.set_position(
                (100.0 * by_time.max(run.acknowledged() as f64 / records_max as f64)) as u64,
            );
            bar.set_message(format!("{} records", run.acknowledged()));
        }
    };
    let signals = async {
        session::shutdown_signal().await?;
        run.stop();
        session::shutdown_signal()
            .await
            .and(Err(Failure::new("stopped before the last records arrived")))
    };
    let report = tokio::select! {
        biased;
        stopped = signals => stopped,
        report = Box::pin(run.execute(cluster.options())) => report.map_err(|error| match error {
            loadgen::Error::Client(error) => error.into(),
            loadgen::Error::Mismatch(_) => Failure::new(error.to_string()),
        }),
        never = show_progress => never,
    };
    bar.finish_and_clear();
    print(args, &report?)
}

fn print(
    args: &BenchArgs,
    Report { records, bytes, duration, latency }: &Report,
) -> Result<(), Failure> {
    let seconds = duration.as_secs_f64();
    let per_second =
        |count: u64| if seconds > 0.0 { (count as f64 / seconds).round() as i64 } else { 0 };
    let ms = |it: Duration| it.as_micros() as f64 / 1000.0;
    if args.rate.is_some_and(|rate| (per_second(*records) as f64) < 0.95 * rate as f64) {
        output::warning(
            "the cluster or this client did not keep up with --rate, so the latency includes a growing queue",
        );
    }
    if args.output == Format::Json {
        let latency = latency.map(|it| json!({ "p50": ms(it.p50), "p99": ms(it.p99), "p99_9": ms(it.p99_9), "max": ms(it.max) }));
        return output::json(&json!({
            "records": records, "bytes": bytes, "seconds": seconds, "recordsPerSecond": per_second(*records),
            "bytesPerSecond": per_second(*bytes), "latencyMs": latency,
        }));
    }
    output::line(format_args!(
        "produced     {records} records of {} in {seconds:.1} s",
        output::bytes(args.size as i64)
    ))?;
    output::line(format_args!(
        "throughput   {} records/s, {}/s",
        per_second(*records),
        output::bytes(per_second(*bytes))
    ))?;
    if let Some(Latency { p50, p99, p99_9, max, .. }) = *latency {
        let [p50, p99, p99_9, max] = [p50, p99, p99_9, max].map(ms);
        output::line(format_args!(
            "latency      p50 {p50:.1} ms, p99 {p99:.1} ms, p99.9 {p99_9:.1} ms, max {max:.1} ms"
        ))?;
    }
    Ok(())
}
