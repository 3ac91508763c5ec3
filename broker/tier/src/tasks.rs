//! The permanent tasks of tiered storage on the control thread.

use std::sync::Arc;
use std::time::Duration;

use broker_cluster::controller::ActiveController;
use config::Restore;

use super::audit::watch::watch_damage;
use super::backup::check::keep_restorable;
use super::backup::follow::{follow_original, run_read_only_copy};
use super::backup::restore::restore;
use super::collect::deleted_topics::collect_deleted_topics;
use super::owner::stamps::watch_ownership;
use super::owner::{self, start_first_incarnation};
use super::read::disk_cache::SPACE_CHECK_INTERVAL;
use super::replication::collect_replication_objects;
use super::requests::RequestExecutor;
use super::storage::TieredStorage;

/// How often to drop what readers have left behind.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// Starts the tasks of a broker that has a bucket.
pub fn spawn_tasks(
    executor: RequestExecutor,
    tiers: &Arc<TieredStorage>,
    controller: &Arc<ActiveController>,
) {
    let node = &controller.node;
    let supervisor = &node.supervisor;
    let context = || (Arc::clone(tiers), Arc::clone(controller));
    supervisor.spawn_essential("bucket-requests", executor.run());
    supervisor.spawn_periodic(
        "first-incarnation",
        owner::POLL_INTERVAL,
        Arc::clone(controller),
        async |controller| start_first_incarnation(controller).await,
    );
    supervisor.spawn_restarting("bucket-ownership", context(), async |(tiers, controller)| {
        watch_ownership(&tiers.owner, &controller.node).await;
    });
    supervisor.spawn_restarting("deleted-topic-objects", context(), async |(tiers, controller)| {
        collect_deleted_topics(&tiers.collector, controller).await;
    });
    supervisor.spawn_restarting("replication-objects", context(), async |(tiers, controller)| {
        collect_replication_objects(&tiers.replication, controller).await;
    });
    supervisor.spawn_periodic(
        "disk-cache",
        SPACE_CHECK_INTERVAL,
        Arc::clone(tiers),
        async |tiers| {
            tiers.reader.disk_cache.check_disk_space();
        },
    );
    supervisor.spawn_periodic(
        "remote-read-expiry",
        EXPIRY_INTERVAL,
        Arc::clone(tiers),
        async |tiers| {
            tiers.reader.expire_unused();
        },
    );
    supervisor.spawn_restarting("damaged-segments", context(), async |(tiers, controller)| {
        watch_damage(&tiers.auditor, &controller.node).await;
    });
    supervisor.spawn_restarting("metadata-backup", context(), async |(tiers, controller)| {
        keep_restorable(&tiers.backup, controller).await;
    });
    supervisor.spawn_restarting("original-manifests", context(), async |(tiers, controller)| {
        follow_original(&tiers.backup, controller).await;
    });
    if node.state().settings.broker.tier_restore == Restore::Full {
        supervisor.spawn_restarting("restore", context(), async |(tiers, controller)| {
            restore(&tiers.backup, controller).await;
        });
    } else {
        // Run this regardless of the current settings, because a read-only copy remains one.
        supervisor.spawn_restarting("read-only-copy", context(), async |(tiers, controller)| {
            run_read_only_copy(&tiers.backup, controller).await;
        });
    }
}
