//! `klamm consume --queue` and `klamm redrive` against real brokers.

mod counts;
mod declared;
mod redrive;
mod workers;

use anyhow::Result;
use e2e::cluster::Cluster;

const SETTINGS: [&str; 3] = [
    "offsets.topic.num.partitions=1",
    "group.share.min.record.lock.duration.ms=1000",
    "group.initial.rebalance.delay.ms=0",
];

/// One broker with the topic `jobs`, and the queues `workers` and `others` that share `dlq.workers`.
fn two_queues(topic_options: &str) -> Result<Cluster> {
    let registry = ["klamm.schema.registry.enable=true", "klamm.schema.registry.listener="];
    let cluster = Cluster::start(1, &[&SETTINGS[..], &registry].concat())?;
    cluster.run_klamm(&format!("topic create jobs {topic_options}"))?;
    cluster.run_klamm("topic create dlq.workers -c errors.deadletterqueue.group.enable=true")?;
    cluster.configure_queue("workers", &[("errors.deadletterqueue.copy.record.enable", "true")])?;
    cluster.run_klamm("group alter others -c share.auto.offset.reset=earliest -c errors.deadletterqueue.topic.name=dlq.workers")?;
    Ok(cluster)
}

/// The error text of a command that must fail.
fn failure(result: Result<String>) -> String {
    format!("{:#}", result.expect_err("the command fails"))
}

fn start(settings: &[(&str, &str)]) -> Result<Cluster> {
    let cluster = Cluster::start(3, &SETTINGS)?;
    cluster.configure_queue("workers", settings)?;
    cluster.create_dead_letter_topic("workers")?;
    cluster.create_topic("jobs", 1)?;
    cluster.wait_until_in_sync("jobs")?;
    Ok(cluster)
}

fn describe(cluster: &Cluster, group: &str) -> Result<serde_json::Value> {
    Ok(serde_json::from_str(&cluster.run_klamm(&format!("group describe {group} -o json"))?)?)
}

fn work(cluster: &Cluster, command: &str) -> Result<String> {
    cluster.klamm(&["consume", "jobs", "-gworkers", "--queue", "-e", "--exec", command])
}

#[test]
fn exit_statuses_settle_jobs_and_dead_letters_are_sent_back_once() -> Result<()> {
    let cluster = start(&[
        ("share.delivery.count.limit", "2"),
        ("share.record.lock.duration.ms", "3000"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ])?;
    cluster.produce("jobs -H trace=7", "0\n65\n1\n")?;
    assert!(work(&cluster, " ").is_err());
    let script = r#"s=$(cat); echo "$s/$JOB_DELIVERY_COUNT"; [ $s != 0 ] || sleep 4; exit $s"#;
    assert_eq!(work(&cluster, script)?, "0/1\n65/1\n1/1\n1/2\n", "the slow job keeps its lock");
    cluster.produce("dlq.workers", "not a dead letter\n")?;
    for (options, expected) in
        [("--dry-run", "would send 2"), ("-c1", "sent 1"), ("", "1 unrelated"), ("", "sent 0")]
    {
        let output = cluster.run_klamm(&format!("redrive dlq.workers jobs {options}"))?;
        assert!(output.contains(expected), "{output}");
    }
    assert!(format!("{:?}", work(&cluster, "./no-such-command")).contains("cannot be run"));
    assert_eq!(
        cluster.run_klamm("consume jobs -g workers --queue -e -f %s,%h;")?,
        "65,trace=7;1,trace=7;"
    );
    for expected in ["0\n", "65\n"] {
        assert_eq!(
            cluster.run_klamm("consume jobs -g new --queue --from beginning -c 1")?,
            expected
        );
    }
    Ok(())
}

#[test]
fn a_dead_letter_without_content_is_restored_from_its_topic() -> Result<()> {
    let cluster = start(&[])?;
    cluster.produce("jobs", "original\n")?;
    work(&cluster, "exit 65")?;
    let missing = r#"{"value":null,"headers":{"__dlq.errors.topic":"jobs","__dlq.errors.partition":"0","__dlq.errors.offset":"99"}}"#;
    cluster.produce("dlq.workers --json", missing)?;
    assert!(
        format!("{:?}", cluster.run_klamm("redrive dlq.workers jobs"))
            .contains("no longer has offset 99")
    );
    assert!(cluster.run_klamm("redrive dlq.workers jobs --skip-missing")?.contains("1 missing"));
    assert_eq!(work(&cluster, "cat")?, "original");
    Ok(())
}

#[test]
fn a_dead_letter_is_not_restored_from_a_recreated_topic() -> Result<()> {
    let cluster = start(&[])?;
    cluster.produce("jobs", "original\n")?;
    work(&cluster, "exit 65")?;
    cluster.run_klamm("topic delete jobs --yes")?;
    cluster.run_klamm("topic create jobs")?;
    cluster.produce("jobs", "unrelated\n")?;
    let output = cluster.run_klamm("redrive dlq.workers jobs --skip-missing")?;
    assert!(output.contains("sent 0") && output.contains("1 missing"), "{output}");
    Ok(())
}
