//! A broker under the limits of its host: memory, open files and disk space.

#![allow(clippy::disallowed_methods, clippy::print_stdout, reason = "tests of real processes")]

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cache;
use e2e::cluster::{Cluster, ClusterSpec, Product};
use e2e::process::wait_until;
use e2e::sandbox::Sandbox;

/// Starts one broker from a shell that first runs `setup`.
fn start_after(setup: &str, settings: &[&str]) -> Result<Cluster> {
    let prefix = ["sh", "-c", &format!("{setup} && exec \"$@\""), "sh"].map(Into::into).into();
    let settings = settings.iter().map(ToString::to_string).collect();
    Cluster::launch(ClusterSpec {
        count: 1,
        product: Product::klamm()?,
        network: None,
        settings,
        prefix,
        machines: None,
    })
}

/// A memory cgroup that is removed when dropped.
struct Cgroup(PathBuf);

impl Cgroup {
    fn limited_to(bytes: u64) -> Result<Self> {
        let membership = fs::read_to_string("/proc/self/cgroup")?;
        // In version 2, a cgroup that has processes cannot have children with limits.
        let (parent, file) = match membership.lines().find_map(|line| line.split_once(":memory:/"))
        {
            Some((_, path)) => {
                (Path::new("/sys/fs/cgroup/memory").join(path), "memory.limit_in_bytes")
            }
            None => ("/sys/fs/cgroup".into(), "memory.max"),
        };
        let group = Self(parent.join(format!("klamm-test-{}", std::process::id())));
        fs::create_dir(&group.0)?;
        fs::write(group.0.join(file), bytes.to_string())?;
        Ok(group)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        let _ = fs::remove_dir(&self.0);
    }
}

fn metric(page: &str, name: &str) -> Result<f64> {
    let line =
        page.lines().find(|line| line.starts_with(name)).with_context(|| format!("no {name}"))?;
    Ok(line.rsplit(' ').next().unwrap_or_default().parse()?)
}

/// `KLAMM_E2E_SECONDS` makes the load last longer.
#[test]
fn a_broker_with_128_mib_slows_clients_down_and_survives() -> Result<()> {
    if cache::is_skipped("memory limit", &["kcat", "timeout"])? {
        return Ok(());
    }
    let group = match Cgroup::limited_to(128 << 20) {
        Ok(group) => group,
        Err(error) => {
            return cache::skip("memory limit", &format!("cannot create a cgroup: {error}"))
                .map(drop);
        }
    };
    let enter = format!("echo $$ > '{}/cgroup.procs'", group.0.display());
    let mut cluster = start_after(
        &enter,
        &["log.retention.check.interval.ms=1000", "log.segment.delete.delay.ms=0"],
    )?;
    cluster
        .run_klamm("topic create t -p 24 -c segment.bytes=33554432 -c retention.bytes=67108864")?;
    let (seconds, broker) =
        (std::env::var("KLAMM_E2E_SECONDS").unwrap_or_else(|_| "15".into()), cluster.bootstrap());
    // The consumers have a record to read from the start, and wait for metadata as long as a busy machine needs.
    cache::run(Command::new("sh").args(["-c", &format!("echo first | kcat -P -b {broker} -t t")]))?;
    let kcat = format!("timeout --signal=KILL {seconds} kcat -b {broker} -t t -m 60");
    let produce = format!(
        "yes {} | {kcat} -P -X acks=all -X queue.buffering.max.kbytes=32768",
        "x".repeat(10_000)
    );
    let consume = format!("{kcat} -C -q -o beginning -X auto.offset.reset=earliest -f ''");
    let scripts = [&consume; 8].into_iter().chain([&produce; 32]);
    let clients =
        scripts.map(|it| Command::new("sh").args(["-c", it]).stdout(Stdio::null()).spawn());
    let (mut clients, mut peak) = (clients.collect::<Result<Vec<_>, _>>()?, 0);
    while !clients.is_empty() {
        clients.retain_mut(|client| matches!(client.try_wait(), Ok(None)));
        peak = peak.max(e2e::process::memory_bytes(cluster.pids()[0], "RssAnon").unwrap_or(0));
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(cluster.is_running(1)?, "the broker was killed\n{}", cluster.recent_output());
    let page = cluster.metrics()?;
    let (written, read) = (
        metric(&page, "klamm_topic_received_bytes_total")?,
        metric(&page, "klamm_topic_sent_bytes_total")?,
    );
    let waits = metric(&page, "klamm_request_memory_waits_total")?;
    println!(
        "{written} bytes written, {read} read, {waits} requests waited, peak anonymous memory {peak}"
    );
    assert!(written > 0.0 && read > 0.0 && waits > 0.0);
    Ok(())
}

#[test]
fn a_broker_has_more_partitions_than_it_may_open_files() -> Result<()> {
    let input = tempfile::NamedTempFile::new()?;
    fs::write(&input, (0..20_000).map(|it| format!("{it}:{it}\n")).collect::<String>())?;
    for durability in ["fsync", "replicated"] {
        let cluster = start_after("ulimit -n 256", &[&format!("klamm.durability={durability}")])?;
        cluster.run_klamm("topic create t -p 1000")?;
        cluster.run_klamm(&format!("produce t -K : -f {}", input.path().display()))?;
        assert_eq!(cluster.run_klamm("consume t -e")?.lines().count(), 20_000);
    }
    Ok(())
}

#[test]
fn deleting_a_topic_frees_a_full_disk_on_which_the_first_group_was_created() -> Result<()> {
    if Sandbox::find("full disk", &[])?.is_none() {
        return Ok(());
    }
    let (dir, input) = (tempfile::tempdir()?, tempfile::NamedTempFile::new()?);
    let path = dir.path().display();
    let mount = format!(
        r#"exec unshare --mount sh -c 'mount -t tmpfs -o size=24m tmpfs {path} && exec "$@"' sh "$@""#
    );
    let cluster = start_after(&mount, &[&format!("log.dirs={path}/data")])?;
    fs::write(&input, format!("{}\n", "x".repeat(999)).repeat(15_000))?;
    cluster.run_klamm("topic create t -p 1")?;
    cluster.run_klamm(&format!("produce t -z none -f {}", input.path().display()))?;
    let filler = format!("/proc/{}/root{path}/filler", cluster.pids()[0]);
    assert_eq!(
        fs::write(filler, vec![1; 24 << 20]).map_err(|it| it.kind()),
        Err(ErrorKind::StorageFull)
    );
    assert!(cluster.run_klamm("consume t -g g -e --timeout 3s").is_err());
    cluster.run_klamm("topic delete t")?;
    wait_until("the topic's space is free", Duration::from_secs(60), || {
        Ok((metric(&cluster.metrics()?, "klamm_disk_available_bytes")? > 10e6).then_some(()))
    })
}
