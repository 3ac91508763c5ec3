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

#[test]
fn connectors_keep_their_offsets_and_secrets() {
    let input = r#"
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaConnect
metadata: {name: etl, namespace: shop, annotations: {strimzi.io/use-connector-resources: "true"}}
spec:
  resources: {limits: {memory: 2Gi}}
  bootstrapServers: shop-kafka-bootstrap:9092
  config: {group.id: etl, offset.storage.topic: etl-offsets, exactly.once.source.support: enabled}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaConnector
metadata: {name: archive, labels: {strimzi.io/cluster: etl}}
spec:
  class: a.Sink
  pause: true
  config: {topics: "orders, refunds", login: "u:${secrets:shop/db:password}", errors.deadletterqueue.topic.name: rejects}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: shop}
spec:
  kafka:
    replicas: 1
    storage: {type: persistent-claim, size: 1Gi}
    listeners: [{name: first, port: 9093, type: internal, tls: true}, {name: second, port: 9092, type: internal, tls: false}]
"#;
    for (setting, warning) in [
        ("a: '${vault:x}'", "config provider"),
        ("a: 'shop-kafka-bootstrap:9092'", "${klamm:bootstrap.servers}"),
        ("topics.regex: 'x.*'", "spec.consumer"),
    ] {
        let output = import(&input.replace("login:", &format!("{setting}, login:")), &[]);
        assert!(output.err.contains(warning), "{output:?}");
    }
    let output = import(input, &[]);
    assert!(output.code == 0 && !output.err.contains("KafkaConnect"), "{output:?}");
    let specs: Vec<_> =
        crds::parse(&output.out, "").into_iter().map(|it| it.unwrap().spec_json()).collect();
    assert_eq!(specs[0]["clusterRef"]["name"], "shop");
    assert_eq!((&specs[0]["groupId"], &specs[0]["exactlyOnce"]), (&"etl".into(), &true.into()));
    assert_eq!(specs[0]["storageTopics"]["offsets"], "etl-offsets");
    assert_eq!(specs[0]["secrets"].to_string(), r#"["db"]"#);
    assert_eq!(specs[0]["consumer"]["topics"].to_string(), r#"["orders","refunds"]"#);
    assert_eq!(specs[0]["producer"]["topics"].to_string(), r#"["rejects"]"#);
    assert_eq!(specs[0]["listener"], "second");
    assert_eq!(specs[1]["state"], "Paused");
    assert_eq!(specs[1]["config"]["login"], "u:${secret:db:password}");
    assert_eq!(specs[1]["config"]["consumer.override.group.id"], "connect-archive");
}

#[test]
fn production_workers_mean_the_same_after_conversion() {
    let input = r#"
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaConnect
metadata: {name: etl, namespace: etl, labels: {strimzi.io/cluster: etl}}
spec:
  bootstrapServers: shop-kafka-bootstrap.kafka.svc:9092
  version: 3.1.0
  authentication: {type: scram-sha-512, username: connect}
  image: base:1
  build: {output: {image: "built:1"}}
  jvmOptions: {-Xmx: 2g}
  externalConfiguration: {volumes: [{name: db, secret: {secretName: db}}]}
  template: {connectContainer: {env: [{name: KAFKA_OPTS, value: -Da=b}]}}
  config:
    config.providers: file,kube
    config.providers.file.class: org.apache.kafka.common.config.provider.FileConfigProvider
    config.providers.kube.class: io.strimzi.kafka.KubernetesSecretConfigProvider
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaConnector
metadata: {name: copy, labels: {strimzi.io/cluster: etl}}
spec:
  class: org.apache.kafka.connect.mirror.MirrorSourceConnector
  config:
    topics: a.*|b
    tables: TABLES
    tasks.max: "4"
    login: ${file:/a:b} ${kube:lab/db:user} ${kube:etl/db:user}
    source.cluster.bootstrap.servers: shop-kafka-bootstrap:9092
    target.cluster.bootstrap.servers: shop-kafka-bootstrap.kafka:9092
---
apiVersion: kafka.strimzi.io/v1beta2
kind: Kafka
metadata: {name: shop, namespace: kafka}
spec:
  kafka: {replicas: 1, storage: {type: persistent-claim, size: 1Gi}, listeners: [{name: a, port: 9092, type: internal}]}
---
apiVersion: kafka.strimzi.io/v1beta2
kind: KafkaUser
metadata: {name: connect, namespace: staging, labels: {strimzi.io/cluster: shop}}
spec:
  authentication: {type: scram-sha-512}
  authorization: {type: simple, acls: [{resource: {type: topic, name: "*"}, operations: [All]}]}
"#;
    let output =
        import(&input.replace("TABLES", &"public.table,".repeat(1000)), &["--name", "new"]);
    assert!(output.code == 0 && output.err.contains("3.9 or later"), "{output:?}");
    let specs: serde_json::Value =
        crds::parse(&output.out, "").into_iter().map(|it| it.unwrap().spec_json()).collect();
    for (path, expected) in [
        ("/0/image", "built:1"),
        ("/0/acls", "null"),
        ("/0/replicas", "3"),
        ("/0/clusterRef/namespace", "kafka"),
        ("/0/config/config.providers", "file"),
        ("/0/template/volumeMounts/0/mountPath", "/opt/kafka/external-configuration/db"),
        ("/0/template/env/0/value", "-Xmx2g -Da=b"),
        ("/0/secrets/0", "db"),
        ("/1/tasks", "4"),
        ("/1/autoRestart/enabled", "false"),
        ("/1/config/login", "${file:/a:b} ${secret:lab-db:user} ${secret:db:user}"),
        ("/1/config/consumer.override.group.id", "null"),
        ("/1/config/source.cluster.bootstrap.servers", "shop-kafka-bootstrap:9092"),
        ("/1/config/target.cluster.bootstrap.servers", "${klamm:bootstrap.servers}"),
        ("/2/allowedNamespaces/names/0", "etl"),
    ] {
        assert_eq!(
            crds::scalar::to_text(specs.pointer(path).cloned().unwrap_or_default()),
            expected,
            "{path}"
        );
    }
}

#[test]
fn mirror_maker_becomes_a_mirror_only_if_it_keeps_topic_names() {
    let input = |policy: &str| {
        format!(
            "apiVersion: kafka.strimzi.io/v1beta2\nkind: KafkaMirrorMaker2\nmetadata: {{name: copy}}\nspec:\n  \
             clusters: [{{alias: a, bootstrapServers: 'old:9092'}}, {{alias: b, bootstrapServers: 'shop-kafka-bootstrap:9092'}}]\n  \
             mirrors: [{{sourceCluster: a, targetCluster: b, topicsPattern: 'x.*,y', \
             sourceConnector: {{config: {{replication.policy.class: org.apache.kafka.connect.mirror.{policy}}}}}}}]\n"
        )
    };
    let output = import(&input("IdentityReplicationPolicy"), &[]);
    let spec = crds::parse(&output.out, "").remove(0).unwrap().spec_json();
    assert_eq!(
        (&spec["source"]["bootstrap"], &spec["clusterRef"]["name"]),
        (&"old:9092".into(), &"shop".into())
    );
    assert_eq!(spec["topics"].to_string(), r#"["x.*","y"]"#);
    let narrowed = input("IdentityReplicationPolicy, topics: z") + "  replicas: 0\n";
    let spec = crds::parse(&import(&narrowed, &[]).out, "").remove(0).unwrap().spec_json();
    assert_eq!((&spec["topics"], &spec["state"]), (&vec!["z"].into(), &"Paused".into()));
    let output = import(&input("DefaultReplicationPolicy"), &[]);
    assert!(output.code == 1 && output.err.contains("it renames topics"), "{output:?}");
}
