//! Tests that schema IDs survive broker failures and restores from the bucket.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, join_all};

use super::{ENABLED, get, leader_of, pause, register, schema};
use crate::cluster::{NODES, run_with};
use crate::tiers::bucket::SETTINGS;

#[test]
fn concurrent_registrations_survive_crashes_with_distinct_ids() {
    for seed in 0..2 {
        run_with(seed, &ENABLED, async |cluster| {
            cluster.wait_until_ready().await;
            let (acknowledged, is_done) = (RefCell::new(BTreeMap::new()), Cell::new(false));
            let client = async |broker: i32| {
                for number in (0..).take_while(|_| !is_done.get()) {
                    let name = format!("s{broker}_{number}");
                    if let Some(id) = register(cluster, broker, &name).await {
                        assert_eq!(acknowledged.borrow_mut().insert(id, name), None, "id {id}");
                        assert_ne!(
                            get(cluster, broker % 3 + 1, &format!("/schemas/ids/{id}")).await["error_code"],
                            40403
                        );
                    }
                    // All clients start each burst together.
                    if number % 3 == 2 {
                        let clock = &cluster.client.clock;
                        clock.sleep_until(Duration::from_secs(clock.tick().as_secs() + 1)).await;
                    }
                }
            };
            let faults = async {
                for round in 0..3 {
                    pause(cluster, 6).await;
                    let victims = if round == 1 {
                        NODES.to_vec()
                    } else {
                        vec![leader_of(cluster, "__schema_registry").await]
                    };
                    let before = acknowledged.borrow().len();
                    while acknowledged.borrow().len() == before {
                        cluster.simulation.sleep(Duration::from_millis(1)).await;
                    }
                    victims.iter().for_each(|id| cluster.power_loss(*id));
                    pause(cluster, 4).await;
                    victims.iter().for_each(|id| cluster.start(*id));
                    cluster.wait_until_ready().await;
                }
                is_done.set(true);
            };
            Box::pin(join(join_all(NODES.map(&client)), faults)).await;
            assert!(acknowledged.borrow().len() > 50);
            for (id, name) in acknowledged.take() {
                let response =
                    get(cluster, id as i32 % 3 + 1, &format!("/subjects/{name}-value/versions/1"))
                        .await;
                assert_eq!(
                    (response["id"].as_i64(), &response["schema"]),
                    (Some(id), &schema(&name)["schema"]),
                    "{response}"
                );
            }
        });
    }
}

#[test]
fn schemas_are_restored_from_the_bucket() {
    run_with(3, &[&ENABLED[..], &SETTINGS].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        assert_eq!(register(cluster, 1, "orders").await, Some(1));
        pause(cluster, 130).await;
        for (mode, next) in [("read-only", None), ("true", Some(100_002))] {
            NODES.into_iter().for_each(|id| {
                cluster.kill(id);
                cluster.wipe(id);
            });
            cluster.set("klamm.tier.restore", mode);
            NODES.into_iter().for_each(|id| cluster.start(id));
            cluster.wait_until_ready().await;
            pause(cluster, 30).await;
            for broker in NODES {
                let response = get(cluster, broker, "/schemas/ids/1").await;
                assert_eq!(response["schema"], schema("orders")["schema"], "{mode}: {response}");
            }
            assert_eq!(register(cluster, 2, "payments").await, next);
        }
    });
}
