//! Three brokers of one product as a contestant, in one memory group.
//!
//! They are halted between their turns: three of Kafka's take a tenth of a slow machine while they rest.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use e2e::cluster::{Cluster, Product, Spec};

use super::Contestant;
use super::cgroup::MemoryGroup;
use crate::load::Target;

/// Brokers, all of them controllers, and as many replicas.
const BROKERS: i32 = 3;
/// Each broker gets what a contestant of one broker gets.
const SHARES: u64 = 3;
/// A topic that stays, and shows whether all brokers take part.
const WITNESS: &str = "witness";
/// Brokers that were halted find all their timers run out. By then they have said so, and elected a controller: before,
/// they would tell that all is as they left it.
const WAKING: Duration = Duration::from_secs(10);

/// Three brokers, which rest at first.
pub(crate) struct Trio {
    name: &'static str,
    cluster: Cluster,
    // After the processes: a group is removed once it is empty.
    _group: MemoryGroup,
}

impl Trio {
    pub(crate) fn klamm(binary: &Path, memory: u64) -> Result<Self> {
        Self::start("klamm", Product::Klamm(binary.to_owned()), memory)
    }

    pub(crate) fn kafka(memory: u64) -> Result<Self> {
        Self::start("kafka", Product::kafka()?, memory)
    }

    fn start(name: &'static str, product: Product, memory: u64) -> Result<Self> {
        let group = MemoryGroup::new(&format!("{name}-cluster"), memory.saturating_mul(SHARES))?;
        let cluster = Cluster::launch(Spec {
            count: BROKERS,
            product,
            network: None,
            settings: vec!["min.insync.replicas=2".to_owned()],
            prefix: group.prefix(),
            machines: None,
        })?;
        cluster.create_topic(WITNESS, BROKERS)?;
        let mut trio = Self { name, cluster, _group: group };
        trio.rest()?;
        Ok(trio)
    }

    fn halt(&mut self, halted: bool) -> Result<()> {
        self.cluster.ids().into_iter().try_for_each(|id| self.cluster.halt(id, halted))
    }
}

impl Contestant for Trio {
    fn name(&self) -> &'static str {
        self.name
    }

    fn target(&self, topic: &str, partitions: i32) -> Result<Target> {
        Target::of(&self.cluster, topic, partitions)
    }

    fn wake(&mut self) -> Result<()> {
        self.halt(false)?;
        std::thread::sleep(WAKING);
        self.cluster.settle(WITNESS).map(drop)
    }

    fn rest(&mut self) -> Result<()> {
        self.halt(true)
    }
}
