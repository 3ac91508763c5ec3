//! `klamm import strimzi`.

use crds::Resource;

use crate::process::{CommandOutput, klamm, write};

const STRIMZI: &str = include_str!("strimzi.yaml");

fn import(text: &str, flags: &[&str]) -> CommandOutput {
    let dir = tempfile::tempdir().expect("a directory");
    write(&dir.path().join("in.yaml"), text);
    klamm(dir.path())
        .args(["import", "strimzi", "-f", "in.yaml"])
        .args(flags)
        .output()
        .expect("klamm runs")
        .into()
}

#[test]
fn resources_are_converted_and_every_other_field_is_listed() {
    let output = import(STRIMZI, &[]);
    assert_eq!(output.code, 0, "{output:?}");
    let parsed: Vec<Resource> =
        crds::parse(&output.out, "output").into_iter().map(|it| it.expect("valid")).collect();
    let [Resource::Cluster(cluster), Resource::Topic(topic), Resource::User(user)] = &parsed[..]
    else {
        panic!("{output:?}")
    };
    let (size, class) = cluster.spec.storage_of(Some("data"));
    assert_eq!(
        (cluster.spec.node_count(), size.0.as_str(), class.map(String::as_str)),
        (7, "1Ti", Some("fast"))
    );
    assert!(cluster.spec.listeners.iter().all(|it| it.authentication.is_some()));
    assert_eq!(cluster.spec.listeners[1].host_of(100).as_deref(), Some("b100.example.org"));
    assert_eq!(cluster.spec.config["min.insync.replicas"], "2");
    assert_eq!(topic.spec.config["retention.ms"], "7200000");
    assert_eq!(user.principal(), "User:CN=app");
    assert!(user.spec.acls[0].deny && user.spec.acls[0].prefix);

    let mut listed: Vec<&str> =
        output.err.lines().filter_map(|line| line.split(": ").nth(2)).collect();
    listed.sort_unstable();
    assert_eq!(
        listed,
        [
            "spec.cruiseControl",
            "spec.kafka.config[\"example.plugin.password\"]",
            "spec.kafka.listeners[0].name",
            "spec.kafka.listeners[1]",
            "spec.kafka.version",
            "spec.quotas.controllerMutationRate",
            "spec.storage.volumes[1].size",
            "the whole resource was not carried over",
        ]
    );
    assert!(!format!("{output:?}").contains("hunter2"));
    assert_eq!(import(STRIMZI, &["--strict"]).code, 1);
}

#[test]
fn input_that_cannot_be_converted_is_named() {
    for (text, expected) in [
        ("{".to_owned(), "not valid YAML"),
        ("42".to_owned(), "the input has no Kafka"),
        (STRIMZI.replace("type: deny", "type: Deny"), "KafkaUser app: an ACL has the unknown type"),
        (STRIMZI.replace("partitions: 12", "partitions: many"), "spec.partitions"),
        (STRIMZI.replace("KafkaNodePool", "Other"), "none of its KafkaNodePools"),
    ] {
        let output = import(&text, &[]);
        assert!(output.code == 1 && output.err.contains(expected), "{output:?}");
    }
}

#[test]
fn the_namespace_and_cluster_name_can_be_changed_and_node_ports_keep_their_address() {
    let pool = |name: &str| {
        format!(
            "---\napiVersion: kafka.strimzi.io/v1\nkind: KafkaNodePool\nmetadata: {{name: {name}, \
             namespace: old, labels: {{strimzi.io/cluster: 1st}}}}\nspec: {{replicas: 1, roles: \
             [broker, controller], storage: {{type: persistent-claim, size: 1Gi}}}}\n"
        )
    };
    let text =
        "apiVersion: kafka.strimzi.io/v1\nkind: Kafka\nmetadata: {name: 1st, namespace: old}\n\
                spec: {kafka: {listeners: [{name: far, port: 9094, type: nodeport, tls: false, \
                configuration: {preferredNodePortAddressType: InternalIP}}]}}\n---\n\
                apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: {name: orders, \
                namespace: old, labels: {strimzi.io/cluster: 1st}, \
                annotations: {strimzi.io/managed: 'false'}}\nspec: {partitions: 1}\n"
            .to_owned()
            + &pool("kafka-controller")
            + &pool(&"x".repeat(60));
    assert!(import(&text, &[]).err.contains("set --name"));
    let output = import(&text, &["--name", "first", "--namespace", "new"]);
    assert!(output.err.contains("metadata.name: not usable in pod names"), "{}", output.err);
    let parsed: Vec<_> = crds::parse(&output.out, "").into_iter().map(Result::unwrap).collect();
    let [Resource::Cluster(cluster), Resource::Topic(topic)] = parsed.as_slice() else {
        panic!("{}", output.out);
    };
    let keys: Vec<_> = parsed.iter().map(|it| it.key().to_string()).collect();
    assert_eq!(keys, ["Cluster new/first", "Topic new/orders"]);
    assert_eq!((topic.spec.cluster_ref.name.as_str(), topic.spec.paused), ("first", true));
    let pools: Vec<_> = cluster.spec.node_pools.iter().map(|it| it.name.clone()).collect();
    assert_eq!(pools, ["kafka-controller".to_owned(), "x".repeat(44) + "-1"]);
    let types = serde_json::json!(cluster.spec.listeners[0].node_address_types);
    assert_eq!((&types[0], &types[1]), (&"InternalIP".into(), &"ExternalDNS".into()));
}
