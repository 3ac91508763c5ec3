//! Tests that each destructive request reaches the rule, on the controller and on brokers that forward it.

use auth::sasl::scram::Hash;
use client::actor::within;
use client::admin::protection::{Actor, Claim, Object, ObjectKind, Owner, Ownership};
use client::admin::{CommittedOffset, ConfigResource, NewCredential};
use serde_json::{Value, json};

use super::*;
use crate::cluster::{NODES, PORT, run_with};
use crate::tiers::bucket::{TOPIC, assert_records, partition, produce};
use crate::topics::create_on;

async fn declare(cluster: &Cluster, kind: ObjectKind, owner: &str, protection: &str) {
    let ownership = Ownership::parse(&format!("{owner} shop/orders"), protection, None);
    let claim = Claim {
        object: Object::new(kind, TOPIC),
        ownership,
        previous_owner: None,
        may_adopt: true,
    };
    assert_eq!(Admin::new(cluster.clients()).alter_owners(&[claim]).await.unwrap(), [None]);
    sleep_secs(cluster, 1).await;
}

fn admin_via(cluster: &Cluster, id: i32) -> Admin {
    let bootstrap = vec![format!("{}:{PORT}", cluster.host(id).address())];
    Admin::new(client::Cluster::new(
        cluster.client.clone(),
        client::ClusterOptions { bootstrap, ..Default::default() },
    ))
}

async fn set(admin: &Admin, key: &str, value: &str) -> Result<(), client::Error> {
    admin
        .alter_configs(
            &ConfigResource::Topic(TOPIC.into()),
            &[(key.into(), Some(value.into()))].into(),
            false,
        )
        .await
}

async fn assert_topic_is_guarded(admin: &Admin, cause: &str) {
    for result in [
        set(admin, "retention.ms", "1").await,
        set(admin, "cleanup.policy", "compact").await,
        admin.delete_topic(TOPIC).await,
    ] {
        let message = result.unwrap_err().to_string();
        assert!(message.contains(cause), "{message}");
    }
    let trimmed = admin.delete_records(&[(partition(), -1)].into()).await;
    assert_eq!(trimmed.unwrap_err().code(), Some(wire::ErrorCode::PolicyViolation));
}

#[test]
fn console_and_other_teams_cannot_harm_protected_objects() {
    run_with(
        8330,
        &[("klamm.schema.registry.enable", "true"), ("offsets.topic.num.partitions", "1")],
        async |cluster| {
            create_on(cluster, cluster.wait_until_ready().await, TOPIC, &NODES).await;
            produce(cluster, 0..3).await;
            let admin = Admin::new(cluster.clients());
            let offset = CommittedOffset { offset: 2, leader_epoch: -1, metadata: String::new() };
            admin.commit_offsets(TOPIC, &[(partition(), offset)].into()).await.unwrap();
            admin
                .registry("POST", "/subjects/orders/versions", &json!({ "schema": "\"int\"" }))
                .await
                .unwrap();
            let credential = NewCredential {
                user: TOPIC,
                hash: Hash::Sha256,
                password: "secret",
                iterations: 4096,
                salt: Some(b"salt"),
            };
            admin.set_credential(&credential).await.unwrap();
            declare(cluster, ObjectKind::Topic, "Topic", "Tools").await;
            declare(cluster, ObjectKind::Group, "ConsumerGroup", "Tools").await;
            declare(cluster, ObjectKind::Subject, "Schema", "Tools").await;
            declare(cluster, ObjectKind::User, "User", "None").await;
            let attempts = async |admin: Admin| {
                assert_topic_is_guarded(&admin, "Topic shop/orders").await;
                assert!(admin.delete_group(TOPIC).await.is_err());
                assert!(admin.delete_offsets(TOPIC, &[partition()].into()).await.is_err());
                for path in
                    ["/subjects/orders", "/subjects/orders/versions/1", "/subjects/:.:orders"]
                {
                    let error = admin.registry("DELETE", path, &Value::Null).await.unwrap_err();
                    assert!(error.to_string().contains("Schema shop/orders"), "{error}");
                }
                assert!(
                    admin
                        .set_credential(&credential)
                        .await
                        .unwrap_err()
                        .to_string()
                        .contains("User shop/orders")
                );
                assert!(admin.delete_credential(TOPIC, Hash::Sha256).await.is_err());
            };
            for actor in
                [Actor::Console, Actor::Resource(Owner::parse("Topic lab/orders").unwrap())]
            {
                for id in NODES {
                    within(actor.clone(), Box::pin(attempts(admin_via(cluster, id)))).await;
                }
            }
            assert_records(cluster, 0, 3).await;
            assert_eq!(admin.fetch_offsets(TOPIC).await.unwrap()[&partition()].offset, 2);
            admin.delete_topic(TOPIC).await.expect("deletionProtection does not stop clients");
        },
    );
}

#[test]
fn setting_and_field_stop_clients() {
    const SETTING: &str = "klamm.deletion.protection";
    run_with(8331, &[], async |cluster| {
        create_on(cluster, cluster.wait_until_ready().await, TOPIC, &NODES).await;
        produce(cluster, 0..3).await;
        let admin = Admin::new(cluster.clients());
        set(&admin, SETTING, "true").await.unwrap();
        sleep_secs(cluster, 1).await;
        assert_topic_is_guarded(&admin, SETTING).await;
        set(&admin, "retention.ms", "-1").await.unwrap();
        declare(cluster, ObjectKind::Topic, "Topic", "Clients").await;
        assert!(set(&admin, SETTING, "false").await.is_err());
        assert_topic_is_guarded(&admin, "protectFromClients").await;
        declare(cluster, ObjectKind::Topic, "Topic", "None").await;
        set(&admin, SETTING, "false").await.unwrap();
        admin.delete_topic(TOPIC).await.unwrap();
    });
}
