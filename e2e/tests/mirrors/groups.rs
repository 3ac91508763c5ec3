//! Group offsets and settings, and consumers that stay behind.

use super::*;

const WORK: &str = "consume jobs -g workers --queue -e";

#[test]
fn a_failover_skips_no_input_whose_output_is_missing() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm("topic create input output -p 1")?;
    source.produce("input", "1\n2\n3\n")?;
    source.commit("app", "input", &[1])?;
    follow(&copy, &source, "--rate-limit 1Ki --wait")?;
    write_large(&source, "output", 5)?;
    source.commit("app", "input", &[3])?;
    source.commit("new", "input", &[3])?;
    wait_for(&copy, "group list", "new")?;
    assert_prints(&copy, "mirror cutover m --topics input|typo", &["exit code 1", "typo"]);
    copy.run_klamm("mirror failover m --yes")?;
    assert_eq!(copy.run_klamm("consume input -g app -e")?, "2\n3\n");
    assert_prints(&copy, "group describe new -o json", &["\"committed\": 0"]);
    Ok(())
}

#[test]
fn a_queue_moves_with_its_settings_and_its_dead_letter_topic() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm("topic create jobs -p 1")?;
    source.create_dead_letter_topic("workers")?;
    source.configure_queue("workers", &[("errors.deadletterqueue.copy.record.enable", "true")])?;
    source.produce("jobs", "done\n")?;
    source.run_klamm(WORK)?;
    source.produce("jobs", "failing\n")?;
    follow(&copy, &source, "--wait")?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    copy.command(WORK)?.args(["--exec", "exit 65"]).output()?;
    wait_for(&copy, "consume dlq.workers -e", "exit code 0\nfailing\n")
}

#[test]
fn a_consumer_that_stays_on_the_source_is_reported() -> Result<()> {
    let (source, copy) = start()?;
    source.commit("shop", "orders", &[3])?;
    let _member = source.start_member("shop", "orders")?;
    wait_for(&source, "group describe shop", "Stable")?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    wait_for(&copy, "doctor", "group shop reads orders, and still has members in the source")
}

#[test]
fn a_queue_follows_a_reset_during_a_pause_and_again_after_a_test_failover() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm("topic create jobs -p 1")?;
    source.run_klamm("group alter workers -c share.auto.offset.reset=earliest")?;
    source.produce("jobs", "1\n2\n")?;
    source.run_klamm(WORK)?;
    follow(&copy, &source, "--wait")?;
    copy.run_klamm("mirror pause m")?;
    source.run_klamm("group reset workers --to beginning")?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    assert_eq!(copy.run_klamm(WORK)?, "1\n2\n");
    copy.run_klamm("mirror delete m")?;
    follow(&copy, &source, "--adopt-existing")?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    assert_eq!(copy.run_klamm(WORK)?, "1\n2\n");
    Ok(())
}

#[test]
fn a_group_that_has_not_run_gets_its_denials_and_hidden_settings_are_reported() -> Result<()> {
    let (source, copy) = start_with_restricted_source()?;
    source.run_klamm("topic create orders -p 1")?;
    source.run_klamm("acl add --user * --group pay.roll --operation Read")?;
    source.run_klamm("acl add --user intern --group pay. --prefixed --operation All --deny")?;
    source.run_klamm(
        "acl add --user * --cluster-resource --operation Describe,ClusterAction,Create",
    )?;
    follow(&copy, &source, "--acls --wait")?;
    assert_prints(&copy, "acl list", &["intern"]);
    assert_prints(&copy, "mirror status m", &["groups that have not run yet"]);
    Ok(())
}

#[test]
fn offsets_wait_for_the_output_in_another_mirror() -> Result<()> {
    let (source, copy) = start()?;
    source.run_klamm("topic create output -p 1")?;
    copy.run_klamm(&format!(
        "mirror create bulk --source {} --topics output --rate-limit 1Ki --wait",
        source.bootstrap()
    ))?;
    write_large(&source, "output", 5)?;
    source.commit("shop", "orders", &[3])?;
    wait_for(&copy, "mirror status m", "all offsets wait for mirror bulk")?;
    let mut cutover = copy.command("mirror cutover m --wait 1m")?.spawn()?;
    std::thread::sleep(Duration::from_secs(6));
    assert_eq!(cutover.try_wait()?, None, "a cut-over waits too");
    cutover.kill()?;
    cutover.wait()?;
    copy.run_klamm("mirror failover m --yes")?;
    assert_eq!(copy.run_klamm("consume orders -g shop -e")?, "c\n");
    Ok(())
}

#[test]
fn a_redrive_continues_after_a_cut_over_with_letters_that_have_no_copy() -> Result<()> {
    const REDRIVE: &str = "redrive dlq.workers jobs";
    let (source, mut copy) = start_pair(&[])?;
    source.run_klamm("topic create jobs -p 1")?;
    source.create_dead_letter_topic("workers")?;
    source.configure_queue("workers", &[])?;
    follow(&copy, &source, "--wait")?;
    copy.terminate(1)?;
    copy.wait_for_exit(1)?;
    copy.start_broker(1)?;
    copy.wait_until_ready(1)?;
    source.produce("jobs", "1\n2\n")?;
    source.command(WORK)?.args(["--exec", "exit 65"]).output()?;
    assert_prints(&copy, REDRIVE, &["exit code 1", "redrive in the source"]);
    source.run_klamm(&format!("{REDRIVE} -w value=2"))?;
    copy.run_klamm("mirror cutover m --wait 1m")?;
    copy.run_klamm(REDRIVE)?;
    assert_eq!(copy.run_klamm("consume jobs -e -f %s")?, "1221");
    let (third, _) = start_pair(&[])?;
    follow(&third, &copy, "--wait")?;
    third.run_klamm("mirror cutover m --wait 1m")?;
    third.run_klamm("group delete klamm-redrive:dlq.workers:jobs")?;
    assert_prints(&third, &format!("{REDRIVE} --dry-run"), &["would send 2 records"]);
    Ok(())
}

#[test]
fn a_copied_queue_names_its_repeats_and_counts_no_losses_of_its_own() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm("topic create jobs -p 1")?;
    source
        .run_klamm("group create-queue workers -t jobs -c klamm.share.retry.backoff.ms=900000")?;
    source.produce("jobs", "1\n0\n0\n")?;
    source.command(WORK)?.args(["-c3", "--exec", "exit $(cat)"]).output()?;
    follow(&copy, &source, "--wait")?;
    wait_for(&copy, "mirror status m", "queue workers would repeat 2 finished job(s)")?;
    copy.run_klamm("topic alter jobs -c retention.ms=1")?;
    wait_for(&copy, "group describe workers -o json", "\"ready\": 0")?;
    assert_prints(&copy, "group describe workers -o json", &["\"expired\": 0"]);
    Ok(())
}
