//! Scenarios in which new Clusters become ready.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::context::wait_until;
use super::super::{Scenario, TestContext};
use super::{cluster, topic};
use crate::cache::run;
use crate::event::Event;
use crate::library::{Library, Timeouts};
use crate::order::Order;

/// The number of orders that each client sends.
const ORDERS: u64 = 120;
/// The timeout for a client to send or read them.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(45);

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 3,
        name: "one broker is ready in ten seconds and serves librdkafka, Java and franz-go",
        time_limit: Duration::from_secs(240),
        is_smoke: false,
        needs_testbed: false,
        run: single_broker,
    },
    Scenario {
        number: 4,
        name: "three brokers are ready in twenty seconds, form a quorum and replicate a topic",
        time_limit: Duration::from_secs(90),
        is_smoke: true,
        needs_testbed: false,
        run: three_brokers,
    },
];

fn single_broker(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.apply(&cluster("demo", 1))?;
    let elapsed =
        ctx.wait_for_ready("cluster.klamm.io", "demo", "True", Duration::from_secs(30))?;
    ctx.record("ready_s", elapsed.as_secs_f64());
    ensure!(elapsed <= Duration::from_secs(10), "too slow: {elapsed:?}");
    for library in [Library::Python, Library::Java, Library::FranzGo] {
        check_client(ctx, library).with_context(|| library.name())?;
    }
    Ok(())
}

/// Produces and consumes orders with a client library.
fn check_client(ctx: &TestContext<'_>, library: Library) -> Result<()> {
    let program = library.build()?.with_prefix(ctx.env().prefix())?;
    let (bootstrap, topic) = (ctx.bootstrap("demo")?, library.name());
    run(ctx.klamm()?.args(["topic", "create", topic, "-p", "3", "-b", &bootstrap]))?;
    let orders: Vec<Order> =
        (0..ORDERS).map(|n| Order::placed(n, ORDERS, Order::yesterday_ms())).collect();
    let mut producer = program.produce(&bootstrap, topic, &orders[0])?;
    orders.iter().try_for_each(|order| program.feed(&mut producer, order))?;
    producer.close_input();
    let status = producer.wait(CLIENT_TIMEOUT)?;
    ensure!(status.success(), "the producer ended with {status}\n{}", producer.recent_output());
    let timeouts = Timeouts { session_ms: 10_000, heartbeat_ms: 500 };
    let mut consumer = program.consume(&bootstrap, topic, "tried", timeouts)?;
    let read = || {
        consumer.with_events(|events| {
            let numbers = events.iter().filter_map(|it| match &it.event {
                Event::Record(read) => Order::parse_number(&read.value),
                _ => None,
            });
            numbers.collect::<BTreeSet<_>>().len() as u64
        })
    };
    wait_until("the consumer has every order", CLIENT_TIMEOUT, || {
        Ok((read() == ORDERS).then_some(()))
    })?;
    consumer.stop().map(drop)
}

fn three_brokers(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.apply(&(cluster("demo", 3) + &topic("orders", "partitions: 12, replicas: 3")))?;
    let elapsed =
        ctx.wait_for_ready("cluster.klamm.io", "demo", "True", Duration::from_secs(60))?;
    ctx.record("ready_s", elapsed.as_secs_f64());
    ensure!(
        !crate::cache::checks_time_limits() || elapsed <= Duration::from_secs(20),
        "too slow: {elapsed:?}"
    );
    ctx.wait_for_ready("topic.klamm.io", "orders", "True", Duration::from_secs(10))?;
    let output = super::klamm_internal(ctx, &["cluster", "brokers", "-o", "json"])?;
    let brokers: Vec<serde_json::Value> =
        serde_json::from_str(&output).context("klamm cluster brokers")?;
    let voters = brokers.iter().filter(|it| it["voter"] == true && it["state"] == "up").count();
    ensure!(voters == 3, "{voters} voters: {output}");
    let reasons = ctx.events("demo")?;
    for reason in ["Creating", "Available"] {
        let count = reasons.iter().filter(|it| it.starts_with(reason)).count();
        ensure!(count == 1, "{count} Events of {reason}: {reasons:?}");
    }
    produce_and_consume(ctx)
}

fn produce_and_consume(ctx: &TestContext<'_>) -> Result<()> {
    let bootstrap = ctx.bootstrap("demo")?;
    let input = "a teapot\na kettle\n";
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), input)?;
    let path = file.path().display().to_string();
    run(ctx.klamm()?.args(["produce", "tried", "-b", &bootstrap, "--file", &path]))?;
    let read = run(ctx.klamm()?.args(["consume", "tried", "-b", &bootstrap, "--exit-at-end"]))?;
    ensure!(read == input, "{read:?}");
    Ok(())
}
