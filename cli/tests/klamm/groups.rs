//! A queue that a ConsumerGroup declares, and `klamm group` on it.

use crate::process::{ONE, Shell, Up, eventually, write};

fn yaml(spec: &str) -> String {
    let head = "apiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {name: mailers}";
    format!("{ONE}\n---\n{head}\nspec: {{clusterRef: {{name: demo}}, {spec}}}\n")
}

#[test]
fn a_declared_queue_is_validated_configured_and_reset() {
    let up = Up::with(&yaml("queue: {lockDuration: 1h}"));
    let shows = |command: &str, text: &str| {
        let words = || up.run(command).out.split_whitespace().collect::<Vec<_>>().join(" ");
        eventually(text, || words().contains(text));
    };
    let status = "get consumergroups -o json";
    shows(status, "group.share.max.record.lock.duration.ms = 60000");

    up.ok("topic create jobs -p 1");
    up.ok_with("produce jobs", "a\nb\nc\n");
    let reset = "reset: {token: a, to: {offset: 1}, topics: [{name: jobs}]}";
    write(
        &up.file(),
        &yaml(&format!("queue: {{deliveryLimit: 3, deadLetterTopic: dlq.jobs}}, {reset}")),
    );
    shows(status, "topic dlq.jobs does not exist");
    shows("group list", "mailers Empty 0 2 share");
    up.ok("topic create dlq.jobs -c errors.deadletterqueue.group.enable=true");
    shows(status, "\"Observed\"");

    up.ok("group alter mailers -c share.delivery.count.limit=9 -c share.session.timeout.ms=50000");
    shows("group describe mailers", "share.delivery.count.limit=3 share.session.timeout.ms=50000");
    up.ok("group reset mailers --to beginning");
    shows("group describe mailers", "START END LAG jobs 0 0 3 3");
}
