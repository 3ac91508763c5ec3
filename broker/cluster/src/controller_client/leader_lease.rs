//! Whether this broker may act on its metadata, which may name it as the leader of a partition that
//! another broker has taken over (`docs/internals/leases.md`).
//!
//! | Evidence | Allows |
//! | --- | --- |
//! | The controller has answered a heartbeat within the session timeout | Everything |
//! | Every follower in the ISR has just fetched, without a controller or newer metadata either | Reads, and writes that wait for the ISR |
//! | Neither, or the shards have not applied the metadata that demotes this broker | Nothing |

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use engine::metadata::Partition;
use engine::{BrokerId, Now};
use world::sync::lock;

use crate::node::Node;

/// For how long a follower's fetch confirms this broker. It is less than the session that a new
/// controller grants before it can replace a leader.
const CONFIRMATION_TIME: Duration = Duration::from_secs(1);

/// A follower's fetches without a controller, since the last gap of [`CONFIRMATION_TIME`].
///
/// One fetch proves nothing, because it may have waited in a socket while this process was paused.
/// Such fetches arrive together, and a later one needs a response first.
#[derive(Clone, Copy)]
struct FetchRun {
    first_at: Duration,
    last_at: Duration,
}

impl FetchRun {
    fn extend(run: Option<Self>, now: Duration) -> Self {
        let run = run.filter(|it| now < it.last_at + CONFIRMATION_TIME);
        Self { first_at: run.map_or(now, |it| it.first_at), last_at: now }
    }

    fn confirms(self, now: Duration) -> bool {
        self.last_at >= self.first_at + CONFIRMATION_TIME && now < self.last_at + CONFIRMATION_TIME
    }
}

/// This broker's evidence that it is still current. Shared by all threads.
pub struct LeaderLease {
    node: Arc<Node>,
    /// The end of the lease from the last acknowledged heartbeat, in monotonic milliseconds.
    until_ms: AtomicU64,
    /// The metadata offset that the shards must have applied.
    required_offset: AtomicU64,
    confirmations: Mutex<BTreeMap<BrokerId, FetchRun>>,
    /// Whether the lease has been expired for longer than an election of the controller takes.
    is_lost: AtomicBool,
}

impl LeaderLease {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            until_ms: AtomicU64::new(0),
            required_offset: AtomicU64::new(0),
            confirmations: Mutex::default(),
            is_lost: AtomicBool::new(false),
        }
    }

    /// Sets the end of the lease, even if the previous one was later.
    pub(super) fn renew(&self, until: Duration) {
        self.until_ms.store(millis(until), Ordering::Release);
    }

    /// Suspends the lease until the shards have applied `offset`. Returns whether that is a new promise.
    pub(super) fn require_offset(&self, offset: u64) -> bool {
        self.required_offset.fetch_max(offset, Ordering::AcqRel) < offset
    }

    /// Returns the oldest metadata that this broker can still act on.
    pub(super) fn acting_offset(&self) -> u64 {
        self.node.applied.lowest().max(self.required_offset.load(Ordering::Acquire))
    }

    fn has_required_metadata(&self) -> bool {
        let required = self.required_offset.load(Ordering::Acquire);
        required == 0 || self.node.applied.lowest() >= required
    }

    /// Whether the controller cannot have replaced this broker without its knowledge.
    pub fn is_valid(&self, now: Now) -> bool {
        millis(now.tick) < self.until_ms.load(Ordering::Acquire) && self.has_required_metadata()
    }

    /// Whether this broker may serve a partition that it leads.
    pub fn covers(&self, partition: &Partition, now: Now) -> bool {
        if self.is_valid(now) {
            return true;
        }
        let mut followers = partition.isr.iter().filter(|id| **id != self.node.id);
        partition.isr.len() > 1 && followers.all(|id| self.is_confirmed_by(*id, now))
    }

    /// Records a fetch from a follower that has no controller, and whose metadata ends at `offset`.
    pub fn on_fetch_without_controller(&self, follower: BrokerId, offset: i64, now: Now) {
        let is_current = u64::try_from(offset).is_ok_and(|it| it <= self.node.applied.lowest());
        if is_current && self.node.state().image.broker(follower).is_some() {
            let mut runs = lock(&self.confirmations);
            let run = FetchRun::extend(runs.get(&follower).copied(), now.tick);
            runs.insert(follower, run);
        }
    }

    /// Whether a follower has just shown that it knows of no later leader.
    pub fn is_confirmed_by(&self, follower: BrokerId, now: Now) -> bool {
        lock(&self.confirmations).get(&follower).is_some_and(|run| run.confirms(now.tick))
            && self.has_required_metadata()
    }

    pub fn set_lost(&self, is_lost: bool) {
        self.is_lost.store(is_lost, Ordering::Relaxed);
    }

    /// Whether clients should look elsewhere for the leader of a partition that this broker leads.
    pub fn has_lost(&self, partition: &Partition, now: Now) -> bool {
        self.is_lost.load(Ordering::Relaxed) && !self.covers(partition, now)
    }

    /// Whether the lease is lost and no follower confirms this broker, so that it serves nothing.
    pub fn is_cut_off(&self, now: Now) -> bool {
        self.is_lost.load(Ordering::Relaxed)
            && !self.is_valid(now)
            && lock(&self.confirmations).values().all(|run| !run.confirms(now.tick))
    }
}

pub(super) fn millis(tick: Duration) -> u64 {
    u64::try_from(tick.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fetches_that_keep_arriving_confirm() {
        let cases: [(&[u64], u64, bool); 5] = [
            (&[0, 500], 500, false),
            (&[0, 500, 1000], 1999, true),
            (&[0, 500, 1000], 2000, false),
            (&[0, 500, 1000, 9000, 9001], 9001, false),
            (&[0, 9000, 9500, 10_000], 10_000, true),
        ];
        for (fetches_ms, now_ms, expected) in cases {
            let extend = |run, ms: &u64| Some(FetchRun::extend(run, Duration::from_millis(*ms)));
            let run = fetches_ms.iter().fold(None, extend).unwrap();
            assert_eq!(run.confirms(Duration::from_millis(now_ms)), expected, "{fetches_ms:?}");
        }
    }
}
