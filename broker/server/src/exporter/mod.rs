//! Serves `/metrics` from the counters and the current state of the other components.
//!
//! The metrics are defined in `rows`. The number of topic and group labels is limited, and further
//! topics and groups are combined under the label `(others)`.

mod group_lag;
mod lag_refresh_schedule;
mod partition_stats;
mod queue_jobs;
mod rows;
mod scrape;

use std::sync::Arc;

use broker_base::memory::{MemoryBudget, MemoryPool};
use broker_base::metrics::Metrics;
use broker_base::net::ConnectionQuotas;
use broker_cluster::controller::ActiveController;
use broker_cluster::controller_client::BrokerLifecycle;
use broker_cluster::node::Node;
use broker_coordinators::registry::Registry;
use broker_mirror::Mirrors;
use broker_replicas::log_manager::LogManager;
use broker_replicas::replica_manager::Throttles;
use broker_replicas::router::Router;
use broker_tier::TieredStorage;
use broker_transfer::readiness::Readiness;
use collectors::{Chapter, Program};

pub(crate) use self::group_lag::{GroupLagCache, run_lag_monitor};
pub(crate) use self::scrape::serve_scrapes;
use crate::api::Apis;
use crate::shard::Shard;

/// The components that a scrape reads.
pub(crate) struct Exporter {
    pub(crate) node: Arc<Node>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) apis: Arc<Apis>,
    pub(crate) membership: Arc<BrokerLifecycle>,
    pub(crate) controller: Arc<ActiveController>,
    pub(crate) logs: Arc<LogManager>,
    pub(crate) tiers: Arc<TieredStorage>,
    pub(crate) throttles: Arc<Throttles>,
    pub(crate) connections: Arc<ConnectionQuotas>,
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) shards: Router<Shard>,
    pub(crate) request_memory: MemoryPool,
    pub(crate) fetch_memory: MemoryBudget,
    pub(crate) group_memory: MemoryBudget,
    pub(crate) offset_memory: MemoryBudget,
    pub(crate) transaction_memory: MemoryBudget,
    pub(crate) registry: Option<Arc<Registry>>,
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) group_lag: GroupLagCache,
}

/// Returns the definitions of all broker metrics, for the generated reference.
pub fn metrics() -> Program {
    Program {
        name: "Broker",
        description: rows::ABOUT,
        chapters: rows::SECTIONS.iter().map(Chapter::from).collect(),
    }
}
