//! Mirrored topics that are deleted and undeleted, in either cluster.

use super::*;

const KEEP: &str = "klamm.deleted.topic.retention.ms=3600000";

/// The source's topic `jobs` has two records that have failed, and dead letters without their content.
fn start_with_dead_letters() -> Result<(Cluster, Cluster)> {
    let (source, copy) = start_pair(&[KEEP])?;
    source.run_klamm("topic create jobs -p 1")?;
    source.create_dead_letter_topic("workers")?;
    source.configure_queue("workers", &[])?;
    source.produce("jobs", "1\n2\n")?;
    source.command("consume jobs -g workers --queue -e")?.args(["--exec", "exit 65"]).output()?;
    wait_for(&source, "consume dlq.workers -e -f %o,", "0,1,")?;
    Ok((source, copy))
}

#[test]
fn a_redrive_follows_a_new_name_and_then_a_cut_over() -> Result<()> {
    let (source, copy) = start_with_dead_letters()?;
    source.run_klamm("topic delete jobs")?;
    source.run_klamm("topic undelete jobs --as tasks")?;
    follow(&copy, &source, "--wait")?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    assert_prints(&copy, "redrive dlq.workers tasks", &["sent 2 records"]);
    Ok(())
}

#[test]
fn a_redrive_finds_its_records_in_an_undeleted_copy() -> Result<()> {
    let (source, copy) = start_with_dead_letters()?;
    follow(&copy, &source, "--wait")?;
    copy.run_klamm("mirror pause m")?;
    copy.run_klamm("topic delete jobs")?;
    copy.run_klamm("topic undelete jobs")?;
    copy.run_klamm("mirror failover m --yes")?;
    assert_prints(&copy, "redrive dlq.workers jobs", &["sent 2 records"]);
    Ok(())
}

#[test]
fn records_that_a_failover_left_behind_stay_reported_after_an_undelete() -> Result<()> {
    let (source, copy) = start_pair(&[KEEP])?;
    source.run_klamm("topic create orders -p 1")?;
    source.produce("orders", "copied\n")?;
    follow(&copy, &source, "--wait")?;
    copy.run_klamm("mirror failover m --yes")?;
    copy.run_klamm("topic delete orders")?;
    copy.run_klamm("topic undelete orders")?;
    source.produce("orders -T 2020-01-01T00:00:00Z", "left\n")?;
    wait_for(&copy, "mirror status m", "offsets 1 to 1 of the source were not copied")
}

#[test]
fn a_new_user_of_a_deleted_topics_name_gets_no_acl_for_its_copy() -> Result<()> {
    let (source, copy) = start_pair(&ACLS)?;
    source.run_klamm("topic create salaries other -p 1")?;
    follow(&copy, &source, "--acls --wait")?;
    source.run_klamm("topic delete salaries")?;
    for topic in ["salaries", "other"] {
        source.run_klamm(&format!("acl add --user heir --topic {topic} --operation Read"))?;
    }
    wait_for(&copy, "acl list", "other")?;
    assert!(!copy.run_klamm("acl list")?.contains("salaries"));
    Ok(())
}
