//! A directory for brokers, on the plain disk or on an ext4 volume with the write limits of AWS gp3.
//!
//! The limits count requests before Linux merges them, and add no latency. They have to include the kernel's own
//! threads, which only cgroup v1 can limit.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::cache::run;
use e2e::cluster::{Cluster, ClusterSpec, Machine, Product};
use tempfile::TempDir;

const CGROUP: &str = "/sys/fs/cgroup/blkio";
const IMAGE_BYTES: u64 = 24 << 30;
const REQUESTS_PER_SECOND: u32 = 3000;
const BYTES_PER_SECOND: u32 = 125 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskKind {
    Plain,
    Limited,
}

impl DiskKind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain disk",
            Self::Limited => "limited disk",
        }
    }
}

/// The disk of a number of brokers. They must have exited before it is dropped.
pub(super) struct BenchDisk {
    dir: TempDir,
    brokers: i32,
    loop_device: Option<String>,
}

impl BenchDisk {
    pub(super) fn create(kind: DiskKind, brokers: i32) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("klamm-bench-").tempdir()?;
        let mut disk = Self { dir, brokers, loop_device: None };
        fs::create_dir(disk.root())?;
        if kind == DiskKind::Plain {
            return Ok(disk);
        }
        ensure!(
            Path::new(CGROUP).exists(),
            "the limited disk needs cgroup v1 at {CGROUP}; choose other parts with --only"
        );
        let image = disk.dir.path().join("image");
        File::create(&image)?.set_len(IMAGE_BYTES)?;
        let device =
            run(Command::new("losetup").args(["--find", "--show", "--direct-io=on"]).arg(image))?;
        let device = device.trim();
        disk.loop_device = Some(device.to_owned());
        run(Command::new("mkfs.ext4").args([
            "-q",
            "-E",
            "lazy_itable_init=0,lazy_journal_init=0",
            device,
        ]))?;
        run(Command::new("mount").arg(device).arg(disk.root()))?;
        set_limits(device, brokers.unsigned_abs())?;
        Ok(disk)
    }

    fn root(&self) -> PathBuf {
        self.dir.path().join("volume")
    }

    /// Starts the brokers of a cluster, with their data under `name`.
    pub(super) fn launch(
        &self,
        name: &str,
        product: Product,
        settings: &[String],
    ) -> Result<Cluster> {
        let machine =
            |id| Machine { data_dir: self.root().join(format!("{name}-{id}")), boot_id: None };
        Cluster::launch(ClusterSpec {
            count: self.brokers,
            product,
            network: None,
            settings: [&[format!("min.insync.replicas={}", self.brokers.min(2))], settings]
                .concat(),
            prefix: Vec::new(),
            machines: Some((1..=self.brokers).map(machine).collect()),
        })
    }

    /// Returns the write requests that the device has completed, per broker.
    pub(super) fn write_requests(&self) -> Result<f64> {
        let path = format!("/sys/dev/block/{}/stat", device_number(self.root().metadata()?.dev()));
        let stat = fs::read_to_string(&path)
            .context("the temporary directory is not on a block device")?;
        let requests: f64 = stat.split_whitespace().nth(4).context(path)?.parse()?;
        Ok(requests / f64::from(self.brokers))
    }
}

/// Gives a device the limits of this many volumes. With 0, it has none.
fn set_limits(device: &str, volumes: u32) -> Result<()> {
    let number = device_number(fs::metadata(device)?.rdev());
    for (unit, limit) in [("iops", REQUESTS_PER_SECOND), ("bps", BYTES_PER_SECOND)] {
        fs::write(
            format!("{CGROUP}/blkio.throttle.write_{unit}_device"),
            format!("{number} {}", limit * volumes),
        )?;
    }
    Ok(())
}

/// Formats a Linux device number as `MAJOR:MINOR`.
fn device_number(device: u64) -> String {
    format!("{}:{}", (device >> 8) & 0xfff, (device & 0xff) | ((device >> 12) & 0xf_ff00))
}

impl Drop for BenchDisk {
    fn drop(&mut self) {
        if let Some(device) = &self.loop_device {
            // Each step is needed even if the one before it fails.
            let _ = set_limits(device, 0);
            let _ = Command::new("umount").arg(device).status();
            let _ = Command::new("losetup").args(["--detach", device]).status();
        }
    }
}
