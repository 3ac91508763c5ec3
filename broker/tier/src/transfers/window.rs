//! Limits the bytes in flight to what both the memory budget and the network can carry.
//!
//! On a slow link, as many requests as the budget allows would all time out. So the limit starts low, doubles with
//! each round of quick transfers, and halves after a slow one.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use engine::TopicId;
use tokio::sync::Semaphore;
use world::clock::Clock;
use world::sync::lock;

use super::shares::{Share, TopicShares};

/// The initial and lowest limit, unless the budget is smaller.
const MIB_MIN: usize = 24;
/// The room beyond the limit that no single topic gets. It fits the largest part.
const MIB_SPARE: usize = 8;
const QUICK: Duration = Duration::from_secs(4);
/// Well below the timeout of a request.
const SLOW: Duration = Duration::from_secs(15);

/// A limit for concurrent transfers, which start in the order of their requests.
pub(crate) struct Window {
    clock: Arc<dyn Clock>,
    mib_max: usize,
    /// One permit per MiB.
    permits: Semaphore,
    size: Mutex<Size>,
    topics: TopicShares,
}

struct Size {
    limit: usize,
    /// The permits that are free or in use. After the limit was lowered, they exceed it until transfers end.
    issued: usize,
}

/// The room of one transfer.
pub(crate) struct Slot<'a> {
    window: &'a Window,
    mib: usize,
    started_at: Duration,
    _share: Share,
}

impl Window {
    pub(crate) fn new(clock: &Arc<dyn Clock>, bytes_max: usize) -> Self {
        let mib_max = bytes_max >> 20;
        let limit = MIB_MIN.min(mib_max);
        Self {
            clock: Arc::clone(clock),
            mib_max,
            permits: Semaphore::new(limit + MIB_SPARE),
            topics: TopicShares::default(),
            size: Mutex::new(Size { limit, issued: limit + MIB_SPARE }),
        }
    }

    /// Waits for the room to transfer `bytes`.
    pub(crate) async fn reserve(&self, topic: TopicId, bytes: u64) -> Slot<'_> {
        let mib = u32::try_from(bytes.div_ceil(1 << 20).max(1)).expect("a part has a few MiB");
        assert!(mib as usize <= MIB_MIN.min(self.mib_max), "a part fits into the smallest window");
        let share = self.topics.take(topic, mib as usize, || lock(&self.size).limit).await;
        self.permits.acquire_many(mib).await.expect("the semaphore is never closed").forget();
        Slot { window: self, mib: mib as usize, started_at: self.clock.tick(), _share: share }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let Window { clock, mib_max, permits, size, .. } = self.window;
        let elapsed = clock.tick().saturating_sub(self.started_at);
        let mut size = lock(size);
        // A limit that is not used says nothing about the network.
        let is_busy = permits.available_permits() < size.limit / 2 + MIB_SPARE;
        if elapsed > SLOW {
            size.limit = (size.limit / 2).max(MIB_MIN).min(*mib_max);
        } else if elapsed < QUICK && is_busy {
            size.limit = (size.limit + self.mib).min(*mib_max);
        }
        size.issued -= self.mib;
        let total = size.limit + MIB_SPARE;
        if size.issued > total {
            size.issued -= permits.forget_permits(size.issued - total);
        } else {
            permits.add_permits(total - size.issued);
            size.issued = total;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    #[test]
    fn topic_whose_transfers_hang_leaves_room_for_another() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let clock = simulation.world(simulation.add_host("broker")).clock;
            let window = Window::new(&clock, 192 << 20);
            let start = clock.tick();
            let transfer = async |topic| {
                let _slot = window.reserve(wire::Uuid([topic; 16]), 8 << 20).await;
                let waited = clock.tick() - start;
                clock.sleep(Duration::from_secs(60)).await;
                waited.as_secs()
            };
            assert_eq!(join_all([1, 1, 1, 1, 2].map(transfer)).await, [0, 0, 0, 60, 0]);
        });
    }

    #[test]
    fn window_grows_to_the_budget_and_shrinks_on_a_slow_link() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let clock = simulation.world(simulation.add_host("broker")).clock;
            let window = Window::new(&clock, 192 << 20);
            let running = Cell::new(0);
            let transfer = async |seconds| {
                let _slot = window.reserve(wire::Uuid([1; 16]), 8 << 20).await;
                let count = running.replace(running.get() + 1) + 1;
                clock.sleep(Duration::from_secs(seconds)).await;
                running.set(running.get() - 1);
                count
            };
            for (seconds, expected) in [(10, 3), (1, 24), (20, 3), (1, 24)] {
                let counts = join_all((0..100).map(|_| transfer(seconds))).await;
                assert_eq!(counts[50..].iter().max(), Some(&expected), "at {seconds} s each");
            }
        });
    }
}
