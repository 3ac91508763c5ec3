//! Starts a three-broker cluster with one data directory per broker, and measures its disk usage.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Result;
use e2e::cluster::{Cluster, ClusterSpec, Machine, Product};

/// The number of brokers, all of which are also controllers.
pub(crate) const BROKERS: i32 = 3;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Starts the brokers, with their data directories under `dir`.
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

/// Returns the data directory of broker `id`.
pub(crate) fn data_dir(dir: &Path, id: i32) -> PathBuf {
    dir.join(format!("data-{id}"))
}

/// Returns the bytes that a topic's logs use on all brokers, as `du` counts them. Fails if a file
/// is deleted meanwhile.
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
