//! Retention, compaction and losses in the source.

use super::*;

#[test]
fn only_a_complete_copy_stops_when_retention_overtakes_it() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    let overtake = |value: &str, flags: &str| {
        copy.run_klamm("mirror pause m")?;
        source.produce("clicks", "missed\n")?;
        source.run_klamm("topic trim clicks --before end --yes")?;
        source.produce("clicks", value)?;
        follow(&copy, &source, &format!("--replace {flags}"))?;
        copy.run_klamm("mirror resume m")
    };
    source.run_klamm("topic create clicks -p 1")?;
    write_large(&source, "clicks", 4)?;
    follow(&copy, &source, "--rate-limit 1Ki")?;
    wait_for(&copy, "consume clicks -e", "xxx")?;
    overtake("first\n", "")?;
    copy.run_klamm("mirror status m --wait")?;
    overtake("second\n", "")?;
    wait_for(&copy, "mirror repair m --yes", "clicks-0: skip the records")?;
    wait_for(&copy, "consume clicks -e", "first\nsecond\n")?;
    copy.run_klamm("mirror status m --wait")?;
    overtake("third\n", "--follow-log-start")?;
    wait_for(&copy, "consume clicks -e", "exit code 0\nthird\n")
}

#[test]
fn an_idle_topic_is_copied_however_briefly_it_keeps_tombstones() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm(&format!("topic create state -p 1 {COMPACTED} -c delete.retention.ms=1"))?;
    write_large(&source, "state", 3)?;
    source.produce("state -K : -Z", "gone:\n")?;
    compact_away(&source, "state", "gone")?;
    follow(&copy, &source, "--rate-limit 100Ki --wait")?;
    assert_prints(&copy, "mirror verify m", &["exit code 0"]);
    Ok(())
}

/// Makes a single broker lose the records of a partition that are beyond `length` bytes.
fn lose_tail(cluster: &mut Cluster, topic: &str, length: u64) -> Result<()> {
    cluster.terminate(1)?;
    cluster.wait_for_exit(1)?;
    std::fs::File::options().write(true).open(first_segment(cluster, topic))?.set_len(length)?;
    for file in std::fs::read_dir(cluster.disk(1))? {
        let path = file?.path();
        if path.to_string_lossy().contains("checkpoint") {
            std::fs::remove_file(path)?;
        }
    }
    cluster.start_broker(1)?;
    cluster.wait_until_ready(1)
}

fn first_segment(cluster: &Cluster, topic: &str) -> std::path::PathBuf {
    cluster.disk(1).join(format!("{topic}-0/00000000000000000000.log"))
}

/// Writes `balance`, and lets the copy get a second value, which the source loses and compacts over.
pub(super) fn hide_a_loss(source: &mut Cluster, copy: &Cluster) -> Result<()> {
    source.run_klamm("topic create balances -p 1 -c cleanup.policy=compact")?;
    source.produce("balances -k balance", "100\n")?;
    source.produce("balances -k balance", "lost\n")?;
    wait_for(copy, "consume balances -e", "lost")?;
    copy.run_klamm("mirror pause m")?;
    let first_batch =
        wire::record::Header::parse(&std::fs::read(first_segment(source, "balances"))?)?.size;
    lose_tail(source, "balances", first_batch as u64)?;
    source.run_klamm(&format!("topic alter balances {COMPACTED}"))?;
    source.produce("balances -k filler", "replacement\n")?;
    compact_away(source, "balances", "replacement")
}

#[test]
fn a_loss_that_compaction_hides_is_found_by_leader_epoch() -> Result<()> {
    let (mut source, copy) = start_pair(&[])?;
    follow(&copy, &source, "")?;
    hide_a_loss(&mut source, &copy)?;
    copy.run_klamm("mirror resume m")?;
    wait_for(&copy, "mirror status m", "balances-0: SourceTruncated")
}

#[test]
fn tombstones_expire_by_the_sources_lowest_setting() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm(&format!("topic create state -p 1 {COMPACTED} -c delete.retention.ms=1"))?;
    copy.run_klamm("topic create state -p 1 -c delete.retention.ms=604800000")?;
    source.produce("state -K :", "erased:1\n")?;
    follow(&copy, &source, "--wait")?;
    copy.run_klamm("mirror pause m")?;
    source.produce("state -K : -Z", "erased:\n")?;
    compact_away(&source, "state", "erased")?;
    source.run_klamm("topic alter state -c delete.retention.ms=604800000")?;
    copy.run_klamm("mirror resume m")?;
    wait_for(&copy, "mirror status m", "OvertakenByCompaction")
}

#[test]
fn a_skip_ends_the_transactions_whose_markers_it_may_miss() -> Result<()> {
    // With two transactions, the one skipped offset cannot hold their markers.
    for ids in [&["aborted"][..], &["aborted", "open"]] {
        let (source, copy) = start()?;
        for id in ids {
            source.open_transaction(id, "orders")?;
        }
        copy.run_klamm("mirror status m --wait")?;
        copy.run_klamm("mirror pause m")?;
        source.transaction("aborted", "orders", "later", Some(true))?;
        source.run_klamm(&format!("topic trim orders --before {} --yes", ids.len() + 4))?;
        copy.run_klamm("mirror resume m")?;
        for _ in ids {
            wait_for(&copy, "mirror repair m --yes", "exit code 0\norders-0")?;
        }
        wait_for(&copy, "consume orders -e", "a\nb\nc\nlater\n")?;
    }
    Ok(())
}

#[test]
fn an_uncompacted_copy_notices_that_the_source_began_to_compact_during_a_pause() -> Result<()> {
    let (source, copy) = start_pair(&[])?;
    source.run_klamm("topic create state -p 1")?;
    copy.run_klamm("topic create state -p 1 -c cleanup.policy=delete -c retention.ms=-1")?;
    source.produce("state -K :", "erased:1\n")?;
    follow(&copy, &source, "--wait")?;
    copy.run_klamm("mirror pause m")?;
    source.run_klamm(&format!("topic alter state {COMPACTED} -c delete.retention.ms=1"))?;
    source.produce("state -K : -Z", "erased:\n")?;
    compact_away(&source, "state", "erased")?;
    copy.run_klamm("mirror resume m")?;
    wait_for(&copy, "mirror status m", "OvertakenByCompaction")
}
