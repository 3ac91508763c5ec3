//! How promptly each peer answers this node's probes.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use engine::BrokerId;
use engine::health::Waits;
use wire::private::health::Stall;
use world::sync::lock;

/// An answer is late after this long, which is the least that a lost packet costs.
const LATE_AFTER: Duration = Duration::from_millis(200);

/// The links to the peers that have been probed.
#[derive(Default)]
pub struct Reachability(Mutex<BTreeMap<BrokerId, Link>>);

/// The link to one process of a peer.
pub struct Link {
    epoch: i64,
    pub waits: Waits,
    /// Whether another request has failed, so that the next probe has to be a thorough one.
    pub is_in_doubt: bool,
    /// Whether the peer has answered nothing for the stall timeout.
    pub is_down: bool,
    /// Until when the process counts as new, once it is probed. Its first answer ends that.
    pub new_until: Option<Duration>,
}

impl Link {
    fn new(epoch: i64) -> Self {
        let waits = Waits::new(LATE_AFTER);
        Self { epoch, waits, is_in_doubt: false, is_down: false, new_until: None }
    }
}

impl Reachability {
    /// Changes the link to the process with this broker epoch. That to an earlier one is forgotten.
    pub fn update<T>(&self, id: BrokerId, epoch: i64, change: impl FnOnce(&mut Link) -> T) -> T {
        let mut links = lock(&self.0);
        let link = links.entry(id).or_insert_with(|| Link::new(epoch));
        if link.epoch != epoch {
            *link = Link::new(epoch);
        }
        change(link)
    }

    /// Forgets the peers for which `keep` returns `false`, given their ID and broker epoch.
    pub fn retain(&self, keep: impl Fn(BrokerId, i64) -> bool) {
        lock(&self.0).retain(|id, link| keep(*id, link.epoch));
    }

    /// Notes that a connection or request to a peer has failed.
    pub fn on_failure(&self, id: BrokerId) {
        if let Some(link) = lock(&self.0).get_mut(&id) {
            link.is_in_doubt = true;
        }
    }

    /// Returns the wait for each peer, by node ID.
    pub fn stalls(&self, now: Duration) -> BTreeMap<i32, Stall> {
        lock(&self.0).iter().map(|(id, link)| (id.0, link.waits.stall(now))).collect()
    }

    /// Returns whether each peer answers.
    pub fn peers_up(&self) -> BTreeMap<BrokerId, bool> {
        lock(&self.0).iter().map(|(id, link)| (*id, !link.is_down)).collect()
    }
}
