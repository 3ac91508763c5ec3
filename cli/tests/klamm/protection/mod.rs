//! Owners and deleted topics on the command line, under `klamm up`.

use crate::process::{Shell, Up, eventually, write};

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
