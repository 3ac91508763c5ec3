//! Three brokers of one product as a contestant, in one memory group.
//!
//! They are halted between their turns: three of Kafka's take a tenth of a slow machine while they rest.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use e2e::cluster::{Cluster, ClusterSpec, Product};

use super::SystemUnderTest;
use super::cgroup::MemoryCgroup;
use crate::load::Target;

/// Brokers, all of them controllers, and as many replicas.
const BROKERS: i32 = 3;
/// Each broker gets what a contestant of one broker gets.
const MEMORY_FACTOR: u64 = 3;
/// A topic that stays, and shows whether all brokers take part.
const PROBE_TOPIC: &str = "witness";
/// Brokers that were halted find all their timers run out. By then they have said so, and elected a controller: before,
/// they would tell that all is as they left it.
const RESUME_DELAY: Duration = Duration::from_secs(10);

/// Three brokers, which rest at first.
pub(crate) struct BenchCluster {
    name: &'static str,
    cluster: Cluster,
    // After the processes: a group is removed once it is empty.
    _cgroup: MemoryCgroup,
}

impl BenchCluster {
    pub(crate) fn klamm(binary: &Path, memory: u64) -> Result<Self> {
        Self::start("klamm", Product::Klamm(binary.to_owned()), memory)
    }

    pub(crate) fn kafka(memory: u64) -> Result<Self> {
        Self::start("kafka", Product::kafka()?, memory)
    }

    fn start(name: &'static str, product: Product, memory: u64) -> Result<Self> {
        let cgroup =
            MemoryCgroup::new(&format!("{name}-cluster"), memory.saturating_mul(MEMORY_FACTOR))?;
        let cluster = Cluster::launch(ClusterSpec {
            count: BROKERS,
            product,
            network: None,
            settings: vec!["min.insync.replicas=2".to_owned()],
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
