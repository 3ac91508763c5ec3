//! What a promotion would move or repeat, and what a standby needs to take the primary's place.

use super::*;

#[test]
fn a_reversal_waits_until_each_hazard_is_accepted_by_name() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm("topic create jobs -p 1")?;
    source
        .run_klamm("group create-queue workers -t jobs -c klamm.share.retry.backoff.ms=900000")?;
    source.produce("jobs", "1\n0\n0\n")?;
    source
        .command("consume jobs -g workers --queue -c3")?
        .args(["--exec", "exit $(cat)"])
        .output()?;
    source.commit("forgotten", "jobs", &[2])?;
    source.commit("audit", "jobs", &[3])?;
    let bootstrap = source.bootstrap();
    copy.run_klamm(&format!(
        "mirror create m --source {bootstrap} --topics jobs --groups workers|audit --wait"
    ))?;
    copy.commit("audit", "jobs", &[1])?;
    let hazards = [
        "queue workers would repeat 2 finished",
        "group forgotten would start anew in 1 partition",
        "would repeat 2 and skip 0",
    ];
    let hint = "--accept JobsRepeat,GroupMoves,GroupNotMirrored";
    assert_prints(&copy, "mirror reverse m", &[&hazards[..], &["exit code 1", hint]].concat());
    assert_prints(&copy, "mirror reverse m --accept JobsRepeat", &["exit code 1", hint]);
    assert_prints(&copy, "mirror status m", &["Mirroring"]);
    assert_prints(&source, "mirror status", &["no mirrors"]);
    assert_prints(&copy, &format!("mirror reverse m {hint}"), &["exit code 0"]);
    Ok(())
}

#[test]
fn a_failover_prints_what_was_known_before_the_source_was_lost() -> Result<()> {
    let (mut source, copy) = start()?;
    copy.commit("shop", "orders", &[3])?;
    wait_for(&copy, "mirror status m", "GroupMoves")?;
    source.kill(1)?;
    wait_for(&copy, "mirror status m", "SourceUnavailable")?;
    assert_prints(&copy, "mirror failover m --yes", &["exit code 0", "would repeat 0 and skip 1"]);
    Ok(())
}

#[test]
fn a_member_that_died_with_the_primary_does_not_keep_its_old_offsets() -> Result<()> {
    let (mut source, copy) = start()?;
    let member = source.start_member("shop", "orders")?;
    wait_for(&source, "group describe shop", "Stable")?;
    source.kill(1)?;
    drop(member);
    copy.run_klamm("mirror failover m --yes")?;
    copy.produce("orders", "d\n")?;
    copy.commit("shop", "orders", &[4])?;
    copy.run_klamm("mirror delete m")?;
    source.start_broker(1)?;
    source.wait_until_ready(1)?;
    follow(&source, &copy, "--adopt-existing --wait")?;
    source.run_klamm("mirror cutover m")?;
    assert_prints(&source, "group describe shop -o json", &["\"committed\": 4"]);
    Ok(())
}

#[test]
fn a_cut_over_that_fails_while_its_cluster_stalls_is_withdrawn() -> Result<()> {
    let (source, mut copy) = start()?;
    source.open_transaction("billing", "orders")?;
    let mut command = copy.command("mirror cutover m --wait 1m --timeout 2s")?;
    let command = Process::start_logged("cutover", &mut command)?;
    wait_for(&copy, "mirror status m", "CuttingOver")?;
    copy.set_paused(1, true)?;
    std::thread::sleep(Duration::from_secs(6));
    copy.set_paused(1, false)?;
    command.wait_for("was not cut over")?;
    assert_prints(&copy, "mirror status m", &["Mirroring"]);
    Ok(())
}

#[test]
fn a_standby_follows_streams_and_redrives_and_names_weaker_settings() -> Result<()> {
    const PURGED: &str = "app-by-key-repartition";
    let (source, copy) = start_pair(&[])?;
    source.run_klamm(&format!("topic create {PURGED} -p 1"))?;
    source.run_klamm(
        "topic create ledger -p 1 -c klamm.deletion.protection=true -c klamm.durability=fsync",
    )?;
    source.produce(PURGED, "1\n")?;
    source.produce("ledger", "1\n")?;
    source.commit("klamm-redrive:ledger:jobs", "ledger", &[1])?;
    let bootstrap = source.bootstrap();
    copy.run_klamm(&format!(
        "mirror create m --source {bootstrap} --topics .* --groups app --wait"
    ))?;
    wait_for(&copy, "doctor", "only the source has klamm.deletion.protection=true")?;
    assert_prints(&copy, "topic describe ledger", &["fsync"]);
    copy.run_klamm("mirror pause m")?;
    source.produce(PURGED, "2\n3\n")?;
    source.run_klamm(&format!("topic trim {PURGED} --before end"))?;
    copy.run_klamm("mirror cutover m --wait 30s")?;
    assert_prints(&copy, "group list", &["klamm-redrive:ledger:jobs"]);
    Ok(())
}
