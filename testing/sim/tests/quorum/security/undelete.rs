//! Tests of who may see, undelete and purge a deleted topic.

use wire::{AlterDeletedTopicRequest, ErrorCode, ListDeletedTopicsRequest, Uuid};

use super::*;
use crate::cluster::run_with;
use crate::protection::{ONE_DAY, delete};

async fn is_allowed(connection: &Connection, operation: &str, topic_id: Uuid, name: &str) -> bool {
    let request = AlterDeletedTopicRequest {
        topic_id,
        operation: operation.into(),
        name: name.into(),
        ..Default::default()
    };
    let code = connection.send(&request, TIMEOUT).await.unwrap().error_code;
    assert!([0, ErrorCode::TopicAuthorizationFailed.number()].contains(&code), "error {code}");
    code == 0
}

#[test]
fn user_who_inherits_a_name_does_not_inherit_its_records() {
    run_with(8350, &[&SASL[..], &[ONE_DAY]].concat(), async |cluster| {
        let controller = cluster.wait_until_ready().await;
        let connection = app(cluster, controller % 3 + 1).await;
        cluster.create("orders").await;
        sleep_secs(cluster, 1).await;
        let theirs = delete(cluster, "orders").await;
        allow(cluster, Operation::All, ResourceType::Topic, "orders").await;
        assert_eq!(create_topic(&connection, "orders", &[]).await, 0);
        sleep_secs(cluster, 1).await;
        let mine = delete(cluster, "orders").await;

        let listed = connection.send(&ListDeletedTopicsRequest::default(), TIMEOUT).await.unwrap();
        assert!(listed.topics.iter().map(|it| it.topic_id).eq([mine]));
        for operation in ["Undelete", "Swap", "Purge", "PurgeForSpace"] {
            assert!(!is_allowed(&connection, operation, theirs, "orders").await, "{operation}");
        }
        assert!(!is_allowed(&connection, "Undelete", mine, "public").await);
        assert!(is_allowed(&connection, "Undelete", mine, "orders").await);
    });
}
