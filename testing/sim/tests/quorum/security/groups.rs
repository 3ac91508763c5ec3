//! Tests that a group coordinator applies a member's ACLs when it acts on that member's behalf.

use wire::streams_group_heartbeat::request::{Subtopology, TopicInfo, Topology};
use wire::{ConsumerGroupHeartbeatRequest, StreamsGroupHeartbeatRequest};

use super::*;
use crate::cluster::run_with;

/// Connects to the coordinator of `g` as a user who may join it and describe the topic `mine`.
async fn member(cluster: &Cluster) -> Connection {
    cluster.wait_until_ready().await;
    for name in ["mine", "theirs"] {
        cluster.create(name).await;
    }
    allow(cluster, Operation::Read, ResourceType::Group, "g").await;
    allow(cluster, Operation::Describe, ResourceType::Topic, "mine").await;
    let admin = Admin::new(cluster.clients());
    admin.fetch_offsets("g").await.unwrap();
    app(cluster, admin.cluster().coordinator("g").await.unwrap()).await
}

#[test]
fn a_regex_subscription_matches_only_authorized_topics() {
    run_with(571, &SASL, async |cluster| {
        let connection = member(cluster).await;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "a".into(),
            rebalance_timeout_ms: 30_000,
            subscribed_topic_regex: Some(".*".into()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        let topics = async || {
            connection
                .send(&request, TIMEOUT)
                .await
                .unwrap()
                .assignment
                .unwrap()
                .topic_partitions
                .len()
        };
        assert_eq!(topics().await, 1);
        allow(cluster, Operation::Describe, ResourceType::Topic, "theirs").await;
        assert_eq!(topics().await, 2);
    });
}

#[test]
fn internal_topics_are_created_with_the_permissions_of_the_member() {
    run_with(572, &SASL, async |cluster| {
        let connection = member(cluster).await;
        let subtopology = Subtopology {
            source_topics: vec!["mine".into()],
            state_changelog_topics: vec![TopicInfo { name: "log".into(), ..Default::default() }],
            ..Default::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "a".into(),
            rebalance_timeout_ms: 30_000,
            topology: Some(Topology { subtopologies: vec![subtopology], ..Default::default() }),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            ..Default::default()
        };
        let join = async || connection.send(&request, TIMEOUT).await.unwrap();
        assert_eq!(join().await.error_code, 29);
        allow(cluster, Operation::Describe, ResourceType::Topic, "log").await;
        assert_eq!(
            join().await.status.unwrap()[0].status_detail,
            "missing topics: log; not authorized to create log"
        );
        allow(cluster, Operation::Create, ResourceType::Topic, "log").await;
        assert_eq!(visible_topics(&connection).await.unwrap(), ["mine"]);
        join().await;
        sleep_secs(cluster, 3).await;
        assert_eq!(join().await.active_tasks.unwrap().len(), 1);
    });
}
