//! Invalid input, disk faults and resource conflicts must give a clear error with a location and a
//! hint, and lose no data.

#![allow(clippy::unwrap_used, reason = "tests may panic")]
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "end-to-end tests use real processes, time and files"
)]

use std::ffi::OsStr;
use std::fs::{self, OpenOptions};
use std::io::{ErrorKind, Seek, SeekFrom, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use e2e::process::{Process, wait_until};
use e2e::server::klamm_binary;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for a single command, in seconds.
const COMMAND_TIMEOUT_S: &str = "10";
const CLUSTER: &str = "apiVersion: klamm.io/v1alpha1\nkind: Cluster\nmetadata: {name: shop}\n";
const TOPIC: &str = "---\napiVersion: klamm.io/v1alpha1\nkind: Topic\nmetadata: {name: orders}\n";
const SMALL_SPEC: &str = "spec: {replicas: 1, storage: {size: 1Gi}}\n";
/// The approximate size of a record's value.
const VALUE_BYTES: usize = 500;

/// A temporary working directory and a port for running `klamm`.
struct Fixture {
    dir: tempfile::TempDir,
    klamm: PathBuf,
    port: u16,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::Builder::new().prefix("klamm-e2e-").tempdir().unwrap();
        Self { dir, klamm: klamm_binary().unwrap(), port: launch::free_port().unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, cluster: &str, topic: &str) {
        let text =
            format!("{CLUSTER}{cluster}{TOPIC}spec: {{clusterRef: {{name: shop}}, {topic}}}\n");
        fs::write(self.path("shop.yaml"), text).unwrap();
    }

    fn command(&self) -> Command {
        self.command_for(&self.klamm)
    }

    fn command_for(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = launch::isolated(program);
        command.current_dir(self.dir.path());
        command
    }

    fn up(&self, data_dir: &str) -> Process {
        let mut command = launch::up(&self.klamm, self.dir.path(), self.address());
        command.args(["--file", "shop.yaml", "--data-dir", data_dir]);
        Process::start("klamm up", &mut command, |_| None).unwrap()
    }

    /// Starts `klamm up` and waits until the topic exists.
    fn up_and_ready(&self, data_dir: &str) -> Process {
        let process = self.up(data_dir);
        let ready = wait_until("the topic exists", TIMEOUT, || {
            Ok(self.run(&["topic", "describe", "orders"], "").0.then_some(()))
        });
        ready.unwrap_or_else(|error| panic!("{error:#}\n{}", process.recent_output()));
        process
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Runs a command against the broker. Returns whether it succeeded, and all its output.
    fn run(&self, arguments: &[&str], input: &str) -> (bool, String) {
        // A producer retries for two minutes, which is too long for these tests.
        let mut command = self.command_for("timeout");
        command.args(["--signal=KILL", COMMAND_TIMEOUT_S]).arg(&self.klamm);
        command.args(arguments).args(["--bootstrap", &self.address(), "--timeout", "3s"]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        // The command may exit without reading all its input.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        let output = child.wait_with_output().unwrap();
        let combined = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8_lossy(&combined).into_owned())
    }

    /// Sends `count` numbered records to partition 1. Returns whether all were acknowledged, and
    /// the output.
    fn produce(&self, from: usize, count: usize) -> (bool, String) {
        let filler = "x".repeat(VALUE_BYTES);
        let lines: String = (from..from + count).map(|n| format!("{n:06} {filler}\n")).collect();
        self.run(&["produce", "orders", "--partition", "1"], &lines)
    }

    /// Consumes partition 1. Returns whether that succeeded, the record numbers in order, and the
    /// output.
    fn consume(&self) -> (bool, Vec<usize>, String) {
        let all = ["consume", "orders", "--partition", "1", "--from", "beginning", "--exit-at-end"];
        let (succeeded, output) = self.run(&all, "");
        let number = |line: &str| line.split(' ').next()?.parse().ok();
        (succeeded, output.lines().filter_map(number).collect(), output)
    }

    /// Runs `klamm up`, which must exit with an error, and returns its output.
    fn up_expecting_failure(&self, data_dir: &str) -> String {
        let mut process = self.up(data_dir);
        let status = process.wait(TIMEOUT).unwrap();
        assert_eq!(status.code(), Some(1), "{}", process.recent_output());
        process.recent_output()
    }
}

/// Waits until the output of a running `klamm up` contains all of `expected`.
fn wait_for_output(process: &Process, expected: &[&str]) {
    let result = wait_until("the expected output appears", TIMEOUT, || {
        let output = process.recent_output();
        Ok(expected.iter().all(|text| output.contains(text)).then_some(()))
    });
    result.unwrap_or_else(|_| panic!("expected {expected:?} in\n{}", process.recent_output()));
}

fn assert_contains(output: &str, expected: &[&str]) {
    for text in expected {
        assert!(output.contains(text), "expected {text:?} in\n{output}");
    }
}

#[test]
fn invalid_yaml_is_rejected_with_its_location() {
    let fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitions: 4");
    let text = fs::read_to_string(fixture.path("shop.yaml")).unwrap();
    fs::write(fixture.path("shop.yaml"), text.trim_end().trim_end_matches('}')).unwrap();
    assert_contains(&fixture.up_expecting_failure("data"), &["error: shop.yaml:9:7: not YAML"]);
}

#[test]
fn unknown_field_is_rejected_with_a_suggestion() {
    let fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitons: 4");
    let output = fixture.up_expecting_failure("data");
    assert_contains(
        &output,
        &["shop.yaml:9:", "spec.partitons: unknown field", "hint: did you mean partitions?"],
    );
}

#[test]
fn unknown_settings_are_rejected_with_a_suggestion() {
    let fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitions: 4, config: {retention.mss: \"5\"}");
    let mut up = fixture.up("data");
    wait_for_output(
        &up,
        &["Topic default/orders InvalidConfig", "retention.mss", "did you mean retention.ms?"],
    );
    up.stop().unwrap();
    let invalid_spec =
        "spec: {replicas: 1, storage: {size: 1Gi}, config: {log.retention.hurs: \"5\"}}\n";
    fixture.write(invalid_spec, "partitions: 4");
    let mut up = fixture.up("data");
    wait_for_output(
        &up,
        &["Cluster default/shop InvalidConfig", "did you mean log.retention.hours?"],
    );
    up.stop().unwrap();
    fs::write(fixture.path("broker.properties"), "log.dirs=b\nlog.retention.hurs=5\n").unwrap();
    let output =
        fixture.command().args(["broker", "--config", "broker.properties"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let output = String::from_utf8_lossy(&output.stderr);
    assert_contains(
        &output,
        &["error: broker.properties:", "hint: did you mean log.retention.hours?"],
    );
}

#[test]
fn partition_decrease_is_rejected_without_data_loss() {
    let fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitions: 4");
    let mut up = fixture.up_and_ready("data");
    assert!(fixture.produce(0, 100).0);
    fixture.write(SMALL_SPEC, "partitions: 1");
    wait_for_output(&up, &["Topic default/orders", "cannot shrink"]);
    assert_eq!(fixture.consume().1, (0..100).collect::<Vec<_>>());
    up.stop().unwrap();
}

#[test]
fn port_and_directory_in_use_are_reported() {
    let mut fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitions: 4");
    let occupying = TcpListener::bind(("127.0.0.1", fixture.port)).unwrap();
    assert_contains(
        &fixture.up_expecting_failure("data"),
        &["error: cannot listen on", &fixture.address(), "hint: "],
    );
    drop(occupying);
    let mut first = fixture.up_and_ready("data");
    fixture.port = launch::free_port().unwrap();
    assert_contains(
        &fixture.up_expecting_failure("data"),
        &["error: data is in use by another klamm", "hint: "],
    );
    first.stop().unwrap();
}

#[test]
fn corrupt_index_is_rebuilt_without_data_loss() {
    let fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitions: 4");
    let mut up = fixture.up_and_ready("data");
    for from in (0..2000).step_by(100) {
        assert!(fixture.produce(from, 100).0);
    }
    up.stop().unwrap();
    let index = fixture.path("data/orders-1/00000000000000000000.index");
    let size = fs::metadata(&index).unwrap().len();
    assert!(size > 0, "the index is empty");
    fs::write(&index, vec![0xa5; usize::try_from(size).unwrap() + 3]).unwrap();
    assert_contains(&doctor(&fixture, "data/orders-1"), &["PROBLEM", ".index"]);
    let mut up = fixture.up_and_ready("data");
    assert_eq!(fixture.consume().1, (0..2000).collect::<Vec<_>>());
    up.kill().unwrap();
    // The index is also rebuilt after a crash.
    fs::write(&index, b"half").unwrap();
    let mut up = fixture.up_and_ready("data");
    assert_eq!(fixture.consume().1, (0..2000).collect::<Vec<_>>());
    up.stop().unwrap();
}

#[test]
fn corrupt_batch_is_reported_and_never_served() {
    let fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitions: 4");
    let mut up = fixture.up_and_ready("data");
    for from in (0..2000).step_by(100) {
        assert!(fixture.produce(from, 100).0);
    }
    up.stop().unwrap();
    let log = fixture.path("data/orders-1/00000000000000000000.log");
    let before = fs::metadata(&log).unwrap().len();
    let mut file = OpenOptions::new().write(true).open(&log).unwrap();
    // Corrupt a record's value, far from any header.
    file.seek(SeekFrom::Start(before / 2 + 1000)).unwrap();
    file.write_all(b"rotten").unwrap();
    assert_contains(&doctor(&fixture, "data/orders-1"), &["isvalid: false"]);
    let mut up = fixture.up_and_ready("data");
    let (succeeded, read, _) = fixture.consume();
    assert!(!succeeded, "the consumer must fail");
    assert_eq!(read, (0..read.len()).collect::<Vec<_>>());
    assert!(read.len() < 2000, "a corrupt batch was served");
    wait_for_output(&up, &["corrupt batch", "orders-1/00000000000000000000.log", "checksum"]);
    assert!(!fixture.consume().0, "the consumer must fail again");
    assert_eq!(
        up.recent_output().matches("corrupt batch").count(),
        1,
        "the corruption must be logged once: {}",
        up.recent_output()
    );
    up.stop().unwrap();
    assert_eq!(
        fs::metadata(&log).unwrap().len(),
        before,
        "the rest of the log must be kept for repair"
    );
}

#[test]
fn full_disk_rejects_records_without_data_loss() {
    let fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitions: 4");
    let Some(disk) = SmallDisk::mount(&fixture.path("disk"), "6m") else { return };
    let mut up = fixture.up_and_ready("disk/data");
    let mut acked = 0;
    while fixture.produce(acked, 500).0 {
        acked += 500;
        assert!(acked < 20_000, "more was acknowledged than fits in 6 MiB");
    }
    wait_for_output(&up, &["no space left"]);
    let is_prefix = |read: &[usize]| read.len() >= acked && read.iter().copied().eq(0..read.len());
    let (_, read, output) = fixture.consume();
    assert!(is_prefix(&read), "{acked} were acknowledged, {} read: {output}", read.len());
    up.kill().unwrap();
    // Use up the space that the last write left.
    let filler = fs::write(disk.mount_point.join("filler"), vec![1; 6 << 20]);
    assert_eq!(filler.unwrap_err().kind(), ErrorKind::StorageFull);
    let mut up = fixture.up_and_ready("disk/data");
    let (_, read, output) = fixture.consume();
    assert!(is_prefix(&read), "after a kill: {acked}, {} read: {output}", read.len());
    wait_for_output(&up, &["cannot write disk/data/status.json"]);
    // With free space, the broker recovers by itself.
    disk.remount("size=64m");
    let result = wait_until("records are accepted again", TIMEOUT, || {
        Ok(fixture.produce(0, 1).0.then_some(()))
    });
    result.unwrap_or_else(|error| panic!("{error:#}\n{}", up.recent_output()));
    up.stop().unwrap();
    disk.remount("ro");
    assert_contains(
        &fixture.up_expecting_failure("disk/data"),
        &["error: ", "read-only", "hint: "],
    );
}

#[test]
fn unwritable_log_stops_klamm_up_with_an_error() {
    let fixture = Fixture::new();
    fixture.write(SMALL_SPEC, "partitions: 4, config: {segment.bytes: '1048576'}");
    let mut up = fixture.up_and_ready("data");
    assert!(fixture.produce(0, 500).0);
    // Remove the directory, so that the next segment cannot be created.
    fs::remove_dir_all(fixture.path("data/orders-1")).unwrap();
    let was_rejected = (0..20).any(|_| !fixture.produce(0, 500).0);
    assert!(was_rejected, "5 MB were acknowledged without a log directory");
    let status = up.wait(TIMEOUT).unwrap();
    assert_eq!(status.code(), Some(1), "{}", up.recent_output());
    assert_contains(
        &up.recent_output(),
        &["error: this broker's disk has failed", "orders-1", "hint: "],
    );
}

/// Returns the output of `klamm doctor log` for a directory with a problem.
fn doctor(fixture: &Fixture, dir: &str) -> String {
    let output = fixture.command().args(["doctor", "log", dir, "--problems"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "doctor found no problem");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// A small tmpfs. Mounting it needs root privileges.
struct SmallDisk {
    mount_point: PathBuf,
}

impl SmallDisk {
    /// Mounts the disk. Prints a message and returns `None` if that is not permitted.
    fn mount(mount_point: &Path, size: &str) -> Option<Self> {
        fs::create_dir(mount_point).unwrap();
        let mount_point = mount_point.to_owned();
        let options = format!("size={size},mode=0777");
        if privileged(&["mount", "-t", "tmpfs", "-o", &options, "none"], &mount_point) {
            return Some(Self { mount_point });
        }
        let is_ci = std::env::var("CI").is_ok_and(|ci| ci == "true");
        assert!(!is_ci, "cannot mount a small disk");
        println!("skipped: a full disk: mounting one needs root");
        None
    }

    fn remount(&self, options: &str) {
        assert!(privileged(&["mount", "-o", &format!("remount,{options}")], &self.mount_point));
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        privileged(&["umount", "-l"], &self.mount_point);
    }
}

fn privileged(command: &[&str], mount_point: &Path) -> bool {
    let output = Command::new(command[0]).args(&command[1..]).arg(mount_point).output();
    output.is_ok_and(|output| output.status.success())
}
