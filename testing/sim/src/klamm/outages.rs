//! Runs in which all machines lose power at once, several times, while one disk lags. The topics have no durability
//! setting. In a third of the cuts one disk never returns, and the other brokers must serve without it.
//!
//! The seed chooses two, three or five replicas, and whether they are reassigned meanwhile.

use std::rc::Rc;
use std::time::Duration;

use world::World;
use world::simulated::{HostId, PoolLatency, SeededRng, Simulation};

use super::{ClientContext, Klamm, RETRY_BACKOFF, moves};
use crate::faults::FaultCounts;
use crate::history::Event;
use crate::runner::{SharedHistory, System};

/// What happens to one disk in a cut.
pub(super) const FAULTS: [&str; 3] = ["all_disks_return", "disk_is_replaced", "disk_stays_away"];

pub(super) const SETTINGS: &[(&str, &str)] = &[("klamm.http.listener", "0.0.0.0:9644")];
const HTTP_PORT: u16 = 9644;
const UNCLEAN_ELECTIONS: &str = "klamm_unclean_leader_elections_total";

const CUTS: usize = 3;

/// Returns the replica count of the topics.
pub(super) fn replicas(seed: u64, brokers: usize) -> i16 {
    let counts: &[i16] = if brokers < 5 { &[2, 3, 3] } else { &[2, 3, 5] };
    counts[SeededRng::new(seed, &["replicas"]).index(counts.len())]
}

fn millis(from: u64, to: u64) -> std::ops::Range<Duration> {
    Duration::from_millis(from)..Duration::from_millis(to)
}

struct Run {
    klamm: Klamm,
    simulation: Simulation,
    ctx: Rc<ClientContext>,
    observer: World,
    brokers: Vec<HostId>,
}

pub(super) async fn run(
    klamm: Klamm,
    simulation: Simulation,
    history: SharedHistory,
) -> FaultCounts {
    let mut rng = simulation.random("outages");
    let ctx = klamm.start_record_clients(&simulation, &history);
    let has_moves = rng.chance(1, 2);
    if has_moves {
        let (mover, ctx) = (simulation.add_host("mover"), Rc::clone(&ctx));
        simulation.start(mover, |world| Box::pin(moves::reassign_randomly(world, ctx)));
    }
    // Two replicas accept no writes without one of them.
    let may_have_two_replicas = has_moves || ctx.replicas == 2;
    let observer = simulation.world(simulation.add_host("outage-observer"));
    let brokers = klamm.hosts.borrow()[..klamm.brokers].to_vec();
    let run = Run { klamm, simulation, ctx, observer, brokers };
    let mut counts = FaultCounts::new();
    for _ in 0..CUTS {
        run.wait_until_healthy().await;
        let victim = run.brokers[rng.index(run.brokers.len())];
        let fault = FAULTS[[0, 0, 0, 0, 1, 2][rng.index(6)]];
        *counts.entry(fault).or_default() += 1;
        run.cut_power(&mut rng).await;
        if fault != "all_disks_return" {
            run.simulation.disk(victim).replace();
        }
        let mut returning = run.brokers.clone();
        returning.retain(|host| fault != "disk_stays_away" || *host != victim);
        while !returning.is_empty() {
            run.klamm.start(&run.simulation, returning.swap_remove(rng.index(returning.len())));
            run.simulation.sleep(rng.duration(&millis(0, 4000))).await;
        }
        if fault == "disk_stays_away" {
            run.wait_for_leaders_other_than(victim).await;
            if !may_have_two_replicas {
                run.wait_until_served().await;
            }
            run.klamm.start(&run.simulation, victim);
        }
    }
    run.ctx.record(Event::Healed);
    run.wait_until_healthy().await;
    run.klamm.collect(&run.simulation, &history).await;
    counts
}

impl Run {
    /// Cuts the power while one disk is far behind, and sometimes a second one.
    async fn cut_power(&self, rng: &mut SeededRng) {
        let simulation = &self.simulation;
        simulation.sleep(rng.duration(&millis(0, 2000))).await;
        for _ in 0..=rng.index(2) {
            let slow = PoolLatency { flush: millis(200, 900), ..PoolLatency::default() };
            simulation.set_pool_latency(self.brokers[rng.index(self.brokers.len())], slow);
        }
        simulation.sleep(rng.duration(&millis(100, 2000))).await;
        for host in &self.brokers {
            simulation.power_loss(*host);
            simulation.set_pool_latency(*host, PoolLatency::default());
        }
    }

    async fn wait_until_served(&self) {
        let since = self.ctx.history.borrow().now();
        while !self.ctx.history.borrow().is_served_since(since) {
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
    }

    async fn wait_for_leaders_other_than(&self, absent: HostId) {
        let absent = self.klamm.id(absent);
        loop {
            let cluster = self.ctx.cluster(&self.observer, Duration::ZERO);
            if let Ok(metadata) = cluster.metadata(None).await {
                let mut partitions = metadata.topics.values().flat_map(|it| it.partitions.values());
                if partitions.all(|it| it.leader.is_some_and(|leader| leader != absent)) {
                    return;
                }
            }
            self.simulation.sleep(RETRY_BACKOFF).await;
        }
    }

    /// Waits until clients are served, and every broker is in sync and votes. Checks that this took no unclean election.
    async fn wait_until_healthy(&self) {
        self.wait_until_served().await;
        let operator = self.klamm.operator(&self.simulation);
        for host in &self.brokers {
            let id = self.klamm.id(*host);
            while !operator.is_in_sync(id).await || !operator.votes_with_its_disk(id).await {
                self.simulation.sleep(RETRY_BACKOFF).await;
            }
        }
        for host in &self.brokers {
            let address = host.address().to_string();
            let stream = self.observer.net.connect(&address, HTTP_PORT).await.expect("it listens");
            let response = client::http::get(stream, &address, "/metrics").await;
            let metrics = response.expect("it responds").into_body();
            let count = metrics.lines().find(|line| line.starts_with(UNCLEAN_ELECTIONS));
            let count = count.expect("every broker has the metric");
            assert!(count.ends_with(" 0"), "an election was unclean: {count}");
        }
    }
}
