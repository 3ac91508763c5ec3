//! Gives an election the time that its syncs need.
//!
//! An election stores four votes in turn: the candidate's, the voter's, and then the result on both. openraft's
//! timeouts are fixed, so on slow disks each round would be overtaken by the next. A node that has stored a vote therefore
//! neither starts nor supports a pre-vote for a multiple of the time that it took. On a healthy disk, that has passed
//! before any timeout.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use world::World;

/// The hold lasts for this many of the node's own writes, and for a random part of as many again, so that two candidates
/// do not start together twice.
const WRITES: u32 = 4;
/// A disk that has hung once must not delay the next election for a multiple of that time.
const WRITE_TIME_MAX: Duration = Duration::from_secs(5);

/// The error of a pre-vote during the hold.
#[derive(Debug, thiserror::Error)]
#[error("this node has just voted, and that election may still be waiting for a disk")]
pub(in crate::quorum) struct ElectionUnderWay;

/// The time until which this node takes part in no new election. Clones share it.
#[derive(Clone)]
pub(in crate::quorum) struct VoteHold {
    world: World,
    until: Rc<Cell<Duration>>,
}

impl VoteHold {
    pub(in crate::quorum) fn new(world: &World) -> Self {
        Self { world: world.clone(), until: Rc::default() }
    }

    /// Runs the write of a vote, and then begins the hold.
    pub(in crate::quorum) async fn after<T>(&self, write: impl Future<Output = T>) -> T {
        let began_at = self.world.clock.tick();
        let result = write.await;
        let now = self.world.clock.tick();
        let hold = now.saturating_sub(began_at).min(WRITE_TIME_MAX) * WRITES;
        let extra_percent = self.world.rng.next_u64("vote-hold") % 100;
        self.until.set(now + hold + hold.mul_f64(extra_percent as f64 / 100.0));
        result
    }

    /// Ends the hold, because the election is over: this node is the active controller, or gets its heartbeats.
    pub(in crate::quorum) fn release(&self) {
        self.until.set(Duration::ZERO);
    }

    pub(in crate::quorum) fn check(&self) -> Result<(), ElectionUnderWay> {
        if self.world.clock.tick() < self.until.get() { Err(ElectionUnderWay) } else { Ok(()) }
    }
}
