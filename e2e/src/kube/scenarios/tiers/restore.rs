//! A cluster that has lost all disks comes back from its bucket, with all but what had come last. One that lives on
//! while another one comes back from there leaves the bucket to that, and says so.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::pages::Person;
use super::super::{klamm, topic};
use super::{KIND, READY, lines, open, produce, tiered, until_told};
use crate::history::{Said, Sending, Value};
use crate::kube::Stage;
use crate::kube::store::Store;
use crate::kube::witness::{self, Witness, historian};
use crate::process::Process;
use crate::s3::OWNER;

/// The topic whose records are compared, and who writes them.
const LEDGER: &str = "ledger";
const SENDING: Sending = Sending { producer: 9, rate: 300, is_safe: true };
/// How old a record may be that is lost, as it is declared; and how long the copy may take that it was waiting for.
const LAG: Duration = Duration::from_secs(20);
const COPY: Duration = Duration::from_secs(10);
/// After so long the bucket knows what the cluster has decided, and where groups are.
const NOTED: Duration = Duration::from_secs(100);
const RESTORED: Duration = Duration::from_secs(180);
/// How long all that was written may take to be read.
const READ: Duration = Duration::from_secs(90);
/// How long a client may wait while nothing happens to its brokers.
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub(super) fn run(stage: &mut Stage<'_>) -> Result<()> {
    let store = open(stage)?;
    Store::give_keys(stage, OWNER)?;
    witness::prepare_with(stage, &tiered("demo", 3, &store.declared(), LAG))?;
    let wide = "partitions: 12, replicas: 3, config: {min.insync.replicas: \"2\"}";
    stage.apply(&(topic(LEDGER, wide) + &topic("orders", "partitions: 3, replicas: 3")))?;
    topics_are_ready(stage)?;
    let id = cluster_id(stage)?;
    produce(stage, "orders", &lines(30, 10)?)?;
    reads(stage, 20, &["--count", "20"])?;

    let mut writer = historian(stage, LEDGER)?.send(SENDING)?;
    sleep(NOTED);
    // All disks go, with all that is on them.
    Person::new(stage)?.follows("restore.md", &[])?;
    writer.kill()?;
    writer.wait(READ)?;
    let written = said(&writer);
    stage.apply(&restored(&store, &id))?;
    let took = stage.until_ready(KIND, "demo", "True", RESTORED)?;
    topics_are_ready(stage)?;
    ensure!(cluster_id(stage)? == id, "it is another cluster");
    let lost = lost(&written, &log(stage)?)?;
    reads(stage, 10, &["--exit-at-end"])?;
    let logs = stage.kubectl(&["logs", "-l", "klamm.io/cluster=demo", "--tail=-1"])?;
    ensure!(logs.contains("restored a topic from the bucket"), "nobody says what is back");
    stage.figure("restored_s", took.as_secs_f64());
    stage.figure("lost_s", lost.as_secs_f64());
    ensure!(lost <= LAG + COPY, "what had come within {lost:?} is lost");

    let witness = Witness::begin(stage)?;
    sleep(NOTED);
    let other = stage.beside("other")?;
    let taken = is_taken_over(stage, &other, &restored(&store, &id));
    other.close()?;
    taken.context("by another cluster")?;
    witness.end_within(stage, PAUSE_MAX)
}

/// The Cluster, to begin with what is in the bucket.
fn restored(store: &Store, id: &str) -> String {
    let bootstrap = format!("spec: {{bootstrap: {{fromBucket: {{clusterId: \"{id}\"}}}}, ");
    tiered("demo", 3, &store.declared(), LAG).replace("spec: {", &bootstrap)
}

fn topics_are_ready(stage: &Stage<'_>) -> Result<()> {
    for name in [LEDGER, "orders"] {
        stage.until_ready("topic.klamm.io", name, "True", READY)?;
    }
    Ok(())
}

fn cluster_id(stage: &Stage<'_>) -> Result<String> {
    let found = stage.get(KIND, "demo")?;
    Ok(found["status"]["clusterId"].as_str().context("it has an id")?.to_owned())
}

/// A group reads so many orders, and goes on behind them the next time.
fn reads(stage: &Stage<'_>, count: usize, how: &[&str]) -> Result<()> {
    let consume = ["consume", "orders", "--group", "billing"];
    let read = klamm(stage, &[&consume[..], how].concat())?.lines().count();
    ensure!(read == count, "the group has read {read} records, not {count}");
    Ok(())
}

/// Another cluster begins with what is in the bucket, while the one whose it was lives on.
fn is_taken_over(stage: &Stage<'_>, other: &Stage<'_>, declared: &str) -> Result<()> {
    Store::give_keys(other, OWNER)?;
    other.apply(declared)?;
    other.until_ready(KIND, "demo", "True", RESTORED)?;
    ensure!(log(other)? == log(stage)?, "it has other records");
    until_told(stage, "demo", &["False BucketFails", "that instance owns the bucket"])?;
    let logs = stage.kubectl(&["logs", "-l", "klamm.io/cluster=demo", "--tail=-1"])?;
    ensure!(
        logs.contains("deletions from the bucket are suspended"),
        "no broker says so in its log"
    );
    Ok(())
}

fn said(process: &Process<Said>) -> Vec<Said> {
    process.take().into_iter().map(|heard| heard.event).collect()
}

/// What each partition has, by partition and offset.
type Log = BTreeMap<(i32, i64), Value>;

/// All that is there of the ledger.
fn log(stage: &Stage<'_>) -> Result<Log> {
    let mut reader = historian(stage, LEDGER)?.read_to_end()?;
    let status = reader.wait(READ)?;
    ensure!(status.success(), "the reader ended with {status}\n{}", reader.notes());
    let mut log = Log::new();
    for said in said(&reader) {
        if let Said::Read { partition, records, .. } = said {
            log.extend(records.into_iter().map(|(offset, value)| ((partition, offset), value)));
        }
    }
    Ok(log)
}

/// How long before the last acknowledgement of all the first one was given whose record is lost.
///
/// # Errors
/// When something is lost before something that is there, or there are other records.
fn lost(written: &[Said], log: &Log) -> Result<Duration> {
    let mut ends: BTreeMap<i32, i64> = BTreeMap::new();
    for (partition, offset) in log.keys() {
        let end = ends.entry(*partition).or_default();
        ensure!(*offset == *end, "partition {partition} has nothing at {end}");
        *end += 1;
    }
    let (mut last, mut first_lost) = (0_i64, None);
    for said in written {
        let Said::Acked { at, partition, number, offset, .. } = said else { continue };
        last = last.max(*at);
        match log.get(&(*partition, *offset)) {
            Some(value) => {
                let expected = Value::new(SENDING.producer, *partition, *number);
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

    fn acked(at: i64, offset: i64) -> Said {
        Said::Acked { at, partition: 3, number: offset.unsigned_abs(), offset, waited: 0 }
    }

    fn log_of(offsets: &[i64]) -> Log {
        let value = |offset: &i64| Value::new(SENDING.producer, 3, offset.unsigned_abs());
        offsets.iter().map(|offset| ((3, *offset), value(offset))).collect()
    }

    #[test]
    fn what_is_lost_is_counted_from_the_first_record_that_is_gone() {
        let written = [acked(1_000_000, 0), acked(2_000_000, 1), acked(5_500_000, 2)];
        assert_eq!(lost(&written, &log_of(&[0, 1, 2])).unwrap(), Duration::ZERO);
        assert_eq!(lost(&written, &log_of(&[0])).unwrap(), Duration::from_millis(3500));
        assert!(lost(&written, &log_of(&[0, 2])).is_err(), "there is a hole");
        let mut others = log_of(&[0]);
        others.insert((3, 1), Value::new(1, 3, 7));
        assert!(lost(&written, &others).is_err(), "nobody has sent it");
    }
}
