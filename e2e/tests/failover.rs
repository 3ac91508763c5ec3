//! Three brokers with three replicas and `min.insync.replicas=2` are killed and stopped in turn,
//! while a real client produces continuously to twelve partitions. No acknowledged record may be
//! lost, duplicated or reordered. The gaps in acknowledgements are printed.
//!
//! `KLAMM_E2E_KILLS` sets the number of failures (default 3). The client is franz-go with default
//! settings, except `MetadataMinAge` and `RetryBackoff` of 50 ms.

#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "end-to-end tests use real processes, time and files"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cache;
use e2e::cluster::Cluster;
use e2e::event::Event;
use e2e::library::Library;
use e2e::load::Load;
use e2e::order::Order;
use e2e::process::wait_until;

const TOPIC: &str = "order-placed";
const PARTITIONS: i32 = 12;
const TIMEOUT: Duration = Duration::from_secs(60);
/// How long the load runs before and after each failure.
const LOAD_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
enum StopKind {
    Killed,
    Stopped,
}

/// Returns the longest gap in the acknowledgements of `partitions` after `from`, or `None` until
/// each has one that is over a second after `from`.
fn gap(load: &Load, from: Instant, partitions: &BTreeSet<i32>) -> Option<Duration> {
    load.producer().with_events(|events| {
        let mut last: BTreeMap<i32, Instant> = partitions.iter().map(|id| (*id, from)).collect();
        let mut longest = Duration::ZERO;
        for timed in events.iter().filter(|timed| timed.at > from) {
            if let Event::Acked { partition, .. } = timed.event
                && let Some(last) = last.get_mut(&partition)
            {
                longest = longest.max(timed.at - *last);
                *last = timed.at;
            }
        }
        let later = from + Duration::from_secs(1);
        last.values().all(|last| *last > later).then_some(longest)
    })
}

#[test]
fn no_acknowledged_record_is_lost_across_broker_restarts() -> Result<()> {
    if cache::is_skipped("failover", Library::FranzGo.tools())? {
        return Ok(());
    }
    let count: usize = match std::env::var("KLAMM_E2E_KILLS") {
        Ok(text) => text.parse().context("KLAMM_E2E_KILLS must be a number")?,
        Err(_) => 3,
    };
    let mut cluster = Cluster::start(3, &["offsets.topic.num.partitions=3"])?;
    cluster.create_topic(TOPIC, PARTITIONS)?;
    cluster.wait_until_in_sync(TOPIC)?;
    let program = Library::FranzGo.build()?;
    // The records have no key, so the client reaches all partitions over time.
    let mut load = Load::start(program, &cluster.bootstrap(), TOPIC, Order::page_view)?;
    load.send_for(LOAD_TIME)?;
    let mut gaps = Vec::new();
    for number in 0..count {
        let victim = cluster.ids()[number % 3];
        let stop_kind = if number % 3 == 2 { StopKind::Stopped } else { StopKind::Killed };
        let states = cluster.wait_until_in_sync(TOPIC)?;
        let led = (0..).zip(&states).filter(|(_, state)| state.leader == victim);
        let led: BTreeSet<i32> = led.map(|(partition, _)| partition).collect();
        load.send_for(LOAD_TIME)?;
        let stopped_at = match stop_kind {
            StopKind::Killed => cluster.kill(victim)?,
            StopKind::Stopped => cluster.terminate(victim)?,
        };
        load.send_for(LOAD_TIME)?;
        wait_until("every partition acknowledges again", TIMEOUT, || {
            load.send_for(Duration::from_millis(50))?;
            Ok(gap(&load, stopped_at, &led))
        })
        .with_context(|| {
            format!("{}{}", load.producer().recent_output(), cluster.recent_output())
        })?;
        let longest = gap(&load, stopped_at, &led).unwrap_or_default();
        println!(
            "{}: broker {victim} {stop_kind:?}, {} partitions, gap {longest:.2?}",
            number + 1,
            led.len()
        );
        gaps.push(longest);
        if matches!(stop_kind, StopKind::Stopped) {
            cluster.wait_for_exit(victim)?;
        }
        cluster.start_broker(victim)?;
        cluster.wait_until_ready(victim)?;
    }
    cluster.wait_until_in_sync(TOPIC)?;
    let summary = load.finish().with_context(|| cluster.recent_output())?;
    gaps.sort();
    println!(
        "{summary} orders, none lost, duplicated or reordered; worst gap {:.2?}",
        gaps[gaps.len() - 1]
    );
    Ok(())
}

#[test]
fn unregistered_broker_resets_connections() -> Result<()> {
    let mut cluster = Cluster::start(3, &[])?;
    for id in cluster.ids() {
        cluster.kill(id)?;
    }
    // Without a quorum, the broker cannot register.
    cluster.start_broker(1)?;
    let error_kind = wait_until("the broker's listener is open", TIMEOUT, || {
        let result = cluster.partition_states(1, TOPIC);
        let error = result.err().context("the unregistered broker responded")?;
        let kind = error.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
        Ok(kind.filter(|kind| *kind != ErrorKind::ConnectionRefused))
    })?;
    // franz-go would not retry after an orderly close.
    ensure!(error_kind == ErrorKind::ConnectionReset, "{error_kind:?}");
    // The unregistered broker can still be stopped cleanly.
    cluster.terminate(1)?;
    cluster.wait_for_exit(1)
}
