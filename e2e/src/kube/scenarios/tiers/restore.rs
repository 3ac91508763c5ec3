//! Restores a cluster that lost all disks from its bucket, without only the newest records. If the
//! original cluster is still running during a restore, it must yield the bucket and report that.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::runbooks::KubectlSession;
use super::super::{klamm, topic};
use super::{
    KIND, READY_TIMEOUT, lines_file, produce, start_store, tiered_cluster,
    wait_for_bucket_condition,
};
use crate::history::{HistoryEvent, ProducerOptions, Value};
use crate::kube::TestContext;
use crate::kube::store::Store;
use crate::kube::workload::{self, Workload, history_client};
use crate::process::Process;
use crate::s3::OWNER;

/// The topic whose records are compared after the restore.
pub(super) const LEDGER: &str = "ledger";
pub(super) const PRODUCER: ProducerOptions =
    ProducerOptions { producer: 9, rate: 300, acks_all: true };
/// The configured upload lag. A lost record may be this old, plus `UPLOAD_TIME` for the upload in
/// progress.
const COPY_LAG: Duration = Duration::from_secs(20);
const UPLOAD_TIME: Duration = Duration::from_secs(10);
/// The time after which the bucket has the cluster's metadata and committed offsets.
const BACKUP_TIME: Duration = Duration::from_secs(100);
const RESTORE_TIMEOUT: Duration = Duration::from_secs(180);
/// The timeout for reading all records.
const READ_TIMEOUT: Duration = Duration::from_secs(90);
/// The longest allowed gap in acknowledgements while the brokers are healthy.
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let store = start_store(ctx)?;
    Store::set_credentials(ctx, OWNER)?;
    workload::prepare_with(ctx, &tiered_cluster("demo", 3, &store.spec_fields(), COPY_LAG))?;
    let topic_spec = "partitions: 12, replicas: 3, config: {min.insync.replicas: \"2\"}";
    ctx.apply(&(topic(LEDGER, topic_spec) + &topic("orders", "partitions: 3, replicas: 3")))?;
    wait_for_topics(ctx)?;
    let id = cluster_id(ctx)?;
    produce(ctx, "orders", &lines_file(30, 10)?)?;
    check_consumed(ctx, 20, &["--count", "20"])?;

    let mut writer = history_client(ctx, LEDGER)?.start_producer(PRODUCER)?;
    sleep(BACKUP_TIME);
    // These commands delete all volumes.
    KubectlSession::new(ctx)?.run_page("restore.md", &[])?;
    writer.kill()?;
    writer.wait(READ_TIMEOUT)?;
    let written = take_events(&writer);
    ctx.apply(&restored_cluster(&store, &id))?;
    let elapsed = ctx.wait_for_ready(KIND, "demo", "True", RESTORE_TIMEOUT)?;
    wait_for_topics(ctx)?;
    ensure!(cluster_id(ctx)? == id, "the cluster ID changed");
    let lost = loss_window(&written, &read_ledger(ctx)?)?;
    check_consumed(ctx, 10, &["--exit-at-end"])?;
    let logs = ctx.kubectl(&["logs", "-l", "klamm.io/cluster=demo", "--tail=-1"])?;
    ensure!(logs.contains("restored a topic from the bucket"), "no broker logged the restore");
    ctx.record("restored_s", elapsed.as_secs_f64());
    ctx.record("lost_s", lost.as_secs_f64());
    ensure!(lost <= COPY_LAG + UPLOAD_TIME, "the last {lost:?} of records are lost");

    let workload = Workload::start(ctx)?;
    sleep(BACKUP_TIME);
    let other = ctx.sibling("other")?;
    let result = check_takeover(ctx, &other, &restored_cluster(&store, &id));
    other.close()?;
    result.context("takeover by another cluster")?;
    workload.finish_within(ctx, PAUSE_MAX)
}

/// Returns the YAML of a Cluster that bootstraps from the bucket.
fn restored_cluster(store: &Store, id: &str) -> String {
    let bootstrap = format!("spec: {{bootstrap: {{fromBucket: {{clusterId: \"{id}\"}}}}, ");
    tiered_cluster("demo", 3, &store.spec_fields(), COPY_LAG).replace("spec: {", &bootstrap)
}

fn wait_for_topics(ctx: &TestContext<'_>) -> Result<()> {
    for name in [LEDGER, "orders"] {
        ctx.wait_for_ready("topic.klamm.io", name, "True", READY_TIMEOUT)?;
    }
    Ok(())
}

pub(super) fn cluster_id(ctx: &TestContext<'_>) -> Result<String> {
    let object = ctx.get(KIND, "demo")?;
    Ok(object["status"]["clusterId"].as_str().context("the Cluster has no ID")?.to_owned())
}

/// Checks that the group consumes `count` orders, which also commits them.
fn check_consumed(ctx: &TestContext<'_>, count: usize, extra_args: &[&str]) -> Result<()> {
    let consume = ["consume", "orders", "--group", "billing"];
    let read = klamm(ctx, &[&consume[..], extra_args].concat())?.lines().count();
    ensure!(read == count, "the group has read {read} records, not {count}");
    Ok(())
}

/// Restores a second cluster from the bucket while its owner is still running.
fn check_takeover(
    ctx: &TestContext<'_>,
    other: &TestContext<'_>,
    cluster_yaml: &str,
) -> Result<()> {
    Store::set_credentials(other, OWNER)?;
    other.apply(cluster_yaml)?;
    other.wait_for_ready(KIND, "demo", "True", RESTORE_TIMEOUT)?;
    ensure!(read_ledger(other)? == read_ledger(ctx)?, "the second cluster has different records");
    wait_for_bucket_condition(
        ctx,
        "demo",
        &["False BucketFails", "that instance owns the bucket"],
    )?;
    let logs = ctx.kubectl(&["logs", "-l", "klamm.io/cluster=demo", "--tail=-1"])?;
    ensure!(
        logs.contains("deletions from the bucket are suspended"),
        "no broker logged the takeover"
    );
    Ok(())
}

pub(super) fn take_events(process: &Process<HistoryEvent>) -> Vec<HistoryEvent> {
    process.take_events().into_iter().map(|timed| timed.event).collect()
}

/// Record values by partition and offset.
pub(super) type Log = BTreeMap<(i32, i64), Value>;

/// Reads the whole ledger topic.
pub(super) fn read_ledger(ctx: &TestContext<'_>) -> Result<Log> {
    let mut reader = history_client(ctx, LEDGER)?.start_final_reader()?;
    let status = reader.wait(READ_TIMEOUT)?;
    ensure!(status.success(), "the reader ended with {status}\n{}", reader.recent_output());
    let mut log = Log::new();
    for event in take_events(&reader) {
        if let HistoryEvent::Read { partition, records, .. } = event {
            log.extend(records.into_iter().map(|(offset, value)| ((partition, offset), value)));
        }
    }
    Ok(log)
}

/// Returns the time from the acknowledgement of the first lost record to the last acknowledgement.
///
/// # Errors
/// If a partition has a gap, or a record differs from the one that was acknowledged.
fn loss_window(written: &[HistoryEvent], log: &Log) -> Result<Duration> {
    let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
    for (partition, offset) in log.keys() {
        let end = ends.entry(*partition).or_default();
        ensure!(*offset == *end, "partition {partition} has nothing at {end}");
        *end += 1;
    }
    let (mut last, mut first_lost) = (0_i64, None);
    for event in written {
        let HistoryEvent::Acked { at, partition, number, offset, .. } = event else { continue };
        last = last.max(*at);
        match log.get(&(*partition, *offset)) {
            Some(value) => {
                let expected = Value::new(PRODUCER.producer, *partition, *number);
                ensure!(*value == expected, "partition {partition} has {value:?} at {offset}");
            }
            None => first_lost = Some(first_lost.map_or(*at, |first: i64| first.min(*at))),
        }
    }
    let lost = first_lost.map_or(0, |first| last - first);
    Ok(Duration::from_micros(lost.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acked(at: i64, offset: i64) -> HistoryEvent {
        HistoryEvent::Acked {
            at,
            partition: 3,
            number: offset.unsigned_abs(),
            offset,
            latency_us: 0,
        }
    }

    fn log_of(offsets: &[i64]) -> Log {
        let value = |offset: &i64| Value::new(PRODUCER.producer, 3, offset.unsigned_abs());
        offsets.iter().map(|offset| ((3, *offset), value(offset))).collect()
    }

    #[test]
    fn loss_window_starts_at_the_first_missing_record() {
        let written = [acked(1_000_000, 0), acked(2_000_000, 1), acked(5_500_000, 2)];
        assert_eq!(loss_window(&written, &log_of(&[0, 1, 2])).unwrap(), Duration::ZERO);
        assert_eq!(loss_window(&written, &log_of(&[0])).unwrap(), Duration::from_millis(3500));
        assert!(loss_window(&written, &log_of(&[0, 2])).is_err(), "a gap is an error");
        let mut foreign = log_of(&[0]);
        foreign.insert((3, 1), Value::new(1, 3, 7));
        assert!(
            loss_window(&written, &foreign).is_err(),
            "a record that was never sent is an error"
        );
    }
}
