//! Tests of manifest parsing and its error messages: file, line, column, field and hint.

use expect_test::{Expect, expect};

/// Parses `text` as `orders.yaml` and compares the result, one line per resource or error, with
/// `expected`.
fn check(text: &str, expected: &Expect) {
    let lines: Vec<String> = crds::parse(text, "orders.yaml")
        .into_iter()
        .map(|result| match result {
            Ok(resource) => resource.key().to_string(),
            Err(error) => error.to_string(),
        })
        .collect();
    expected.assert_eq(&lines.join("\n"));
}

const MINIMAL: &str = "\
apiVersion: klamm.io/v1alpha1
kind: Cluster
metadata: {name: demo}
spec: {replicas: 3, storage: {size: 10Gi}}
---
apiVersion: klamm.io/v1alpha1
kind: Topic
metadata: {name: order-placed}
spec: {clusterRef: {name: demo}, partitions: 12}
---
apiVersion: klamm.io/v1alpha1
kind: ConsumerGroup
metadata: {name: inventory-service}
spec: {clusterRef: {name: demo}}
";

/// Returns a Topic manifest with `spec`, which must be indented by two spaces, appended under
/// `spec:`.
fn topic(spec: &str) -> String {
    format!(
        "apiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata:\n  name: orders\nspec:\n  clusterRef:\n    \
         name: demo\n{spec}"
    )
}

#[test]
fn the_minimal_resources_are_accepted() {
    check(
        MINIMAL,
        &expect![[r#"
            Cluster default/demo
            Topic default/order-placed
            ConsumerGroup default/inventory-service"#]],
    );
}

#[test]
fn empty_documents_are_ignored() {
    check("", &expect![""]);
    check("---\n# only a comment\n---\n", &expect![""]);
}

#[test]
fn unknown_field_suggests_the_closest_match() {
    check(
        &topic("  partition: 12\n"),
        &expect![
            "orders.yaml:8:3: Topic orders: spec.partition: unknown field; hint: did you mean partitions?"
        ],
    );
    check(
        &topic("  retention:\n    bootstrapServers: here\n"),
        &expect![
            "orders.yaml:9:5: Topic orders: spec.retention.bootstrapServers: unknown field; hint: valid fields: bytes, time"
        ],
    );
    check(
        &topic("  retention:\n    tme: 7d\n"),
        &expect![
            "orders.yaml:9:5: Topic orders: spec.retention.tme: unknown field; hint: did you mean time?"
        ],
    );
}

#[test]
fn wrong_type_is_reported_with_its_location() {
    check(
        &topic("  partitions: twelve\n"),
        &expect![[
            r#"orders.yaml:8:3: Topic orders: spec.partitions: expected an integer, found the string "twelve""#
        ]],
    );
    check(
        &topic("  partitions: \"12\"\n"),
        &expect![[
            r#"orders.yaml:8:3: Topic orders: spec.partitions: expected an integer, found the string "12"; hint: leave the quotes out: 12"#
        ]],
    );
    check(
        &topic("  topicName: 1048576\n"),
        &expect![[
            r#"orders.yaml:8:3: Topic orders: spec.topicName: expected a string, found the number 1048576; hint: put it in quotes: "1048576""#
        ]],
    );
    check(
        &topic("  retention: 7d\n"),
        &expect![[
            r#"orders.yaml:8:3: Topic orders: spec.retention: expected fields, found the string "7d""#
        ]],
    );
    check(
        &topic("  config: {a: }\n"),
        &expect![
            "orders.yaml:8:12: Topic orders: spec.config.a: expected a string, found nothing; hint: leave the field out, or give it a value"
        ],
    );
}

#[test]
fn out_of_range_value_reports_the_valid_range() {
    check(
        &topic("  partitions: 0\n"),
        &expect!["orders.yaml:8:3: Topic orders: spec.partitions: must be 1 to 100000: 0"],
    );
    check(
        &topic("  partitions: 4000000000\n"),
        &expect!["orders.yaml:8:3: Topic orders: spec.partitions: must be 1 to 100000: 4000000000"],
    );
    check(
        &topic("  retention: {time: 7 days}\n"),
        &expect![[
            r#"orders.yaml:8:15: Topic orders: spec.retention.time: is not valid: "7 days"; hint: numbers with w, d, h, m, s or ms, for example 7d or 1h30m"#
        ]],
    );
    check(
        &topic("  maxMessageBytes: 1MB\n"),
        &expect![[
            r#"orders.yaml:8:3: Topic orders: spec.maxMessageBytes: is not valid: "1MB"; hint: a number and a unit, for example 10Gi or 500M"#
        ]],
    );
    check(
        &topic("  compression: zstandard\n"),
        &expect![[
            r#"orders.yaml:8:3: Topic orders: spec.compression: unknown value: "zstandard"; hint: one of Producer, Uncompressed, Gzip, Snappy, Lz4, Zstd, producer, uncompressed, gzip, snappy, lz4, zstd"#
        ]],
    );
    check(
        &topic("  unmanagedConfig: [a, b, a]\n"),
        &expect![[
            r#"orders.yaml:8:27: Topic orders: spec.unmanagedConfig[2]: duplicate entry: "a""#
        ]],
    );
}

#[test]
fn rule_violation_is_reported_with_its_location() {
    check(
        &topic("  retention:\n    time: 7d\n  config:\n    retention.ms: \"1\"\n"),
        &expect![[
            r#"orders.yaml:9:5: Topic orders: spec.retention.time: is set twice: also as config["retention.ms"]"#
        ]],
    );
    check(
        &topic("  minInSyncReplicas: 3\n  replicas: 2\n"),
        &expect![
            "orders.yaml:8:3: Topic orders: spec.minInSyncReplicas: may not exceed replicas: nothing could be produced with acks=all"
        ],
    );
}

#[test]
fn all_errors_are_reported_and_valid_documents_still_parse() {
    let text = format!("{MINIMAL}---\n{}", topic("  partitions: 0\n  replica: 1\n"));
    check(
        &text,
        &expect![[r#"
            Cluster default/demo
            Topic default/order-placed
            ConsumerGroup default/inventory-service
            orders.yaml:23:3: Topic orders: spec.partitions: must be 1 to 100000: 0
            orders.yaml:24:3: Topic orders: spec.replica: unknown field; hint: did you mean replicas?"#]],
    );
}

#[test]
fn missing_or_unknown_kind_and_api_version_get_hints() {
    check(
        "kind: Topic\n",
        &expect!["orders.yaml:1:1: apiVersion: is required; hint: apiVersion: klamm.io/v1alpha1"],
    );
    check(
        "apiVersion: klamm.io/v1alpha1\n",
        &expect![
            "orders.yaml:1:1: kind: is required; hint: one of Cluster, Topic, ConsumerGroup, User, Schema, Mirror, Connect, Connector"
        ],
    );
    check(
        "apiVersion: klamm.io/v1\nkind: Topic\n",
        &expect![[
            r#"orders.yaml:1:1: apiVersion: unknown version: "klamm.io/v1"; hint: did you mean klamm.io/v1alpha1?"#
        ]],
    );
    check(
        "apiVersion: apps/v1\nkind: Deployment\n",
        &expect![[
            r#"orders.yaml:1:1: apiVersion: unknown version: "apps/v1"; hint: Klamm reads klamm.io/v1alpha1 only; keep other resources elsewhere"#
        ]],
    );
    check(
        "apiVersion: klamm.io/v1alpha1\nkind: Topik\n",
        &expect![[r#"orders.yaml:2:1: kind: unknown kind: "Topik"; hint: did you mean Topic?"#]],
    );
    check(
        "apiVersion: klamm.io/v1alpha1\nkind: Bridge\n",
        &expect![[
            r#"orders.yaml:2:1: kind: unknown kind: "Bridge"; hint: one of Cluster, Topic, ConsumerGroup, User, Schema, Mirror, Connect, Connector"#
        ]],
    );
    check(
        "just text",
        &expect![
            "orders.yaml:1:1: a resource is expected; hint: begin with apiVersion: klamm.io/v1alpha1 and kind: Topic"
        ],
    );
    check(
        "apiVersion: klamm.io/v1alpha1\nkind: Topic\n",
        &expect![[r#"
            orders.yaml:1:1: metadata: is required; hint: metadata: {name: orders}
            orders.yaml:1:1: spec: is required"#]],
    );
}

#[test]
fn metadata_is_validated_as_by_the_api_server() {
    let with_metadata = |metadata: &str| {
        format!(
            "apiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {metadata}\nspec: \
             {{clusterRef: {{name: demo}}}}\n"
        )
    };
    check(
        &with_metadata("{name: Order_Service}"),
        &expect![[
            r#"orders.yaml:3:12: ConsumerGroup Order_Service: metadata.name: is not valid: "Order_Service"; hint: use at most 253 lower-case letters, digits, - and .; for other topic or group names, set spec.topicName or spec.groupId"#
        ]],
    );
    check(
        &with_metadata("{nam: orders}"),
        &expect![[r#"
            orders.yaml:3:12: metadata.nam: unknown field; hint: did you mean name?
            orders.yaml:3:1: metadata.name: is required"#]],
    );
    check(
        &with_metadata("{name: orders, namespace: a.b}"),
        &expect![[
            r#"orders.yaml:3:26: ConsumerGroup orders: metadata.namespace: is not valid: "a.b"; hint: lower-case letters, digits and -, at most 63"#
        ]],
    );
}

#[test]
fn invalid_yaml_yields_one_error_with_its_location() {
    check(
        "kind: [Topic\nmetadata: {}\n",
        &expect!["orders.yaml:2:9: not YAML: illegal placement of ':' indicator"],
    );
    check("a: 1\na: 2\n", &expect!["orders.yaml:2:1: not YAML: duplicate mapping key: a"]);
    check(
        &format!("{MINIMAL}---\nkind: \"Topic\n"),
        &expect!["orders.yaml:16:7: not YAML: unclosed quote"],
    );
    check(
        "a: &a [*a]\n",
        &expect!["orders.yaml:1:8: not YAML: recursive references require weak recursion types"],
    );
}

#[test]
fn defaults_are_filled_in_and_a_status_in_a_file_is_dropped() {
    let text = format!("{}status: {{topicId: stolen}}\n", topic("  paused: null\n"));
    let mut parsed = crds::parse(&text, "orders.yaml");
    assert_eq!(parsed.len(), 1, "{parsed:?}");
    let Some(Ok(crds::Resource::Topic(topic))) = parsed.pop() else { panic!("expected a Topic") };
    assert_eq!(topic.status, None);
    assert!(!topic.spec.paused);
    assert_eq!(topic.spec.deletion_policy, crds::topic::TopicDeletionPolicy::Delete);
    assert_eq!(topic.topic_name(), "orders");
}

#[test]
fn tiered_storage_and_bootstrap_map_to_broker_settings() {
    let settings = |from_bucket: &str| {
        let text = format!(
            "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {{name: demo}}\nspec:\n  \
             storage: {{size: 1Gi}}\n  \
             tieredStorage: {{bucket: 's3://orders', region: eu-central-1, pathStyle: true}}\n  \
             bootstrap: {{fromBucket: {{clusterId: AAAAAAAAAAAAAAAAAAAAAQ, {from_bucket}}}}}\n"
        );
        let Ok(crds::Resource::Cluster(cluster)) = crds::parse(&text, "demo.yaml").remove(0) else {
            panic!("expected a Cluster: {text}");
        };
        let settings = cluster.spec.bucket_settings().into_iter();
        settings.map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>()
    };
    let read_only = [
        "klamm.remote.storage.enable=false",
        "klamm.tier.bucket=s3://orders",
        "klamm.tier.path.style=true",
        "klamm.tier.region=eu-central-1",
        "klamm.tier.restore=read-only",
    ];
    assert_eq!(settings("mode: ReadOnly"), read_only);
    let takeover = ["klamm.tier.restore=true", "klamm.tier.takeover=AAAAAAAAAAAAAAAAAAAAAg"];
    assert_eq!(settings("takeover: AAAAAAAAAAAAAAAAAAAAAg")[4..], takeover);
}

#[test]
fn encryption_and_storage_class_map_to_broker_settings() {
    for encryption in ["aws:kms", "aws:kms:dsse"] {
        let fields = serde_json::json!({
            "bucket": "s3://orders", "encryption": encryption, "kmsKeyId": "a", "storageClass": "B",
        });
        let storage: crds::tiering::TieredStorage =
            serde_json::from_value(fields).expect("the fields are valid");
        let settings = storage.settings();
        assert_eq!(settings["klamm.tier.encryption"], encryption);
        assert_eq!(settings["klamm.tier.kms.key.id"], "a");
        assert_eq!(settings["klamm.tier.storage.class"], "B");
    }
}

fn json_topic(name: &str, partitions: i32) -> String {
    let spec = serde_json::json!({ "clusterRef": { "name": "demo" }, "partitions": partitions, "config": null });
    let metadata = serde_json::json!({ "name": name });
    format!(
        r#"{{"apiVersion":"klamm.io/v1alpha1","kind":"Topic","metadata":{metadata},"spec":{spec}}}"#
    )
}

#[test]
fn lists_and_json_lines_parse_as_in_kubectl() {
    let (a, b) = (json_topic("a", 1), json_topic("b", 0));
    for (text, line) in [
        (format!("{a}\n\n{b}\n"), 3),
        (format!("apiVersion: v1\nitems:\n- {a}\n- {b}\nkind: List\n"), 4),
        (format!("{{\"kind\":\"TopicList\",\"items\":[{a},\n{b}]}}"), 2),
    ] {
        let parsed = crds::parse(&text, "file").into_iter();
        let parsed: Vec<_> = parsed
            .map(|it| it.map(|it| it.key().name).map_err(|it| (it.line, it.error.path)))
            .collect();
        assert_eq!(
            parsed,
            [Ok("a".to_owned()), Err((line, "spec.partitions".to_owned()))],
            "{text}"
        );
    }
}

#[test]
fn many_documents_parse_and_exceeding_the_limit_is_reported() {
    let text = format!("---\n{}\n", json_topic("a", 1)).repeat(1_100);
    assert_eq!(crds::parse(&text, "file").iter().flatten().count(), 1_100);
    let error = crds::parse(&"---\na: 1\n".repeat(20_001), "file").remove(0).unwrap_err();
    assert!(error.to_string().contains("20000 documents"), "{error}");
}

#[test]
fn numeric_and_boolean_config_values_become_strings() {
    let text = "apiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {name: a}\nspec: \
                {clusterRef: {name: demo}, config: {a: 6.048e+08, b: 0.5, c: false, d: -1, e: 9223372036854775807}}";
    let Ok(crds::Resource::Topic(topic)) = crds::parse(text, "test").remove(0) else {
        panic!("the Topic was rejected")
    };
    assert_eq!(
        Vec::from_iter(topic.spec.config.values()),
        ["604800000", "0.5", "false", "-1", "9223372036854775807"]
    );
}
