//! ACL tests that need more than one request or broker. `e2e` has the matrix of all APIs.

use wire::create_topics::request::CreatableTopic;
use wire::metadata::request::MetadataRequestTopic;
use wire::{CreateTopicsRequest, DescribeTopicPartitionsRequest, FetchRequest};

use super::*;
use crate::cluster::run_with;
use crate::topics::create_on;

#[test]
fn a_forwarded_request_is_authorized_as_its_client() {
    run_with(531, &SASL, async |cluster| {
        let controller = cluster.wait_until_ready().await;
        let connection = app(cluster, controller % 3 + 1).await;
        allow(cluster, Operation::Create, ResourceType::Topic, "mine").await;
        let topics = ["mine", "theirs"].map(|name| CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        });
        let response = connection
            .send(&CreateTopicsRequest { topics: topics.into(), ..Default::default() }, TIMEOUT)
            .await
            .unwrap();
        assert!(
            response
                .topics
                .iter()
                .map(|it| (it.error_code, it.topic_config_error_code))
                .eq([(0, 29), (29, 0)])
        );
        assert_eq!(cluster.topics(controller).await, ["mine"]);
    });
}

#[test]
fn denied_topics_are_neither_listed_nor_created() {
    run_with(532, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        for name in ["mine", "theirs"] {
            cluster.create(name).await;
        }
        for name in ["mine", "new"] {
            allow(cluster, Operation::Write, ResourceType::Topic, name).await;
        }
        let connection = app(cluster, 1).await;
        let topics = ["missing", "new", "theirs"]
            .map(|name| MetadataRequestTopic { name: Some(name.into()), ..Default::default() });
        let response = connection
            .send(&MetadataRequest { topics: Some(topics.into()), ..Default::default() }, TIMEOUT)
            .await
            .unwrap();
        assert!(
            response
                .topics
                .iter()
                .map(|it| (it.error_code, it.topic_id.is_zero()))
                .eq([(29, true); 3])
        );
        assert_eq!(visible_topics(&connection).await.unwrap(), ["mine"]);
        let page = connection
            .send(
                &DescribeTopicPartitionsRequest {
                    response_partition_limit: 1,
                    cursor: None,
                    ..Default::default()
                },
                TIMEOUT,
            )
            .await
            .unwrap();
        assert_eq!((page.topics.len(), page.next_cursor), (1, None));
        assert_eq!(page.topics[0].topic_authorized_operations, 1 << 4 | 1 << 8);
    });
}

#[test]
fn deleting_an_acl_stops_an_open_fetch_session() {
    run_with(533, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        create_on(cluster, 1, "orders", &[1]).await;
        let acl = allow(cluster, Operation::Read, ResourceType::Topic, "orders").await;
        let (connection, admin) = (app(cluster, 1).await, Admin::new(cluster.clients()));
        let first = connection
            .send_with_version(
                &FetchRequest { session_epoch: 0, ..fetch_request("orders") },
                12,
                TIMEOUT,
            )
            .await
            .unwrap();
        assert_eq!(first.responses[0].partitions[0].error_code, 0);
        assert_eq!(admin.delete_acls(&[acl.clone().into()]).await.unwrap(), [acl]);
        sleep_secs(cluster, 1).await;
        let next = connection
            .send_with_version(
                &FetchRequest {
                    session_id: first.session_id,
                    session_epoch: 1,
                    ..Default::default()
                },
                12,
                TIMEOUT,
            )
            .await
            .unwrap();
        assert_eq!(next.responses[0].partitions[0].error_code, 29);
    });
}

#[test]
fn a_client_cannot_act_as_a_follower_even_without_an_authorizer() {
    run_with(534, &SASL[..3], async |cluster| {
        cluster.wait_until_ready().await;
        create_on(cluster, 1, "orders", &NODES).await;
        let request = FetchRequest { replica_id: 2, ..fetch_request("orders") };
        let response =
            app(cluster, 1).await.send_with_version(&request, 12, TIMEOUT).await.unwrap();
        assert_eq!(response.responses[0].partitions[0].error_code, 29);
    });
}

#[test]
fn subscriptions_and_loggers_need_cluster_permissions() {
    run_with(6409, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        let user = app(cluster, 1).await;
        let subscribe = async || references::alter(&user, (16, "all"), 0, "metrics", "*").await;
        assert_eq!(subscribe().await, 31);
        assert_eq!(references::alter(&user, (8, "1"), 0, "root", "OFF").await, 31);
        let admin = Admin::new(client::Cluster::new(
            cluster.client.clone(),
            client::ClusterOptions {
                bootstrap: vec![user.address().to_owned()],
                security: password(cluster, "SCRAM-SHA-256", "app", "secret"),
                ..Default::default()
            },
        ));
        assert!(!admin.may_describe_cluster().await.unwrap());
        allow(cluster, Operation::All, ResourceType::Cluster, "kafka-cluster").await;
        assert_eq!(subscribe().await, 0);
        assert!(admin.may_describe_cluster().await.unwrap());
    });
}
