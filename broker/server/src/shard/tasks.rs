//! The permanent tasks of a shard that has opened its logs.

use std::rc::Rc;
use std::sync::Arc;

use broker_base::metadata::State;
use broker_cluster::controller::ActiveController;
use broker_cluster::controller_client::ControllerChannel;
use broker_coordinators::share;
use broker_replicas::log_manager::strays;
use broker_transfer::{replication, staging};

use super::Shard;

/// Starts the shard's tasks. `state` is the metadata with which it opened its logs.
pub(super) fn spawn(shard: &Shard, controller: &Arc<ActiveController>, state: Arc<State>) {
    let supervisor = &shard.replicas.node.supervisor;
    let replicas = || Rc::clone(&shard.replicas);
    let remote_log = || Rc::clone(&shard.remote_log);
    let channel = || ControllerChannel::new(controller);
    supervisor.spawn_essential("log-writer", replicas().run_writer());
    supervisor.spawn_essential("periodic-flush", replicas().run_periodic_flush());
    supervisor.spawn_essential("journal-syncs", replicas().run_journal_syncs());
    supervisor.spawn_essential("segment-syncs", replicas().run_segment_syncs());
    supervisor.spawn_essential("early-writes", replicas().run_early_writes());
    supervisor.spawn_essential("writeback", replicas().run_writeback());
    supervisor.spawn_essential("retention", replicas().run_housekeeping());
    supervisor.spawn_essential("checkpoints-by-size", replicas().checkpoint_by_bytes());
    supervisor.spawn_essential("read-cache-expiry", replicas().expire_read_caches());
    supervisor.spawn_essential("log-cleaner", replicas().run_log_cleaner());
    supervisor.spawn_restarting("log-verification", replicas(), async |it| it.verify_logs().await);
    supervisor.spawn_essential("isr-updates", replication::run_isr_updates(replicas(), channel()));
    let replace = replication::replace_corrupt_replicas(replicas(), channel());
    supervisor.spawn_essential("corrupt-replicas", replace);
    supervisor.spawn_essential("remote-log-manager", broker_tier::run_remote_tasks(remote_log()));
    supervisor.spawn_restarting("remote-verification", remote_log(), async |it| {
        broker_tier::scrub(it).await;
    });
    supervisor.spawn_restarting("pending-dead-letters", Rc::clone(&shard.share), async |share| {
        share::load_unattended(share).await;
    });
    supervisor.spawn_essential("apply-metadata", replicas().apply_metadata(state));
    shard.mirrors.start();
    if shard.replicas.index == shard.replicas.router.len() - 1 {
        // On the control thread, TLS handshakes with the sources would delay heartbeats.
        let context = (Arc::clone(controller), Arc::clone(&shard.mirrors.shared));
        supervisor.spawn_restarting("mirrors", context, async |(controller, mirrors)| {
            broker_mirror::supervise(controller, mirrors).await;
        });
    }
    if shard.replicas.index == 0 {
        spawn_for_broker(shard);
    }
}

/// Starts the tasks that one shard runs for the whole broker.
fn spawn_for_broker(shard: &Shard) {
    let Shard { replicas, remote_log, .. } = shard;
    let supervisor = &replicas.node.supervisor;
    let context = || (Rc::clone(replicas), Arc::clone(&remote_log.tiers));
    supervisor.spawn_restarting("shard-delay-probe", Arc::clone(&replicas.logs), async |logs| {
        logs.scheduler.probe_shard(logs.log_dir.journal()).await;
    });
    if remote_log.tiers.is_enabled() {
        supervisor.spawn_restarting("repair-requests", Rc::clone(remote_log), async |it| {
            broker_tier::request_repairs(&it.replicas, &it.tiers.auditor).await;
        });
        supervisor.spawn_restarting("staging", context(), async |(replicas, tiers)| {
            staging::run(replicas, tiers).await;
        });
    }
    let tiers = Arc::clone(&remote_log.tiers);
    let reclaim = broker_tier::reclaim_space(Rc::clone(replicas), tiers, Rc::clone(&shard.channel));
    supervisor.spawn_essential("disk-space", reclaim);
    supervisor.spawn_restarting("stray-logs", Arc::clone(&replicas.logs), async |logs| {
        strays::run_cleanup(logs).await;
    });
}
