//! Tests of the disruption lease: exclusivity, the restart check and expiry.

use std::time::Duration;

use super::super::restart_check::tests::voters;
use super::{AcquireLeaseError as E, LeaseClock};
use crate::ids::BrokerId;
use crate::metadata::invariants_test::Cluster;
use crate::metadata::{Image, Lease, Record};
use crate::now::Now;

const VOTERS: [i32; 3] = [1, 2, 3];

fn lease(broker: i32, holder: &str) -> Lease {
    Lease { broker: BrokerId(broker), holder: holder.into(), ttl_ms: 5000 }
}

fn cluster() -> Cluster {
    let mut cluster = Cluster::with_brokers(3).with_setting("min.insync.replicas", "2");
    cluster.set_partition("1/1,2,3/1,2,3");
    cluster
}

fn acquire(cluster: &mut Cluster, requested: Lease, is_expired: bool) -> Result<(), E> {
    let voters = voters(cluster, &VOTERS);
    cluster.run(|c| c.disruptions().acquire_lease(requested, is_expired, &voters))
}

#[test]
fn lease_is_exclusive_and_its_holder_can_acquire_it_again() {
    let mut cluster = cluster();
    assert_eq!(acquire(&mut cluster, lease(1, "a"), false), Ok(()));
    let held = E::Held(lease(1, "a").into());
    for (broker, holder) in [(2, "b"), (2, "a"), (1, "b")] {
        assert_eq!(acquire(&mut cluster, lease(broker, holder), false), Err(held.clone()));
    }
    // The holder can acquire the lease again even after the broker is down.
    cluster.run(|c| c.brokers().fence_broker(BrokerId(1), 1, true)).unwrap();
    let before = cluster.log.len();
    assert_eq!(acquire(&mut cluster, lease(1, "a"), false), Ok(()));
    assert_eq!(cluster.log.len(), before, "a repeated request writes no record");
    let longer = Lease { ttl_ms: 9000, ..lease(1, "a") };
    assert_eq!(acquire(&mut cluster, longer.clone(), false), Ok(()));
    assert_eq!(cluster.image.lease().map(|held| &**held), Some(&longer));
}

#[test]
fn lease_is_denied_if_the_restart_check_fails() {
    let mut cluster = cluster();
    cluster.run(|c| c.brokers().fence_broker(BrokerId(3), 3, true)).unwrap();
    let result = acquire(&mut cluster, lease(1, "a"), false);
    assert!(matches!(result, Err(E::Unsafe { id: BrokerId(1), check }) if !check.is_ok()));
    assert_eq!(cluster.image.lease(), None);
    assert_eq!(acquire(&mut cluster, lease(3, "a"), false), Ok(()), "the broker is already down");
    let unknown = acquire(&mut cluster, lease(9, "a"), true);
    assert!(matches!(unknown, Err(E::UnknownBroker(_))));
}

#[test]
fn holder_name_and_duration_are_validated() {
    let mut cluster = cluster();
    let long = "x".repeat(256);
    for bad in [lease(1, ""), lease(1, &long)] {
        assert!(matches!(acquire(&mut cluster, bad, false), Err(E::InvalidRequest(_))));
    }
    for ttl_ms in [i64::MIN, 0, 999, 86_400_001, i64::MAX] {
        let bad = Lease { ttl_ms, ..lease(1, "a") };
        assert!(matches!(acquire(&mut cluster, bad, false), Err(E::InvalidRequest(_))));
    }
}

#[test]
fn only_the_holder_renews_and_releases() {
    let mut cluster = cluster();
    let renew = |cluster: &mut Cluster, holder: &str| {
        cluster.run(|c| c.disruptions().renew_lease(BrokerId(1), holder, false)).is_ok()
    };
    assert!(!renew(&mut cluster, "a"));
    acquire(&mut cluster, lease(1, "a"), false).unwrap();
    assert!(renew(&mut cluster, "a") && !renew(&mut cluster, "b"));
    assert!(cluster.run(|c| c.disruptions().release_lease(BrokerId(2), "a")).is_err());
    assert!(cluster.run(|c| c.disruptions().release_lease(BrokerId(1), "b")).is_err());
    assert_eq!(cluster.run(|c| c.disruptions().release_lease(BrokerId(1), "a")), Ok(()));
    assert_eq!(cluster.image.lease(), None);
    assert!(cluster.run(|c| c.disruptions().release_lease(BrokerId(1), "a")).is_err());
}

#[test]
fn expired_lease_cannot_be_renewed_and_can_be_taken_over() {
    let mut cluster = cluster();
    acquire(&mut cluster, lease(1, "a"), false).unwrap();
    assert!(cluster.run(|c| c.disruptions().renew_lease(BrokerId(1), "a", true)).is_err());
    assert_eq!(acquire(&mut cluster, lease(2, "b"), true), Ok(()));
    assert_eq!(cluster.image.lease().map(|held| &**held), Some(&lease(2, "b")));
    cluster.run(|c| c.disruptions().clear_lease());
    assert_eq!(cluster.image.lease(), None);
    let before = cluster.log.len();
    cluster.run(|c| c.disruptions().clear_lease());
    assert_eq!(cluster.log.len(), before);
}

fn time_at(ms: u64) -> Now {
    Now { wall_ms: 0, tick: Duration::from_millis(ms) }
}

#[test]
fn expiry_counts_from_the_last_renewal_and_restarts_on_failover() {
    let mut clock = LeaseClock::default();
    let (without_lease, mut image) = (Image::default(), Image::default());
    image.apply(&Record::Lease { lease: Some(lease(1, "a")) });
    assert_eq!(clock.expires_at(&without_lease, 1, time_at(0)), None);
    clock.restart(5000, 1, time_at(100));
    assert_eq!(clock.expires_at(&image, 1, time_at(200)), Some(time_at(5100).tick));
    assert!(
        !clock.is_expired(&image, 1, time_at(5099)) && clock.is_expired(&image, 1, time_at(5100))
    );
    clock.restart(5000, 1, time_at(3000));
    assert!(
        !clock.is_expired(&image, 1, time_at(7999)) && clock.is_expired(&image, 1, time_at(8000))
    );
    // A new controller has seen no renewal, so it restarts the count.
    assert!(!clock.is_expired(&image, 2, time_at(8000)));
    assert!(
        !clock.is_expired(&image, 2, time_at(12_999))
            && clock.is_expired(&image, 2, time_at(13_000))
    );
    // A released lease does not affect the expiry of the next one.
    assert_eq!(clock.expires_at(&without_lease, 2, time_at(13_000)), None);
    assert_eq!(clock.expires_at(&image, 2, time_at(14_000)), Some(time_at(19_000).tick));
}

#[test]
fn unregistering_a_broker_clears_its_lease() {
    let mut cluster = cluster();
    acquire(&mut cluster, lease(1, "broker-1"), false).unwrap();
    for id in [1, 2] {
        cluster.run(|c| c.brokers().fence_broker(BrokerId(id), i64::from(id), true)).unwrap();
    }
    cluster.run(|c| c.brokers().unregister_broker(BrokerId(2), 2)).unwrap();
    assert!(cluster.image.lease().is_some());
    cluster.run(|c| c.brokers().unregister_broker(BrokerId(1), 1)).unwrap();
    assert_eq!(cluster.image.lease(), None);
}
