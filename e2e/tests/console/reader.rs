//! Every way of reading returns what a consumer finds, or names the gap.

use std::io::Read;
use std::time::Duration;

use anyhow::Context;
use client::{Producer, ProducerOptions, ProducerRecord};
use e2e::console::next_event;
use e2e::process::wait_until;
use serde_json::Value;
use wire::record::Codec;

use super::*;

struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }
}

/// Writes runs of records that differ in size, codec and transaction. A tenth of the values are not JSON.
async fn fill(
    bootstrap: String,
    topic: &str,
    partitions: usize,
    is_ordered: bool,
    random: &mut Random,
) -> Result<()> {
    let options = client::ClusterOptions { bootstrap: vec![bootstrap], ..Default::default() };
    let cluster =
        client::Cluster::new(world::World::real(world::real::RealOptions::default()), options);
    let mut time = cluster.world().clock.wall_ms() - 3_600_000;
    for _ in 0..8 {
        let options = ProducerOptions {
            codec: random.pick(&[Codec::None, Codec::Zstd]),
            batch_bytes: random.pick(&[300, 4000, 500_000]),
            ..Default::default()
        };
        let producer = match random.below(2) {
            0 => Producer::in_transaction(cluster.clone(), options, topic, 60_000).await?,
            _ => Producer::new(cluster.clone(), options),
        };
        for _ in 0..random.below(80) {
            time += 1;
            let padding =
                "x".repeat(if random.below(40) == 0 { 100_000 } else { random.below(200) });
            let number = random.below(10);
            let value =
                if number == 0 { padding } else { format!(r#"{{"n":{number},"p":"{padding}"}}"#) };
            let record = ProducerRecord {
                topic: topic.to_owned(),
                partition: Some(random.below(partitions).min(random.below(partitions)) as i32),
                key: Some(random.below(30).to_string().into()),
                value: Some(value.into()),
                timestamp: Some(if is_ordered {
                    time
                } else {
                    time + random.pick(&[0, 0, -50, -3_000_000, 5_000_000])
                }),
                ..Default::default()
            };
            producer.send(record).await?;
        }
        producer.flush().await;
        producer.end_transaction(random.below(2) == 0).await?;
    }
    Ok(())
}

fn number(value: &Value) -> i64 {
    value.as_i64().or_else(|| value.as_str()?.parse().ok()).expect("it is a number")
}

/// The records of a read, and how many the filter could not be applied to.
#[derive(Default)]
struct Seen {
    records: Vec<Value>,
    unfiltered: i64,
}

impl Seen {
    fn add(&mut self, items: &Value) {
        for item in items.as_array().into_iter().flatten() {
            let item = item.get("gap").unwrap_or(item);
            if item["reason"] == "notFiltered" {
                self.unfiltered += number(&item["count"]);
            } else {
                self.records.push(item.clone());
            }
        }
    }

    /// The order within each partition is kept.
    fn summary(&self) -> (Vec<[i64; 3]>, i64) {
        let place = |it: &Value| {
            [number(&it["partition"]), number(&it["offset"]), it["value"].to_string().len() as i64]
        };
        let mut places: Vec<_> = self.records.iter().map(place).collect();
        places.sort_by_key(|[partition, ..]| *partition);
        (places, self.unfiltered)
    }
}

fn page_through(console: &Console, target: &str, random: &mut Random) -> Result<Seen> {
    let mut seen = Seen::default();
    let mut page = Value::Null;
    while page["atEnd"] != true {
        let cursor = page["cursor"].as_str().unwrap_or_default();
        page = get_json(
            console,
            &format!("{target}&limit={}&cursor={cursor}", random.pick(&[1, 2, 7, 30, 100])),
        )?;
        seen.add(&page["records"]);
        seen.add(&page["gaps"]);
    }
    Ok(seen)
}

fn check_reads(
    cluster: &Cluster,
    console: &Console,
    topic: &str,
    is_ordered: bool,
    random: &mut Random,
) -> Result<()> {
    let is_uncommitted = random.below(3) == 0;
    let least = random.pick(&[None, Some(2), Some(9)]);
    let filter = least.map(|it| format!("value.n%3E%3D{it}")).unwrap_or_default();
    let query = format!("where={filter}&uncommitted={is_uncommitted}");
    let mut expected = Seen::default();
    let flag = if is_uncommitted { "--uncommitted" } else { "" };
    for line in cluster.run_klamm(&format!("consume {topic} -e -o json {flag}"))?.lines() {
        let record: Value = serde_json::from_str(line)?;
        match (least, serde_json::from_str::<Value>(record["value"].as_str().context("a text")?)) {
            (Some(_), Err(_)) => expected.unfiltered += 1,
            (Some(least), Ok(value)) if number(&value["n"]) < least => {}
            _ => expected.records.push(record),
        }
    }
    let forwards = page_through(console, &format!("/topics/{topic}/records?{query}"), random)?;
    let mut backwards =
        page_through(console, &format!("/topics/{topic}/records?{query}&order=newest"), random)?;
    backwards.records.reverse();
    let mut exported = Seen::default();
    let file = get(console, &format!("/ui/export?topic={topic}&{query}&partial=true"))?;
    exported.add(&file.lines().map(serde_json::from_str::<Value>).collect::<Result<_, _>>()?);
    let mut streamed = Seen::default();
    let (_, mut stream) =
        console.open(&format!("GET /topics/{topic}/events?from=beginning&{query}"), &[], "")?;
    let mut idle_events = 0;
    while (streamed.records.len() < expected.records.len()
        || streamed.unfiltered < expected.unfiltered)
        && idle_events < 4
    {
        let [name, _, data] = next_event(&mut stream).context("the stream has ended")?;
        idle_events += usize::from(name == "position");
        streamed.add(&serde_json::from_str(&data)?);
    }
    for (name, seen) in [
        ("forwards", forwards),
        ("backwards", backwards),
        ("export", exported),
        ("stream", streamed),
    ] {
        assert_eq!(seen.summary(), expected.summary(), "{topic}: {name} with {query}");
        assert!(
            !is_ordered || seen.records.is_sorted_by_key(|it| number(&it["timestamp"])),
            "{topic}: {name}"
        );
    }
    Ok(())
}

#[test]
fn pages_exports_and_streams_of_random_topics_agree_with_a_consumer() -> Result<()> {
    let (cluster, console) = open_console("")?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for seed in 0..12 {
        let random = &mut Random(seed);
        let topic = &format!("seed-{seed}");
        let partitions = random.pick(&[1, 2, 5, 12]);
        let is_ordered = seed % 2 == 0;
        cluster.run_klamm(&format!("topic create {topic} -p {partitions}"))?;
        tokio::task::LocalSet::new()
            .block_on(&runtime, fill(cluster.bootstrap(), topic, partitions, is_ordered, random))?;
        wait_until("the last markers are written", Duration::from_secs(60), || {
            Ok(get_json(&console, &format!("/topics/{topic}/records?limit=1"))?["gaps"]
                .is_null()
                .then_some(()))
        })?;
        check_reads(&cluster, &console, topic, is_ordered, random)?;
        cluster.run_klamm(&format!("topic trim {topic} --before=-{}", random.below(60)))?;
        check_reads(&cluster, &console, topic, is_ordered, random)?;
    }
    Ok(())
}

#[test]
fn the_gaps_of_compaction_are_crossed_in_both_directions() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create state -c cleanup.policy=compact -c segment.ms=100 -c min.cleanable.dirty.ratio=0")?;
    let line = |index| format!("{}:{{\"n\":9}}\n", if index % 3000 < 3 { index } else { -1 });
    cluster.produce("state -K:", &(0..30_000).map(line).collect::<String>())?;
    let mut fillers = 0..;
    wait_until("the topic is compacted", Duration::from_secs(60), || {
        cluster.produce(&format!("state -k {:?}", fillers.next()), "filler\n")?;
        Ok((cluster.run_klamm("consume state -e -f %k,")?.matches("-1,").count() == 1)
            .then_some(()))
    })?;
    check_reads(&cluster, &console, "state", false, &mut Random(1))
}

#[test]
fn open_transactions_and_foreign_schemas_are_named() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders")?;
    cluster.produce("orders", "\0\0\0\0\x2a\x02\n")?;
    cluster.open_transaction("stuck", "orders")?;
    let page = get(&console, "/ui/records?topic=orders&where=value.id%3D1")?;
    assert!(
        page.contains("hidden by an open transaction")
            && page.contains("schema 42 is not registered"),
        "{page}"
    );
    assert_eq!(console.send("GET /ui/export?topic=orders", &[], "")?.0, 409);
    assert!(get(&console, "/ui/export?topic=orders&partial=on")?.contains("openTransaction"));
    Ok(())
}

#[test]
fn large_records_are_paged_from_the_newest_and_an_overtaken_export_names_its_gap() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create documents")?;
    cluster.produce("documents -z zstd", &format!("{}\n", "x".repeat(200_000)).repeat(250))?;
    assert!(get(&console, "/ui/records?topic=documents")?.contains("offset=249"));
    let (_, mut download) = console.open("GET /ui/export?topic=documents&partial=true", &[], "")?;
    cluster.run_klamm("topic trim documents --before 249")?;
    let mut file = String::new();
    download.read_to_string(&mut file)?;
    assert!(file.contains(r#""lastOffset":"248""#) && file.contains(r#""offset":"249""#));
    Ok(())
}

#[test]
fn a_page_fetches_little_more_than_it_returns() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders -c max.message.bytes=17000")?;
    cluster.produce("orders -z none", &format!("{}\n", "x".repeat(200)).repeat(3000))?;
    get(&console, "/topics/orders/records")?;
    let metrics = cluster.metrics()?;
    let sent = metrics
        .lines()
        .find_map(|it| it.strip_prefix(r#"klamm_topic_sent_bytes_total{topic="orders"} "#));
    assert!(sent.context("no metric")?.parse::<usize>()? < 100_000, "{sent:?}");
    Ok(())
}

#[test]
fn a_backward_read_passes_a_late_event_and_names_a_trim() -> Result<()> {
    let (cluster, console) = open_console("")?;
    cluster.run_klamm("topic create orders -p 2 -c retention.ms=-1")?;
    for (partition, time) in [(1, 20), (1, 21), (0, 30), (0, 10)] {
        cluster.produce(
            &format!("orders --json -p {partition}"),
            &format!(r#"{{"value":"v","timestamp":{time}}}"#),
        )?;
    }
    let page = get_json(&console, "/topics/orders/records?order=newest&limit=2")?;
    assert_eq!(page["records"][1]["timestamp"], "30");
    cluster.run_klamm("topic trim orders --before end")?;
    let cursor = page["cursor"].as_str().context("a cursor")?;
    let page = get_json(&console, &format!("/topics/orders/records?order=newest&cursor={cursor}"))?;
    assert_eq!(page["gaps"][0]["reason"], "deleted");
    Ok(())
}
