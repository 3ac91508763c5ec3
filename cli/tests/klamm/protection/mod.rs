//! Owners and deleted topics on the command line, under `klamm up`.

use crate::process::{Background, Shell, Up, binary, eventually, free_ports, klamm, write};

fn document(kind: &str, metadata: &str, spec: &str) -> String {
    format!(
        "---\napiVersion: klamm.io/v1alpha1\nkind: {kind}\nmetadata: {{{metadata}}}\nspec: {{{spec}}}\n"
    )
}

fn cluster(fields: &str) -> String {
    document("Cluster", "name: demo", &format!("replicas: 1, storage: {{size: 1Gi}}, {fields}"))
}

fn topic(fields: &str) -> String {
    document(
        "Topic",
        "name: orders",
        &format!("clusterRef: {{name: demo}}, partitions: 1, {fields}"),
    )
}

fn assert_refused(up: &Up, command: &str, cause: &str) {
    let output = up.run(command);
    assert!(output.code != 0 && output.err.contains(cause), "{command}: {}", output.err);
}

#[test]
fn topic_that_the_operator_has_recreated_is_swapped_back() {
    let up = Up::with(&(cluster("deletedTopicRetention: 1d") + &topic("")));
    up.wait_for("Topic default/orders Created");
    up.ok_with("produce orders", "read\nunread\n");
    assert_eq!(up.ok("consume orders -g shop -n 1"), "read\n");
    up.ok("topic delete orders");
    eventually("the topic is created again", || up.ok("topic list").contains("orders"));
    let up = up.restart();
    assert!(up.ok("topic list --deleted").contains("Topic default/orders"));
    assert_refused(&up, "topic undelete orders", "--swap");
    assert_refused(&up, "topic undelete orders --swap -c retention.ms=-1", "would undo");
    assert!(up.ok("topic undelete orders --swap").contains("2 records"));
    assert_eq!(up.ok("consume orders -g shop -e"), "unread\n");
    eventually("the Topic adopts it", || up.ok("get topics").contains("Adopted"));
    up.ok("topic purge orders");
    assert_refused(&up, "topic undelete orders --as older", "no deleted topic orders is kept");
    assert_eq!(up.ok("consume orders -e"), "read\nunread\n");
}

#[test]
fn a_swap_counts_what_it_hides_and_waits_for_readers() {
    let up = Up::with(&cluster("deletedTopicRetention: 1d"));
    up.ok("topic create orders");
    up.ok_with("produce orders", "old\n");
    up.ok("topic delete orders");
    up.ok("topic create orders");
    up.ok_with("produce orders", "1\n2\n3\n");
    assert_refused(&up, "topic undelete orders", "with 3 records");
    let reader = Background::start(&mut up.command("consume orders -g shop -n 4"), "");
    eventually("the group reads", || up.ok("group list").contains("Stable"));
    assert_refused(&up, "topic undelete orders --swap", "place in the deleted one: shop");
    up.ok_with("produce orders", "4\n");
    eventually("the group has left", || up.ok("group list").contains("Empty"));
    drop(reader);
    assert!(up.ok("topic undelete orders --swap --dry-run").contains("with 4 records"));
}

#[test]
fn a_reserved_name_is_not_created_automatically() {
    let settings =
        "config: {auto.create.topics.enable: 'true', klamm.deleted.topic.reserve.name: 'true'}";
    let up = Up::with(&cluster(&format!("deletedTopicRetention: 1d, {settings}")));
    up.ok_with("produce orders", "old\n");
    up.ok("topic delete orders");
    assert_ne!(up.run_with("produce orders --timeout 1s", "new\n").code, 0);
    up.ok("topic purge orders");
    up.ok_with("produce orders", "new\n");
}

#[test]
fn topic_that_is_protected_from_clients_names_its_owner() {
    let up = Up::with(&(cluster("") + &topic("protectFromClients: true")));
    up.wait_for("Topic default/orders Created");
    up.ok_with("produce orders", "kept\n");
    assert!(
        up.ok("topic describe orders")
            .contains("declared by Topic default/orders, protected from clients")
    );
    for command in [
        "delete orders",
        "trim orders --before end",
        "alter orders -c retention.ms=1",
        "alter orders -u klamm.deletion.protection",
    ] {
        assert_refused(&up, &format!("topic {command}"), "protected by Topic default/orders");
    }
    assert_eq!(up.ok("consume orders -e"), "kept\n");
    write(&up.file(), &(cluster("") + &topic("protectFromClients: false")));
    eventually("the protection is lifted", || up.run("topic delete orders").code == 0);
}

#[test]
fn user_that_nobody_declares_is_reported_until_it_is_revoked() {
    let cluster = cluster(
        "listeners: [{name: open, port: 9092}, {name: login, port: 9093, tls: true, authentication: {type: SCRAM}}]",
    );
    let user =
        document("User", "name: app", "clusterRef: {name: demo}, authentication: {type: SCRAM}");
    let up = Up::with_brokers(8, &(cluster.clone() + &user));
    up.wait_for("User default/app InSync");
    assert_refused(&up, "user revoke app", "User default/app declares");
    write(&up.file(), &cluster);
    eventually("the doctor reports the user", || {
        up.run("doctor --watch 1s").out.contains("user revoke app")
    });
    up.ok("user revoke app");
    assert!(!up.run("doctor --watch 1s").out.contains("user revoke"));
}

#[test]
fn shorter_default_in_the_brokers_files_does_not_reach_a_protected_topic() {
    let up = Up::with(&(cluster("") + &topic("protectFromClients: true")));
    up.wait_for("Topic default/orders Created");
    write(
        &up.file(),
        &(cluster("config: {log.retention.hours: '1'}") + &topic("protectFromClients: true")),
    );
    eventually("the Cluster reports the refusal", || {
        up.ok("get clusters -o json").contains("its own retention")
    });
}

#[test]
fn protected_group_and_subject_outlive_their_resources_until_they_are_deleted() {
    let remaining = cluster("deletionProtection: true, schemaRegistry: {}") + &topic("");
    let group = document("ConsumerGroup", "name: shop", "clusterRef: {name: demo}");
    let schema =
        document("Schema", "name: orders-value", r#"clusterRef: {name: demo}, schema: '"int"'"#);
    let up = Up::with_brokers(8, &[remaining.as_str(), &group, &schema].concat());
    up.wait_for("Topic default/orders Created");
    up.ok_with("produce orders", "read\n");
    up.ok("consume orders -g shop -n 1");
    eventually("the schema is registered", || up.ok("schema list").contains("orders-value"));
    write(&up.file(), &remaining);
    let is_orphaned =
        |up: &Up, list: &str| up.ok(list).replace(' ', "").contains(r#""orphaned":true"#);
    eventually("both keep their owner", || {
        is_orphaned(&up, "group describe shop -o json") && is_orphaned(&up, "schema list -o json")
    });
    up.ok("group delete shop");
    let up = up.restart();
    write(&up.file(), &(remaining + &document("Topic", "name: later", "clusterRef: {name: demo}")));
    up.wait_for("Topic default/later Created");
    up.ok("consume orders -g shop -n 1");
    assert!(!is_orphaned(&up, "group describe shop -o json"));
    assert!(is_orphaned(&up, "schema list -o json"));
}

#[test]
fn validated_topic_keeps_its_subject_under_another_name() {
    let schema =
        document("Schema", "name: counts-value", r#"clusterRef: {name: demo}, schema: '"int"'"#);
    let up =
        Up::with_brokers(8, &(cluster("deletedTopicRetention: 1d, schemaRegistry: {}") + &schema));
    up.ok("topic create counts -c klamm.schema.value.validation=full");
    up.ok("topic delete counts");
    up.ok("topic undelete counts --as older");
    assert!(up.ok("topic describe older").contains("counts-value"));
}

#[test]
fn a_team_cannot_exceed_its_limits_with_deleted_topics() {
    let cluster = cluster(
        "deletedTopicRetention: 1d, allowedNamespaces: {from: Names, names: [lab]}, authorization: {superUsers: ['User:ANONYMOUS'], \
         namespaces: [{name: lab, resources: [lab.*], limits: {partitions: 2}}]}",
    );
    let topic = document(
        "Topic",
        "name: lab.a, namespace: lab",
        "clusterRef: {name: demo, namespace: default}, partitions: 2",
    );
    let up = Up::with_brokers(8, &(cluster + &topic));
    for _ in 0..2 {
        eventually("the topic exists", || up.run("topic delete lab.a").code == 0);
    }
    eventually("the Topic is refused", || {
        up.ok("get topics -o json").contains("after their deletion")
    });
}

#[test]
fn an_undelete_counts_toward_a_teams_limits() {
    let cluster = shared_cluster("lab", "topics: 1");
    let topic = |name, fields: &str| of_lab("Topic", name, &format!("partitions: 1, {fields}"));
    let up = Up::with_brokers(8, &(cluster.clone() + &topic("lab.a", "")));
    up.wait_for("Topic lab/lab.a Created");
    up.ok_with("produce lab.a", "1\n");
    write(&up.file(), &(cluster.clone() + &topic("lab.a", "paused: true")));
    up.wait_for("Topic lab/lab.a Paused");
    up.ok("topic delete lab.a");
    up.ok("topic create lab.b");
    write(&up.file(), &(cluster + &topic("lab.a", "undelete: true")));
    up.wait_for("Topic lab/lab.a LimitExceeded");
}

/// A Cluster that accepts these namespaces, and gives `lab` these limits.
fn shared_cluster(names: &str, limits: &str) -> String {
    cluster(&format!(
        "deletedTopicRetention: 1d, allowedNamespaces: {{from: Names, names: [{names}]}}, authorization: \
         {{superUsers: ['User:ANONYMOUS'], namespaces: [{{name: lab, resources: [lab.*], limits: {{{limits}}}}}]}}"
    ))
}

fn of_lab(kind: &str, name: &str, fields: &str) -> String {
    let spec = format!("clusterRef: {{name: demo, namespace: default}}, {fields}");
    document(kind, &format!("name: {name}, namespace: lab"), &spec)
}

#[test]
fn an_undelete_counts_with_the_size_that_the_topic_had() {
    let cluster = shared_cluster("lab", "retainedBytes: 100Mi");
    let topic = |fields: &str| of_lab("Topic", "lab.a", &format!("partitions: 1, {fields}"));
    let up = Up::with_brokers(8, &(cluster.clone() + &topic("retention: {bytes: 100Mi}")));
    up.wait_for("Topic lab/lab.a Created");
    up.ok_with("produce lab.a", "1\n");
    write(&up.file(), &(cluster.clone() + &topic("retention: {bytes: 100Mi}, paused: true")));
    up.wait_for("Topic lab/lab.a Paused");
    up.ok("topic delete lab.a");
    up.ok("topic create lab.b -p 1 -c retention.bytes=52428800");
    write(&up.file(), &(cluster + &topic("undelete: true, retention: {bytes: 1Mi}")));
    up.wait_for("Topic lab/lab.a LimitExceeded");
}

#[test]
fn a_limit_on_topics_alone_lets_an_undelete_omit_its_partitions() {
    let cluster = shared_cluster("lab", "topics: 5");
    let with = |fields| cluster.clone() + &of_lab("Topic", "lab.a", fields);
    let up = Up::with_brokers(8, &with("undelete: true"));
    up.wait_for("Topic lab/lab.a Created");
    up.ok_with("produce lab.a", "1\n");
    write(&up.file(), &with("paused: true"));
    up.wait_for("Topic lab/lab.a Paused");
    up.ok("topic delete lab.a");
    write(&up.file(), &with("undelete: true"));
    up.wait_for("Topic lab/lab.a Undeleted");
}

#[test]
fn a_user_of_a_withdrawn_namespace_is_revoked_once() {
    let user =
        of_lab("User", "app", "authentication: {type: External}, producer: {topics: [lab.a]}");
    let up = Up::with_brokers(8, &(shared_cluster("lab", "") + &user));
    up.wait_for("User lab/app InSync");
    write(&up.file(), &(shared_cluster("other", "") + &user));
    up.wait_for("User lab/app NamespaceNotAllowed");
    assert!(!up.ok("acl list").contains("lab.app"));
    up.ok("acl add --user lab.app --topic lab.a --operation Read");
    eventually("its name is free", || up.run("user revoke lab.app").code == 0);
}

#[test]
fn revoking_a_user_keeps_what_it_is_denied() {
    let up = Up::with_brokers(8, &cluster("authorization: {superUsers: ['User:ANONYMOUS']}"));
    up.ok("acl add --user app --topic orders --operation Read");
    up.ok("acl add --user app --topic salaries --operation Read --deny");
    up.ok("user revoke app");
    let acls = up.ok("acl list");
    assert!(acls.contains("salaries") && !acls.contains("orders"), "{acls}");
}

#[test]
fn deleted_topic_without_a_leader_is_reported() {
    let up = Up::with_brokers(
        3,
        &cluster("deletedTopicRetention: 1d").replace("replicas: 1", "replicas: 3"),
    );
    up.ok("topic create spread -p 3 --replicas 1");
    up.ok("topic delete spread");
    up.ok("cluster kill 2");
    eventually("the doctor reports it", || {
        up.run("doctor --watch 1s").out.contains("unclean election")
    });
    assert_refused(&up, "topic undelete spread", "unknown how many records would expire");
}

#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn mirror_does_not_delete_a_protected_subject() {
    let registry = free_ports(1);
    let cluster = cluster("schemaRegistry: {}");
    let schema = document(
        "Schema",
        "name: a-value",
        r#"clusterRef: {name: demo}, schema: '"int"', deletionProtection: true"#,
    );
    let source = Up::with_registry(1, &(cluster.clone() + &schema), registry);
    eventually("the schema is registered", || source.ok("schema list").contains("a-value"));
    source.ok("topic create a");
    let spec = format!(
        "clusterRef: {{name: demo}}, topics: [a], source: {{bootstrap: '{}', schemaRegistry: 'http://127.0.0.1:{}'}}",
        source.bootstrap, registry
    );
    let mirroring = cluster.clone() + &document("Mirror", "name: copy", &spec);
    let standby = Up::with(&mirroring);
    eventually("it is copied", || standby.ok("schema list").contains("a-value"));
    write(&standby.file(), &(mirroring + &schema));
    write(&source.file(), &cluster);
    eventually("it is declared", || standby.ok("schema list").contains("Schema default/a-value"));
    eventually("it is left", || source.ok("schema list").contains("no longer exists"));
    source.ok("schema delete a-value");
    eventually("the refusal is reported", || {
        standby.ok("get mirrors -o json").contains("is protected")
    });
    assert!(standby.ok("schema list").contains("a-value"));
}

#[test]
fn revoking_a_user_opens_no_topic_to_everyone() {
    let up = Up::with_brokers(
        8,
        &cluster(
            "authorization: {superUsers: ['User:ANONYMOUS']}, config: {allow.everyone.if.no.acl.found: 'true'}",
        ),
    );
    up.ok("acl add --user app --topic orders --operation Read");
    up.ok("user revoke app");
    let acls = up.ok("acl list");
    assert!(acls.contains("Deny") && !acls.contains("Allow"), "{acls}");
}

#[test]
fn broker_does_not_start_with_a_shorter_default_for_a_protected_topic() {
    let mut up = Up::with(&(cluster("") + &topic("protectFromClients: true")));
    up.wait_for("Topic default/orders Created");
    up.ok_with("produce orders", "kept\n");
    up.stop();
    let arguments =
        "up -f orders.yaml --listen 127.0.0.1:0 --http off --console off --set log.retention.ms=1";
    Background::start(&mut up.command(arguments), "")
        .wait_for("start with log.retention.ms=604800000");
    assert_eq!(up.restart().ok("consume orders -e"), "kept\n");
}

#[test]
#[ignore = "slow; `cargo xtask test` runs it"]
fn an_unchanged_mirror_adds_nothing_to_the_audit_log() {
    let source = Up::with(&(cluster("") + &topic("")));
    let spec = format!(
        "clusterRef: {{name: demo}}, topics: ['.*'], source: {{bootstrap: '{}'}}",
        source.bootstrap
    );
    let manifest = cluster("authorization: {superUsers: ['User:ANONYMOUS']}")
        + &document("Mirror", "name: copy", &spec);
    let dir = tempfile::tempdir().unwrap();
    write(&dir.path().join("standby.yaml"), &manifest);
    let port = free_ports(8);
    let mut up = launch::up(binary(), dir.path(), format!("127.0.0.1:{port}"));
    up.args(["-f", "standby.yaml"]).env("KLAMM_LOG", "audit=info");
    let standby = Background::start(&mut up, "");
    let requests_with_topics = |count: u64| {
        eventually("the status has the topics", || {
            let output = klamm(dir.path()).args(["get", "mirrors", "-o", "json"]).output().unwrap();
            String::from_utf8_lossy(&output.stdout).contains(&format!(r#""topics": {count}"#))
        });
        standby.wait_for("AlterMirrorRequest").matches("AlterMirrorRequest").count()
    };
    let before = requests_with_topics(1);
    source.ok("topic create second");
    assert_eq!(requests_with_topics(2), before);
}
