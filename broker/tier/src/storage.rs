//! Builds the parts of tiered storage that all threads share.

use std::sync::Arc;
use std::time::Duration;

use broker_base::memory::Share;
use broker_cluster::node::Node;
use broker_replicas::log_manager::DiskScheduler;
use config::BrokerConfig;
use storage::LogDir;
use tokio::sync::Semaphore;
use world::{Bucket, Clock, World};

use super::audit::Auditor;
use super::backup::Backup;
use super::backup::check::RestoreCheck;
use super::collect::Collector;
use super::damage::Damage;
use super::limits::Limits;
use super::owner::BucketOwner;
use super::read::{ReaderParts, RemoteReader};
use super::recovery::ManifestRecovery;
use super::replication::BucketReplication;
use super::requests::{BucketClient, BucketOperation, RequestExecutor};
use super::transfers::Transfers;

/// The broker's handle to remote storage. Each part uses only those before it.
pub struct TieredStorage {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) limits: Limits,
    pub requests: Arc<BucketClient>,
    pub damage: Arc<Damage>,
    pub(crate) transfers: Arc<Transfers>,
    pub owner: Arc<BucketOwner>,
    pub reader: Arc<RemoteReader>,
    pub replication: BucketReplication,
    pub auditor: Arc<Auditor>,
    pub(super) recovery: Arc<ManifestRecovery>,
    pub collector: Collector,
    pub backup: Arc<Backup>,
    /// Allows one remote compaction pass at a time.
    pub(super) compaction_permit: Arc<Semaphore>,
}

impl TieredStorage {
    /// Creates the handle and, if there is a bucket, its request executor, which must run on the
    /// control thread. Unit tests have no `node`.
    pub fn new(
        world: &World,
        node: Option<Arc<Node>>,
        log_dir: LogDir,
        bucket: Option<Arc<dyn Bucket>>,
        settings: &BrokerConfig,
        scheduler: &Arc<DiskScheduler>,
    ) -> (Arc<Self>, Option<RequestExecutor>) {
        let limits = Limits::new(Share::TieredStorage.bytes(settings, &*world.disk));
        let (requests, executor) = BucketClient::new(world, bucket, node);
        let requests = Arc::new(requests);
        let damage = Arc::new(Damage::default());
        let transfers = Arc::new(Transfers::new(world, &requests, limits, settings, scheduler));
        let owner = Arc::new(BucketOwner::new(&requests));
        let parts = ReaderParts {
            requests: Arc::clone(&requests),
            rates: Arc::clone(&transfers.rates),
            damage: Arc::clone(&damage),
            limits,
            log_dir,
            disk_cache_bytes: settings.tier_cache_bytes,
        };
        let reader = Arc::new(RemoteReader::new(world, parts));
        let auditor = Arc::new(Auditor::new(&requests, &transfers, &reader, &owner, &damage));
        let recovery = Arc::new(ManifestRecovery::new(&requests, &transfers, &reader));
        let collector = Collector {
            requests: Arc::clone(&requests),
            reader: Arc::clone(&reader),
            owner: Arc::clone(&owner),
            grace: Duration::from_millis(settings.tier_grace_ms.unsigned_abs()),
        };
        let backup = Backup {
            requests: Arc::clone(&requests),
            owner: Arc::clone(&owner),
            damage: Arc::clone(&damage),
            auditor: Arc::clone(&auditor),
            recovery: Arc::clone(&recovery),
            limits,
            restore_check: RestoreCheck::default(),
        };
        let tiers = Self {
            clock: Arc::clone(&world.clock),
            limits,
            replication: BucketReplication::new(&requests, &owner),
            requests,
            damage,
            transfers,
            owner,
            reader,
            auditor,
            recovery,
            collector,
            backup: Arc::new(backup),
            compaction_permit: Arc::new(Semaphore::new(1)),
        };
        (Arc::new(tiers), executor)
    }

    /// Whether a bucket is configured.
    pub fn is_enabled(&self) -> bool {
        self.requests.is_enabled()
    }

    /// Returns the reason why any kind of bucket request is failing.
    pub fn last_error(&self) -> Option<String> {
        let other_error = || {
            self.requests.last_error(&[
                BucketOperation::List,
                BucketOperation::Delete,
                BucketOperation::Abort,
            ])
        };
        self.upload_error().or_else(other_error)
    }

    /// Returns the reason why segments cannot be uploaded, if any.
    pub fn upload_error(&self) -> Option<String> {
        let error = self.requests.last_error(&[
            BucketOperation::Get,
            BucketOperation::Put,
            BucketOperation::Upload,
        ]);
        error.or_else(|| self.owner.fence_reason())
    }
}

#[cfg(test)]
impl TieredStorage {
    /// Returns the handle of a simulated broker, and its empty bucket.
    pub(super) fn simulated(
        simulation: &world::simulated::Simulation,
    ) -> (Arc<Self>, Arc<dyn Bucket>) {
        let host = simulation.add_host("broker");
        let (world, bucket, dir) =
            (simulation.world(host), simulation.bucket(host), std::path::Path::new("/data"));
        world.disk.create_dir_all(dir).unwrap();
        let log_dir = LogDir::open(Arc::clone(&world.disk), dir).unwrap();
        let settings = config::Settings::resolve(config::Properties::new()).unwrap();
        let (tiers, executor) = Self::new(
            &world,
            None,
            log_dir,
            Some(Arc::clone(&bucket)),
            &settings.broker,
            &DiskScheduler::new(&world),
        );
        let requests = executor.expect("there is a bucket").run();
        world::TaskSupervisor::new(&world).spawn_essential("bucket-requests", requests);
        (tiers, bucket)
    }
}
