//! Reversals, and the return of a primary after a failover.

use super::*;

#[test]
fn settings_follow_after_a_drill_and_the_standby_keeps_its_own() -> Result<()> {
    let (east, west) = start()?;
    west.run_klamm("topic alter orders -c segment.ms=777777")?;
    west.run_klamm("mirror reverse m")?;
    east.run_klamm("mirror reverse m")?;
    east.run_klamm("topic alter orders -c retention.ms=987654321")?;
    wait_for(&west, "topic describe orders", "987654321")?;
    assert_prints(&west, "topic describe orders", &["777777"]);
    assert!(!east.run_klamm("topic describe orders")?.contains("777777"));
    west.run_klamm("topic alter orders -c retention.ms=86400000")?;
    wait_for(&west, "mirror status m", "retention.ms is 86400000 here and 987654321 in the source")
}

#[test]
fn a_drill_leaves_the_acls_as_they_were_and_revocations_follow() -> Result<()> {
    const PREFIX: &str = "--user app --topic pay. --prefixed --operation Read";
    let (east, west) = start_pair(&ACLS)?;
    east.run_klamm("topic create pay.cards -p 1")?;
    east.run_klamm(&format!("acl add {PREFIX}"))?;
    west.run_klamm("acl add --user analyst --topic pay.cards --operation Read")?;
    let standbys_own = west.run_klamm("acl list")?;
    follow(&west, &east, "--acls --wait")?;
    let before = [east.run_klamm("acl list")?, west.run_klamm("acl list")?];
    west.run_klamm("mirror reverse m")?;
    east.run_klamm("mirror reverse m")?;
    assert_eq!([east.run_klamm("acl list")?, west.run_klamm("acl list")?], before);
    east.run_klamm(&format!("acl delete {PREFIX}"))?;
    wait_until("the revocation follows", TIMEOUT, || {
        Ok((west.run_klamm("acl list")? == standbys_own).then_some(()))
    })
}

#[test]
fn a_returning_primary_sets_only_its_diverged_records_aside() -> Result<()> {
    let (east, west) = start()?;
    west.run_klamm("mirror failover m --yes")?;
    east.produce("orders", "late\n")?;
    west.produce("orders", "d\ne\n")?;
    west.run_klamm("mirror delete m")?;
    follow(&east, &west, "--adopt-existing")?;
    wait_for(&east, "mirror repair m", "orders-0: set the records from offset 3 on aside")?;
    assert_eq!(east.run_klamm("consume orders -e")?, "a\nb\nc\nlate\n");
    east.run_klamm("mirror repair m --yes")?;
    east.run_klamm("mirror cutover m --wait 1m")?;
    assert_eq!(east.run_klamm("consume orders -e")?, "a\nb\nc\nd\ne\n");
    let mut kept = Vec::new();
    for directory in std::fs::read_dir(east.disk(1))? {
        let directory = directory?.path();
        if directory.to_string_lossy().ends_with("-stray") {
            for file in std::fs::read_dir(directory)? {
                kept.extend(std::fs::read(file?.path())?);
            }
        }
    }
    assert!(String::from_utf8_lossy(&kept).contains("late"));
    Ok(())
}

#[test]
fn a_key_that_was_deleted_during_a_long_failover_does_not_return() -> Result<()> {
    let (east, west) = start_pair(&[])?;
    east.run_klamm(&format!(
        "topic create customers -p 1 {COMPACTED} -c delete.retention.ms=3000"
    ))?;
    east.produce("customers -K :", "erased:personal\nkept:1\n")?;
    follow(&west, &east, "--wait")?;
    west.run_klamm("mirror failover m --yes")?;
    west.produce("customers -K : -Z", "erased:\n")?;
    compact_away(&west, "customers", "erased")?;
    follow(&east, &west, "--adopt-existing")?;
    wait_for(&east, "mirror status m", "OvertakenByCompaction")?;
    east.run_klamm("mirror repair m --yes")?;
    east.run_klamm("mirror cutover m --wait 1m")?;
    assert!(east.run_klamm("consume customers -e")?.starts_with("1\n"));
    Ok(())
}

#[test]
fn a_drill_does_not_apply_the_standbys_retention_or_group_settings_to_the_primary() -> Result<()> {
    let (east, west) = start_pair(&[])?;
    east.run_klamm("topic create orders -p 1 -c retention.ms=-1")?;
    west.run_klamm("topic create orders -p 1 -c retention.ms=3600000")?;
    east.produce("orders -T 2020-01-01T00:00:00Z", "old\n")?;
    east.run_klamm("group alter workers -c share.delivery.count.limit=7")?;
    follow(&west, &east, "--follow-log-start --wait")?;
    west.run_klamm("group alter workers -c share.delivery.count.limit=3")?;
    await_expiry(&west, "orders")?;
    west.run_klamm("mirror reverse m --accept RecordsLeftBehind")?;
    west.produce("orders", "new\n")?;
    west.run_klamm("topic alter orders -c retention.ms=5400000")?;
    assert_prints(
        &east,
        "mirror cutover m --wait 1m",
        &["exit code 0", "own value of share.delivery.count.limit"],
    );
    assert_eq!(east.run_klamm("consume orders -e")?, "old\nnew\n");
    Ok(())
}

#[test]
fn a_reversal_includes_the_topics_that_no_longer_match() -> Result<()> {
    let (east, west) = start()?;
    west.run_klamm(&format!(
        "mirror create m --replace --source {} --topics other",
        east.bootstrap()
    ))?;
    west.run_klamm("mirror reverse m --accept GroupNotMirrored")?;
    assert!(error(east.produce("orders", "x\n")).contains("mirror m"));
    Ok(())
}

#[test]
fn unread_records_that_the_returning_primary_has_deleted_are_copied_by_a_repair() -> Result<()> {
    let (east, west) = start()?;
    west.run_klamm("mirror failover m --yes")?;
    east.run_klamm("topic trim orders --before end --yes")?;
    follow(&east, &west, "--adopt-existing")?;
    wait_for(&east, "mirror status m", "group shop would skip 1 record")?;
    assert_prints(
        &east,
        "mirror repair m --topic orders --partition 0 --yes",
        &["exit code 0", "groups that run here go back"],
    );
    east.run_klamm("mirror cutover m --wait 1m")?;
    assert_eq!(east.run_klamm("consume orders -g shop -e")?, "c\n");
    Ok(())
}

#[test]
fn offsets_wait_for_a_transaction_that_the_returning_primary_has_left_open() -> Result<()> {
    let (east, west) = start()?;
    let partition = client::TopicPartition::new("orders", 0);
    east.with_producer("old", async |producer| producer.send_offset("shop", &partition, 2).await)?;
    west.run_klamm("mirror failover m --yes")?;
    west.commit("shop", "orders", &[3])?;
    follow(&east, &west, "--adopt-existing")?;
    wait_for(&east, "mirror status m", "group shop waits for an open transaction")?;
    east.with_producer("old", async |_| Ok(()))?;
    east.run_klamm("mirror cutover m --wait 1m")?;
    assert_eq!(east.run_klamm("consume orders -g shop -e")?, "");
    Ok(())
}

#[test]
fn a_trim_during_a_test_failover_does_not_reach_the_primary() -> Result<()> {
    let (east, west) = start()?;
    west.run_klamm("mirror failover m --yes")?;
    west.run_klamm("topic trim orders --before 2 --yes")?;
    follow(&east, &west, "--adopt-existing --follow-log-start --wait")?;
    west.produce("orders", "d\n")?;
    wait_for(&east, "consume orders -e", "a\nb\nc\nd\n")?;
    west.run_klamm("topic trim orders --before 3 --yes")?;
    wait_for(&east, "consume orders -e", "exit code 0\nd\n")
}

#[test]
fn a_reversal_brings_neither_a_standbys_wildcard_nor_a_revoked_acl_to_the_primary() -> Result<()> {
    const PREFIX: &str = "--user former --topic pay --prefixed --operation Read";
    let (east, west) = start_pair(&ACLS)?;
    east.run_klamm("topic create pay clicks -p 1")?;
    east.run_klamm("acl add --user app --topic clicks --operation Read")?;
    let expected = east.run_klamm("acl list")?;
    east.run_klamm(&format!("acl add {PREFIX}"))?;
    west.run_klamm("acl add --user app --topic * --operation Read")?;
    follow(&west, &east, "--acls --wait")?;
    west.run_klamm("mirror reverse m")?;
    east.run_klamm(&format!("acl delete {PREFIX}"))?;
    assert_prints(&east, "mirror reverse m", &["exit code 0", "it was revoked here"]);
    assert_eq!(east.run_klamm("acl list")?, expected);
    assert!(!west.run_klamm("acl list")?.contains("former"));
    Ok(())
}

#[test]
fn an_acl_that_the_standby_gets_while_it_does_not_follow_stays_there() -> Result<()> {
    let (east, west) = start_pair(&ACLS)?;
    east.run_klamm("topic create pay -p 1")?;
    follow(&west, &east, "--acls --wait")?;
    west.run_klamm("mirror pause m")?;
    west.run_klamm("acl add --user analyst --topic pay --operation Read")?;
    west.run_klamm("mirror failover m --yes")?;
    west.run_klamm("mirror delete m")?;
    follow(&east, &west, "--acls --adopt-existing --wait")?;
    assert!(!east.run_klamm("acl list")?.contains("analyst"));
    Ok(())
}

#[test]
fn a_topic_that_is_copied_again_names_the_standbys_settings_that_it_takes() -> Result<()> {
    let (east, west) = start()?;
    west.run_klamm("topic alter orders -c retention.ms=3600000")?;
    west.run_klamm("mirror reverse m")?;
    east.run_klamm("topic delete orders")?;
    wait_for(&east, "mirror status m", "retention.ms=3600000 was the source's own choice")
}

/// Has a queue fail all jobs of the topic `jobs`. Its dead letters go to `dlq.workers`.
fn fail_jobs(cluster: &Cluster, group: &str, has_copies: bool) -> Result<()> {
    cluster.configure_queue(group, &[])?;
    cluster.run_klamm(&format!(
        "group alter {group} -c errors.deadletterqueue.topic.name=dlq.workers -c errors.deadletterqueue.copy.record.enable={has_copies}"
    ))?;
    let mut consume = cluster.command(&format!("consume jobs -g {group} --queue -e"))?;
    consume.args(["--exec", "exit 65"]).output()?;
    Ok(())
}

/// Returns a cluster where a repair has replaced the redriven jobs 1 and 2 with 3, 4 and 5.
fn lose_a_redrive(has_copies: bool) -> Result<Cluster> {
    let (east, west) = start_pair(&[])?;
    east.run_klamm("topic create jobs -p 1")?;
    east.create_dead_letter_topic("workers")?;
    east.produce("jobs", "1\n2\n")?;
    fail_jobs(&east, "workers", has_copies)?;
    fail_jobs(&east, "auditors", has_copies)?;
    wait_for(&east, "consume dlq.workers -e -f %o,", "0,1,2,3,")?;
    follow(&west, &east, "--wait")?;
    west.run_klamm("mirror failover m --yes")?;
    assert_prints(&east, "redrive dlq.workers jobs", &["sent 2 records"]);
    west.produce("jobs", "3\n4\n5\n")?;
    follow(&east, &west, "--adopt-existing")?;
    wait_for(&east, "mirror repair m --yes", "set the records from offset 2 on aside")?;
    east.run_klamm("mirror cutover m --wait 1m")?;
    Ok(east)
}

#[test]
fn a_lost_redrive_is_reported_after_its_offsets_are_trimmed_and_its_topic_is_renamed() -> Result<()>
{
    let east = lose_a_redrive(true)?;
    east.run_klamm("cluster config -c klamm.deleted.topic.retention.ms=3600000")?;
    east.run_klamm("topic trim jobs --before 4")?;
    east.run_klamm("topic delete jobs")?;
    east.run_klamm("topic undelete jobs --as tasks")?;

    assert_prints(
        &east,
        "redrive dlq.workers tasks",
        &["exit code 1", "tasks may have lost records"],
    );
    east.run_klamm("redrive dlq.workers tasks --resend-lost --count 1")?;
    east.run_klamm("redrive dlq.workers tasks")?;
    assert_eq!(east.run_klamm("consume tasks -e -f %s,")?, "5,1,2,");
    Ok(())
}

#[test]
fn a_redrive_that_a_repair_has_set_aside_is_reported_and_can_be_repeated() -> Result<()> {
    let east = lose_a_redrive(false)?;
    let report = ["exit code 1", "jobs has lost records that were redriven from offsets 0 to 1"];
    assert_prints(&east, "redrive dlq.workers jobs", &report);
    east.run_klamm("redrive dlq.workers jobs --resend-lost --count 1")?;
    east.run_klamm("redrive dlq.workers jobs")?;
    assert_eq!(east.run_klamm("consume jobs -e -f %s,")?, "1,2,3,4,5,1,2,");
    Ok(())
}
