//! Tests of `klamm up` with edited, invalid and empty manifests, restarts, `get` and `delete`.

use std::time::Duration;

use crate::process::{Shell, Up, eventually, klamm, write};

fn yaml(topics: &[(&str, i32)], group: &str) -> String {
    let mut text = "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: demo}\n\
                    spec: {replicas: 1, storage: {size: 1Gi}}\n"
        .to_owned();
    for (name, partitions) in topics {
        text.push_str(&format!(
            "---\napiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {{name: {name}}}\n\
             spec: {{clusterRef: {{name: demo}}, partitions: {partitions}}}\n"
        ));
    }
    text.push_str(group);
    text
}

fn partitions(up: &Up, topic: &str) -> usize {
    up.run(&format!("topic describe {topic} -o json")).out.matches("\"partition\":").count()
}

#[test]
fn an_edited_file_is_reconciled_and_data_survives_a_restart() {
    let up = Up::with(&yaml(&[("orders", 3)], ""));
    up.wait_for("Topic default/orders Created");
    assert_eq!(partitions(&up, "orders"), 3);
    up.ok_with("produce orders", "kept\n");
    write(&up.file(), &yaml(&[("orders", 5), ("late", 1)], ""));
    eventually("five partitions", || partitions(&up, "orders") == 5);
    eventually("a second topic", || partitions(&up, "late") == 1);
    let up = up.restart();
    assert_eq!(up.ok("consume orders -e"), "kept\n");
    assert_eq!(partitions(&up, "orders"), 5);
}

#[test]
fn invalid_or_emptied_manifest_changes_nothing() {
    let up = Up::with(&yaml(&[("orders", 3)], ""));
    up.wait_for("Topic default/orders Created");
    up.ok_with("produce orders", "kept\n");
    write(&up.file(), "{");
    up.wait_for("warning: ");
    write(&up.file(), "");
    eventually("the topic is unmanaged", || up.ok("get topics").contains("unmanaged"));
    assert_eq!(up.ok("consume orders -e"), "kept\n");
    write(&up.file(), &yaml(&[("orders", 2)], ""));
    up.wait_for("warning: Topic default/orders");
    assert_eq!(partitions(&up, "orders"), 3, "partitions never shrink");
}

#[test]
fn drift_is_corrected_and_get_shows_conditions() {
    let up = Up::with(
        &yaml(&[("orders", 3)], "")
            .replace("partitions: 3", "partitions: 3, retention: {time: 1h}"),
    );
    up.wait_for("Topic default/orders Created");
    up.ok("topic alter orders -c retention.ms=5");
    up.wait_for("Topic default/orders DriftCorrected");
    assert!(up.ok("topic describe orders").contains("3600000"));
    let listing = up.ok("get");
    assert!(listing.contains("CLUSTER") && listing.contains("DriftCorrected"), "{listing}");
    assert!(up.ok("get topics orders -o json").contains("\"topicId\""));
}

#[test]
fn a_reset_in_the_file_runs_once() {
    let group = |reset: &str| {
        format!(
            "---\napiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {{name: shop}}\n\
             spec: {{clusterRef: {{name: demo}}{reset}}}\n"
        )
    };
    let up = Up::with(&yaml(&[("orders", 2)], &group("")));
    up.wait_for("Topic default/orders Created");
    up.ok_with("produce orders", "a\nb\nc\n");
    assert_eq!(up.ok("consume orders -g shop -e").lines().count(), 3);
    let reset = ", reset: {token: again, to: {position: Earliest}}";
    write(&up.file(), &yaml(&[("orders", 2)], &group(reset)));
    eventually("the reset is done", || up.ok("get groups").contains("Complete"));
    assert_eq!(up.ok("consume orders -g shop -e").lines().count(), 3);
    let up = up.restart();
    assert_eq!(up.ok("consume orders -g shop -e"), "", "a token resets a group only once");
}

#[test]
fn delete_follows_the_policy_and_the_document_stays_deleted() {
    let up = Up::with(&yaml(&[("orders", 2), ("other", 1)], ""));
    eventually("both topics exist", || partitions(&up, "other") == 1);
    let topic_file = up.dir.path().join("orders-only.yaml");
    let (topic_yaml, _) =
        yaml(&[("orders", 2)], "").split_once("---\n").map(|(_, t)| (t.to_owned(), ())).unwrap();
    write(&topic_file, &topic_yaml);
    let output = up.ok("delete -f orders-only.yaml");
    assert!(output.contains("deleted Topic default/orders"), "{output}");
    assert_eq!(partitions(&up, "orders"), 0);
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(
        partitions(&up, "orders"),
        0,
        "the topic stays deleted although the file declares it"
    );
    assert_eq!(partitions(&up, "other"), 1);
}

#[test]
fn deleting_a_cluster_also_deletes_the_topics_in_its_file() {
    let up = Up::with(&yaml(&[("orders", 2), ("other", 1)], ""));
    let ids = || up.ok("get topics -o json").matches("\"topicId\"").count();
    eventually("both topics exist", || ids() == 2);
    up.ok_with("produce orders", "deleted\n");
    let output = up.ok("delete -f orders.yaml");
    for key in ["Topic default/orders", "Topic default/other", "Cluster default/demo"] {
        assert!(output.contains(&format!("deleted {key}\n")), "{output}");
    }
    assert!(up.run("delete -f orders.yaml").err.contains("`klamm up` is not running"));
    let up = up.restart();
    eventually("the file's topics return with its Cluster", || partitions(&up, "orders") == 2);
    assert_eq!(up.ok("topic count orders"), "0\n");
}

#[test]
fn a_lasting_problem_is_reported_again_after_a_restart() {
    let invalid =
        yaml(&[("orders", 2)], "").replace("partitions: 2", "config: {retention.ms: soon}");
    let up = Up::with(&invalid);
    up.wait_for("Topic default/orders InvalidConfig");
    up.restart().wait_for("Topic default/orders InvalidConfig");
}

#[test]
fn changes_that_bypass_a_declaration_get_a_notice() {
    let up = Up::with(&yaml(&[("orders", 2)], ""));
    up.wait_for("Topic default/orders Created");
    eventually("alter names the Topic", || {
        up.run("topic alter orders -c retention.ms=1d").err.contains("declared by Topic")
    });
    write(&up.file(), &yaml(&[], ""));
    up.wait_for("Topic default/orders is not declared in any file");
}

#[test]
fn deleting_an_unmanaged_resource_fails() {
    let up = Up::with(&yaml(&[], ""));
    up.ok("topic create by-hand -p 1");
    let text = yaml(&[("by-hand", 1)], "");
    let (_, topic) = text.split_once("---\n").expect("the Cluster comes first");
    write(&up.dir.path().join("by-hand.yaml"), topic);
    let output = up.run("delete -f by-hand.yaml");
    assert_eq!((output.code, output.out.as_str()), (1, ""), "{output:?}");
    assert!(output.err.contains("does not manage Topic default/by-hand\nhint: "), "{output:?}");
    assert_eq!(partitions(&up, "by-hand"), 1);
}

#[test]
fn three_broker_cluster_survives_a_restart() {
    let yaml = yaml(&[("orders", 3)], "").replace("replicas: 1", "replicas: 3");
    let yaml = yaml.replace("partitions: 3", "partitions: 3, replicas: 3");
    let mut up = Up::with_brokers(3, &yaml);
    up.wait_for("Topic default/orders Created");
    let in_sync = |up: &Up| {
        let output = up.run("topic describe orders -o json").out;
        let output: serde_json::Value = serde_json::from_str(&output).unwrap_or_default();
        let isr = |partition: &serde_json::Value| partition["isr"].as_array().map_or(0, Vec::len);
        output["partitions"]
            .as_array()
            .is_some_and(|list| list.iter().all(|partition| isr(partition) == 3))
    };
    eventually("all replicas are in sync", || in_sync(&up));
    up.ok_with("produce orders", "one\n");
    up = up.restart();
    eventually("all replicas are in sync again", || in_sync(&up));
    assert!(up.ok("consume orders --from beginning --exit-at-end").contains("one"));
}

#[test]
fn exceeding_the_local_broker_limit_is_reported() {
    let up = Up::with_brokers(5, &yaml(&[], "").replace("replicas: 1", "replicas: 9"));
    up.wait_for("NotEnoughBrokers");
    up.ok("topic list");
}

#[test]
fn startup_errors_name_their_cause() {
    let up = Up::with(&yaml(&[], ""));
    let start = |arguments: &[&str]| {
        let output = klamm(up.dir.path()).arg("up").args(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(1));
        String::from_utf8(output.stderr).unwrap()
    };
    let port_in_use =
        start(&["--listen", &up.bootstrap, "--http", "off", "--data-dir", "elsewhere"]);
    assert!(
        port_in_use.matches("cannot listen on").count() == 1 && port_in_use.contains("hint:"),
        "{port_in_use}"
    );
    let locked = start(&["--listen", "127.0.0.1:0", "--http", "off", "-f", "orders.yaml"]);
    assert!(locked.contains("in use") && locked.contains("hint:"), "{locked}");
    write(
        &up.dir.path().join("wrong.yaml"),
        &yaml(&[("t", 1)], "").replace("partitions", "partition"),
    );
    let invalid = start(&["-f", "wrong.yaml"]);
    assert!(invalid.contains("wrong.yaml:") && invalid.contains("hint:"), "{invalid}");
    let missing = start(&["-f", "nowhere.yaml"]);
    assert!(missing.contains("cannot read nowhere.yaml"), "{missing}");
    let output = klamm(up.dir.path()).args(["broker", "--set", "log.dir.s=x"]).output().unwrap();
    let unknown = String::from_utf8(output.stderr).unwrap();
    assert!(unknown.contains("hint: did you mean log.dirs?"), "{unknown}");
}

#[test]
fn a_rejected_edit_shows_in_the_status_and_in_doctor_until_it_is_corrected() {
    let up = Up::with(&yaml(&[("orders", 3)], ""));
    up.wait_for("Topic default/orders Created");
    write(&up.file(), &yaml(&[("orders", 2)], ""));
    up.wait_for("warning: ");
    let up = up.restart();
    let listing = up.ok("get topics");
    assert!(listing.contains("False   InvalidSpec   spec.partitions"), "{listing}");
    let doctor = up.run("doctor --watch 0s");
    assert!(
        doctor.code == 1 && doctor.out.contains("Topic default/orders: InvalidSpec"),
        "{doctor:?}"
    );

    write(&up.file(), &yaml(&[("orders", 3)], "").replace("partitions", "partition"));
    up.wait_for("warning: orders.yaml:");
    assert!(up.run("get").err.starts_with("warning: orders.yaml:"));
    assert!(up.run("doctor --watch 0s -o json").out.contains("invalid-file"));

    write(&up.file(), &yaml(&[("orders", 3)], ""));
    eventually("it is healthy", || up.run("doctor --watch 0s").code == 0);
    assert!(up.ok("get topics").contains("True"));
}

#[test]
fn a_declared_topic_that_a_client_deleted_is_reported_as_lost() {
    let up = Up::with(&yaml(&[("orders", 1)], ""));
    up.wait_for("Topic default/orders Created");
    up.ok("topic delete orders");
    up.wait_for("! Topic default/orders DeletedExternally");
    let up = up.restart();
    assert!(up.ok("get topics").contains("recreated empty"));
    assert!(up.run("doctor --watch 0s -o json").out.contains("records-lost"));
}

#[test]
fn three_brokers_report_that_one_port_is_taken() {
    use crate::process::{free_ports, wait_for_exit};
    let dir = tempfile::tempdir().unwrap();
    let port = free_ports(3);
    let _taken = std::net::TcpListener::bind(("127.0.0.1", port + 1)).unwrap();
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/samples/orders.yaml");
    let mut command = klamm(dir.path());
    command.args([
        "up",
        "-f",
        manifest,
        "--http=off",
        "--console=off",
        &format!("--listen=127.0.0.1:{port}"),
    ]);
    command.stdout(std::process::Stdio::piped()).stderr(std::process::Stdio::piped());
    let output = wait_for_exit(command.spawn().unwrap().into());
    assert!(output.err.contains("another process is using the port"), "{}", output.err);
}
