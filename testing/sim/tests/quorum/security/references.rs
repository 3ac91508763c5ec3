//! Tests of settings that refer to another resource, such as a dead-letter topic or a schema
//! subject. Setting one requires permissions on that resource too.

use wire::incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};

use super::*;
use crate::cluster::run_with;

const DLQ_TOPIC_CONFIG: &str = "errors.deadletterqueue.topic.name";
const DLQ_COPY_CONFIG: &str = "errors.deadletterqueue.copy.record.enable";
const SUBJECT_CONFIG: &str = "klamm.schema.value.subject";
const GROUP: i8 = 32;
const TOPIC: i8 = 2;

/// Alters one setting of a resource, and returns the error code.
pub(crate) async fn alter(
    connection: &Connection,
    (resource_type, name): (i8, &str),
    config_operation: i8,
    key: &str,
    value: &str,
) -> i16 {
    let config = AlterableConfig {
        name: key.into(),
        config_operation,
        value: Some(value.into()),
        ..Default::default()
    };
    let resources = vec![AlterConfigsResource {
        resource_type,
        resource_name: name.into(),
        configs: vec![config],
        ..Default::default()
    }];
    let request = wire::IncrementalAlterConfigsRequest { resources, ..Default::default() };
    connection.send(&request, TIMEOUT).await.unwrap().responses[0].error_code
}

#[test]
fn dead_letter_settings_need_permissions_on_the_topic_and_group() {
    let auto_create = ("errors.deadletterqueue.auto.create.topics.enable", "true");
    run_with(581, &[&SASL[..], &[auto_create]].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let (user, admin) = (app(cluster, 1).await, cluster.connect(1).await.unwrap());
        let set =
            async |connection, key, value| alter(connection, (GROUP, "g"), 0, key, value).await;
        allow(cluster, Operation::AlterConfigs, ResourceType::Group, "g").await;
        for (code, operation, kind, name) in [
            (29, Operation::Write, ResourceType::Topic, "dlq.own"),
            (29, Operation::Create, ResourceType::Topic, "dlq.own"),
            (30, Operation::Read, ResourceType::Group, "g"),
        ] {
            assert_eq!(
                set(&user, DLQ_TOPIC_CONFIG, "dlq.own").await,
                code,
                "without {operation:?}"
            );
            allow(cluster, operation, kind, name).await;
        }
        assert_eq!(set(&user, DLQ_TOPIC_CONFIG, "dlq.own").await, 0);
        assert_eq!(set(&admin, DLQ_TOPIC_CONFIG, "dlq.other").await, 0);
        assert_eq!(set(&user, DLQ_TOPIC_CONFIG, "dlq.other").await, 0, "it is unchanged");
        assert_eq!(set(&user, DLQ_COPY_CONFIG, "true").await, 29);
        assert_eq!(set(&user, DLQ_TOPIC_CONFIG, "").await, 0);
    });
}

#[test]
fn setting_a_validation_subject_requires_permission_to_read_it() {
    let registry =
        [("klamm.schema.registry.enable", "true"), ("klamm.schema.registry.listener", "")];
    run_with(582, &[&SASL[..], &registry].concat(), async |cluster| {
        cluster.wait_until_ready().await;
        let user = app(cluster, 1).await;
        let base_acl = allow(cluster, Operation::All, ResourceType::Topic, "orders").await;
        let prefixed = |name: &str, permission| Acl {
            resource_name: name.into(),
            pattern_type: PatternType::Prefixed,
            permission,
            ..base_acl.clone()
        };
        let acls = [
            prefixed("shop.", Permission::Allow),
            prefixed("shop.secret", Permission::Deny),
            prefixed("pay-", Permission::Allow),
        ];
        Admin::new(cluster.clients()).create_acls(&acls).await.unwrap();
        assert_eq!(create_topic(&user, "orders", &[(SUBJECT_CONFIG, "theirs-value")]).await, 29);
        assert_eq!(create_topic(&user, "orders", &[(SUBJECT_CONFIG, "orders-key")]).await, 0);
        for (subject, code) in [
            ("theirs-value", 29),
            ("shop.Order", 0),
            ("shop.events.*", 0),
            ("shop.*", 29),
            ("pay-*", 29),
            ("*", 29),
            (":.test:shop.events.*", 0),
            (":.test:orders-value", 0),
            (":.shop.a:*", 29),
        ] {
            assert_eq!(
                alter(&user, (TOPIC, "orders"), 0, SUBJECT_CONFIG, subject).await,
                code,
                "{subject}"
            );
        }
    });
}
