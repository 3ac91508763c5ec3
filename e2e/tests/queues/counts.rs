//! Which jobs count as ready or lost.

use super::*;
use crate::mirrors::assert_prints;

#[test]
fn doctor_reports_discarded_and_expired_jobs() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.produce("jobs", "1\n2\n3\n")?;
    cluster.klamm(&[
        "consume",
        "jobs",
        "-gnew",
        "--queue",
        "-sbeginning",
        "-c1",
        "--exec=exit 65",
    ])?;
    cluster.run_klamm("topic trim jobs --before end --yes")?;
    let report = String::from_utf8(cluster.command("doctor --watch 1s -o json")?.output()?.stdout)?;
    assert!(report.contains("discarded 1 job") && report.contains("them: 2 jobs"), "{report}");
    Ok(())
}

#[test]
fn a_job_that_is_deleted_before_its_copy_has_expired() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.produce("jobs", "1\n")?;
    let trim = cluster.command("topic trim jobs --before end --yes")?;
    work(
        &cluster,
        &format!(
            "'{}' topic trim jobs --before end -b {}; exit 65",
            trim.get_program().display(),
            cluster.bootstrap()
        ),
    )?;
    let jobs = &describe(&cluster, "workers")?["jobs"][0];
    assert_eq!([&jobs["dead"], &jobs["expired"]], [0, 1]);
    cluster.run_klamm("topic trim dlq.workers --before end")?;
    assert_prints(&cluster, "redrive dlq.workers jobs", &["up to 1 letter(s) were deleted"]);
    assert_prints(&cluster, "redrive dlq.workers jobs -o json", &["\"deleted\": 0"]);
    Ok(())
}

#[test]
fn a_delayed_job_with_its_producers_timestamp_is_not_ready() -> Result<()> {
    let cluster = two_queues("-c retention.ms=-1")?;
    cluster.produce("jobs --json", r#"{"value":"old","timestamp":1600000000000}"#)?;
    cluster.run_klamm("topic alter jobs -c message.timestamp.type=LogAppendTime")?;
    cluster
        .run_klamm("group create-queue workers -t jobs -c klamm.share.delivery.delay.ms=600000")?;
    let jobs = &describe(&cluster, "workers")?["jobs"][0];
    assert_eq!([&jobs["ready"], &jobs["waiting"]], [0, 1]);
    Ok(())
}

#[test]
fn counting_idle_queues_leaves_room_for_members() -> Result<()> {
    let cluster = Cluster::start(1, &[&SETTINGS[..], &["klamm.memory.bytes=80000000"]].concat())?;
    cluster.run_klamm("topic create jobs -p100")?;
    cluster.write_to_each("jobs", 1)?;
    for index in 0..20 {
        cluster.run_klamm(&format!("group create-queue q{index} -t jobs -sbeginning -c klamm.share.delivery.delay.ms=600000"))?;
    }
    assert_eq!(
        describe(&cluster, "q19")?["jobs"][0]["ready"],
        100,
        "an untimed wait counts as over"
    );
    assert_prints(&cluster, "consume jobs -gapp -sbeginning -c1", &["exit code 0"]);
    Ok(())
}

#[test]
fn an_offline_partition_does_not_hide_the_rest_of_a_queue() -> Result<()> {
    let mut cluster = start(&[])?;
    cluster.run_klamm("topic create single -p 3 -r 1")?;
    cluster.write_to_each("single", 2)?;
    cluster.run_klamm("group create-queue workers -t single -sbeginning")?;
    let states = cluster.partition_states(1, "single")?;
    let stopped = states[0].leader;
    cluster.terminate(stopped)?;
    cluster.wait_for_exit(stopped)?;
    let output = cluster.command("group describe workers -o json")?.output()?;
    assert!(!output.status.success(), "the result is partial");
    let group: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    for (index, state) in states.iter().enumerate() {
        assert_eq!(
            group["offsets"][index]["lag"].as_i64(),
            (state.leader != stopped).then_some(2),
            "{group}"
        );
    }
    Ok(())
}
