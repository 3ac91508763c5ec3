//! A queue that a ConsumerGroup declares, and `klamm group` on it.

use crate::process::{ONE_BROKER, Shell, Up, eventually, write};

fn yaml(spec: &str) -> String {
    let head = "apiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {name: mailers}";
    format!("{ONE_BROKER}\n---\n{head}\nspec: {{clusterRef: {{name: demo}}, {spec}}}\n")
}

#[test]
fn a_declared_queue_is_validated_configured_and_reset() {
    let up = Up::with(&yaml("queue: {lockDuration: 13h}"));
    let wait_for_output = |command: &str, text: &str| {
        let words = || up.run(command).out.split_whitespace().collect::<Vec<_>>().join(" ");
        eventually(text, || words().contains(text));
    };
    let status = "get consumergroups -o json";
    wait_for_output(status, "group.share.max.record.lock.duration.ms = 43200000");

    up.ok("topic create jobs -p 1");
    up.ok_with("produce jobs", "a\nb\nc\n");
    let reset = "reset: {token: a, to: {offset: 1}, topics: [{name: jobs}]}";
    write(
        &up.file(),
        &yaml(&format!("queue: {{deliveryLimit: 3, deadLetterTopic: dlq.jobs}}, {reset}")),
    );
    wait_for_output(status, "topic dlq.jobs does not exist");
    wait_for_output("group list", "mailers Empty 0 2 share");
    up.ok("topic create dlq.jobs -c errors.deadletterqueue.group.enable=true");
    wait_for_output(status, "\"Observed\"");

    up.ok("group alter mailers -c share.delivery.count.limit=9 -c share.session.timeout.ms=50000");
    wait_for_output(
        "group describe mailers",
        "share.delivery.count.limit=3 share.session.timeout.ms=50000",
    );
    up.ok("group reset mailers --to beginning");
    wait_for_output("group describe mailers", "START END LAG jobs 0 0 3 3");
}

#[test]
fn offsets_are_shifted_copied_and_deleted_by_partition() {
    let up = Up::with(ONE_BROKER);
    let words = |command: &str| up.ok(command).split_whitespace().collect::<Vec<_>>().join(" ");
    up.ok("topic create jobs -p 2");
    up.ok_with("produce jobs -p 0", "a\nb\nc\n");
    up.ok_with("produce jobs -p 1", "d\ne\n");
    up.ok_with("produce jobs -p 1 --whole", "f\ng\n");
    assert_eq!(up.ok("consume jobs -p 0 --until 2"), "a\nb\n");
    assert_eq!(up.ok("consume jobs -p 1 --from 2 --until 9 -f [%s]"), "[f\ng\n]");
    assert_eq!(up.ok("consume jobs --until @-1h"), "");

    up.ok("group reset g --create --topic jobs --to 1");
    assert_eq!(up.run("group reset g --to +1").code, 2);
    assert_eq!(
        words("group reset g --topic jobs -p 1 --shift-by 1"),
        "TOPIC PARTITION FROM TO jobs 1 1 2"
    );
    let copied = words("group reset h --create --topic jobs --to-group g");
    assert!(copied.ends_with("jobs 0 none 1 jobs 1 none 2"), "{copied}");
    assert!(words("group reset h --shift-by -5").ends_with("jobs 0 1 0 jobs 1 2 0"));
    assert_eq!(up.ok("group delete-offsets h --topic jobs"), "deleted 2 offsets\n");
    assert_eq!(up.run("group reset h --shift-by 1").code, 1);
}

#[test]
fn broker_settings_are_shown_and_changed() {
    let up = Up::with(ONE_BROKER);
    up.ok("cluster config -c log.retention.ms=86400001");
    eventually("it is shown", || up.ok("cluster config").contains("86400001"));
    assert!(up.run("cluster config -c node.id=5").err.contains("only read at startup"));
    up.ok("cluster config -u log.retention.ms");
    eventually("it is removed", || !up.ok("cluster config -o json").contains("86400001"));
}

#[test]
fn pending_dead_letters_are_shown_and_not_deleted_by_accident() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create jobs -p 1");
    up.ok_with("produce jobs", "a\nb\n");
    up.ok("group alter workers -c errors.deadletterqueue.topic.name=dlq.missing");
    let reject = up.file().with_file_name("reject");
    write(&reject, "#!/bin/sh\nexit 65\n");
    std::fs::set_permissions(&reject, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    up.run(&format!(
        "consume jobs -g workers --queue --from beginning --count 2 --exec {}",
        reject.display()
    ));
    assert!(up.ok("group describe workers").contains("2 dead letter(s) are not written yet"));
    for command in ["group delete workers", "topic delete jobs"] {
        let rejected = up.run(command);
        assert!(rejected.err.contains("2 dead letter(s)"), "{command}: {}", rejected.err);
    }
    up.ok("group delete workers --discard-dead-letters");
    up.ok("topic delete jobs");
}

#[test]
fn a_repeated_shift_shows_its_first_result_and_offsets_are_copied_to_a_new_group() {
    let up = Up::with(ONE_BROKER);
    up.ok("topic create jobs -p 2");
    up.ok_with("produce jobs -p 0", "a\nb\nc\nd\n");
    up.ok("group reset old --create --topic jobs -p 0 --to end");
    let shift = || up.ok("group reset old --shift-by -2 --token a");
    assert_eq!(shift(), shift());
    let copied = up.ok("group reset new --to-group old --create");
    assert!(copied.split_whitespace().skip(4).eq(["jobs", "0", "none", "2"]), "{copied}");
}
