//! The mirrors that a release stored keep their state, and go on from it.
//!
//! There is one mirror for each state. It has the same name as its topic and its group.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use e2e::cluster::{Cluster, SECOND_CLUSTER};
use e2e::network;
use e2e::process::Process;
use serde_json::Value;

use super::{check_since, pack, stored, unpack};
use crate::mirrors::wait_for;

const ARCHIVE: &str = "mirrors.tar.gz";
/// The address that the mirrors store. No other test uses this port.
const SOURCE: &str = "127.0.0.1:19820";
const STATES: [(&str, &str); 7] = [
    ("running", "Mirroring"),
    ("stopped", "Mirroring"),
    ("paused", "Paused"),
    ("cutting", "CuttingOver"),
    ("cut", "CutOver"),
    ("failed", "FailedOver"),
    ("detached", "Detached"),
];

fn start(dir: &Path, extra: &[&str]) -> Result<Cluster> {
    fs::create_dir_all(dir.join("bucket"))?;
    stored::start(dir, 1, &[&["transaction.state.log.num.partitions=1"], extra].concat())
}

/// Makes the source reachable at [`SOURCE`].
fn forward_to(source: &Cluster) -> Result<Process> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_e2e"));
    command.args([network::FORWARD_COMMAND, &format!("{SOURCE}={}", source.bootstrap())]);
    launch::start("forwarder", &mut command, || std::net::TcpStream::connect(SOURCE).is_ok())
}

fn create(copy: &Cluster, name: &str) -> Result<String> {
    copy.run_klamm(&format!(
        "mirror create {name} --source {SOURCE} --topics {name} --groups {name}"
    ))
}

fn record() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut source = start(&dir.path().join("source"), &[SECOND_CLUSTER])?;
    let mut copy = start(&dir.path().join("copy"), &[])?;
    let _forwarder = forward_to(&source)?;
    for (name, _) in STATES {
        source.run_klamm(&format!("topic create {name} -p 1 -c max.message.bytes=1234567"))?;
        source.produce(name, "a\nb\nc\n")?;
        source.commit(name, name, &[2])?;
        create(&copy, name)?;
    }
    source.open_transaction("unfinished", "failed")?;
    for (name, _) in STATES {
        copy.run_klamm(&format!("mirror status {name} --wait"))?;
        wait_for(&copy, &format!("group describe {name} -o json"), "\"committed\": 2")?;
    }
    source.run_klamm("topic delete stopped")?;
    source.run_klamm("topic create stopped -p 1")?;
    wait_for(&copy, "mirror status stopped", "SourceRecreated")?;
    for command in
        ["pause paused", "cutover cut --wait 60s", "failover failed --yes", "delete detached"]
    {
        copy.run_klamm(&format!("mirror {command}"))?;
    }
    let mut command = copy.command("mirror cutover cutting --wait 60s")?;
    let _cutover: Process = Process::start("cutover", &mut command, |_| None)?;
    wait_for(&copy, "mirror status cutting", "CuttingOver")?;
    copy.kill(1)?;
    source.kill(1)?;
    pack(dir.path(), ARCHIVE)
}

fn check_release(release: &str) -> Result<()> {
    let dir = unpack(release, ARCHIVE, ".")?;
    let copy = start(&dir.path().join("copy"), &[])?;
    for (name, state) in STATES {
        let status = copy.run_klamm(&format!("mirror status {name} -o json"))?;
        let status: Value = serde_json::from_str(&status)?;
        assert_eq!(status["state"], state, "{status}");
        assert_eq!(status["stoppedPartitions"], i32::from(name == "stopped"), "{status}");
        assert_eq!(copy.run_klamm(&format!("consume {name} -e"))?, "a\nb\nc\n");
        assert!(copy.run_klamm(&format!("topic describe {name}"))?.contains("1234567"));
        let is_promoted = ["cut", "failed"].contains(&name);
        assert_eq!(copy.produce(name, "d\n").is_ok(), is_promoted, "{name}");
    }

    let source = start(&dir.path().join("source"), &[SECOND_CLUSTER])?;
    for name in ["running", "paused", "cutting", "detached"] {
        source.produce(name, "d\n")?;
    }
    let _forwarder = forward_to(&source)?;
    copy.run_klamm("mirror resume paused")?;
    create(&copy, "detached")?;
    wait_for(&copy, "mirror status cutting", "CutOver")?;
    for name in ["running", "paused", "cutting", "cut", "failed", "detached"] {
        wait_for(&copy, &format!("consume {name} -e"), "a\nb\nc\nd\n")?;
        wait_for(&copy, &format!("group describe {name} -o json"), "\"committed\": 2")?;
    }
    Ok(())
}

#[test]
fn mirrors_in_each_state_load_intact_and_continue() -> Result<()> {
    check_since("9820c811", record, check_release)
}
