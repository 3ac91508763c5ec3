//! Makes each supervised task panic by name, and checks that its policy is applied (ADR 0048).

use std::collections::BTreeMap;
use std::time::Duration;

use client::admin::mirrors::{MirrorChange, MirrorOperation, MirrorSpec};
use client::admin::{CommittedOffset, NewTopic};
use client::{Admin, Producer, ProducerOptions, ProducerRecord};
use world::supervisor::Policy;

use crate::cluster::{Cluster, NODES, run_with};
use crate::security::{oauth, tls};
use crate::tiers::bucket::{self, assert_records, produce};

/// The records that must survive all panics.
const RECORDS: usize = 150;
/// A running task panics at once. A job that the workload starts does so within this time.
const PANIC_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Settings with which a broker runs all of its permanent tasks.
fn settings() -> Vec<(&'static str, &'static str)> {
    let others = [
        ("listeners", "PLAINTEXT://{address}:9092,CLIENT://{address}:9093,TOKENS://{address}:9094"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CLIENT:SSL,TOKENS:SASL_PLAINTEXT"),
        ("klamm.http.listener", "{address}:9644"),
        ("klamm.schema.registry.enable", "true"),
        ("klamm.schema.registry.listener", "{address}:8081"),
        ("klamm.schema.registry.security.listener", "PLAINTEXT"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("log.segment.delete.delay.ms", "0"),
    ];
    [&bucket::SETTINGS[..], &tls::TLS, &oauth::OAUTH, &others].concat()
}

async fn create_mirror(admin: &Admin) {
    let spec = MirrorSpec {
        bootstrap: vec!["source:9092".to_owned()],
        topics: vec!["mirrored".to_owned()],
        ..MirrorSpec::default()
    };
    let change =
        MirrorChange { spec: Some(&spec), ..MirrorChange::new("mirror", MirrorOperation::Apply) };
    admin.alter_mirror(change).await.expect("the mirror is created");
}

/// Starts the jobs of writes, transactions, offset commits and deletions.
async fn run_workload(cluster: &Cluster) -> Result<(), client::Error> {
    let admin = Admin::new(cluster.clients());
    let name = format!("scratch-{}", cluster.simulation.elapsed().as_millis());
    let configs = [("klamm.durability".to_owned(), "fsync".to_owned())].into();
    let topic = NewTopic { name: name.clone(), partitions: Some(1), replicas: Some(3), configs };
    admin.create_topic(&topic, false).await?;
    let options = ProducerOptions::default();
    let producer = Producer::in_transaction(cluster.clients(), options, "writer", 60_000).await?;
    let value = Some(vec![7; 600 << 10].into());
    let record = ProducerRecord { topic: name.clone(), value, ..Default::default() };
    producer.send(record).await?.wait().await?;
    producer.end_transaction(true).await?;
    let offset = CommittedOffset { offset: 1, leader_epoch: -1, metadata: String::new() };
    admin.commit_offsets("readers", &[(bucket::partition(), offset)].into()).await?;
    admin.delete_topic(&name).await
}

/// Returns how often the brokers have restarted a task.
async fn restarts(cluster: &Cluster, task: &str) -> u64 {
    let prefix = format!("klamm_task_restarts_total{{task=\"{task}\"}} ");
    let mut total = 0;
    for id in NODES.into_iter().filter(|id| cluster.is_serving(*id)) {
        let page = cluster.metrics(id).await;
        let count = page.lines().find_map(|line| line.strip_prefix(&prefix));
        total += count.map_or(0, |count| count.parse().expect("a count"));
    }
    total
}

fn failures(cluster: &Cluster) -> Vec<String> {
    NODES.into_iter().filter_map(|id| cluster.failure(id).or(cluster.start_failure(id))).collect()
}

fn inject_panic(cluster: &Cluster, task: &'static str) {
    NODES.into_iter().for_each(|id| cluster.simulation.inject_panic(cluster.host(id), task));
}

fn restart_all(cluster: &Cluster) {
    for id in NODES {
        cluster.kill(id);
        cluster.start(id);
    }
}

/// Runs the workload until a broker has exited or restarted the task. Returns whether one has.
async fn wait_for_panic(cluster: &Cluster, task: &'static str, policy: Policy) -> bool {
    let noticed = async {
        while failures(cluster).is_empty()
            && (policy == Policy::Exit || restarts(cluster, task).await == 0)
        {
            cluster.simulation.sleep(POLL_INTERVAL).await;
        }
    };
    let workload = async {
        loop {
            // Requests fail while brokers exit or start.
            let _ = run_workload(cluster).await;
            cluster.simulation.sleep(50 * POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = noticed => true,
        () = cluster.simulation.sleep(PANIC_TIMEOUT) => false,
        () = workload => unreachable!("the workload never ends"),
    }
}

async fn check_panic(cluster: &Cluster, task: &'static str, policy: Policy) {
    inject_panic(cluster, task);
    if !wait_for_panic(cluster, task, policy).await {
        // The task runs only while a broker starts.
        restart_all(cluster);
        inject_panic(cluster, task);
        assert!(wait_for_panic(cluster, task, policy).await, "nobody noticed a panic of {task}");
    }
    let failures = failures(cluster);
    match policy {
        Policy::Exit => {
            let reason = format!("an essential task has panicked: {task};");
            assert!(failures.iter().all(|it| it.contains(&reason)), "{task}: {failures:?}");
        }
        Policy::Restart => assert_eq!(failures, [""; 0], "{task}"),
    }
    restart_all(cluster);
    cluster.wait_until_ready().await;
}

#[test]
fn each_task_restarts_or_ends_its_broker() {
    run_with(4800, &settings(), async |cluster| {
        tls::install(cluster, "ca");
        oauth::install_keys(cluster);
        cluster.wait_until_ready().await;
        let admin = bucket::create(cluster, 3, &[]).await;
        produce(cluster, 0..RECORDS).await;
        create_mirror(&admin).await;
        run_workload(cluster).await.expect("the workload succeeds without faults");

        let started = |id| cluster.simulation.supervised_tasks(cluster.host(id));
        let tasks: BTreeMap<_, _> = NODES.into_iter().flat_map(started).collect();
        for expected in ["heartbeats", "metadata-backup", "mirror", "tls-reload", "write"] {
            assert!(tasks.contains_key(expected), "{expected} is not among {tasks:?}");
        }
        for (task, policy) in tasks {
            check_panic(cluster, task, policy).await;
        }
        assert_records(cluster, 0, RECORDS).await;
    });
}

#[test]
fn a_restore_check_that_keeps_panicking_becomes_unknown() {
    let settings = [&bucket::SETTINGS[..], &[("klamm.http.listener", "{address}:9644")]].concat();
    run_with(4801, &settings, async |cluster| {
        let controller = cluster.wait_until_ready().await;
        bucket::create(cluster, 3, &[]).await;
        let is_restorable =
            async || cluster.metrics(controller).await.contains("\nklamm_bucket_restorable 1\n");
        cluster.simulation.sleep(Duration::from_secs(70)).await;
        assert!(is_restorable().await);

        for _ in 0..620 {
            cluster.simulation.inject_panic(cluster.host(controller), "metadata-backup");
            cluster.simulation.sleep(Duration::from_secs(1)).await;
        }
        assert!(!cluster.metrics(controller).await.contains("\nklamm_bucket_restorable "));

        // The last panic may still be pending, so this allows for two delays.
        cluster.simulation.sleep(Duration::from_secs(130)).await;
        assert!(is_restorable().await);
    });
}
