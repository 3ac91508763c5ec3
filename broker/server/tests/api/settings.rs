//! Tests of DescribeConfigs, AlterConfigs and IncrementalAlterConfigs.

use wire::alter_configs::request as replace;
use wire::describe_configs::request::DescribeConfigsResource;
use wire::describe_configs::response::{DescribeConfigsResourceResult, DescribeConfigsResult};
use wire::incremental_alter_configs::request as patch;
use wire::record::{BatchBuilder, Codec, NewRecord};
use wire::{
    AlterConfigsRequest, DescribeConfigsRequest, ErrorCode, IncrementalAlterConfigsRequest,
};

use crate::harness::{TestClient, text, versions, with_broker, with_settings};

const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

fn resource_for(resource_type: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsResource {
    DescribeConfigsResource {
        resource_type,
        resource_name: text(name),
        configuration_keys: keys.map(|keys| keys.iter().map(|key| text(key)).collect()),
        ..Default::default()
    }
}

async fn describe(
    peer: &mut TestClient,
    resource: DescribeConfigsResource,
    version: i16,
) -> DescribeConfigsResult {
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        include_synonyms: version >= 1,
        include_documentation: version >= 3,
        ..Default::default()
    };
    peer.call(request, version).await.results.remove(0)
}

fn find<'r>(result: &'r DescribeConfigsResult, key: &str) -> &'r DescribeConfigsResourceResult {
    result.configs.iter().find(|it| it.name == key).unwrap_or_else(|| panic!("no {key}"))
}

/// Returns the value and source code of a setting of the topic `orders`.
async fn topic_setting(peer: &mut TestClient, key: &str) -> (String, i8) {
    let result = describe(peer, resource_for(TOPIC, "orders", Some(&[key])), 4).await;
    let [setting] = &result.configs[..] else { panic!("one setting: {result:?}") };
    (setting.value.as_deref().unwrap_or_default().to_owned(), setting.config_source)
}

#[test]
fn every_version_of_describe_configs_returns_values_sources_and_details() {
    let static_settings = [("log.retention.hours", "2"), ("message.max.bytes", "2000000")];
    with_settings(&static_settings, async |peer| {
        peer.create("orders", 1).await;
        let oldest = describe(peer, resource_for(TOPIC, "orders", None), 0).await;
        assert_eq!(
            ["retention.ms", "segment.bytes"].map(|it| find(&oldest, it).is_default),
            [false, true]
        );
        for version in versions::<DescribeConfigsRequest>().skip(1) {
            let result = describe(peer, resource_for(TOPIC, "orders", None), version).await;
            assert_eq!((result.error_code, &result.error_message), (0, &None));
            assert_eq!((result.resource_type, &*result.resource_name), (TOPIC, "orders"));
            assert!(result.configs.len() > 25, "every known setting");
            assert!(result.configs.iter().all(|it| !it.read_only && !it.is_sensitive));
            let retention = find(&result, "retention.ms");
            assert_eq!(retention.value.as_deref(), Some("7200000"));
            assert_eq!(retention.config_source, 4, "the source is the static configuration");
            assert_eq!(&*retention.synonyms[0].name, "log.retention.hours");
            assert_eq!(retention.synonyms[0].source, 4);
            assert_eq!(retention.config_type, if version >= 3 { 5 } else { 0 }, "the type is long");
            let is_documented =
                retention.documentation.as_deref().is_some_and(|doc| !doc.is_empty());
            assert_eq!(is_documented, version >= 3);
            assert_eq!(find(&result, "max.message.bytes").value.as_deref(), Some("2000000"));
            assert_eq!(find(&result, "segment.bytes").config_source, 5);

            let result = describe(peer, resource_for(BROKER, "0", None), version).await;
            assert_eq!(result.error_code, 0);
            assert!(result.configs.len() > 100, "every known setting");
            let retention = find(&result, "log.retention.hours");
            assert_eq!((retention.value.as_deref(), retention.config_source), (Some("2"), 4));
            assert!(find(&result, "log.dirs").read_only);
            let secrets: Vec<_> = result.configs.iter().filter(|it| it.is_sensitive).collect();
            assert!(secrets.iter().all(|secret| secret.value.is_none()));

            let result = describe(peer, resource_for(GROUP, "inventory", None), version).await;
            assert_eq!(result.error_code, 0);
            assert!(result.configs.iter().all(|it| it.config_source == 5));
        }
    });
}

#[test]
fn synonyms_and_documentation_are_omitted_unless_requested() {
    with_broker(async |peer| {
        let request = DescribeConfigsRequest {
            resources: vec![resource_for(BROKER, "0", None)],
            ..Default::default()
        };
        let result = peer.call(request, 4).await.results.remove(0);
        let has_no_details = |it: &DescribeConfigsResourceResult| {
            it.synonyms.is_empty() && it.documentation.is_none()
        };
        assert!(result.configs.iter().all(has_no_details));
    });
}

#[test]
fn describe_configs_returns_only_the_requested_keys() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in versions::<DescribeConfigsRequest>() {
            let keys = resource_for(TOPIC, "orders", Some(&["retention.ms", "nonsense"]));
            assert_eq!(describe(peer, keys, version).await.configs.len(), 1);
            // An empty list selects all settings, as a null list does.
            let all =
                describe(peer, resource_for(TOPIC, "orders", None), version).await.configs.len();
            let empty = resource_for(TOPIC, "orders", Some(&[]));
            assert_eq!(describe(peer, empty, version).await.configs.len(), all);
        }
    });
}

#[test]
fn duplicate_resources_are_described_once() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in versions::<DescribeConfigsRequest>() {
            let resource_ids =
                [(BROKER, "0"), (BROKER, "00"), (TOPIC, "orders"), (TOPIC, "no"), (9, "x")];
            let resource_ids = resource_ids.iter().cycle().take(1000);
            let resources =
                resource_ids.map(|(kind, name)| resource_for(*kind, name, None)).collect();
            let request = DescribeConfigsRequest { resources, ..Default::default() };
            let results = peer.call(request, version).await.results;
            let names: Vec<&str> = results.iter().map(|it| &*it.resource_name).collect();
            assert_eq!(names, ["0", "orders", "no", "x"], "v{version}");
        }
    });
}

#[test]
fn describe_configs_reports_errors_per_resource() {
    with_broker(async |peer| {
        for (resource, expected) in [
            (resource_for(TOPIC, "missing", None), 3),
            (resource_for(TOPIC, "not/a/name", None), 17),
            (resource_for(BROKER, "4", None), 42),
            (resource_for(BROKER, "four", None), 42),
            (resource_for(BROKER_LOGGER, "4", None), 42),
            (resource_for(GROUP, "", None), 42),
            (resource_for(CLIENT_METRICS, "", None), 42),
            (resource_for(99, "x", None), 42),
        ] {
            let result = describe(peer, resource.clone(), 4).await;
            assert_eq!(result.error_code, expected, "{resource:?}");
            assert!(result.configs.is_empty() && result.error_message.is_some());
        }
    });
}

fn set(key: &str, value: Option<&str>) -> replace::AlterableConfig {
    replace::AlterableConfig { name: text(key), value: value.map(text), ..Default::default() }
}

async fn alter(
    peer: &mut TestClient,
    (resource_type, name): (i8, &str),
    configs: Vec<replace::AlterableConfig>,
    version: i16,
) -> i16 {
    let resource_name = text(name);
    let resource = replace::AlterConfigsResource {
        resource_type,
        resource_name,
        configs,
        ..Default::default()
    };
    let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = peer.call(request, version).await.responses.remove(0);
    assert_eq!((response.resource_type, &*response.resource_name), (resource_type, name));
    assert_eq!(response.error_message.is_some(), response.error_code != 0);
    response.error_code
}

#[test]
fn every_version_of_alter_configs_replaces_all_settings() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in versions::<AlterConfigsRequest>() {
            let both = vec![set("retention.ms", Some("5")), set("segment.bytes", Some("2097152"))];
            assert_eq!(alter(peer, (TOPIC, "orders"), both, version).await, 0);
            assert_eq!(topic_setting(peer, "retention.ms").await, ("5".to_owned(), 1));
            let single = vec![set("segment.bytes", Some("4194304"))];
            assert_eq!(alter(peer, (TOPIC, "orders"), single, version).await, 0);
            assert_eq!(topic_setting(peer, "segment.bytes").await, ("4194304".to_owned(), 1));
            assert_eq!(topic_setting(peer, "retention.ms").await, ("604800000".to_owned(), 5));
            for (configs, expected) in [
                (vec![set("retension.ms", Some("5"))], 40),
                (vec![set("retention.ms", Some("soon"))], 40),
                (vec![set("retention.ms", None)], 42),
            ] {
                assert_eq!(alter(peer, (TOPIC, "orders"), configs, version).await, expected);
            }
            assert_eq!(alter(peer, (TOPIC, "missing"), Vec::new(), version).await, 3);
            assert_eq!(alter(peer, (BROKER, "4"), Vec::new(), version).await, 102);
            assert_eq!(alter(peer, (CLIENT_METRICS, ""), Vec::new(), version).await, 42);
        }
    });
}

#[test]
fn validate_only_changes_nothing() {
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in versions::<AlterConfigsRequest>() {
            let resource = replace::AlterConfigsResource {
                resource_type: TOPIC,
                resource_name: text("orders"),
                configs: vec![set("retention.ms", Some("5"))],
                ..Default::default()
            };
            let request = AlterConfigsRequest {
                resources: vec![resource],
                validate_only: true,
                ..Default::default()
            };
            assert_eq!(peer.call(request, version).await.responses[0].error_code, 0);
            assert_eq!(topic_setting(peer, "retention.ms").await.1, 5);
        }
    });
}

pub(crate) async fn alter_incrementally(
    peer: &mut TestClient,
    (resource_type, name): (i8, &str),
    changes: &[(&str, i8, Option<&str>)],
    version: i16,
) -> i16 {
    let configs = changes.iter().map(|&(key, config_operation, value)| patch::AlterableConfig {
        name: text(key),
        config_operation,
        value: value.map(text),
        ..Default::default()
    });
    let resource = patch::AlterConfigsResource {
        resource_type,
        resource_name: text(name),
        configs: configs.collect(),
        ..Default::default()
    };
    let request =
        IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    peer.call(request, version).await.responses.remove(0).error_code
}

#[test]
fn every_version_of_incremental_alter_configs_changes_single_settings() {
    const ORDERS: (i8, &str) = (TOPIC, "orders");
    with_broker(async |peer| {
        peer.create("orders", 1).await;
        for version in versions::<IncrementalAlterConfigsRequest>() {
            let both = [("retention.ms", 0, Some("5")), ("segment.bytes", 0, Some("2097152"))];
            assert_eq!(alter_incrementally(peer, ORDERS, &both, version).await, 0);
            assert_eq!(
                alter_incrementally(peer, ORDERS, &[("retention.ms", 1, None)], version).await,
                0
            );
            assert_eq!(topic_setting(peer, "retention.ms").await.1, 5);
            assert_eq!(topic_setting(peer, "segment.bytes").await, ("2097152".to_owned(), 1));
            let append = [("cleanup.policy", 2, Some("compact"))];
            assert_eq!(alter_incrementally(peer, ORDERS, &append, version).await, 0);
            let policy = topic_setting(peer, "cleanup.policy").await;
            assert_eq!(policy, ("delete,compact".to_owned(), 1));
            let subtract = [("cleanup.policy", 3, Some("delete"))];
            assert_eq!(alter_incrementally(peer, ORDERS, &subtract, version).await, 0);
            assert_eq!(topic_setting(peer, "cleanup.policy").await.0, "compact");
            assert_eq!(
                alter_incrementally(peer, ORDERS, &[("cleanup.policy", 1, None)], version).await,
                0
            );
            for (changes, expected) in [
                (&[("segment.bytes", 2, Some("1"))][..], 40),
                (&[("segment.bytes", 0, None)], 42),
                (&[("segment.bytes", 9, Some("1"))], 42),
                (&[("segment.bytes", 1, None), ("segment.bytes", 1, None)], 42),
            ] {
                assert_eq!(
                    alter_incrementally(peer, ORDERS, changes, version).await,
                    expected,
                    "{changes:?}"
                );
            }
        }
    });
}

#[test]
fn broker_settings_change_at_runtime() {
    with_broker(async |peer| {
        let broker = |name| (BROKER, name);
        let bytes = [("message.max.bytes", 0, Some("1000"))];
        assert_eq!(alter_incrementally(peer, broker(""), &bytes, 1).await, 0);
        let all = describe(peer, resource_for(BROKER, "", None), 4).await;
        let [setting] = &all.configs[..] else { panic!("one dynamic default: {all:?}") };
        assert_eq!((&*setting.name, setting.config_source), ("message.max.bytes", 3));
        let it = describe(peer, resource_for(BROKER, "0", Some(&["message.max.bytes"])), 4).await;
        let sources: Vec<i8> = it.configs[0].synonyms.iter().map(|it| it.source).collect();
        assert_eq!((it.configs[0].value.as_deref(), sources), (Some("1000"), vec![3, 5]));
        peer.create("orders", 1).await;
        assert_eq!(topic_setting(peer, "max.message.bytes").await, ("1000".to_owned(), 3));
        // This setting is read only at startup.
        assert_eq!(
            alter_incrementally(peer, broker("0"), &[("log.dirs", 0, Some("/x"))], 1).await,
            42
        );
        assert_eq!(alter_incrementally(peer, broker("4"), &bytes, 1).await, 102);
    });
}

/// The volume of a full broker may be expanded while it runs.
#[test]
fn larger_storage_limit_applies_immediately() {
    with_settings(&[("klamm.storage.limit.bytes", "1")], async |peer| {
        peer.create("orders", 1).await;
        peer.produce("orders", 0, &[1]).await;
        let mut batch = BatchBuilder::new(Codec::None);
        batch.push(&NewRecord::new("key", "value", 1));
        let rejected = peer.append("orders", 0, &batch).await;
        assert_eq!(rejected.error_code, ErrorCode::KafkaStorageError.number());
        let limit = [("klamm.storage.limit.bytes", 0, Some("1000000"))];
        assert_eq!(alter_incrementally(peer, (BROKER, "0"), &limit, 1).await, 0);
        assert_eq!(peer.append("orders", 0, &batch).await.error_code, 0);
    });
}
