//! User resources under `klamm up`, with real logins.

use std::fs::read_to_string;
use std::os::unix::fs::PermissionsExt as _;

use crate::process::{CommandOutput, Shell, Up, eventually, write};

const SECRET: &str = ".klamm/demo/secrets/default/app";

fn cluster(type_: &str) -> String {
    format!(
        "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {{name: demo}}\n\
         spec: {{replicas: 1, storage: {{size: 1Gi}}, authorization: {{}}, listeners: \
         [{{name: client, port: 9092, tls: true, authentication: {{type: {type_}}}}}]}}\n\
         ---\napiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {{name: orders}}\n\
         spec: {{clusterRef: {{name: demo}}}}\n"
    )
}

fn user(authentication: &str, access: &str) -> String {
    format!(
        "---\napiVersion: klamm.io/v1alpha1\nkind: User\nmetadata: {{name: app}}\n\
         spec: {{clusterRef: {{name: demo}}, authentication: {{{authentication}}}, {access}}}\n"
    )
}

fn run_as(up: &Up, file: &str, command: &str) -> CommandOutput {
    up.run_with(&format!("{command} --timeout 2s --command-config {file}"), "record\n")
}

fn lifecycle(type_: &str, secret_key: &str) {
    let (producer, consumer) = ("producer: {topics: [orders]}", "consumer: {topics: ['ord*']}");
    let up = Up::with_brokers(6, &(cluster(type_) + &user(&format!("type: {type_}"), producer)));
    up.wait_for("User default/app InSync");
    let dir = up.dir.path().join(SECRET);
    let save_settings = |name: &str| {
        write(
            &up.dir.path().join(name),
            &read_to_string(dir.join("client.properties")).expect("settings"),
        );
    };
    let works = |file: &str, command: &str| run_as(&up, file, command).code == 0;
    save_settings("first");
    assert!(works("first", "produce orders"));
    assert!(works(&format!("{SECRET}/librdkafka.properties"), "produce orders"));
    assert!(!works("first", "consume orders -e"), "a producer may not read");
    assert_eq!(dir.metadata().expect("the directory").permissions().mode() & 0o77, 0);

    let secret = read_to_string(dir.join(secret_key)).expect("the credential");
    let secret = secret.lines().find(|line| !line.starts_with('-')).expect("a line");
    let listing = up.ok("get -o json");
    assert!(listing.contains("\"principal\"") && !listing.contains(secret), "{listing}");

    let rotated = user(&format!("type: {type_}, rotation: second"), consumer);
    write(&up.file(), &(cluster(type_) + &rotated));
    eventually("the old credential is refused", || !works("first", "topic list"));
    save_settings("second");
    assert_eq!(run_as(&up, "second", "consume orders -e").out, "record\nrecord\n");
    assert!(!works("second", "produce orders"), "the old ACLs are removed");

    let up = up.restart();
    assert_eq!(run_as(&up, "second", "topic list").code, 0, "a restart keeps the credential");
    write(&up.dir.path().join("user.yaml"), &rotated);
    up.ok("delete -f user.yaml");
    eventually("the deleted user is refused", || run_as(&up, "second", "topic list").code != 0);
    assert!(!dir.exists());
}

#[test]
fn a_password_is_issued_rotated_and_deleted() {
    lifecycle("SCRAM", "password");
}

#[test]
fn a_certificate_is_issued_rotated_and_deleted() {
    lifecycle("TLS", "tls.key");
}

#[test]
fn a_provided_password_is_checked_and_escaped() {
    let authentication = "type: SCRAM, passwordSecretRef: {name: mine, key: password}";
    let up = Up::with(&(cluster("SCRAM") + &user(authentication, "producer: {topics: [orders]}")));
    up.wait_for("Secret default/mine does not exist");
    let dir = up.dir.path().join(".klamm/demo/secrets/default/mine");
    std::fs::create_dir(&dir).expect("a new directory");
    write(&dir.join("password"), "secret\n");
    eventually("the newline is reported", || up.ok("get users").contains("trailing newline"));
    write(&dir.join("password"), r#"a "b"; c\d=é"#);
    up.wait_for("User default/app InSync");
    let output = run_as(&up, &format!("{SECRET}/client.properties"), "produce orders");
    assert_eq!(output.code, 0, "{output:?}");
}

#[test]
fn the_secured_sample_runs_on_three_brokers() {
    let up = Up::with_brokers(8, include_str!("../../../manifests/secure.yaml"));
    eventually("all is ready", || {
        let listing = up.run("get").out;
        listing.matches(" True ").count() == 4
    });
    let settings = |user| format!(".klamm/secure/secrets/default/{user}/client.properties");
    up.ok_with(&format!("produce payments --command-config {}", settings("checkout")), "paid\n");
    let consume =
        format!("consume payments -g accounting -e --command-config {}", settings("accounting"));
    assert_eq!(up.ok(&consume), "paid\n");
}

#[test]
fn missing_tls_and_missing_rights_are_named() {
    let up = Up::with(&(cluster("SCRAM") + &user("type: SCRAM", "consumer: {topics: [orders]}")));
    up.wait_for("User default/app InSync");
    let settings = format!("{SECRET}/client.properties");
    for command in ["consume payments -e", "topic describe payments"] {
        let output = run_as(&up, &settings, command);
        assert!(output.err.contains("TOPIC_AUTHORIZATION_FAILED"), "{output:?}");
    }
    let text = read_to_string(up.dir.path().join(settings)).expect("settings");
    let servers =
        text.lines().find_map(|it| it.strip_prefix("bootstrap.servers=")).expect("an address");
    let output = up.run(&format!("topic list --timeout 2s -b {servers}"));
    assert!(output.err.contains("the listener uses TLS\nhint: connect with --tls"), "{output:?}");
}
