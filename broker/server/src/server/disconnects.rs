//! Closes the connections of clients that wait in vain, from the control thread. A client waits up
//! to a minute on a silent connection, but looks up the leaders again when it is closed.
//!
//! | This broker | Its shards' connections |
//! | --- | --- |
//! | has just been demoted | Are closed once. |
//! | has lost its lease, and no follower confirms it | Are closed when they are a second old. |
//! | is in either state, and has a blocked shard | Are closed, and new ones are refused. |

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use broker_cluster::controller_client::BrokerLifecycle;
use world::Closer;
use world::sync::lock;

const INTERVAL: Duration = Duration::from_millis(250);
/// The lease is lost once this many checks in a row have found it expired. Counting checks leaves
/// out the time for which the process was paused.
const LEASE_LOST_CHECKS: u32 = 8;
/// The time that a new connection has to learn that this broker leads nothing, or to confirm it.
const CONNECTION_GRACE: Duration = Duration::from_secs(1);

/// The connections that the shards serve.
#[derive(Default)]
pub(super) struct ShardConnections {
    next_key: AtomicU64,
    open: Mutex<BTreeMap<u64, OpenConnection>>,
    is_refusing: AtomicBool,
}

struct OpenConnection {
    closer: Box<dyn Closer>,
    /// When a shard got the connection.
    added_at: Duration,
}

impl ShardConnections {
    /// Adds a connection, and returns its key. Returns `None` if it has to be refused.
    pub(super) fn add(&self, closer: Box<dyn Closer>, now: Duration) -> Option<u64> {
        if self.is_refusing.load(Ordering::Relaxed) {
            return None;
        }
        let key = self.next_key.fetch_add(1, Ordering::Relaxed);
        lock(&self.open).insert(key, OpenConnection { closer, added_at: now });
        Some(key)
    }

    pub(super) fn remove(&self, key: u64) {
        lock(&self.open).remove(&key);
    }

    fn close_added_until(&self, time: Duration) {
        let mut open = lock(&self.open);
        let due: Vec<_> = open.extract_if(.., |_, it| it.added_at <= time).collect();
        drop(open);
        for (_, connection) in due {
            connection.closer.close();
        }
    }
}

/// Runs forever.
pub(super) async fn run(connections: &ShardConnections, membership: &Arc<BrokerLifecycle>) {
    let node = &membership.node;
    let (mut was_demoted, mut was_cut_off, mut expired_checks) = (false, false, 0_u32);
    loop {
        node.world.clock.sleep(INTERVAL).await;
        let now = node.now();
        let is_expired = node.lifecycle.is_serving() && !membership.lease.is_valid(now);
        expired_checks = if is_expired { expired_checks.saturating_add(1) } else { 0 };
        membership.lease.set_lost(expired_checks >= LEASE_LOST_CHECKS);

        let is_demoted = membership.status().borrow().degraded.is_some();
        let is_cut_off = membership.lease.is_cut_off(now);
        let is_blocked = (is_demoted || is_cut_off) && node.health.has_blocked_shard(now.tick);
        connections.is_refusing.store(is_blocked, Ordering::Relaxed);
        if is_blocked || (is_demoted && !was_demoted) {
            connections.close_added_until(now.tick);
        } else if is_cut_off {
            connections.close_added_until(now.tick.saturating_sub(CONNECTION_GRACE));
        }
        if is_cut_off && !was_cut_off {
            tracing::warn!("this broker has lost its leader lease; sending clients elsewhere");
        }
        (was_demoted, was_cut_off) = (is_demoted, is_cut_off);
    }
}
