//! Tests that `/metrics` and `klamm group describe` report the same consumer lag as
//! `kafka-consumer-groups`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::history::now_ms;
use e2e::kafka::Kafka;
use e2e::monitoring::sum;
use e2e::process::{Process, wait_until_every};
use serde_json::Value;

const GROUP_TOOL: &str = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
const SCRAPE_INTERVAL: Duration = Duration::from_secs(6);
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Records per partition of a topic created by [`create_filled_topic`].
const RECORDS: usize = 10;

/// A group, a topic and the expected lag in records; `None` if no lag may be reported.
type Case = (&'static str, &'static str, Option<i64>);

/// The lags that [`set_up_cases`] produces.
const CASES: &[Case] = &[
    ("empty", "orders", Some(9 + 8 + 7)),
    ("busy", "orders", Some(5 + 5)),
    ("idle", "orders", Some(0)),
    ("uncommitted", "orders", None),
    ("partly-committed", "orders", Some(6)),
    ("ahead", "orders", Some(-5)),
    ("reset", "orders", Some(30)),
    ("deleted-group", "orders", None),
    ("two-topics", "orders", Some(3)),
    ("two-topics", "unused", Some(0)),
    ("too-late", "trimmed", Some(8)),
    ("before-growth", "grown", Some(1)),
    ("of-keys", "compacted", Some(10)),
    ("of-old-records", "tiered", Some(7)),
    ("deleted-topic", "deleted", None),
    ("same-name", "again", None),
];

#[test]
fn lag_matches_kafka_consumer_groups_before_and_after_failover() -> Result<()> {
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    if cache::is_skipped("lag", &["kcat"])? {
        return Ok(());
    }
    let bucket = tempfile::tempdir()?;
    let mut cluster = Cluster::start(
        3,
        &[
            &format!("klamm.tier.bucket=file://{}", bucket.path().display()),
            "offsets.topic.num.partitions=3",
            "log.cleaner.backoff.ms=200",
            "log.retention.check.interval.ms=200",
        ],
    )?;
    let _members = set_up_cases(&cluster)?;
    compare(&kafka, &cluster, CASES)?;
    cluster.kill(3)?;
    compare(&kafka, &cluster, CASES).context("after leader and coordinator failover")
}

#[test]
fn the_lag_in_time_is_that_of_the_oldest_unread_record_and_ends_when_offsets_expire() -> Result<()>
{
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let settings = ["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=500"];
    let cluster = Cluster::start(3, &settings)?;
    let oldest_unread_ms = leave_records_unread(&cluster)?;
    let error_s = wait_until_every(POLL_INTERVAL, "the time lag is reported", TIMEOUT, || {
        time_lag_error_s(&cluster, oldest_unread_ms)
    })?;
    // Any other record would be off by at least 300 s.
    ensure!(error_s.abs() < 150.0, "the metric is off by {error_s} s");
    compare(&kafka, &cluster, &[("shop", "orders", None)])
}

#[test]
#[ignore = "a benchmark; `cargo xtask timings` runs it"]
fn benchmark_the_lag_in_time_is_accurate_to_a_second() -> Result<()> {
    let cluster = Cluster::start(3, &[])?;
    let oldest_unread_ms = leave_records_unread(&cluster)?;
    // Scrape at a fixed interval, like Prometheus. Brokers learn the interval from the first three
    // scrapes.
    let start = Instant::now();
    for scrape in 0..8 {
        std::thread::sleep((scrape * SCRAPE_INTERVAL).saturating_sub(start.elapsed()));
        let error_s = time_lag_error_s(&cluster, oldest_unread_ms)?;
        if scrape >= 3 {
            let error_s = error_s.context("the time lag metric is missing")?;
            println!("the metric is off by {error_s:.3} s");
            ensure!(error_s.abs() <= 1.0, "the error exceeds a second");
        }
    }
    Ok(())
}

/// Lets the group `shop` lag, and returns the timestamp of its oldest unread record.
fn leave_records_unread(cluster: &Cluster) -> Result<i64> {
    cluster.create_topic("orders", 2)?;
    // One batch per partition. The oldest unconsumed record is in the middle of a batch, between
    // records with other timestamps.
    let start_ms = now_ms();
    let record =
        |age_s: i64| format!("{{\"value\":\"x\",\"timestamp\":{}}}\n", start_ms - 1000 * age_s);
    cluster.produce("orders -p 0 --json", &[900, 600, 300].map(record).concat())?;
    cluster.produce("orders -p 1 --json", &[1200, 30].map(record).concat())?;
    cluster.commit("shop", "orders", &[1, 1])?;
    Ok(start_ms - 600_000)
}

/// Returns by how much the reported time lag exceeds the age of this timestamp, if there is one.
fn time_lag_error_s(cluster: &Cluster, oldest_unread_ms: i64) -> Result<Option<f64>> {
    let actual = (now_ms() - oldest_unread_ms) as f64 / 1000.0;
    Ok(sum(&cluster.metrics()?, "klamm_group_lag_seconds").map(|reported| reported - actual))
}

/// Creates the topics and groups of [`CASES`]. Returns the consumer processes, which must keep
/// running.
fn set_up_cases(cluster: &Cluster) -> Result<Vec<Process>> {
    create_filled_topic(cluster, "orders", 3, &[])?;
    for topic in ["trimmed", "grown", "deleted", "again"] {
        create_filled_topic(cluster, topic, 1, &[])?;
    }
    cluster.create_topic("unused", 1)?;
    create_compacted_topic(cluster)?;
    create_tiered_topic(cluster)?;
    for (group, topic, offsets) in [
        ("empty", "orders", &[1, 2, 3][..]),
        ("busy", "orders", &[5, 5, 10]),
        ("idle", "orders", &[10, 10, 10]),
        ("partly-committed", "orders", &[4]),
        ("ahead", "orders", &[15]),
        ("reset", "orders", &[10, 10, 10]),
        ("deleted-group", "orders", &[1]),
        ("two-topics", "orders", &[9, 9, 9]),
        ("two-topics", "unused", &[0]),
        ("too-late", "trimmed", &[2]),
        ("before-growth", "grown", &[9]),
        ("of-keys", "compacted", &[1]),
        ("of-old-records", "tiered", &[3]),
        ("deleted-topic", "deleted", &[1]),
        ("same-name", "again", &[1]),
    ] {
        cluster.commit(group, topic, offsets)?;
    }
    cluster.run_klamm("group reset reset --to beginning")?;
    cluster.run_klamm("group delete deleted-group")?;
    cluster.run_klamm("topic trim trimmed --before 6")?;
    cluster.run_klamm("topic add-partitions grown --to 2")?;
    cluster.run_klamm("topic delete deleted again")?;
    create_filled_topic(cluster, "again", 1, &[])?;
    let members =
        ["busy", "idle", "uncommitted"].map(|group| cluster.start_member(group, "orders"));
    members.into_iter().collect()
}

/// Creates a topic with [`RECORDS`] records in each partition, all with the same key.
fn create_filled_topic(
    cluster: &Cluster,
    topic: &str,
    partitions: i32,
    settings: &[(&str, &str)],
) -> Result<()> {
    cluster.create_topic_with(topic, partitions, settings)?;
    cluster.wait_until_in_sync(topic)?;
    (0..partitions).try_for_each(|partition| {
        cluster.produce(&format!("{topic} -k key -p {partition}"), &"x\n".repeat(RECORDS))
    })
}

/// Creates the topic `compacted`, and waits until at most two of its eleven records remain.
fn create_compacted_topic(cluster: &Cluster) -> Result<()> {
    create_filled_topic(
        cluster,
        "compacted",
        1,
        &[("cleanup.policy", "compact"), ("segment.ms", "1")],
    )?;
    cluster.produce("compacted -k key", "begins the next segment\n")?;
    wait_until_every(POLL_INTERVAL, "the topic is compacted", TIMEOUT, || {
        Ok((cluster.run_klamm("consume compacted -e")?.lines().count() <= 2).then_some(()))
    })
}

/// Creates the topic `tiered`, and waits until its records are only in the bucket.
fn create_tiered_topic(cluster: &Cluster) -> Result<()> {
    let settings = [
        ("remote.storage.enable", "true"),
        ("local.retention.ms", "1"),
        ("klamm.remote.copy.max.lag.ms", "1000"),
    ];
    create_filled_topic(cluster, "tiered", 1, &settings)?;
    wait_until_every(POLL_INTERVAL, "the records are only in the bucket", TIMEOUT, || {
        let status: Value =
            serde_json::from_str(&cluster.run_klamm("tier status tiered -o json")?)?;
        Ok((status["topics"]["tiered"]["bucket"] == RECORDS).then_some(()))
    })
}

/// Waits until the metrics report these lags. Kafka's tool and `klamm` must then agree without a
/// retry.
fn compare(kafka: &Kafka, cluster: &Cluster, cases: &[Case]) -> Result<()> {
    let mismatches = || {
        let page = cluster.metrics()?;
        let reported = cases.iter().map(|&(group, topic, _)| {
            let series = format!("klamm_group_lag_records{{group=\"{group}\",topic=\"{topic}\"}}");
            (group, topic, sum(&page, &series).map(|lag| lag as i64))
        });
        anyhow::Ok(reported.filter(|reported| !cases.contains(reported)).collect::<Vec<_>>())
    };
    wait_until_every(POLL_INTERVAL, "the metrics report each expected lag", TIMEOUT, || {
        Ok(mismatches()?.is_empty().then_some(()))
    })
    .with_context(|| format!("mismatches: {:?}", mismatches()))?;
    let expected = sum_lags(cases.iter().copied());
    for (tool, reported) in
        [("Kafka", kafka_lags(kafka, cluster)?), ("klamm", klamm_lags(cluster)?)]
    {
        ensure!(reported == expected, "{tool} reports {reported:?}, expected {expected:?}");
    }
    Ok(())
}

/// Lags, keyed by `"GROUP TOPIC"`.
type Lags = BTreeMap<String, i64>;

fn sum_lags<'a>(rows: impl Iterator<Item = (&'a str, &'a str, Option<i64>)>) -> Lags {
    let mut lags = Lags::new();
    for (group, topic, lag) in rows {
        if let Some(lag) = lag {
            *lags.entry(format!("{group} {topic}")).or_default() += lag;
        }
    }
    lags
}

fn kafka_lags(kafka: &Kafka, cluster: &Cluster) -> Result<Lags> {
    let bootstrap = cluster.bootstrap();
    let arguments =
        ["--bootstrap-server", &bootstrap, "--describe", "--all-groups", "--timeout", "60000"];
    let output = kafka.run_tool(GROUP_TOOL, &arguments)?;
    println!("{output}");
    ensure!(!output.contains("Error: "), "kafka-consumer-groups failed");
    Ok(sum_lags(output.lines().filter_map(
        |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [group, topic, partition, _, _, lag, ..] if partition.parse::<i32>().is_ok() => {
                Some((group, topic, lag.parse().ok()))
            }
            _ => None,
        },
    )))
}

fn klamm_lags(cluster: &Cluster) -> Result<Lags> {
    let groups: Vec<Value> = serde_json::from_str(&cluster.run_klamm("group list -o json")?)?;
    let mut lags = Lags::new();
    for group in &groups {
        let group = group["name"].as_str().context("a group has no name")?;
        let output = cluster.run_klamm(&format!("group describe {group} -o json"))?;
        let output: Value = serde_json::from_str(&output)?;
        let offsets =
            output["offsets"].as_array().context("the output has no list of offsets")?.iter();
        lags.extend(sum_lags(
            offsets.filter_map(|it| Some((group, it["topic"].as_str()?, it["lag"].as_i64()))),
        ));
    }
    Ok(lags)
}
