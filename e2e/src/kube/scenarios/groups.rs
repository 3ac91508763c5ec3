//! ConsumerGroup scenarios: offset resets that apply once per token, with or without members, and
//! lag reporting.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::super::context::wait_until;
use super::super::{Scenario, TestContext};
use super::{cluster, klamm, topic};
use crate::event::Event;
use crate::library::{Library, Timeouts};
use crate::process::{Process, TimedEvent};

pub(super) const ALL: &[Scenario] = &[
    Scenario {
        number: 37,
        name: "an empty group is reset to either end, an offset, a time and by a shift, once each",
        time_limit: Duration::from_secs(120),
        is_smoke: true,
        needs_testbed: false,
        run: reset_empty_group,
    },
    Scenario {
        number: 38,
        name: "a reset waits for members, is rejected because of them, or fences them, with three clients",
        time_limit: Duration::from_secs(300),
        is_smoke: false,
        needs_testbed: false,
        run: reset_active_group,
    },
    Scenario {
        number: 39,
        name: "a reset applies once, despite a repeated apply, an operator crash and a second operator",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: false,
        run: reset_exactly_once,
    },
    Scenario {
        number: 40,
        name: "the lag is correct without commits, after retention and after the topic is deleted",
        time_limit: Duration::from_secs(180),
        is_smoke: false,
        needs_testbed: false,
        run: report_lag,
    },
];

const KIND: &str = "consumergroup.klamm.io";
const GROUP: &str = "inventory";
const TOPIC: &str = "orders";
const PARTITIONS: u64 = 3;
const RECORDS: u64 = 30;
const SHORT_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for a client to join its group and consume.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(40);
const TIMEOUTS: Timeouts = Timeouts { session_ms: 10_000, heartbeat_ms: 500 };

/// Returns the YAML of a ConsumerGroup, with `extra_fields` after its `clusterRef`.
fn group(extra_fields: &str) -> String {
    format!(
        "---\napiVersion: klamm.io/v1alpha1\nkind: ConsumerGroup\nmetadata: {{name: {GROUP}}}\nspec: {{clusterRef: \
         {{name: demo}}{extra_fields}}}\n"
    )
}

/// Returns the YAML of a ConsumerGroup with a reset.
fn reset(token: &str, fields: &str) -> String {
    group(&format!(", reset: {{token: {token}, {fields}}}"))
}

/// Creates a Cluster and a topic with the same number of records in each partition.
fn set_up(ctx: &TestContext<'_>) -> Result<()> {
    let fast_retention = "config: {log.retention.check.interval.ms: \"1000\", ";
    ctx.apply(
        &(cluster("demo", 1).replace("config: {", fast_retention)
            + &topic(TOPIC, &format!("partitions: {PARTITIONS}"))),
    )?;
    ctx.wait_for_ready("cluster.klamm.io", "demo", "True", Duration::from_secs(30))?;
    ctx.wait_for_ready("topic.klamm.io", TOPIC, "True", SHORT_TIMEOUT)?;
    produce(ctx)
}

fn produce(ctx: &TestContext<'_>) -> Result<()> {
    let records: String = (0..RECORDS / PARTITIONS).map(|n| format!("order {n}\n")).collect();
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), records)?;
    let path = file.path().display().to_string();
    for partition in 0..PARTITIONS {
        let partition = partition.to_string();
        klamm(ctx, &["produce", TOPIC, "--partition", &partition, "--file", &path])?;
    }
    Ok(())
}

/// Consumes to the end as a group member, leaves, and returns the number of records.
fn consume(ctx: &TestContext<'_>) -> Result<u64> {
    let read = klamm(ctx, &["consume", TOPIC, "--group", GROUP, "--exit-at-end"])?;
    Ok(u64::try_from(read.lines().count())?)
}

/// Returns `status.lastReset`.
fn last_reset(ctx: &TestContext<'_>) -> Result<Value> {
    Ok(ctx.get(KIND, GROUP)?["status"]["lastReset"].clone())
}

/// Waits until the reset with `token` is in `phase`, and returns its status.
fn wait_for_reset(
    ctx: &TestContext<'_>,
    token: &str,
    phase: &str,
    timeout: Duration,
) -> Result<Value> {
    let mut last = Value::Null;
    let result = wait_until(&format!("the reset {token} is {phase}"), timeout, || {
        last = last_reset(ctx)?;
        Ok((last["token"] == token && last["phase"] == phase).then(|| last.clone()))
    });
    result.with_context(|| format!("the last reset is {last}"))
}

fn wait_for_lag(ctx: &TestContext<'_>, expected: u64) -> Result<()> {
    let mut last = Value::Null;
    wait_until(&format!("the lag is {expected}"), Duration::from_secs(45), || {
        last = ctx.get(KIND, GROUP)?["status"]["lag"].clone();
        Ok((last["total"] == expected).then_some(()))
    })
    .with_context(|| format!("the lag is {last}"))
}

fn reset_empty_group(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx)?;
    ensure!(consume(ctx)? == RECORDS, "the group did not read everything");
    ctx.apply(&group(""))?;
    ctx.wait_for_ready(KIND, GROUP, "True", SHORT_TIMEOUT)?;
    wait_for_lag(ctx, 0)?;
    let total = RECORDS;
    for (token, to, expected_lag) in [
        ("earliest", "position: Earliest", total),
        ("latest", "position: Latest", 0),
        ("back", "shiftBy: -2", 2 * PARTITIONS),
        ("offset", "offset: 4", total - 4 * PARTITIONS),
        ("long-ago", "timestamp: \"2001-01-01T00:00:00Z\"", total),
        // No record is that recent, so this resets to the end.
        ("latest-again", "ago: 0s", 0),
        ("undo", "snapshot: latest-again", total),
    ] {
        let before: u64 = last_reset(ctx)?["plan"].as_array().map_or(0, |it| it.len() as u64);
        ensure!(before == 0 || before == PARTITIONS, "{before} moves");
        ctx.apply(&reset(token, &format!("to: {{{to}}}")))?;
        let completed = wait_for_reset(ctx, token, "Complete", SHORT_TIMEOUT)?;
        let moves = completed["plan"].as_array().cloned().unwrap_or_default();
        let has_previous_offsets = moves.iter().all(|it| it["from"].is_u64());
        ensure!(moves.len() as u64 == PARTITIONS && has_previous_offsets, "{token}: {completed}");
        let actual_lag: u64 = broker_lag(ctx)?;
        ensure!(
            actual_lag == expected_lag,
            "{token}: the group has {actual_lag} records to read, not {expected_lag}"
        );
    }
    ensure!(consume(ctx)? == total, "the consumer did not resume at the reset's target");
    ensure!(consume(ctx)? == 0, "the reset was applied twice");
    Ok(())
}

/// Returns the group's lag as the brokers report it.
fn broker_lag(ctx: &TestContext<'_>) -> Result<u64> {
    let output = klamm(ctx, &["group", "describe", GROUP, "-o", "json"])?;
    let output: Value = serde_json::from_str(&output).context("klamm group describe")?;
    let offsets = output["offsets"].as_array().cloned().unwrap_or_default();
    // A partition without a committed offset would report no lag.
    ensure!(offsets.len() as u64 == PARTITIONS, "offsets of {} partitions", offsets.len());
    Ok(offsets.iter().filter_map(|it| it["lag"].as_u64()).sum())
}

fn reset_active_group(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx)?;
    ctx.apply(&group(""))?;
    for library in [Library::Java, Library::Python, Library::KafkaGo] {
        reset_with_fencing(ctx, library)
            .with_context(|| format!("a group with members of {}", library.name()))?;
    }
    let program = Library::FranzGo.build()?.with_prefix(ctx.env().prefix())?;
    let mut member = program.consume(&ctx.bootstrap("demo")?, TOPIC, GROUP, TIMEOUTS)?;
    wait_for_full_assignment(&member)?;
    ctx.apply(&reset("refused", "to: {position: Earliest}, whenActive: Fail"))?;
    let rejected = wait_for_reset(ctx, "refused", "Rejected", SHORT_TIMEOUT)?;
    ensure!(rejected["message"].as_str().is_some_and(|it| it.contains("member")), "{rejected}");
    ctx.apply(&reset("waits", "to: {position: Earliest}, whenActive: Wait"))?;
    wait_for_reset(ctx, "waits", "Pending", SHORT_TIMEOUT)?;
    member.stop()?;
    wait_for_reset(ctx, "waits", "Complete", Duration::from_secs(30))?;
    ensure!(broker_lag(ctx)? > 0, "the reset changed no offset");
    Ok(())
}

/// Resets an active group to the beginning. Its member must reread everything and commit no stale
/// offset.
fn reset_with_fencing(ctx: &mut TestContext<'_>, library: Library) -> Result<()> {
    let program = library.build()?.with_prefix(ctx.env().prefix())?;
    let mut member = program.consume(&ctx.bootstrap("demo")?, TOPIC, GROUP, TIMEOUTS)?;
    wait_for_full_assignment(&member)?;
    let total = record_count(ctx)?;
    let read = || {
        let is_record = |it: &&TimedEvent<Event>| matches!(it.event, Event::Record(_));
        member.with_events(|events| events.iter().filter(is_record).count() as u64)
    };
    wait_until("the member has committed all records", MEMBER_TIMEOUT, || {
        Ok(broker_lag(ctx).is_ok_and(|lag| lag == 0).then_some(()))
    })?;
    let before = read();
    let token = format!("fence-{}", library.name());
    ctx.apply(&reset(&token, "to: {position: Earliest}, whenActive: Fence"))?;
    let started_at = std::time::Instant::now();
    let mut phase = String::new();
    wait_until("the reset is done", SHORT_TIMEOUT, || {
        let last = last_reset(ctx)?;
        phase = last["phase"].as_str().unwrap_or_default().to_owned();
        let is_done = ["Complete", "Overwritten"].contains(&phase.as_str());
        Ok((last["token"] == *token && is_done).then_some(()))
    })?;
    // kafka-go may commit a stale offset when it rejoins. The operator must detect that, and the
    // test then repeats the reset.
    if phase == "Overwritten" {
        ensure!(library == Library::KafkaGo, "a stale offset overwrote the reset");
        ctx.record("kafka-go_overwrote", 1.0);
        ctx.apply(&reset(
            &format!("{token}-again"),
            "to: {position: Earliest}, whenActive: Fence",
        ))?;
    }
    wait_until("the member reads everything again", MEMBER_TIMEOUT, || {
        Ok((read() >= before + total).then_some(()))
    })?;
    ctx.record(&format!("{}_reads_again_s", library.name()), started_at.elapsed().as_secs_f64());
    wait_until("the member has committed all records again", MEMBER_TIMEOUT, || {
        Ok((broker_lag(ctx)? == 0).then_some(()))
    })?;
    member.stop()?;
    wait_until("the group is empty", MEMBER_TIMEOUT, || {
        let object = ctx.get(KIND, GROUP)?;
        Ok((object["status"]["members"] == 0).then_some(()))
    })
}

/// Waits until a member is assigned all partitions.
fn wait_for_full_assignment(member: &Process) -> Result<()> {
    wait_until("the member has all partitions", MEMBER_TIMEOUT, || {
        let is_full = |event: &Event| matches!(event, Event::Assigned { partitions } if partitions.len() as u64 == PARTITIONS);
        Ok(member.with_events(|events| events.iter().any(|it| is_full(&it.event))).then_some(()))
    })
}

/// Returns the number of records in the topic.
fn record_count(ctx: &TestContext<'_>) -> Result<u64> {
    let read = klamm(ctx, &["consume", TOPIC, "--exit-at-end"])?;
    Ok(u64::try_from(read.lines().count())?)
}

fn reset_exactly_once(ctx: &mut TestContext<'_>) -> Result<()> {
    let result = check_reset_once(ctx);
    // Restore the single operator, even after a failure.
    ctx.scale_operator(1).and(result)
}

/// Returns each partition's offset before a reset. Only the operator that ran the reset reports the
/// target offsets.
fn previous_offsets(reset: &Value) -> Vec<(String, String, String)> {
    let moves = reset["plan"].as_array().cloned().unwrap_or_default();
    let text = |it: &Value, key: &str| it[key].to_string();
    moves.iter().map(|it| (text(it, "topic"), text(it, "partition"), text(it, "from"))).collect()
}

fn check_reset_once(ctx: &TestContext<'_>) -> Result<()> {
    set_up(ctx)?;
    consume(ctx)?;
    ctx.apply(&group(""))?;
    ctx.wait_for_ready(KIND, GROUP, "True", SHORT_TIMEOUT)?;
    let reset_yaml = reset("again", "to: {position: Earliest}");
    ctx.apply(&reset_yaml)?;
    ctx.kill_operator()?;
    wait_for_reset(ctx, "again", "Complete", Duration::from_secs(60))?;
    ensure!(consume(ctx)? == RECORDS, "the reset changed no offset");
    // Apply the same token again, with a new operator and a second replica.
    ctx.scale_operator(2)?;
    ctx.apply(&reset_yaml)?;
    ctx.kubectl(&["annotate", KIND, GROUP, "touched=yes"])?;
    ctx.kill_operator()?;
    std::thread::sleep(Duration::from_secs(20));
    ensure!(consume(ctx)? == 0, "the same token reset the group again");
    let completed = last_reset(ctx)?;
    ensure!(completed["token"] == "again" && completed["phase"] == "Complete", "{completed}");
    // If the status is lost, the operator restores it from the coordinator's journal.
    let clear_status =
        ["--subresource=status", "--type=merge", "-p", "{\"status\":{\"lastReset\":null}}"];
    ctx.kubectl(&[&["patch", KIND, GROUP], &clear_status[..]].concat())?;
    ctx.kubectl(&["annotate", KIND, GROUP, "touched=again", "--overwrite"])?;
    let restored = wait_for_reset(ctx, "again", "Complete", Duration::from_secs(60))?;
    ensure!(
        previous_offsets(&restored) == previous_offsets(&completed),
        "the status is {restored}, but was {completed}"
    );
    ensure!(consume(ctx)? == 0, "the same token reset the group again");
    Ok(())
}

fn report_lag(ctx: &mut TestContext<'_>) -> Result<()> {
    set_up(ctx)?;
    consume(ctx)?;
    ctx.apply(&group(""))?;
    ctx.wait_for_ready(KIND, GROUP, "True", SHORT_TIMEOUT)?;
    wait_for_lag(ctx, 0)?;
    produce(ctx)?;
    wait_for_lag(ctx, RECORDS)?;
    // Deleted records do not count as lag, and the lag is never negative.
    klamm(ctx, &["topic", "alter", TOPIC, "--config", "retention.ms=1"])?;
    wait_for_lag(ctx, 0)?;
    // A group that never committed is reported as not found.
    let fresh = group(", groupId: fresh").replace(GROUP, "fresh");
    ctx.apply(&fresh)?;
    ctx.wait_for_ready(KIND, "fresh", "True GroupNotFound", SHORT_TIMEOUT)?;
    ctx.kubectl(&["delete", "topic.klamm.io", TOPIC, "--timeout=20s"])?;
    wait_until("the status no longer lists the deleted topic", Duration::from_secs(45), || {
        let status = ctx.get(KIND, GROUP)?["status"].clone();
        let topics = status["topics"].as_array().map_or(0, Vec::len);
        Ok((topics == 0 && status["lag"]["total"].as_i64().unwrap_or(0) == 0).then_some(()))
    })
}
