//! Tests of when a quorum forms and when it must not.

use std::time::Duration;

use client::admin::NewTopic;
use client::{Acks, Admin, Producer, ProducerOptions, ProducerRecord};

use super::cluster::{NODES, run, run_with};

#[test]
fn brokers_use_a_separate_inter_broker_listener() {
    let settings = [
        ("listeners", "CLIENTS://{address}:9092,BROKERS://{address}:9093"),
        ("listener.security.protocol.map", "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT"),
        ("inter.broker.listener.name", "BROKERS"),
        ("controller.quorum.voters", "1@{address-1}:9093,2@{address-2}:9093,3@{address-3}:9093"),
    ];
    run_with(90, &settings, async |cluster| {
        cluster.wait_until_ready().await;
        let topic = NewTopic { name: "topic".to_owned(), replicas: Some(3), ..Default::default() };
        Admin::new(cluster.clients())
            .create_topic(&topic, false)
            .await
            .expect("the topic is created");
        let options = ProducerOptions { acks: Acks::All, ..Default::default() };
        let producer = Producer::new(cluster.clients(), options);
        let topic = "topic".to_owned();
        let record = ProducerRecord { topic, value: Some("value".into()), ..Default::default() };
        producer
            .send(record)
            .await
            .expect("the record is queued")
            .wait()
            .await
            .expect("the record is replicated");
    });
}

#[test]
fn three_empty_brokers_form_a_quorum_and_share_metadata() {
    run(1, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("orders").await;
        for id in NODES {
            cluster.wait_for_topics(id, &["orders".to_owned()]).await;
        }
    });
}

#[test]
fn quorum_forms_only_when_all_voters_are_present() {
    run(2, async |cluster| {
        cluster.kill(3);
        cluster.simulation.sleep(Duration::from_secs(10)).await;
        assert!(
            NODES.iter().all(|id| !cluster.is_serving(*id)),
            "two of three voters must not form a quorum"
        );
        cluster.start(3);
        cluster.wait_until_ready().await;
    });
}

#[test]
fn empty_nodes_form_no_cluster_when_formation_is_set_to_join() {
    run_with(114, &[("klamm.formation", "join")], async |cluster| {
        cluster.simulation.sleep(Duration::from_secs(30)).await;
        assert!(
            NODES.iter().all(|id| !cluster.is_serving(*id)),
            "the nodes may only join an existing quorum"
        );
    });
}

#[test]
fn two_empty_disks_of_three_form_no_new_cluster() {
    run(4, async |cluster| {
        let leader = cluster.wait_until_ready().await;
        cluster.create("orders").await;
        NODES.into_iter().for_each(|id| cluster.power_loss(id));
        NODES.into_iter().filter(|id| *id != leader).for_each(|id| cluster.wipe(id));
        // This holds even if the empty nodes start first.
        NODES.into_iter().filter(|id| *id != leader).for_each(|id| cluster.start(id));
        cluster.simulation.sleep(Duration::from_secs(5)).await;
        cluster.start(leader);
        cluster.simulation.sleep(Duration::from_secs(20)).await;
        assert!(
            NODES.iter().all(|id| !cluster.is_serving(*id)),
            "committed metadata may have been lost"
        );
    });
}
