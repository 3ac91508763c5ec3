//! Tests that administrative changes are written to the audit log.

use wire::SchemaRegistryRequest;

use super::references::alter;
use super::*;
use crate::cluster::run_with;
use crate::disks::logs::Log;

#[test]
fn a_change_is_logged_with_its_operation_and_names() {
    run_with(591, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        cluster.create("orders").await;
        let (admin, (log, _guard)) =
            (cluster.connect(1).await.unwrap(), Log::capture("audit=info"));
        for (operation, expected) in [
            (0, "cleanup.policy=compact"),
            (1, "cleanup.policy removed"),
            (2, "cleanup.policy+=compact"),
            (3, "cleanup.policy-=compact"),
        ] {
            alter(&admin, (2, "orders"), operation, "cleanup.policy", "compact").await;
            log.expect(expected);
        }
        alter(&admin, (32, "g"), 0, "errors.deadletterqueue.topic.name", "dlq.g").await;
        log.expect("errors.deadletterqueue.topic.name=dlq.g");
        alter(&admin, (4, ""), 0, "ssl.key.password", "canary").await;
        log.expect("ssl.key.password=[hidden]");

        let all = MetadataRequest { topics: None, ..Default::default() };
        let topic_id = admin.send(&all, TIMEOUT).await.unwrap().topics[0].topic_id;
        let topics =
            vec![wire::delete_topics::request::DeleteTopicState { topic_id, ..Default::default() }];
        let request = wire::DeleteTopicsRequest { topics, ..Default::default() };
        admin.send(&request, TIMEOUT).await.unwrap();
        log.expect(&format!("orders (id {topic_id})"));
    });
}

#[test]
fn forwarded_schema_changes_need_an_internal_listener_and_are_logged() {
    let registry =
        [("klamm.schema.registry.enable", "true"), ("klamm.schema.registry.listener", "")];
    run_with(592, &[&SASL[..3], &registry].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let request = SchemaRegistryRequest {
            method: "POST".into(),
            target: "/subjects/s/versions".into(),
            body: r#"{"schema": "\"int\""}"#.into(),
            is_forwarded: true,
            ..Default::default()
        };
        assert_eq!(app(cluster, 1).await.send(&request, TIMEOUT).await.unwrap().error_code, 31);
        let (log, _guard) = Log::capture("audit=info");
        cluster.connect(1).await.unwrap().send(&request, TIMEOUT).await.unwrap();
        log.expect("forwarded POST /subjects/s/versions");
    });
}

#[test]
fn a_failed_automatic_creation_is_logged_with_its_error() {
    let creation = [("auto.create.topics.enable", "true"), ("default.replication.factor", "4")];
    run_with(593, &[&SASL[..], &creation].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let (admin, (log, _guard)) =
            (cluster.connect(1).await.unwrap(), Log::capture("audit=info"));
        let topic = wire::metadata::request::MetadataRequestTopic {
            name: Some("orders".into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        admin.send(&request, TIMEOUT).await.unwrap();
        log.expect("INVALID_REPLICATION_FACTOR");
    });
}
