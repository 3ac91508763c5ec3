//! Redrives that select, repeat, overlap, or meet a topic that refuses records.

#![expect(clippy::disallowed_methods, reason = "a test writes a real file")]

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::console::Console;
use serde_json::{Value, json};

use super::{SETTINGS, failure, two_queues, work};
use crate::mirrors::assert_prints;

fn redrive(cluster: &Cluster, options: &str) -> Result<Value> {
    Ok(serde_json::from_str(
        &cluster.run_klamm(&format!("redrive dlq.workers jobs -o json {options}"))?,
    )?)
}

fn reject_in_both(cluster: &Cluster) -> Result<String> {
    work(cluster, "exit 65")?;
    cluster.klamm(&["consume", "jobs", "-gothers", "--queue", "-e", "--exec=exit 65"])
}

#[test]
fn a_compacted_topic_needs_consent() -> Result<()> {
    let cluster = two_queues("-c cleanup.policy=compact")?;
    cluster.produce("jobs -K:", "a:old\n")?;
    work(&cluster, "exit 65")?;
    assert!(failure(cluster.run_klamm("redrive dlq.workers jobs")).contains("is compacted"));
    assert_eq!(redrive(&cluster, "--allow-compacted")?["sent"], 1);
    Ok(())
}

#[test]
fn a_record_that_failed_in_two_groups_is_sent_once_to_each_destination() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.run_klamm("topic create retries")?;
    cluster.produce("jobs", "1\n2\n3\n")?;
    reject_in_both(&cluster)?;
    for (options, sent, duplicates) in [
        ("--dry-run", 3, 3),
        ("-gothers -wvalue=2", 1, 0),
        ("-gworkers -wvalue=3 --to retries --keep-timestamps", 1, 0),
        ("-gworkers", 1, 1),
        ("", 1, 1),
        ("", 0, 0),
    ] {
        let summary = redrive(&cluster, options)?;
        assert_eq!([&summary["sent"], &summary["duplicates"]], [sent, duplicates], "{options}");
    }
    assert_eq!(cluster.run_klamm("consume jobs -e -f %s")?, "123213");
    assert_eq!(
        cluster.run_klamm("consume retries -e -f %s,%T")?,
        cluster.run_klamm("consume jobs -s2 -c1 -f %s,%T")?
    );
    Ok(())
}

#[test]
fn keys_follow_added_partitions() -> Result<()> {
    let cluster = two_queues("-p1")?;
    cluster.produce("jobs -K:", "a:old\nb:old\nc:old\nd:old\n")?;
    work(&cluster, "exit 65")?;
    cluster.run_klamm("topic trim jobs --before end --yes")?;
    cluster.run_klamm("topic add-partitions jobs --to 3")?;
    redrive(&cluster, "")?;
    cluster.produce("jobs -K:", "a:new\nb:new\nc:new\nd:new\n")?;
    let places = cluster.run_klamm(r"consume jobs -e -f %k,%p\n")?;
    assert_eq!(places.lines().count(), 8);
    assert_eq!(std::collections::BTreeSet::from_iter(places.lines()).len(), 4, "{places}");
    Ok(())
}

#[test]
fn keys_of_another_partitioner_stay_in_their_partition() -> Result<()> {
    let cluster = two_queues("-p3")?;
    cluster.produce("jobs -p0 -K:", "a:1\nb:1\nc:1\nd:1\n")?;
    work(&cluster, "exit 65")?;
    redrive(&cluster, "")?;
    assert_eq!(cluster.run_klamm("consume jobs -e -f %p")?, "00000000");
    Ok(())
}

#[test]
fn letters_and_progress_follow_topics_that_return_under_other_names() -> Result<()> {
    let cluster = Cluster::start(
        1,
        &[&SETTINGS[..], &["klamm.deleted.topic.retention.ms=3600000"]].concat(),
    )?;
    cluster.run_klamm("topic create jobs")?;
    cluster.create_dead_letter_topic("workers")?;
    cluster.configure_queue("workers", &[])?;
    cluster.produce("jobs", "1\n2\n")?;
    work(&cluster, "exit 65")?;
    redrive(&cluster, "-c1")?;
    for topic in ["jobs", "dlq.workers"] {
        cluster.run_klamm(&format!("topic delete {topic}"))?;
        cluster.run_klamm(&format!("topic undelete {topic} --as {topic}.old"))?;
    }
    cluster.run_klamm("redrive dlq.workers.old jobs.old")?;
    assert_eq!(cluster.run_klamm("consume jobs.old -e -f %s")?, "1212");
    Ok(())
}

#[test]
fn a_refused_letter_is_named_and_blocks_no_other() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.produce("jobs -ka", "1\n")?;
    cluster.produce("jobs", "no key\n")?;
    cluster.produce("jobs -kb -zzstd", &"x".repeat(1_500_000))?;
    cluster.produce("jobs -kc", "3\n")?;
    work(&cluster, "exit 65")?;
    assert_eq!(cluster.run_klamm("consume dlq.workers -e -f %S,")?, "1,6,1500000,1,");
    cluster.run_klamm("topic create keyed -c cleanup.policy=compact")?;
    let options = "--to keyed --allow-compacted";
    assert_prints(
        &cluster,
        &format!("redrive dlq.workers jobs {options} --dry-run"),
        &["would send 3", "needs a key"],
    );
    for _ in 0..2 {
        let error = failure(cluster.run_klamm(&format!("redrive dlq.workers jobs {options}")));
        assert!(
            error.contains("dlq.workers-0 offset 1:") && error.contains("send 1 dead"),
            "{error}"
        );
    }
    assert_eq!(redrive(&cluster, &format!("{options} --skip-refused"))?["refused"], 1);
    assert_eq!(redrive(&cluster, "")?["sent"], 0);
    let mut keys = cluster.run_klamm("consume keyed -e -f %k")?.into_bytes();
    keys.sort_unstable();
    assert_eq!(keys, b"abc");
    Ok(())
}

#[test]
fn scattered_selections_and_concurrent_runs_send_each_record_once() -> Result<()> {
    const LETTERS: usize = 5000;
    let cluster = two_queues("")?;
    let letter = |offset: usize| {
        let headers = json!({
            "__dlq.errors.topic": "jobs",
            "__dlq.errors.partition": "0",
            "__dlq.errors.offset": offset.to_string(),
            "__dlq.errors.group": (offset % 2).to_string(),
        });
        format!("{}\n", json!({ "value": offset.to_string(), "headers": headers }))
    };
    cluster.produce("dlq.workers --json", &(0..LETTERS).map(letter).collect::<String>())?;
    assert_eq!(redrive(&cluster, "-g1")?["sent"], LETTERS / 2);
    let mut runs = Vec::new();
    for _ in 0..2 {
        runs.push(
            cluster
                .command("redrive dlq.workers jobs")?
                .stdout(std::process::Stdio::null())
                .spawn()?,
        );
    }
    // On a slow machine, one may give up waiting for the other.
    runs.iter_mut().try_for_each(|it| it.wait().map(drop))?;
    let sent = cluster.run_klamm("consume jobs -e")?;
    let mut sent = sent.lines().map(str::parse).collect::<Result<Vec<usize>, _>>()?;
    sent.sort_unstable();
    assert!(sent.into_iter().eq(0..LETTERS));
    Ok(())
}

#[test]
fn a_dead_letter_is_decoded_in_the_context_of_its_source() -> Result<()> {
    let cluster = two_queues("-c klamm.schema.value.subject=:.sales:jobs-value")?;
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(
        &file,
        r#"{"type":"record","name":"R","fields":[{"name":"order","type":"long"}]}"#,
    )?;
    cluster.klamm(&[
        "schema",
        "register",
        "-tavro",
        ":.sales:jobs-value",
        &file.path().to_string_lossy(),
    ])?;
    cluster.produce("jobs --encode", "{\"order\":7}\n{\"order\":8}\n")?;
    work(&cluster, "exit 65")?;
    assert_eq!(cluster.run_klamm("consume dlq.workers -e -c1 --decode")?, "{\"order\":7}\n");
    assert_eq!(redrive(&cluster, "-wvalue.order=8")?["letters"][0]["sourceOffset"], 1);
    Ok(())
}

#[test]
fn the_console_shows_and_redrives_only_the_letters_of_one_queue() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.produce("jobs", "1\n2\n3\n")?;
    cluster.run_klamm("consume jobs -gworkers --queue -c2")?;
    reject_in_both(&cluster)?;
    let console = Console::start(cluster.command("console")?)?;
    let count = |group, text| -> Result<usize> {
        Ok(console.send(&format!("GET /ui/group?id={group}"), &[], "")?.1.matches(text).count())
    };
    assert_eq!([count("workers", "jobs-0 at")?, count("others", "jobs-0 at")?], [1, 3]);
    assert_eq!(count("workers", r#"name="group" value="workers""#)?, 1);
    let form = "from=dlq.workers&to=jobs&group=workers&confirmed=true";
    console.send(
        "POST /ui/group/redrive",
        &["Content-Type: application/x-www-form-urlencoded"],
        form,
    )?;
    assert_eq!(cluster.run_klamm("consume jobs -e -f %s")?, "1233");
    assert_eq!([count("workers", "Redriven to")?, count("others", "Redriven to")?], [1, 0]);
    Ok(())
}
