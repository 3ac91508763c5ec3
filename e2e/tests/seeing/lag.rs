//! How far groups are behind: `/metrics` and `klamm group describe` must say what `kafka-consumer-groups` does.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::history::now_ms;
use e2e::kafka::Kafka;
use e2e::monitoring::sum;
use e2e::process::{Process, until_each};
use serde_json::Value;

const GROUPS: &str = "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand";
const SCRAPE_EVERY: Duration = Duration::from_secs(6);
const LIMIT: Duration = Duration::from_secs(120);
const LOOK: Duration = Duration::from_millis(100);
/// Each partition of a topic that [`fill`] makes has so many records.
const RECORDS: usize = 10;

/// A group, a topic, and the lag in records; `None` where there is no such thing.
type Case = (&'static str, &'static str, Option<i64>);

/// What [`plant`] brings about.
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
fn the_lag_is_that_of_kafkas_tool_also_after_a_failover() -> Result<()> {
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
    let _members = plant(&cluster)?;
    compare(&kafka, &cluster, CASES)?;
    cluster.kill(3)?;
    compare(&kafka, &cluster, CASES).context("others lead and coordinate")
}

#[test]
fn the_lag_in_time_is_true_to_a_second_and_none_is_left_of_expired_offsets() -> Result<()> {
    let Some(kafka) = Kafka::find()? else { return Ok(()) };
    let soon = ["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=500"];
    let cluster = Cluster::start(3, &soon)?;
    cluster.create_topic("orders", 2)?;
    // One batch each. The oldest that is unread stands in the midst of one, between others of other times.
    let begun_ms = now_ms();
    let record =
        |age_s: i64| format!("{{\"value\":\"x\",\"timestamp\":{}}}\n", begun_ms - 1000 * age_s);
    cluster.produce("orders -p 0 --json", &[900, 600, 300].map(record).concat())?;
    cluster.produce("orders -p 1 --json", &[1200, 30].map(record).concat())?;
    cluster.commit("shop", "orders", &[1, 1])?;
    let age_s = || 600.0 + (now_ms() - begun_ms) as f64 / 1000.0;

    // As Prometheus does. From the first three brokers learn when the next one comes.
    let begun = Instant::now();
    for scrape in 0..8 {
        std::thread::sleep((scrape * SCRAPE_EVERY).saturating_sub(begun.elapsed()));
        let (truth, told) = (age_s(), sum(&cluster.metrics()?, "klamm_group_lag_seconds"));
        if scrape >= 3 {
            let off = told.context("it is told")? - truth;
            println!("the lag is {truth} s, and what is told is off by {off:.3} s");
            // Any other record would be off by at least 300 s.
            let tolerance = if cache::checks_time_limits() { 1.0 } else { 60.0 };
            ensure!(off.abs() <= tolerance, "that is too much");
        }
    }
    compare(&kafka, &cluster, &[("shop", "orders", None)])
}

/// Brings [`CASES`] about; gives the members of those groups that have one.
fn plant(cluster: &Cluster) -> Result<Vec<Process>> {
    fill(cluster, "orders", 3, &[])?;
    for topic in ["trimmed", "grown", "deleted", "again"] {
        fill(cluster, topic, 1, &[])?;
    }
    cluster.create_topic("unused", 1)?;
    compact(cluster)?;
    tier(cluster)?;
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
    cluster.does("group reset reset --to beginning")?;
    cluster.does("group delete deleted-group")?;
    cluster.does("topic trim trimmed --before 6")?;
    cluster.does("topic add-partitions grown --to 2")?;
    cluster.does("topic delete deleted again")?;
    fill(cluster, "again", 1, &[])?;
    let members = ["busy", "idle", "uncommitted"].map(|group| cluster.member(group, "orders"));
    members.into_iter().collect()
}

/// Makes a topic with [`RECORDS`] of one key in each partition.
fn fill(cluster: &Cluster, topic: &str, partitions: i32, settings: &[(&str, &str)]) -> Result<()> {
    cluster.create_topic_with(topic, partitions, settings)?;
    cluster.settle(topic)?;
    (0..partitions).try_for_each(|partition| {
        cluster.produce(&format!("{topic} -k key -p {partition}"), &"x\n".repeat(RECORDS))
    })
}

/// Makes the topic `compacted`, of whose eleven offsets two have a record at most.
fn compact(cluster: &Cluster) -> Result<()> {
    fill(cluster, "compacted", 1, &[("cleanup.policy", "compact"), ("segment.ms", "1")])?;
    cluster.produce("compacted -k key", "begins the next segment\n")?;
    until_each(LOOK, "it is compacted", LIMIT, || {
        Ok((cluster.does("consume compacted -e")?.lines().count() <= 2).then_some(()))
    })
}

/// Makes the topic `tiered`, whose records are on no disk.
fn tier(cluster: &Cluster) -> Result<()> {
    let at_once = [
        ("remote.storage.enable", "true"),
        ("local.retention.ms", "1"),
        ("klamm.remote.copy.max.lag.ms", "1000"),
    ];
    fill(cluster, "tiered", 1, &at_once)?;
    until_each(LOOK, "the bucket alone has it", LIMIT, || {
        let status: Value = serde_json::from_str(&cluster.does("tier status tiered -o json")?)?;
        Ok((status["topics"]["tiered"]["bucket"] == RECORDS).then_some(()))
    })
}

/// Waits until the metrics have come to these lags; then Kafka's tool and ours must say the same at once.
fn compare(kafka: &Kafka, cluster: &Cluster, cases: &[Case]) -> Result<()> {
    let wrong = || {
        let page = cluster.metrics()?;
        let told = cases.iter().map(|&(group, topic, _)| {
            let series = format!("klamm_group_lag_records{{group=\"{group}\",topic=\"{topic}\"}}");
            (group, topic, sum(&page, &series).map(|lag| lag as i64))
        });
        anyhow::Ok(told.filter(|told| !cases.contains(told)).collect::<Vec<_>>())
    };
    until_each(LOOK, "metrics tell each lag", LIMIT, || Ok(wrong()?.is_empty().then_some(())))
        .with_context(|| format!("they tell {:?}", wrong()))?;
    let expected = total(cases.iter().copied());
    for (who, told) in [("Kafka", by_kafka(kafka, cluster)?), ("klamm", by_klamm(cluster)?)] {
        ensure!(told == expected, "{who} tells {told:?}, and not {expected:?}");
    }
    Ok(())
}

/// Lags by `group topic`.
type Lags = BTreeMap<String, i64>;

fn total<'a>(rows: impl Iterator<Item = (&'a str, &'a str, Option<i64>)>) -> Lags {
    let mut lags = Lags::new();
    for (group, topic, lag) in rows {
        if let Some(lag) = lag {
            *lags.entry(format!("{group} {topic}")).or_default() += lag;
        }
    }
    lags
}

fn by_kafka(kafka: &Kafka, cluster: &Cluster) -> Result<Lags> {
    let bootstrap = cluster.bootstrap();
    let all =
        ["--bootstrap-server", &bootstrap, "--describe", "--all-groups", "--timeout", "60000"];
    let said = kafka.tool(GROUPS, &all)?;
    println!("{said}");
    ensure!(!said.contains("Error: "), "the tool has failed");
    Ok(total(said.lines().filter_map(
        |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [group, topic, partition, _, _, lag, ..] if partition.parse::<i32>().is_ok() => {
                Some((group, topic, lag.parse().ok()))
            }
            _ => None,
        },
    )))
}

fn by_klamm(cluster: &Cluster) -> Result<Lags> {
    let groups: Vec<Value> = serde_json::from_str(&cluster.does("group list -o json")?)?;
    let mut lags = Lags::new();
    for group in &groups {
        let group = group["name"].as_str().context("a group has a name")?;
        let said = cluster.does(&format!("group describe {group} -o json"))?;
        let said: Value = serde_json::from_str(&said)?;
        let offsets = said["offsets"].as_array().context("it has a list of offsets")?.iter();
        lags.extend(total(
            offsets.filter_map(|it| Some((group, it["topic"].as_str()?, it["lag"].as_i64()))),
        ));
    }
    Ok(lags)
}
