//! Metrics of what this node's probes have measured, and of degraded nodes.

use wire::private::health::DegradedReason;

use super::seconds;

metrics! {
    /// 1 if the controller has demoted this node, by reason: `disk`, `shard` or `network`.
    Gauge broker_degraded(reason) = |scrape, out| {
        let degraded = scrape.exporter.membership.status().borrow().degraded;
        for reason in DegradedReason::ALL {
            out.add(&[reason.label()], u64::from(degraded == Some(*reason)));
        }
    };

    /// Time that small synced writes have waited in the last ten seconds, if they took a second or
    /// more. It keeps growing while the disk hangs. A single node does not measure it.
    Gauge disk_stall_seconds() = |scrape, out| {
        out.value(scrape.exporter.node.health.disk().stall(scrape.now.tick).current.as_secs_f64());
    };

    /// The same for the slowest shard. While a shard is blocked, the metrics of partitions are missing.
    Gauge shard_stall_seconds() = |scrape, out| {
        out.value(scrape.exporter.node.health.shard_stall(scrape.now.tick).current.as_secs_f64());
    };

    /// The same for each peer, whose answers are late after 200 ms.
    Gauge peer_stall_seconds(peer) = |scrape, out| {
        for (peer, stall) in scrape.exporter.node.peers.reachability.stalls(scrape.now.tick) {
            out.add(&[&peer.to_string()], stall.current.as_secs_f64());
        }
    };

    /// 0 if an unfenced peer has not answered for `klamm.broker.stall.timeout.ms`, and otherwise 1.
    Gauge peer_up(peer) = |scrape, out| {
        for (peer, is_up) in scrape.exporter.node.peers.reachability.peers_up() {
            if scrape.state.image.broker(peer).is_some_and(|it| !it.fenced) {
                out.add(&[&peer.to_string()], u64::from(is_up));
            }
        }
    };

    /// How far this machine's clock is ahead of the time that a majority of the nodes agrees on.
    /// Beyond ten seconds in either direction, the node uses that time instead.
    Gauge clock_offset_seconds() = |scrape, out| {
        if let Some(offset_ms) = scrape.exporter.node.health.clock.offset_ms() {
            out.value(seconds(offset_ms));
        }
    };

    /// 1 while this node deletes nothing for its age, because no majority of the nodes has agreed
    /// on the time since it started.
    Gauge clock_unconfirmed() = |scrape, out| {
        out.value(u64::from(!scrape.exporter.node.may_expire()));
    };
}
