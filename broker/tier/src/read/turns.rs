//! Lets readers take turns when the caches cannot hold what all of them need.
//!
//! A read needs a segment's indexes and all parts of a batch in memory at once. If too many readers downloaded
//! together, each would evict what another waits to use. So only a reader that has a turn may start downloads,
//! and the others wait in order. Reading cached parts needs no turn.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use broker_base::ids::PartitionId;
use engine::Offset;

use super::cache::Load;

/// How long a reader keeps its turn while others wait, not counting the downloads for its first records.
const TURN_TIME: Duration = Duration::from_secs(1);
/// How long an unused turn is kept if nobody waits. Read-ahead is divided among the turns.
const IDLE_TTL: Duration = Duration::from_secs(10);

/// A few MiB of a remote segment. Its readers share one turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Section {
    pub partition: PartitionId,
    pub(crate) base: Offset,
}

struct Turn {
    bytes: usize,
    used_at: Duration,
    first_served_at: Option<Duration>,
    /// The download for which the reader waits.
    awaited: Option<Arc<Load>>,
}

struct Waiter {
    bytes: usize,
    /// Completes when the turn begins.
    start: Arc<Load>,
}

/// The sections that are being read, and those that wait.
#[derive(Default)]
pub(crate) struct Turns {
    capacity: usize,
    admitted_bytes: usize,
    active: BTreeMap<Section, Turn>,
    waiting: BTreeMap<Section, Waiter>,
    queue: VecDeque<Section>,
}

impl Turn {
    fn idle_time(&self, now: Duration) -> Duration {
        let since =
            self.awaited.as_ref().map_or(self.used_at, |load| load.ended_at().unwrap_or(now));
        now.saturating_sub(since.max(self.used_at))
    }

    fn must_yield(&self, now: Duration) -> bool {
        let has_had_time = self.first_served_at.is_some_and(|at| now >= at + TURN_TIME);
        (has_had_time && self.awaited.is_none()) || self.idle_time(now) >= TURN_TIME
    }
}

impl Turns {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity, ..Self::default() }
    }

    /// Asks for a turn with room for `bytes`. Returns the room of all turns, or else what to wait for.
    pub(crate) fn request(
        &mut self,
        id: Section,
        bytes: usize,
        now: Duration,
    ) -> Result<usize, Arc<Load>> {
        self.advance(now);
        if self.active.get(&id).is_some_and(|turn| turn.bytes >= bytes) {
            return Ok(self.admitted_bytes);
        }
        if self.may_take_spare_turn(id, bytes) {
            if let Some(waiter) = self.waiting.remove(&id) {
                self.queue.retain(|waiting| *waiting != id);
                waiter.start.complete(Ok(()), now);
            }
            self.begin(id, bytes, now);
            return Ok(self.admitted_bytes);
        }
        if !self.waiting.contains_key(&id) {
            // A reader that has found a large batch keeps its place.
            match self.remove(id) {
                Some(Turn { first_served_at: None, .. }) => self.queue.push_front(id),
                _ => self.queue.push_back(id),
            }
        }
        let waiter =
            self.waiting.entry(id).or_insert_with(|| Waiter { bytes, start: Arc::default() });
        waiter.bytes = waiter.bytes.max(bytes);
        let start = Arc::clone(&waiter.start);
        self.advance(now);
        if self.active.contains_key(&id) { Ok(self.admitted_bytes) } else { Err(start) }
    }

    pub(crate) fn has_turn(&self, partition: PartitionId) -> bool {
        let section = |base| Section { partition, base };
        self.active.range(section(Offset::MIN)..section(Offset::MAX)).next().is_some()
    }

    /// Whether another topic has all turns. Its downloads may hang, so there is room for one more.
    fn may_take_spare_turn(&self, id: Section, bytes: usize) -> bool {
        let topic = |section: &Section| section.partition.topic;
        let first = self.active.keys().next().map(topic);
        let is_one_topic = first == self.active.keys().next_back().map(topic);
        is_one_topic
            && first.is_some_and(|it| it != topic(&id))
            && self.admitted_bytes + bytes <= self.capacity + self.capacity / 4
    }

    /// Keeps the turn while its reader waits for a download.
    pub(crate) fn on_blocked(&mut self, id: Section, load: &Arc<Load>) {
        if let Some(turn) = self.active.get_mut(&id) {
            turn.awaited = Some(Arc::clone(load));
        }
    }

    /// Records that a reader got records. It also gets a turn of `bytes` if one is free.
    pub(crate) fn on_served(&mut self, id: Section, bytes: usize, now: Duration) {
        if self.queue.is_empty() && self.has_room(bytes) && !self.active.contains_key(&id) {
            self.begin(id, bytes, now);
        }
        if let Some(turn) = self.active.get_mut(&id) {
            turn.used_at = now;
            turn.awaited = None;
            turn.first_served_at.get_or_insert(now);
        }
    }

    /// Returns the bytes that a reader may have in memory, or 0 if it may not read ahead.
    pub(crate) fn share(&self, id: Section) -> usize {
        if self.queue.is_empty() && self.active.contains_key(&id) {
            self.capacity / self.active.len()
        } else {
            0
        }
    }

    /// Moves a turn to its reader's next section, unless that has one or waits for one.
    pub(crate) fn transfer(&mut self, from: Section, to: Section) {
        if let Some(turn) = self.remove(from)
            && !self.active.contains_key(&to)
            && !self.waiting.contains_key(&to)
        {
            self.admitted_bytes += turn.bytes;
            self.active.insert(to, turn);
        }
    }

    /// Ends a turn, because its reader has finished the segment or failed.
    pub(crate) fn end(&mut self, id: Section, now: Duration) {
        self.remove(id);
        self.advance(now);
    }

    /// Ends the turns of readers that have gone.
    pub(crate) fn expire(&mut self, now: Duration) {
        while self.remove_first(|turn| turn.idle_time(now) >= IDLE_TTL) {}
        self.advance(now);
    }

    /// Starts the turns that can start.
    fn advance(&mut self, now: Duration) {
        while let Some(id) = self.queue.front().copied() {
            while !self.has_room(self.waiting[&id].bytes) {
                if !self.remove_first(|turn| turn.must_yield(now)) {
                    return;
                }
            }
            self.queue.pop_front();
            let waiter = self.waiting.remove(&id).expect("the queue lists the waiters");
            self.begin(id, waiter.bytes, now);
            waiter.start.complete(Ok(()), now);
        }
    }

    /// A batch that exceeds the capacity is read alone.
    fn has_room(&self, bytes: usize) -> bool {
        self.active.is_empty() || self.admitted_bytes + bytes <= self.capacity
    }

    fn begin(&mut self, id: Section, bytes: usize, now: Duration) {
        self.admitted_bytes += bytes;
        let turn = Turn { bytes, used_at: now, first_served_at: None, awaited: None };
        assert!(self.active.insert(id, turn).is_none(), "a section has one turn");
    }

    fn remove_first(&mut self, matches: impl Fn(&Turn) -> bool) -> bool {
        let id = self.active.iter().find(|(_, turn)| matches(turn)).map(|(id, _)| *id);
        id.and_then(|id| self.remove(id)).is_some()
    }

    fn remove(&mut self, id: Section) -> Option<Turn> {
        let turn = self.active.remove(&id)?;
        self.admitted_bytes -= turn.bytes;
        Some(turn)
    }
}

#[cfg(test)]
mod tests {
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    fn id(base: Offset) -> Section {
        Section { partition: PartitionId { topic: wire::Uuid([1; 16]), index: 0 }, base }
    }

    #[test]
    fn turn_lasts_until_its_download_is_read_and_then_passes_on() {
        let at = Duration::from_secs;
        let mut turns = Turns::new(1);
        let download = Arc::default();
        turns.request(id(0), 1, at(0)).unwrap();
        turns.on_blocked(id(0), &download);
        let start = turns.request(id(1), 1, at(20)).unwrap_err();
        download.complete(Ok(()), at(21));
        turns.on_served(id(0), 1, at(21));
        assert!(turns.request(id(0), 1, at(21)).is_ok());
        turns.on_served(id(0), 1, at(22));
        assert!(turns.request(id(0), 1, at(22)).is_err());
        assert_eq!(start.ended_at(), Some(at(22)));
    }

    #[test]
    fn topic_whose_downloads_hang_leaves_a_turn_for_another() {
        let mut turns = Turns::new(8);
        for base in 0..12 {
            assert_eq!(turns.request(id(base), 1, Duration::ZERO).is_ok(), base < 8);
            turns.on_blocked(id(base), &Arc::default());
        }
        let partition = PartitionId { topic: wire::Uuid([2; 16]), index: 0 };
        assert!(turns.request(Section { partition, base: 0 }, 1, Duration::ZERO).is_ok());
        assert!(turns.request(Section { partition, base: 9 }, 1, Duration::ZERO).is_err());
    }

    #[test]
    fn every_reader_is_served_within_the_capacity() {
        for seed in 0..10 {
            let simulation = Simulation::new(SimulationOptions::new(seed));
            simulation.run(async {
                let rng = simulation.world(simulation.add_host("broker")).rng;
                let random = |end: u64| rng.next_u64("test") % end;
                let mut turns = Turns::new(8);
                let mut served = std::collections::BTreeSet::new();
                for step in 0..3000 {
                    let now = Duration::from_millis(10 * step);
                    let reader = id(random(20).cast_signed());
                    let bytes =
                        if reader.base == 0 { 20 } else { usize::try_from(1 + random(2)).unwrap() };
                    if turns.request(reader, bytes, now).is_ok() {
                        turns.on_served(reader, bytes, now);
                        served.insert(reader);
                    }
                    assert!(turns.admitted_bytes <= 8 || turns.active.len() == 1, "seed {seed}");
                }
                assert_eq!(served.len(), 20, "seed {seed}");
            });
        }
    }
}
