//! What `--exec` workers get, and how they stop.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::time::Duration;

use anyhow::{Context, Result};
use e2e::cluster::Cluster;
use e2e::process::{Process, wait_until};
use wire::fetch::request::{FetchPartition, FetchTopic};
use wire::{FetchRequest, Message, Writer};

use super::{SETTINGS, describe, failure, two_queues, work};

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn a_fault_of_the_worker_uses_no_attempt() -> Result<()> {
    // This broker has no registry.
    let cluster = Cluster::start(1, &SETTINGS)?;
    cluster.run_klamm("topic create jobs")?;
    cluster.configure_queue("workers", &[])?;
    cluster.produce("jobs", "\0\0\0\0\x01\x02\n")?;
    let worker = "consume jobs -gworkers --queue -e";
    assert!(
        failure(cluster.run_klamm(&format!("{worker} --decode --exec cat"))).contains("registry")
    );
    assert!(failure(work(&cluster, "true; ./missing")).contains("cannot be run"));
    let (reader, closed_pipe) = std::io::pipe()?;
    drop(reader);
    cluster.command(worker)?.stdout(closed_pipe).status()?;
    assert_eq!(work(&cluster, "echo $JOB_DELIVERY_COUNT")?, "1\n");
    Ok(())
}

#[test]
fn a_closed_output_a_stop_and_a_prompt_use_no_attempt() -> Result<()> {
    let cluster = two_queues("")?;
    // The last signal is what a terminal sends to a background job that reads from it.
    for (script, is_closed) in [
        ("cat", true),
        ("kill $PPID; exit 143", false),
        ("trap '' TTIN; kill -s TTIN 0; sleep 20", false),
    ] {
        cluster.produce("jobs", "1\n")?;
        let (reader, pipe) = std::io::pipe()?;
        let _reader = (!is_closed).then_some(reader);
        let mut worker = cluster.command("consume jobs -gworkers --queue -e --exec")?;
        assert!(!worker.arg(script).stdout(pipe).output()?.status.success(), "{script}");
        assert_eq!(work(&cluster, "echo $JOB_DELIVERY_COUNT")?, "1\n", "{script}");
    }
    Ok(())
}

#[test]
fn a_command_that_exceeds_its_time_is_ended_with_its_children_and_uses_an_attempt() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.produce("jobs", "1\n")?;
    // The output stays open as long as any of these processes runs.
    let script = "case $JOB_DELIVERY_COUNT in 1) sleep 600;; 2) trap '' TERM; sleep 600 & wait;; esac; echo $JOB_DELIVERY_COUNT";
    let worker =
        ["consume", "jobs", "-gworkers", "--queue", "-e", "--job-timeout=1s", "--exec", script];
    assert_eq!(cluster.klamm(&worker)?, "3\n");
    Ok(())
}

#[test]
fn a_worker_outlasts_an_outage_that_is_longer_than_its_timeout() -> Result<()> {
    let mut cluster = two_queues("")?;
    cluster.produce("jobs", "1\n")?;
    let mut worker =
        cluster.command("consume jobs -gworkers --queue -c2 --timeout 2s --exec cat")?;
    let mut worker = Process::start_logged("worker", &mut worker)?;
    wait_until("the first job is done", TIMEOUT, || {
        Ok((describe(&cluster, "workers").is_ok_and(|it| it["jobs"][0]["accepted"] == 1))
            .then_some(()))
    })?;
    cluster.kill(1)?;
    std::thread::sleep(Duration::from_secs(5));
    cluster.start_broker(1)?;
    cluster.wait_until_ready(1)?;
    cluster.produce("jobs", "2\n")?;
    assert!(worker.wait(TIMEOUT)?.success(), "{}", worker.log());
    worker.wait_for("still trying").map(drop)
}

#[test]
fn every_worker_of_a_small_group_gets_every_partition() -> Result<()> {
    let cluster = two_queues("-p3")?;
    let mut command = cluster.command("consume jobs -gworkers --queue")?;
    cluster.run_klamm("consume jobs -gworkers --queue -e")?;
    let _workers = (0..3)
        .map(|_| Process::<()>::start("worker", &mut command, |_| None))
        .collect::<Result<Vec<_>>>()?;
    let members = wait_until("three workers have joined", TIMEOUT, || {
        Ok(describe(&cluster, "workers")?["members"].as_array().filter(|it| it.len() == 3).cloned())
    })?;
    assert!(members.iter().all(|it| it["partitions"][2] == "jobs-2"), "{members:?}");
    Ok(())
}

#[test]
fn a_command_gets_keys_and_headers_of_any_content() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.produce("jobs -k$(x) -Htrace-id=7", "1\n")?;
    cluster.produce("jobs -K:", &format!("\0:2\n{}:3\n", "k".repeat(200_000)))?;
    let script = r#"echo "${JOB_KEY-unset}|$JOB_KEY_BASE64|$JOB_HEADER_TRACE_ID|$JOB_HEADERS|$JOB_INCOMPLETE""#;
    let expected = [
        r#"$(x)|JCh4KQ==|7|[{"name":"trace-id","value":"7"}]|"#,
        "unset|AA==||[]|",
        "unset|||[]|true",
    ];
    assert_eq!(Vec::from_iter(work(&cluster, script)?.lines()), expected);
    Ok(())
}

#[test]
fn a_batch_is_downloaded_once() -> Result<()> {
    let cluster = two_queues("")?;
    let jobs: String = (0..20).map(|it| format!("{it:0999}\n")).collect();
    cluster.produce("jobs", &jobs)?;
    assert_eq!(work(&cluster, "cat; echo")?, jobs);
    let metrics = cluster.metrics()?;
    let sent = metrics
        .lines()
        .find_map(|it| it.strip_prefix(r#"klamm_topic_sent_bytes_total{topic="jobs"} "#));
    let sent: usize = sent.context("no metric")?.parse()?;
    assert!(sent < 2 * jobs.len(), "{sent} bytes");
    Ok(())
}

#[test]
fn ctrl_c_lets_the_job_finish_and_a_killed_worker_takes_it_along() -> Result<()> {
    let cluster = two_queues("")?;
    cluster.produce("jobs", "1\n2\n")?;
    let output = |script: &str| -> Result<Vec<u8>> {
        let mut worker = cluster.command("consume jobs -gworkers --queue -c1 --exec")?;
        Ok(worker.arg(script).process_group(0).output()?.stdout)
    };
    assert_eq!(output("kill -s INT -- -$PPID; sleep 0.2; cat")?, b"1");
    assert_eq!(output("cat; kill -s KILL $PPID; sleep 60; echo survived")?, b"2");
    Ok(())
}

/// Fetches the start of `jobs`, and reads only the size of the response.
fn stalled_fetch(cluster: &Cluster) -> Result<TcpStream> {
    const VERSION: i16 = 4;
    let partitions = vec![FetchPartition { partition_max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { topic: "jobs".into(), partitions, ..Default::default() }];
    let mut request = Writer::new();
    request.i16(wire::ApiKey::Fetch as i16);
    request.i16(VERSION);
    request.i32(0);
    request.str(false, "stalled")?;
    FetchRequest { topics, ..Default::default() }.encode(&mut request, VERSION)?;
    let request = request.into_bytes();
    let mut socket = TcpStream::connect(cluster.address(1))?;
    socket.write_all(&[&(request.len() as u32).to_be_bytes(), &request[..]].concat())?;
    socket.read_exact(&mut [0; 4])?;
    Ok(socket)
}

#[test]
fn a_very_large_job_waits_for_response_memory() -> Result<()> {
    // Responses get a quarter of the memory, which two of these jobs exceed.
    let limits = ["klamm.memory.bytes=80000000", "klamm.zero.copy.min.bytes=-1"];
    let cluster = Cluster::start(1, &[&SETTINGS[..], &limits].concat())?;
    cluster.run_klamm("topic create jobs -c max.message.bytes=13000000")?;
    cluster.configure_queue("workers", &[])?;
    work(&cluster, "true")?;
    cluster.produce("jobs --whole", &"x".repeat(12_000_000))?;
    let stalled = [stalled_fetch(&cluster)?, stalled_fetch(&cluster)?];
    let mut command = cluster.command("consume jobs -gworkers --queue -c1 -f%S")?;
    let mut worker = Process::<()>::start("worker", &mut command, |_| None)?;
    std::thread::sleep(Duration::from_secs(1));
    assert!(worker.is_running()?, "{}", worker.recent_output());
    drop(stalled);
    assert!(worker.wait(TIMEOUT)?.success());
    Ok(())
}
