//! The Kafka Connect example: Debezium captures a table of a PostgreSQL server that the test starts.

use std::process::Command;

use anyhow::{Context, Result};
use e2e::cache;
use e2e::postgres::Postgres;
use serde_json::Value;

use super::harness::{ROUNDS, Worker, consume, java, source, start_cluster};

const TOPIC: &str = "shop.public.orders";
const PER_ROUND: u64 = 100;

pub(crate) fn run() -> Result<()> {
    let mut connect = java("examples/debezium")?;
    let postgres = Postgres::start("secret")?;
    let (database, sql) = (postgres.variables(), |text: &str| postgres.sql(text));
    // This row is captured by the initial snapshot.
    let schema = "CREATE TABLE orders (id int PRIMARY KEY, cents int); \
                  INSERT INTO orders VALUES (-1, 5)";
    sql(schema)?;

    let mut cluster = start_cluster(&[TOPIC], &[])?;
    let (bootstrap, url) =
        (cluster.bootstrap(), format!("http://127.0.0.1:{}", launch::free_port()?));
    connect.args(["org.apache.kafka.connect.cli.ConnectDistributed", "worker.properties"]);
    connect.envs(database).env("BOOTSTRAP_SERVERS", &bootstrap).env("CONNECT_URL", &url);
    let mut worker = Worker::start(connect)?;
    worker.wait_for("the connector is created", || {
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--fail-with-body",
            "--noproxy",
            "*",
            "-XPUT",
            "--json",
            "@connector.json",
        ]);
        curl.arg(format!("{url}/connectors/shop/config"));
        cache::run(curl.current_dir(source("examples/debezium"))).map(drop)
    })?;
    let output = || consume(&bootstrap, TOPIC)?.iter().map(|it| summarize(it)).collect();
    let mut expected = vec!["r -1 5".to_owned()];
    worker.expect(&expected, output)?;

    let feed = |round| {
        let (first, last) = (round * PER_ROUND, (round + 1) * PER_ROUND - 1);
        sql(&format!(
            "INSERT INTO orders SELECT id, id FROM generate_series({first}, {last}) id; \
             UPDATE orders SET cents = 7 WHERE id = {first}; DELETE FROM orders WHERE id = {last}"
        ))
    };
    worker.run_with_kills(&mut cluster, feed, output)?;
    expected.extend((0..ROUNDS * PER_ROUND).map(|id| format!("c {id} {id}")));
    expected.extend((0..ROUNDS).map(|round| format!("u {} 7", round * PER_ROUND)));
    expected.extend((1..=ROUNDS).map(|round| format!("d {} null", round * PER_ROUND - 1)));
    worker.expect(&expected, output)
}

/// The operation, id and new amount of a change event.
fn summarize(event: &str) -> Result<String> {
    let event: Value = serde_json::from_str(event)?;
    let operation = event["op"].as_str().context("the event has no operation")?;
    let row = &event[if operation == "d" { "before" } else { "after" }];
    Ok(format!("{operation} {} {}", row["id"], event["after"]["cents"]))
}
