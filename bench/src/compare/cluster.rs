//! A three-broker Klamm or Kafka cluster under test, in one memory cgroup.
//!
//! The brokers are paused between rounds, because three idle Kafka brokers use a tenth of a slow
//! machine.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use e2e::cluster::{Cluster, ClusterSpec, Product};

use super::SystemUnderTest;
use super::cgroup::MemoryCgroup;
use crate::load::Target;

/// The number of brokers and the replication factor. All brokers are also controllers.
const BROKERS: i32 = 3;
/// Each broker gets as much memory as in the single-broker comparison.
const MEMORY_FACTOR: u64 = 3;
/// A permanent topic whose ISRs show whether all brokers are up.
const PROBE_TOPIC: &str = "witness";
/// After a pause, all of a broker's timers have expired. This delay lets the brokers react and
/// elect a controller; until then they would report the state from before the pause.
const RESUME_DELAY: Duration = Duration::from_secs(10);

/// Three brokers, initially paused.
pub(crate) struct BenchCluster {
    name: &'static str,
    cluster: Cluster,
    // Dropped after the processes, because only an empty cgroup can be removed.
    _cgroup: MemoryCgroup,
}

impl BenchCluster {
    pub(crate) fn klamm(binary: &Path, memory: u64, settings: &[String]) -> Result<Self> {
        Self::start("klamm", Product::Klamm(binary.to_owned()), memory, settings)
    }

    pub(crate) fn kafka(memory: u64) -> Result<Self> {
        Self::start("kafka", Product::kafka()?, memory, &[super::KAFKA_DELETE_DELAY.to_owned()])
    }

    fn start(
        name: &'static str,
        product: Product,
        memory: u64,
        settings: &[String],
    ) -> Result<Self> {
        let cgroup =
            MemoryCgroup::new(&format!("{name}-cluster"), memory.saturating_mul(MEMORY_FACTOR))?;
        let cluster = Cluster::launch(ClusterSpec {
            count: BROKERS,
            product,
            network: None,
            settings: [&["min.insync.replicas=2".to_owned()], settings].concat(),
            prefix: cgroup.prefix(),
            machines: None,
        })?;
        cluster.create_topic(PROBE_TOPIC, BROKERS)?;
        let mut trio = Self { name, cluster, _cgroup: cgroup };
        trio.pause()?;
        Ok(trio)
    }

    fn set_paused(&mut self, paused: bool) -> Result<()> {
        self.cluster.ids().into_iter().try_for_each(|id| self.cluster.set_paused(id, paused))
    }
}

impl SystemUnderTest for BenchCluster {
    fn name(&self) -> &'static str {
        self.name
    }

    fn target(&self, topic: &str, partitions: i32) -> Result<Target> {
        Target::for_cluster(&self.cluster, topic, partitions)
    }

    fn resume(&mut self) -> Result<()> {
        self.set_paused(false)?;
        std::thread::sleep(RESUME_DELAY);
        self.cluster.wait_until_in_sync(PROBE_TOPIC).map(drop)
    }

    fn pause(&mut self) -> Result<()> {
        self.set_paused(true)
    }
}
