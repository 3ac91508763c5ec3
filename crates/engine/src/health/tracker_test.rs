//! Tests of when a degraded broker returns.

use std::time::Duration;

use wire::private::health::{HealthReport, Stall};

use super::HealthTracker;
use crate::ids::BrokerId;
use crate::metadata::invariants_test::Cluster;

/// Reviews once a second. Broker 1 stalls at each `x`, and at `!` a new controller takes over.
/// Returns its relapses while it is degraded.
fn review(seconds: &str) -> String {
    let mut cluster = Cluster::with_brokers(3);
    let mut tracker = HealthTracker::default();
    let step = |(second, event): (u64, char)| {
        let now = Duration::from_secs(second);
        if event == '!' {
            tracker = HealthTracker::default();
            tracker.take_over(&cluster.image, now);
        }
        for (id, broker) in cluster.image.brokers() {
            let stall = Duration::from_secs(if id.0 == 1 && event == 'x' { 5 } else { 0 });
            let disk = Stall { current: stall, peak: stall };
            tracker.on_report(id, broker.epoch, HealthReport { disk, ..Default::default() }, now);
        }
        tracker.review(&cluster.image, Some(Duration::from_secs(3)), now);
        cluster.run(|c| c.brokers().set_degraded(&tracker.degraded()));
        cluster.image.degradation(BrokerId(1)).map_or('.', |it| char::from(b'0' + it.relapses))
    };
    (0..).zip(seconds.chars()).map(step).collect()
}

#[test]
fn relapse_doubles_the_healthy_period_also_under_a_new_controller() {
    assert_eq!(
        review(".xx...........x....................."),
        ".00000000000..11111111111111111111.."
    );
    assert_eq!(
        review("x..........x..!....................."),
        "0000000000.11111111111111111111111.."
    );
}
