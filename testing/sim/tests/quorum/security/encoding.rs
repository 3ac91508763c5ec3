//! Tests of which settings a user without DescribeConfigs can learn.

use wire::describe_configs::request::DescribeConfigsResource;
use wire::{DescribeConfigsRequest, ErrorCode, Tag};

use super::*;
use crate::cluster::run_with;

#[test]
fn describe_reveals_only_how_records_are_encoded() {
    run_with(8810, &SASL, async |cluster| {
        cluster.wait_until_ready().await;
        let connection = app(cluster, 1).await;
        cluster.create("orders").await;
        let describe = async |tags: &[Tag]| {
            let mut resource = DescribeConfigsResource {
                resource_type: engine::metadata::Resource::TOPIC,
                resource_name: "orders".into(),
                configuration_keys: Some(vec!["retention.ms".into()]),
                ..Default::default()
            };
            for tag in tags {
                resource.unknown.add(*tag, bytes::Bytes::new());
            }
            let request =
                DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
            connection.send(&request, TIMEOUT).await.unwrap().results.remove(0)
        };
        let denied = ErrorCode::TopicAuthorizationFailed.number();
        assert_eq!(describe(&[Tag::Encoding]).await.error_code, denied);
        allow(cluster, Operation::Describe, ResourceType::Topic, "orders").await;
        assert_eq!(describe(&[]).await.error_code, denied);

        let result = describe(&[Tag::Provenance, Tag::Encoding]).await;
        assert_eq!(result.configs.len(), 5);
        assert!(
            result
                .configs
                .iter()
                .all(|it| it.name.starts_with("klamm.schema.") || it.name == "cleanup.policy")
        );
        assert!(result.unknown.as_slice().is_empty());
    });
}
