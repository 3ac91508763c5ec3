//! The HTTP API, and the checks that every request passes.

use anyhow::{Context, Result};
use e2e::cluster::Cluster;
use e2e::console::{Console, next_event};
use serde_json::{Value, json};

use super::{FORM, TEXT_RECORDS};

fn start(options: &str) -> Result<(Cluster, Console)> {
    let cluster = Cluster::start(
        1,
        &["offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1"],
    )?;
    cluster.run_klamm("topic create orders -p 2")?;
    let console = Console::start(cluster.command(&format!("console {options}"))?)?;
    Ok((cluster, console))
}

fn produce(console: &Console, values: std::ops::Range<i32>) -> Result<(u16, String)> {
    let records: Vec<_> =
        values.map(|it| json!({ "value": it.to_string(), "partition": it % 2 })).collect();
    console.send("POST /topics/orders", &[TEXT_RECORDS], &json!({ "records": records }).to_string())
}

fn values(records: &Value) -> Vec<i32> {
    records
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|it| it["value"].as_str()?.parse().ok())
        .collect()
}

fn read(console: &Console, query: &str) -> Result<Value> {
    Ok(serde_json::from_str(
        &console.send(&format!("GET /topics/orders/records?{query}"), &[], "")?.1,
    )?)
}

#[test]
fn a_cursor_reads_each_record_once_and_can_be_committed() -> Result<()> {
    let (cluster, console) = start("")?;
    let (status, body) = produce(&console, 0..25)?;
    assert_eq!(
        (status, &serde_json::from_str::<Value>(&body)?["offsets"][3]),
        (200, &json!({ "partition": 1, "offset": 1 }))
    );
    let (mut page, mut all) = (json!({ "cursor": "" }), Vec::new());
    while page["atEnd"] != true {
        page = read(
            &console,
            &format!(
                "limit=10&cursor={}",
                page["cursor"].as_str().with_context(|| page.to_string())?
            ),
        )?;
        all.extend(values(&page["records"]));
    }
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(0..25));
    let commit = json!({ "group": "shop", "cursor": page["cursor"] }).to_string();
    assert_eq!(
        console
            .send("POST /topics/orders/commits", &["Content-Type: application/json"], &commit)?
            .0,
        204
    );
    let waiting = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| read(&console, "group=shop&timeout=30000"));
        produce(&console, 25..26).and_then(|_| waiting.join().expect("it does not panic"))
    })?;
    assert_eq!(values(&waiting["records"]), [25]);
    assert_eq!(cluster.run_klamm("consume orders -g shop -e")?, "25\n");
    assert_eq!(values(&read(&console, "where=value%3E23+and+partition%3D0")?["records"]), [24]);

    let resume = format!("cursor={}", page["cursor"].as_str().context("a cursor")?);
    cluster.run_klamm("topic trim orders --before end")?;
    assert_eq!(read(&console, &resume)?["error_code"], 416);
    cluster.run_klamm("topic delete orders")?;
    cluster.run_klamm("topic create orders -p 2")?;
    assert_eq!(read(&console, &resume)?["error_code"], 410);
    Ok(())
}

#[test]
fn a_live_stream_resumes_on_another_console_without_a_gap_or_duplicate() -> Result<()> {
    let (cluster, mut first) = start("")?;
    let second = Console::start(cluster.command("console")?)?;
    let (_, mut stream) = first.open("GET /topics/orders/events", &[], "")?;
    let (mut received, mut last_id) = (Vec::new(), String::new());
    for round in 0..4 {
        produce(&second, round * 2000..(round + 1) * 2000)?;
        if round == 1 {
            first.process.kill()?;
        } else if round == 2 {
            cluster.run_klamm("topic add-partitions orders --to 3")?;
            cluster.produce("orders -p 2", "8000\n")?;
        }
        while received.len() < if round < 3 { 700 * (round as usize + 1) } else { 8001 } {
            match next_event(&mut stream) {
                Some([_, id, data]) => {
                    received.extend(values(&serde_json::from_str(&data)?));
                    last_id = id;
                }
                None => {
                    stream = second
                        .open(
                            "GET /topics/orders/events",
                            &[&format!("Last-Event-ID: {last_id}")],
                            "",
                        )?
                        .1;
                }
            }
        }
    }
    received.sort_unstable();
    assert_eq!(received, Vec::from_iter(0..=8000));
    Ok(())
}

#[test]
fn foreign_sites_and_invalid_requests_change_nothing() -> Result<()> {
    let (cluster, console) = start("")?;
    let valid = r#"{"records": [{"value": "a"}]}"#;
    for (request, headers, body, status) in [
        ("GET /ui/overview", &["Host: other.example"][..], "", 403),
        ("POST /topics/orders", &[TEXT_RECORDS, "Origin: http://other.example"], valid, 403),
        ("POST /ui/topic/create", &[FORM, "Sec-Fetch-Site: cross-site"], "name=forged", 403),
        ("POST /topics/orders", &["Content-Type: text/plain"], valid, 415),
        ("POST /topics/forged", &[TEXT_RECORDS], valid, 404),
        ("POST /topics/orders/partitions/2", &[TEXT_RECORDS], valid, 404),
        (
            "POST /topics/orders",
            &[TEXT_RECORDS],
            r#"{"records": [{"value": "a"}, {"value": 1}]}"#,
            422,
        ),
        ("GET /topics/orders/records?where=value", &[], "", 422),
        ("POST /ui/topic/delete", &[FORM], "name=orders", 200),
    ] {
        assert_eq!(console.send(request, headers, body)?.0, status, "{request} {headers:?}");
    }
    assert_eq!(cluster.run_klamm("consume orders -e")?, "");
    assert!(!cluster.run_klamm("topic list")?.contains("forged"));
    Ok(())
}

#[test]
fn a_read_only_console_reads_and_exports() -> Result<()> {
    let (cluster, console) = start("--read-only")?;
    cluster.produce("orders -p 0", "=1+1\n")?;
    assert_eq!(produce(&console, 0..1)?.0, 403);
    assert_eq!(console.send("POST /ui/topic/create", &[FORM], "name=new")?.0, 403);
    assert!(!console.send("GET /ui/topic?name=orders", &[], "")?.1.contains("data-action"));
    let (_, csv) = console.send("GET /ui/export?topic=orders&format=csv", &[], "")?;
    assert!(csv.ends_with(",,\"'=1+1\",\"[]\"\r\n") && csv.lines().count() == 2, "{csv}");
    Ok(())
}

#[test]
fn mistakes_in_a_request_are_refused() -> Result<()> {
    let (_cluster, console) = start("")?;
    produce(&console, 0..4)?;
    assert_eq!(read(&console, "filter=x")?["error_code"], 422);
    let cursor =
        read(&console, "")?["cursor"].as_str().context("no cursor")?.replace("~0-2", "~0-999");
    let body = json!({ "group": "g", "cursor": cursor }).to_string();
    let (status, body) =
        console.send("POST /topics/orders/commits", &["Content-Type: application/json"], &body)?;
    assert!(status == 422 && body.contains("past the end"), "{body}");
    let link = "GET /ui/record?topic=orders&partition=0&offset=0";
    assert_eq!(console.send(link, &[], "")?.0, 200);
    assert_eq!(console.send(&format!("{link}&timestamp=1"), &[], "")?.0, 410);
    Ok(())
}

#[test]
fn the_newest_records_are_found_before_a_long_aborted_transaction() -> Result<()> {
    let (cluster, console) = start("")?;
    console.send(
        "POST /topics/orders",
        &[TEXT_RECORDS],
        r#"{"records": [{"value": "kept", "partition": 0}]}"#,
    )?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    tokio::task::LocalSet::new().block_on(&runtime, async {
        let options =
            client::ClusterOptions { bootstrap: vec![cluster.bootstrap()], ..Default::default() };
        let client =
            client::Cluster::new(world::World::real(world::real::RealOptions::default()), options);
        let producer = client::Producer::in_transaction(
            client,
            client::ProducerOptions::default(),
            "t",
            60_000,
        )
        .await?;
        let record = client::ProducerRecord {
            topic: "orders".to_owned(),
            partition: Some(0),
            value: Some("dropped".into()),
            ..Default::default()
        };
        for _ in 0..300 {
            producer.send(record.clone()).await?;
        }
        producer.end_transaction(false).await
    })?;
    let page = console.send("GET /ui/records?topic=orders", &[], "")?.1;
    assert!(page.contains(">kept<") && !page.contains(">dropped<"), "{page}");
    let page = console.send("GET /ui/record?topic=orders&partition=0&offset=1", &[], "")?.1;
    assert!(page.contains("dropped") && page.contains("it was aborted"), "{page}");
    Ok(())
}
