//! The storage of a cluster's brokers: directories on the plain disk, or a cloud volume for each.

use std::ffi::OsString;
use std::fmt;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, ClusterSpec, Machine, Product};
use rustix::fs::{Advice, fadvise};
use tempfile::TempDir;
use world::sync::lock;

use super::cgroup::MemoryCgroup;
use crate::volume::{CloudVolume, Spec, Transfers};

const SECTOR_BYTES: u64 = 512;
/// A broker that outlived a killed benchmark would keep its volume alive.
const DIE_WITH_PARENT: [&str; 3] = ["setpriv", "--pdeathsig", "KILL"];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskKind {
    /// The disk of the temporary directory.
    Plain,
    Cloud(Spec),
}

impl fmt::Display for DiskKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Plain => f.write_str("plain disk"),
            Self::Cloud(spec) => spec.fmt(f),
        }
    }
}

enum Storage {
    Plain(TempDir),
    Cloud(Vec<CloudVolume>),
}

/// The storage of a number of brokers. They must have exited before it is dropped.
pub(crate) struct BenchDisk {
    storage: Storage,
    brokers: i32,
    /// The memory limit of each cluster, and their cgroups.
    memory_bytes: Option<u64>,
    cgroups: Mutex<Vec<MemoryCgroup>>,
}

impl BenchDisk {
    pub(crate) fn create(kind: DiskKind, brokers: i32) -> Result<Self> {
        let storage = match kind {
            DiskKind::Plain => {
                Storage::Plain(tempfile::Builder::new().prefix("klamm-bench-").tempdir()?)
            }
            DiskKind::Cloud(spec) => Storage::Cloud(
                (0..brokers).map(|_| CloudVolume::mount(spec)).collect::<Result<_>>()?,
            ),
        };
        Ok(Self { storage, brokers, memory_bytes: None, cgroups: Mutex::default() })
    }

    /// Limits the memory of each cluster, including its page cache.
    pub(super) fn with_memory(mut self, bytes: u64) -> Self {
        self.memory_bytes = Some(bytes);
        self
    }

    /// Returns the volume of each broker, or none on the plain disk.
    pub(crate) fn volumes(&self) -> &[CloudVolume] {
        match &self.storage {
            Storage::Plain(_) => &[],
            Storage::Cloud(volumes) => volumes,
        }
    }

    /// Returns the directories that hold the brokers' data directories.
    fn roots(&self) -> Vec<&Path> {
        match &self.storage {
            Storage::Plain(dir) => vec![dir.path()],
            Storage::Cloud(volumes) => volumes.iter().map(CloudVolume::path).collect(),
        }
    }

    /// Starts the brokers of a cluster, with their data under `name`. They end with the calling thread.
    pub(crate) fn launch(
        &self,
        name: &str,
        product: Product,
        settings: &[String],
    ) -> Result<Cluster> {
        let machine = |(id, root): (i32, &Path)| Machine {
            data_dir: root.join(format!("{name}-{id}")),
            boot_id: None,
        };
        let machines = (1..=self.brokers).zip(self.roots().into_iter().cycle()).map(machine);
        let cgroup = self.memory_bytes.map(|bytes| MemoryCgroup::new(name, bytes)).transpose()?;
        let mut prefix = DIE_WITH_PARENT.map(OsString::from).to_vec();
        prefix.extend(cgroup.iter().flat_map(MemoryCgroup::prefix));
        lock(&self.cgroups).extend(cgroup);
        Cluster::launch(ClusterSpec {
            count: self.brokers,
            product,
            network: None,
            settings: [&[format!("min.insync.replicas={}", self.brokers.min(2))], settings]
                .concat(),
            prefix,
            machines: Some(machines.collect()),
        })
    }

    /// Returns the write requests so far, per broker.
    pub(crate) fn write_requests(&self) -> Result<f64> {
        Ok(self.writes()?.requests as f64 / f64::from(self.brokers))
    }

    /// Returns the bytes that were written so far.
    pub(super) fn written_bytes(&self) -> Result<f64> {
        Ok(self.writes()?.bytes as f64)
    }

    fn writes(&self) -> Result<Transfers> {
        match &self.storage {
            Storage::Plain(dir) => device_writes(dir.path()),
            Storage::Cloud(volumes) => volumes.iter().try_fold(Transfers::default(), |sum, it| {
                let Transfers { requests, bytes } = it.usage()?.writes;
                Ok(Transfers { requests: sum.requests + requests, bytes: sum.bytes + bytes })
            }),
        }
    }

    /// Returns the total size of a topic's segments.
    pub(super) fn log_bytes(&self, topic: &str) -> Result<u64> {
        self.segments(topic)?.iter().map(|path| Ok(path.metadata()?.len())).sum()
    }

    /// Removes a topic's segments from the page cache.
    pub(super) fn drop_cached(&self, topic: &str) -> Result<()> {
        for path in self.segments(topic)? {
            fadvise(File::open(path)?, 0, None, Advice::DontNeed)?;
        }
        Ok(())
    }

    fn segments(&self, topic: &str) -> Result<Vec<PathBuf>> {
        let entries = |dir: &Path| -> Result<Vec<PathBuf>> {
            fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect()
        };
        let is_partition = |path: &PathBuf| {
            let name = path.file_name().and_then(|name| name.to_str()?.rsplit_once('-'));
            name.is_some_and(|(prefix, _)| prefix == topic)
        };
        let mut segments = Vec::new();
        for root in self.roots() {
            for broker in entries(root)? {
                for partition in entries(&broker)?.into_iter().filter(is_partition) {
                    segments.extend(entries(&partition)?);
                }
            }
        }
        segments.retain(|path| path.extension().is_some_and(|it| it == "log"));
        Ok(segments)
    }
}

/// Returns the writes of the device that holds `dir`, as Linux counts them.
fn device_writes(dir: &Path) -> Result<Transfers> {
    let path = format!("/sys/dev/block/{}/stat", device_number(dir.metadata()?.dev()));
    let stat =
        fs::read_to_string(&path).context("the temporary directory is not on a block device")?;
    let column = |index| -> Result<u64> {
        let text = stat.split_whitespace().nth(index);
        Ok(text.with_context(|| format!("too few columns in {path}"))?.parse()?)
    };
    Ok(Transfers { requests: column(4)?, bytes: column(6)? * SECTOR_BYTES })
}

/// Formats a Linux device number as `MAJOR:MINOR`.
fn device_number(device: u64) -> String {
    format!("{}:{}", (device >> 8) & 0xfff, (device & 0xff) | ((device >> 12) & 0xf_ff00))
}
