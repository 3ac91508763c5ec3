//! Probes this node's disk and shards and its peers, from the control thread (ADR 0052).
//!
//! The probes only measure. Heartbeats carry the results to the controller, which decides.

mod peers;

use std::sync::Arc;
use std::time::Duration;

use broker_base::disk_stamps;
use broker_cluster::controller_client::BrokerLifecycle;
use broker_cluster::node::Node;
use broker_replicas::log_manager::LogManager;
use broker_replicas::replica_manager::ReplicaManager;
use broker_replicas::router::Router;
use engine::health::{CLOCK_TOLERANCE_MS, Waits};
use world::disk::is_full;

/// The delay between the probes of the disk, of each shard and of the clock.
const INTERVAL: Duration = Duration::from_millis(500);
/// How often a node warns that it does not know the cluster's time.
const UNKNOWN_TIME_WARNING: Duration = Duration::from_secs(300);

/// Starts the probes. Call it once the logs are open, because loading them keeps disk and shards busy.
pub fn spawn(
    membership: &Arc<BrokerLifecycle>,
    logs: &Arc<LogManager>,
    shards: &Router<ReplicaManager>,
) {
    let supervisor = &logs.node.supervisor;
    let context = (Arc::clone(membership), Arc::clone(logs));
    supervisor.spawn_periodic("disk-probe", INTERVAL, context, async |(membership, logs)| {
        probe_disk(membership, logs).await;
    });
    for index in 0..shards.len() {
        let context = (Arc::clone(membership), shards.clone());
        supervisor.spawn_periodic(
            "shard-probe",
            INTERVAL,
            context,
            async move |(membership, shards)| {
                let node = &membership.node;
                node.health.shard(index).begin(node.world.clock.tick());
                shards.shard(index).call(|_| ()).await;
                end_wait(membership, &mut node.health.shard(index));
            },
        );
    }
    let context = (Arc::clone(&logs.node), false, Duration::ZERO);
    supervisor.spawn_periodic(
        "clock-check",
        INTERVAL,
        context,
        async |(node, is_wrong, waited)| {
            check_clock(node, is_wrong);
            check_time_is_known(node, waited);
        },
    );
    supervisor.spawn_restarting("peer-probes", Arc::clone(membership), async |membership| {
        peers::probe_all(membership).await;
    });
}

/// Ends a probe's wait. It does not count if this node has lost the controller meanwhile: the whole
/// process was then paused or cut off, and fencing deals with that.
fn end_wait(membership: &BrokerLifecycle, waits: &mut Waits) {
    let now = membership.node.world.clock.tick();
    if membership.has_controller_contact(now) { waits.end(now) } else { waits.cancel() }
}

/// Advances the disk's stamp, which needs the device as a commit does. A single node is spared
/// that, because no other could take over.
async fn probe_disk(membership: &BrokerLifecycle, logs: &LogManager) {
    let node = &logs.node;
    if node.state().image.brokers().count() < 2 || node.lifecycle.is_stopping() {
        return;
    }
    node.health.disk().begin(node.world.clock.tick());
    let result = node.disk.advance().await;
    end_wait(membership, &mut node.health.disk());
    if let Err(error) = result
        && !is_full(&error)
    {
        logs.disk_failure.report(&format!("cannot write {}: {error}", disk_stamps::FILE));
    }
}

/// Logs when the machine's clock begins or ceases to disagree with the cluster's.
fn check_clock(node: &Node, was_wrong: &mut bool) {
    let offset_ms = node.health.clock.offset_ms().unwrap_or(0);
    let is_wrong = offset_ms.saturating_abs() > CLOCK_TOLERANCE_MS;
    match (std::mem::replace(was_wrong, is_wrong), is_wrong) {
        (false, true) => tracing::warn!(
            seconds_ahead = offset_ms / 1000,
            "this machine's clock disagrees with the other nodes', so their time is used; hint: \
             synchronize it with NTP"
        ),
        (true, false) => tracing::info!("this machine's clock agrees with the other nodes' again"),
        (false, false) | (true, true) => {}
    }
}

/// Warns while nothing expires. `waited` is the time since that began, or since the last warning.
fn check_time_is_known(node: &Node, waited: &mut Duration) {
    *waited = if node.may_expire() { Duration::ZERO } else { *waited + INTERVAL };
    if *waited >= UNKNOWN_TIME_WARNING {
        *waited = Duration::ZERO;
        tracing::warn!(
            "nothing expires by age until more than half of the nodes agree on the time; hint: \
             start or unregister the nodes that are down, and synchronize the clocks with NTP"
        );
    }
}
