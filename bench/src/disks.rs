//! Three brokers, each with a folder in the place of a disk, and how much lies there.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use e2e::cluster::{Cluster, ClusterSpec, Machine, Product};

/// How many brokers there are, all of them controllers.
pub(crate) const BROKERS: i32 = 3;
/// What the kernel counts a file's room in.
const BLOCK_BYTES: u64 = 512;

/// Starts them, with their disks in `folder`.
pub(crate) fn launch(product: Product, dir: &Path, settings: Vec<String>) -> Result<Cluster> {
    let machine = |id| Machine { data_dir: data_dir(dir, id), boot_id: None };
    Cluster::launch(ClusterSpec {
        count: BROKERS,
        product,
        network: None,
        settings,
        prefix: Vec::new(),
        machines: Some((1..=BROKERS).map(machine).collect()),
    })
}

/// The disk of broker `id`.
pub(crate) fn data_dir(dir: &Path, id: i32) -> PathBuf {
    dir.join(format!("data-{id}"))
}

/// Bytes that a topic's logs take of all disks together, as `du` counts them. Fails when a file goes meanwhile.
pub(crate) fn disk_usage(dir: &Path, topic: &str) -> io::Result<u64> {
    let mut bytes = 0;
    for id in 1..=BROKERS {
        for log in std::fs::read_dir(data_dir(dir, id))? {
            let log = log?;
            let name = log.file_name();
            let partition = name.to_str().and_then(|name| name.strip_prefix(topic));
            if partition.is_some_and(|rest| rest.starts_with('-')) {
                for file in std::fs::read_dir(log.path())? {
                    bytes += file?.metadata()?.blocks() * BLOCK_BYTES;
                }
            }
        }
    }
    Ok(bytes)
}
