//! Queues that exist before their workers and their topics.

use super::*;
use crate::mirrors::{assert_prints, wait_for};

#[test]
fn a_created_queue_holds_later_jobs_without_a_worker() -> Result<()> {
    let cluster = two_queues("")?;
    let reset = cluster.run_klamm("group reset workers --create --topic jobs --to end");
    assert!(failure(reset).contains("create-queue"));
    for job in ["before\n", "after\n"] {
        cluster.produce("jobs", job)?;
        cluster.run_klamm("group create-queue new -t jobs")?;
    }
    let jobs = &describe(&cluster, "new")?["jobs"][0];
    assert!(jobs["ready"] == 1 && jobs["oldestMs"].is_i64(), "{jobs}");
    assert_eq!(cluster.run_klamm("consume jobs -gnew --queue -e")?, "after\n");
    Ok(())
}

#[test]
fn a_recreated_topic_is_read_from_its_beginning_until_the_queue_drops_it() -> Result<()> {
    const WORK: &str = "consume jobs -gnew --queue -e";
    let cluster = two_queues("")?;
    for (has_worker, removal) in [(true, "delete new"), (false, "delete-offsets new --topic jobs")]
    {
        cluster.run_klamm("group create-queue new -t jobs")?;
        cluster.produce("jobs", "old\n")?;
        assert_prints(
            &cluster,
            "topic delete jobs",
            &["exit code 0", "1 unfinished job of queue new"],
        );
        cluster.run_klamm("topic create jobs")?;
        cluster.produce("jobs", "1\n2\n")?;
        if !has_worker {
            wait_for(&cluster, "group describe new -o json", "\"ready\": 2")?;
        }
        assert_eq!(cluster.run_klamm(WORK)?, "1\n2\n");
        cluster.run_klamm(&format!("group {removal}"))?;
        assert_eq!(cluster.run_klamm(WORK)?, "");
    }
    Ok(())
}

#[test]
fn topics_that_would_lose_jobs_are_named_at_the_creation() -> Result<()> {
    let cluster = two_queues("-c cleanup.policy=compact")?;
    cluster.run_klamm("topic alter dlq.workers -c cleanup.policy=compact")?;
    for (setting, warning) in [
        ("errors.deadletterqueue.topic.name=dlq.typo", "cannot take failed jobs"),
        ("errors.deadletterqueue.topic.name=dlq.workers", "replace each other"),
        ("klamm.share.delivery.delay.ms=60000", "min.compaction.lag.ms"),
    ] {
        assert_prints(
            &cluster,
            &format!("group create-queue new -t jobs -c {setting}"),
            &[warning],
        );
    }
    Ok(())
}

#[test]
fn declaring_a_queue_again_keeps_the_jobs_of_a_recreated_topic() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.run_klamm("group create-queue new -t jobs")?;
    cluster.run_klamm("topic delete jobs")?;
    cluster.run_klamm("topic create jobs")?;
    cluster.produce("jobs", "1\n")?;
    cluster.run_klamm("group create-queue new -t jobs")?;
    assert_eq!(cluster.run_klamm("consume jobs -gnew --queue -send -e")?, "1\n");
    Ok(())
}

#[test]
fn a_queue_that_another_tool_deleted_does_not_run_its_history() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.produce("jobs", "1\n")?;
    cluster.run_klamm("group create-queue new -t jobs")?;
    let console = e2e::console::Console::start(cluster.command("console")?)?;
    console.send(
        "POST /ui/group/delete",
        &["Content-Type: application/x-www-form-urlencoded"],
        "id=new&confirmed=true",
    )?;
    assert_prints(&cluster, "group describe new", &["exit code 1"]);
    assert_eq!(cluster.run_klamm("consume jobs -gnew --queue -e")?, "");
    Ok(())
}
