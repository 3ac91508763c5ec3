//! Tests that replicas go only to brokers with room for them.

use std::time::Duration;

use client::Admin;
use client::admin::{ConfigResource, NewTopic};
use wire::DrainBrokerRequest;

use crate::cluster::{Cluster, run};
use crate::maintenance::{send_to, wait_for_broker};
use crate::tiers::bucket::{TOPIC, partition, produce};
use crate::topics::create_on;

async fn set_limit(admin: &Admin, id: i32, bytes: u64) {
    let limit = [("klamm.storage.limit.bytes".to_owned(), Some(bytes.to_string()))].into();
    admin.alter_configs(&ConfigResource::Broker(Some(id)), &limit, false).await.expect("it is set");
}

/// Writes 1 MiB to brokers 1 and 2. Broker 3 has half as much space. Returns the controller.
async fn set_up(cluster: &Cluster) -> (i32, Admin) {
    let via = cluster.wait_until_ready().await;
    create_on(cluster, via, TOPIC, &[1, 2]).await;
    produce(cluster, 0..64).await;
    let admin = Admin::new(cluster.clients());
    set_limit(&admin, 3, 512 << 10).await;
    cluster.simulation.sleep(Duration::from_secs(1)).await;
    (via, admin)
}

#[test]
fn drain_waits_until_its_target_has_room() {
    run(920, async |cluster| {
        let (via, admin) = set_up(cluster).await;
        let request = DrainBrokerRequest { broker_id: 1, mode: 2, ..Default::default() };
        assert_eq!(send_to(cluster, via, request).await.error_code, 0);
        let blocked = wait_for_broker(cluster, (via, 1), "the drain is blocked", |it| {
            it.drain_blockers.iter().any(|it| it.contains("has room") && it.contains("orders-0"))
        });
        assert_eq!(blocked.await.leaders, 0);
        set_limit(&admin, 3, 2 << 20).await;
        wait_for_broker(cluster, (via, 1), "the drain ends", |it| it.is_drained).await;
    });
}

#[test]
fn reassignment_that_does_not_fit_is_rejected() {
    run(921, async |cluster| {
        let (_, admin) = set_up(cluster).await;
        let results = admin.alter_reassignments(&[(partition(), Some(vec![1, 3]))].into()).await;
        let results = results.expect("the controller responds");
        let error = results[&partition()].as_ref().expect_err("it is too large").to_string();
        assert!(error.contains("broker 3 has no room for orders-0"), "{error}");
    });
}

#[test]
fn full_broker_gets_no_new_partitions_and_the_balancer_says_why() {
    run(922, async |cluster| {
        let (_, admin) = set_up(cluster).await;
        for (id, kib) in [(1, 1100), (2, 1500), (3, 1100)] {
            set_limit(&admin, id, kib << 10).await;
        }
        cluster.simulation.sleep(Duration::from_secs(1)).await;
        let topic = NewTopic {
            name: "new".to_owned(),
            partitions: Some(6),
            replicas: Some(2),
            configs: [].into(),
        };
        admin.create_topic(&topic, false).await.expect("the topic is created");
        let plan = admin.balance_plan().await.expect("the controller responds");
        assert_eq!(plan.loads[0].replicas, (1, 1), "{plan:?}");
        assert!(plan.incomplete_reason.is_some_and(|it| it.starts_with("broker 1 has no room")));
    });
}
