//! A cloud volume: ext4 or XFS on a loop device that has the latency and the limits of AWS gp3.
//!
//! Unlike a cgroup, the device counts requests after Linux has merged them, as a real one does.

#[cfg(target_os = "linux")]
pub(crate) mod device;
#[cfg(target_os = "linux")]
mod limits;

use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use world::sync::lock;

pub(crate) const BYTES_PER_SECOND: u32 = 125 << 20;
/// The subcommand that runs `device::serve`.
pub(crate) const SERVE_COMMAND: &str = "serve-volume";

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum FileSystem {
    Ext4,
    Xfs,
}

impl FileSystem {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ext4 => "ext4",
            Self::Xfs => "xfs",
        }
    }
}

/// The properties of a volume.
#[derive(Clone, Copy, PartialEq, Eq, clap::Args)]
pub(crate) struct Spec {
    /// The file system of each cloud volume.
    #[arg(long, value_enum, default_value_t = FileSystem::Ext4)]
    pub(crate) file_system: FileSystem,
    /// The milliseconds that each of its requests takes.
    #[arg(long, default_value_t = 1)]
    pub(crate) latency_ms: u64,
    /// Grant its limits in slices of this many milliseconds, as a cgroup does, and not continuously.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) time_slice_ms: Option<u64>,
}

impl std::fmt::Display for Spec {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "cloud volume ({}, {} ms", self.file_system.name(), self.latency_ms)?;
        if let Some(slice) = self.time_slice_ms {
            write!(f, ", slices of {slice} ms")?;
        }
        f.write_str(")")
    }
}

/// What a volume has transferred since it was mounted.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Usage {
    pub(crate) reads: Transfers,
    pub(crate) writes: Transfers,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Transfers {
    pub(crate) requests: u64,
    pub(crate) bytes: u64,
}

/// A line of JSON to the device's process, which answers each with a [`Status`].
#[derive(Serialize, Deserialize)]
enum Request {
    Status,
    Stall(Duration),
}

#[derive(Serialize, Deserialize)]
struct Status {
    mount_point: PathBuf,
    usage: Usage,
}

/// A mounted volume. Dropping it waits until nothing uses it.
pub(crate) struct CloudVolume {
    device: Mutex<Child>,
    mount_point: PathBuf,
}

impl CloudVolume {
    pub(crate) fn mount(spec: Spec) -> Result<Self> {
        // Unlike the program's path, this still works after a rebuild.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("bench").args([SERVE_COMMAND, "--file-system", spec.file_system.name()]);
        command.arg(format!("--latency-ms={}", spec.latency_ms));
        command.args(spec.time_slice_ms.map(|slice| format!("--time-slice-ms={slice}")));
        // In a process group of its own, it does not get the terminal's interrupt.
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0);
        let device = command.spawn().context("a cloud volume needs Linux")?;
        let mut volume = Self { device: Mutex::new(device), mount_point: PathBuf::new() };
        let status = volume.ask(&Request::Status).context("cannot mount a cloud volume")?;
        volume.mount_point = status.mount_point;
        Ok(volume)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.mount_point
    }

    pub(crate) fn usage(&self) -> Result<Usage> {
        Ok(self.ask(&Request::Status)?.usage)
    }

    /// Holds back all requests for `duration`, and returns at once.
    pub(crate) fn stall(&self, duration: Duration) -> Result<()> {
        self.ask(&Request::Stall(duration)).map(drop)
    }

    fn ask(&self, request: &Request) -> Result<Status> {
        let mut device = lock(&self.device);
        let input = device.stdin.as_mut().expect("the input is piped");
        input.write_all((serde_json::to_string(request)? + "\n").as_bytes())?;
        let mut line = String::new();
        BufReader::new(device.stdout.as_mut().expect("the output is piped"))
            .read_line(&mut line)?;
        ensure!(!line.is_empty(), "the device's process has exited");
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for CloudVolume {
    fn drop(&mut self) {
        // This closes its input first. It prints its own errors.
        let _ = lock(&self.device).wait();
    }
}

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    spec: Spec,
    /// The program and its arguments.
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

/// Runs a program in the root of a new volume, and returns what the device has counted.
pub(crate) fn run(args: &Args) -> Result<Usage> {
    let volume = CloudVolume::mount(args.spec)?;
    let (program, arguments) = args.command.split_first().context("no program is given")?;
    let status = Command::new(program).args(arguments).current_dir(volume.path()).status();
    let status = status.with_context(|| format!("cannot run {program}"))?;
    ensure!(status.success(), "{program} failed: {status}");
    volume.usage()
}
