//! Follows "Back up and restore" with copies of the volume directories in place of snapshots.
//!
//! The history checker watches the original while a broker is restored and copies start beside it. A
//! second producer writes a ledger, against which the clone and the restored cluster are compared.

use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::super::runbooks::KubectlSession;
use super::super::{klamm, topic, wait_until_healthy};
use super::restore::{LEDGER, Log, PRODUCER, cluster_id, read_ledger, take_events};
use super::{KIND, READY_TIMEOUT, lines_file, produce, start_store, tiered_cluster};
use crate::cache;
use crate::history::{HistoryEvent, ProducerOptions, Value, now_us};
use crate::kube::TestContext;
use crate::kube::context::wait_until;
use crate::kube::store::Store;
use crate::kube::workload::{self, Workload, history_client};
use crate::pages::Page;
use crate::s3::{OWNER, Proxy};

const GUIDE: &str = "docs/operations/backup.md";
/// The order of the snapshots. A clone takes its metadata from node 0, which so has the oldest.
const ORDER: [usize; 3] = [0, 1, 2];
const COPY_LAG: Duration = Duration::from_secs(10);
/// The time between the snapshots of two volumes.
const SNAPSHOT_GAP: Duration = Duration::from_secs(2);
/// The time after which the bucket has all records, and the metadata with a new topic.
const BACKUP_TIME: Duration = Duration::from_secs(75);
/// Longer than the interval at which nodes write their stamps to the bucket.
const CLONE_RUN_TIME: Duration = Duration::from_secs(35);
const PARTITIONS: &str = "partitions: 12, replicas: 3, config: {min.insync.replicas: \"2\"}";

pub(super) fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let store = start_store(ctx)?;
    Store::set_credentials(ctx, OWNER)?;
    workload::prepare_with(ctx, &tiered_cluster("demo", 3, &store.spec_fields(), COPY_LAG))?;
    ctx.apply(&topic(LEDGER, PARTITIONS))?;
    ctx.wait_for_ready("topic.klamm.io", LEDGER, "True", READY_TIMEOUT)?;
    let workload = Workload::start(ctx)?;
    let mut writer =
        history_client(ctx, LEDGER)?.start_producer(ProducerOptions { rate: 50, ..PRODUCER })?;
    super::wait_for_remote_only(ctx, LEDGER, 0)?;
    let snapshots = Snapshots::take(ctx)?;

    restore_one_broker(ctx, &snapshots).context("restoring one broker")?;
    let mut written = take_events(&writer);
    let drill = ctx.sibling("drill")?;
    let cloned = run_drill(ctx, &drill, &store, &snapshots, &written);
    let cloned = cloned.with_context(|| format!("the drill in {}", drill.namespace()))?;
    drill.close()?;
    ctx.record("in_clone", cloned as f64);

    let snapshots = Snapshots::take(ctx)?;
    klamm(ctx, &["topic", "create", "later"])?;
    produce(ctx, "later", &lines_file(30, 10)?)?;
    let report = workload.finish().context("the original")?.report;
    ctx.record("acked_by_original", report.acked as f64);
    writer.kill()?;
    writer.wait(READY_TIMEOUT)?;
    written.extend(take_events(&writer));
    sleep(BACKUP_TIME);
    restore_cluster(ctx, &snapshots, &written).context("restoring the cluster")
}

/// Runs the commands in a section of the guide.
fn follow(ctx: &TestContext<'_>, heading: &str) -> Result<()> {
    KubectlSession::new(ctx)?.follow(&Page::section(GUIDE, heading)?, "")
}

fn restore_one_broker(ctx: &mut TestContext<'_>, snapshots: &Snapshots) -> Result<()> {
    snapshots.create_volume(ctx, 1)?;
    let started_at = Instant::now();
    follow(ctx, "Restore one volume")?;
    wait_until_healthy(ctx, 3)?;
    ctx.record("broker_restored_s", started_at.elapsed().as_secs_f64());
    let log = ctx.kubectl(&["logs", "demo-1"])?;
    ensure!(log.contains("this disk is an older copy"), "demo-1 did not start on the snapshot");
    Ok(())
}

/// Starts a copy without `bootstrap`, and then a clone. Returns how many ledger records it must have.
fn run_drill(
    ctx: &TestContext<'_>,
    drill: &TestContext<'_>,
    store: &Store,
    snapshots: &Snapshots,
    written: &[HistoryEvent],
) -> Result<usize> {
    let (proxy, writes) = counting_proxy(ctx, store)?;
    let fields = store.spec_fields().replace(&store.proxy.endpoint(), &proxy.endpoint());
    let copy = tiered_cluster("demo", 3, &fields, COPY_LAG);
    Store::set_credentials(drill, OWNER)?;
    snapshots.restore_claims(drill)?;
    drill.apply(&copy)?;
    follow(drill, "A Cluster that lacks the field")?;
    ensure!(drill.pods("demo")?.is_empty(), "the copy has pods");
    drill.kubectl(&["delete", KIND, "demo"])?;

    let original = cluster_id(ctx)?;
    let bootstrap = format!("spec: {{bootstrap: {{fromVolumes: {{clusterId: \"{original}\"}}}}, ");
    let clone = copy.replace("spec: {", &bootstrap);
    drill.apply(&clone)?;
    follow(drill, "Clone a Cluster")?;
    let id = cluster_id(drill)?;
    ensure!(id != original, "the clone has the original's ID");
    // The clone's metadata names the original's Topic as the owner.
    drill.apply(&topic(LEDGER, PARTITIONS))?;
    drill.wait_for_ready("topic.klamm.io", LEDGER, "True", READY_TIMEOUT)?;
    // Records in the history of the original would fail its check.
    produce(drill, workload::TOPIC, &lines_file(100, 10)?)?;
    let count = check_ledger(written, snapshots.taken_at_us, &read_ledger(drill)?)?;
    sleep(CLONE_RUN_TIME);

    drill.kubectl(&["delete", KIND, "demo"])?;
    delete_pods(drill)?;
    drill.apply(&clone)?;
    wait_until_healthy(drill, 3)?;
    ensure!(cluster_id(drill)? == id, "the clone's ID has changed with its resource");
    let writes = writes.load(Ordering::Relaxed);
    ensure!(writes == 0, "the clone sent {writes} writes to the bucket");
    Ok(count)
}

/// Returns a second way to the store, and the number of requests on it that are no reads.
fn counting_proxy(ctx: &TestContext<'_>, store: &Store) -> Result<(Proxy, Arc<AtomicU64>)> {
    let listener = ctx.env().listen((ctx.env().node_address()?, 0).into())?;
    let proxy = Proxy::start_on(listener, store.server.address())?;
    let writes = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&writes);
    proxy.inject(move |line| {
        let is_read = line.starts_with("GET ") || line.starts_with("HEAD ");
        counter.fetch_add(u64::from(!is_read), Ordering::Relaxed);
        None
    });
    Ok((proxy, writes))
}

/// Loses the Cluster and its volumes, and restores them with the resources.
fn restore_cluster(
    ctx: &mut TestContext<'_>,
    snapshots: &Snapshots,
    written: &[HistoryEvent],
) -> Result<()> {
    let id = cluster_id(ctx)?;
    let kinds = "secrets,configmaps,clusters.klamm.io,topics.klamm.io,statefulsets";
    let mut backup: Json = serde_json::from_str(&ctx.kubectl(&["get", kinds, "-o", "json"])?)?;
    let items = backup["items"].as_array_mut().context("kubectl listed nothing")?;
    items.retain(|it| it["metadata"]["name"] != "kube-root-ca.crt");
    items.iter_mut().for_each(|item| *item = as_restored(item));
    // The Cluster goes first, so that its topics are not deleted with their resources.
    ctx.kubectl(&["delete", KIND, "demo"])?;
    delete_pods(ctx)?;
    ctx.kubectl(&["delete", "topics.klamm.io,pvc,secrets", "--all"])?;

    snapshots.restore_claims(ctx)?;
    ctx.apply(&backup.to_string())?;
    let started_at = Instant::now();
    follow(ctx, "Restore a Cluster")?;
    wait_until_healthy(ctx, 3)?;
    ctx.record("cluster_restored_s", started_at.elapsed().as_secs_f64());
    ensure!(cluster_id(ctx)? == id, "the cluster ID changed");
    ctx.wait_for_ready("topic.klamm.io", LEDGER, "True", READY_TIMEOUT)?;
    let log = read_ledger(ctx)?;
    let in_snapshots = check_ledger(written, snapshots.taken_at_us, &log)?;
    let all = check_ledger(written, i64::MAX, &log).context("the bucket had all records")?;
    ctx.record("before_snapshots", in_snapshots as f64);
    ctx.record("after_snapshots", (all - in_snapshots) as f64);
    wait_until("the topic from after the snapshots is back", READY_TIMEOUT, || {
        let read = klamm(ctx, &["consume", "later", "--exit-at-end"]).unwrap_or_default();
        Ok((read.lines().count() == 30).then_some(()))
    })?;
    ctx.wait_for_condition(KIND, "demo", "TieredStorageReady", "True")?;
    produce(ctx, "later", &lines_file(1, 10)?)
}

/// Deletes the pods of a deleted Cluster, without waiting for a controlled shutdown.
fn delete_pods(ctx: &TestContext<'_>) -> Result<()> {
    ctx.kubectl(&["delete", "statefulsets", "--all"])?;
    ctx.kubectl(&["delete", "pods", "--all", "--grace-period=1"]).map(drop)
}

/// Returns an object as a backup tool creates it again: without its status, identity and owners.
fn as_restored(object: &Json) -> Json {
    let mut restored = object.clone();
    let metadata = &object["metadata"];
    restored["metadata"] = json!({
        "name": metadata["name"], "labels": metadata["labels"], "annotations": metadata["annotations"],
    });
    restored.as_object_mut().map(|fields| fields.remove("status"));
    restored
}

/// Checks that `log` has each record that was acknowledged before `time_us`, and returns their number.
fn check_ledger(written: &[HistoryEvent], time_us: i64, log: &Log) -> Result<usize> {
    let mut count = 0;
    for event in written {
        let HistoryEvent::Acked { at, partition, number, offset, .. } = *event else { continue };
        let found = log.get(&(partition, offset));
        let expected = Value::new(PRODUCER.producer, partition, number);
        ensure!(
            found == Some(&expected) || (found.is_none() && at >= time_us),
            "partition {partition} has {found:?} at {offset}, not {expected:?}"
        );
        count += usize::from(at < time_us);
    }
    ensure!(count > 0, "nothing was acknowledged");
    Ok(count)
}

/// Copies of the volumes of the Cluster `demo`, taken seconds apart.
struct Snapshots {
    dir: TempDir,
    claims: Vec<Json>,
    /// The time before the first copy.
    taken_at_us: i64,
}

impl Snapshots {
    fn take(ctx: &TestContext<'_>) -> Result<Self> {
        let mut snapshots =
            Self { dir: tempfile::tempdir()?, claims: Vec::new(), taken_at_us: now_us() };
        for id in ORDER {
            let pod = format!("demo-{id}");
            snapshots.claims.push(ctx.get("pvc", &format!("data-{pod}"))?);
            let volume = format!("/proc/{}/root/data/.", ctx.pid(ctx.namespace(), &pod)?);
            let copy = snapshots.dir.path().join(id.to_string());
            // A snapshot is of one instant.
            ctx.signal(&pod, "STOP")?;
            let copied = cache::run(Command::new("cp").arg("-a").arg(volume).arg(copy));
            ctx.signal(&pod, "CONT")?;
            copied?;
            sleep(SNAPSHOT_GAP);
        }
        Ok(snapshots)
    }

    /// Creates a PersistentVolume with a broker's copy, and reserves it for that broker's next claim.
    fn create_volume(&self, ctx: &TestContext<'_>, id: usize) -> Result<()> {
        let name = format!("{}-{id}-{}", ctx.namespace(), self.taken_at_us);
        let (from, to) =
            (self.dir.path().join(id.to_string()), ctx.env().volumes_dir()?.join(&name));
        cache::run(Command::new("cp").arg("-a").arg(from).arg(to))?;
        let volume = json!({
            "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": name },
            "spec": {
                "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"],
                "storageClassName": "hostpath", "persistentVolumeReclaimPolicy": "Delete",
                "hostPath": { "path": format!("/tmp/hostpath_pv/{name}") },
                "claimRef": { "namespace": ctx.namespace(), "name": format!("data-demo-{id}") },
            },
        });
        ctx.apply(&volume.to_string()).map(drop)
    }

    /// Creates all claims with their labels, on copies of their volumes.
    fn restore_claims(&self, ctx: &TestContext<'_>) -> Result<()> {
        for (id, claim) in ORDER.into_iter().zip(&self.claims) {
            self.create_volume(ctx, id)?;
            let mut claim = as_restored(claim);
            claim["metadata"]["annotations"].take();
            claim["spec"]["volumeName"].take();
            ctx.apply(&claim.to_string())?;
        }
        Ok(())
    }
}
