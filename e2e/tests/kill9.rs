//! A real client produces with idempotence and `acks=all` while the server is killed repeatedly. No
//! acknowledged record may be lost, duplicated or reordered.
//!
//! `KLAMM_E2E_KILLS` sets the number of kills (default 8), and `KLAMM_E2E_CLIENT` the client
//! (`java`, `franz-go` or `python`).

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "end-to-end tests use real processes, time and files"
)]

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::library::Library;
use e2e::load::Load;
use e2e::order::Order;
use e2e::process::wait_until;
use e2e::server::{Server, Topic};

const TOPIC: Topic = Topic { name: "order-placed", partitions: 6 };
/// The timeout for the first acknowledgement after a start.
const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn kills_never_lose_duplicate_or_reorder_acknowledged_records() {
    let kills = std::env::var("KLAMM_E2E_KILLS").map_or(8, |text| text.parse().unwrap());
    let name = std::env::var("KLAMM_E2E_CLIENT").unwrap_or_else(|_| "java".to_owned());
    let library = Library::ALL.into_iter().find(|it| it.name() == name).unwrap();
    if cache::is_skipped("kill -9 under load", library.tools()).unwrap() {
        return;
    }
    run_with_kills(library, kills).unwrap();
}

fn run_with_kills(library: Library, kills: usize) -> Result<()> {
    let program = library.build()?;
    let mut server = Server::start(&[TOPIC])?;
    let yesterday = Order::yesterday_ms();
    // The records of each key, and so of each partition, form a sequence in send order.
    let make_order = move |n| Order::placed(n, 768, yesterday);
    let mut load = Load::start(program, &server.address(), TOPIC.name, make_order)?;
    wait_until("the first order is acknowledged", TIMEOUT, || {
        load.send_burst()?;
        Ok(load.producer().with_events(|events| (!events.is_empty()).then_some(())))
    })?;
    let mut restart_times = Vec::new();
    for kill in 0..kills {
        let acked = load.producer().with_events(<[_]>::len);
        // Vary the time of the kill between the first request and the background flush interval.
        load.send_for(Duration::from_millis(100 + (kill as u64 * 373) % 1400))?;
        server.kill()?;
        load.send_for(Duration::from_millis((kill as u64 * 59) % 300))?;
        restart_times.push(server.restart().with_context(|| format!("start after kill {kill}"))?);
        println!("kill {}: {} sent, {acked} acknowledged", kill + 1, load.sent());
        // The next kill is meaningful only after the load has resumed.
        let result = wait_until("an order is acknowledged again", TIMEOUT, || {
            load.send_burst()?;
            Ok(load.producer().with_events(|events| (events.len() > acked).then_some(())))
        });
        result.with_context(|| {
            format!("{}{}", load.producer().recent_output(), server.recent_output())
        })?;
    }
    // A restarting broker must never report an unknown topic, because clients would recreate it or
    // give up.
    let producer_output = load.producer().recent_output();
    ensure!(!producer_output.contains("UNKNOWN_TOPIC"), "{producer_output}");
    let summary = load.finish().with_context(|| server.recent_output())?;
    restart_times.sort();
    let (median, worst) =
        (restart_times[restart_times.len() / 2], restart_times[restart_times.len() - 1]);
    println!(
        "{kills} kills under load from {}: {summary} orders, none lost, duplicated or reordered; \
         ready again after {median:.2?} (median), {worst:.2?} (worst)",
        library.name()
    );
    Ok(())
}
