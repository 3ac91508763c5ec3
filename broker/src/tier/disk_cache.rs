//! Parts of segments on this disk: larger than what is kept in memory, for who reads old records after somebody else
//! has.
//!
//! They are in one file, each in a slot; a new one takes the place of that which was written longest ago. What lies
//! where is known to memory alone, so a restart begins with an empty one. What has rotted there is found by who reads
//! it, as anywhere else, and the bucket is asked again.
//!
//! Logs come first: when the volume is almost full, the file goes.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use engine::tier::ObjectName;
use world::clock::Clock;
use world::{Disk, File, OpenMode};

use super::cache::{Key, Part};
use super::read::PART_BYTES;
use crate::ids::PartitionId;

const FILE: &str = "tier-cache";
/// One in so many bytes of the volume stays free.
const FREE: u64 = 10;
/// How long nothing is written after it was given up.
const PAUSE: Duration = Duration::from_secs(600);
/// How often it is looked whether logs need the room.
const LOOK: Duration = Duration::from_secs(5);

/// What was read lately, on disk.
pub(super) struct DiskCache {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    /// How many parts there may be.
    slots: u64,
    kept: Mutex<Kept>,
}

#[derive(Default)]
struct Kept {
    file: Option<Arc<dyn File>>,
    /// Where a part is, and how long.
    parts: BTreeMap<Key, (u64, usize)>,
    keys: BTreeMap<u64, Key>,
    /// Slots that are being written.
    busy: BTreeSet<u64>,
    next: u64,
    /// Why it was given up, and until when.
    trouble: Option<(String, Duration)>,
}

impl DiskCache {
    /// An empty one of at most so many bytes, in a broker's directory. Blocks.
    pub(super) fn new(
        disk: &Arc<dyn Disk>,
        clock: &Arc<dyn Clock>,
        dir: &Path,
        bytes_max: i64,
    ) -> Self {
        let (disk, clock, dir) = (Arc::clone(disk), Arc::clone(clock), dir.to_owned());
        // What an earlier run has left there means nothing to this one. If it cannot go, it is written over.
        let _ = disk.remove_file(&dir.join(FILE));
        let slots = u64::try_from(bytes_max).unwrap_or(0) / PART_BYTES;
        Self { disk, clock, dir, slots, kept: Mutex::default() }
    }

    /// Why it is of no use now, if so.
    pub(super) fn trouble(&self) -> Option<String> {
        self.kept().trouble.as_ref().map(|(why, _)| why.clone())
    }

    /// A part, if it is here. Blocks.
    pub(super) fn get(&self, key: &Key) -> Option<Bytes> {
        let (file, place) = {
            let kept = self.kept();
            (kept.file.clone()?, *kept.parts.get(key)?)
        };
        let (slot, len) = place;
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, slot * PART_BYTES).ok()?;
        // Another one may have taken its place meanwhile.
        (self.kept().parts.get(key) == Some(&place)).then(|| bytes.into())
    }

    /// Keeps a part. Blocks.
    pub(super) fn put(&self, key: Key, part: &Bytes) {
        let written = self.reserve(&key).and_then(|place| {
            let Some((file, slot)) = place else { return Ok(()) };
            file.write_all_at(&[IoSlice::new(part)], slot * PART_BYTES)?;
            let mut kept = self.kept();
            // Unless it was given up meanwhile.
            if kept.file.as_ref().is_some_and(|its| Arc::ptr_eq(its, &file)) {
                kept.busy.remove(&slot);
                kept.parts.insert(key, (slot, part.len()));
                kept.keys.insert(slot, key);
            }
            Ok(())
        });
        if let Err(error) = written {
            self.give_up(&error.to_string());
        }
    }

    /// Something of an object is not as it should be.
    pub(super) fn forget(&self, partition: PartitionId, object: &ObjectName) {
        let [from, to] =
            [0, u64::MAX].map(|at| Key { partition, object: *object, part: Part::Bytes(at) });
        let mut kept = self.kept();
        let found: Vec<_> =
            kept.parts.range(from..=to).map(|(key, (slot, _))| (*key, *slot)).collect();
        for (key, slot) in found {
            kept.parts.remove(&key);
            kept.keys.remove(&slot);
        }
    }

    /// Makes room for logs when they need it, for ever.
    pub(super) async fn yield_room(self: Arc<Self>) {
        loop {
            self.clock.sleep(LOOK).await;
            if self.kept().file.is_some() && !self.has_room() {
                self.give_up("the volume is almost full");
            }
        }
    }

    /// The slot that is next; nothing if the part is here, or none is to be kept.
    fn reserve(&self, key: &Key) -> io::Result<Option<(Arc<dyn File>, u64)>> {
        let mut kept = self.kept();
        let rests = kept.trouble.as_ref().is_some_and(|(_, until)| self.clock.tick() < *until);
        if self.slots == 0 || rests || kept.parts.contains_key(key) {
            return Ok(None);
        }
        let file = match &kept.file {
            Some(file) => Arc::clone(file),
            None if !self.has_room() => return Err(io::ErrorKind::StorageFull.into()),
            None => {
                let file = self.disk.open(&self.dir.join(FILE), OpenMode::Create)?;
                kept.trouble = None;
                kept.file.insert(file).clone()
            }
        };
        let slot = kept.next;
        kept.next = (slot + 1) % self.slots;
        if !kept.busy.insert(slot) {
            // Whoever is slower would write over the other one, and readers take it for that.
            return Ok(None);
        }
        if let Some(old) = kept.keys.remove(&slot) {
            kept.parts.remove(&old);
        }
        Ok(Some((file, slot)))
    }

    fn has_room(&self) -> bool {
        self.disk.space(&self.dir).is_ok_and(|space| space.available >= space.total / FREE)
    }

    /// Begins with nothing, after a while.
    fn give_up(&self, why: &str) {
        let path = self.dir.join(FILE);
        let why = format!(
            "the remote read cache {} is disabled: {why}; hint: expand the volume, or lower \
             klamm.tier.cache.bytes",
            path.display()
        );
        tracing::warn!("{why}");
        let until = self.clock.tick() + PAUSE;
        *self.kept() = Kept { trouble: Some((why, until)), ..Kept::default() };
        // Who reads it still can.
        let _ = self.disk.remove_file(&path);
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        // Whoever panicked in between left places that are whole, or one that leads to another part: its checksums
        // tell.
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use engine::LeaderEpoch;
    use engine::tier::{ObjectId, ObjectKind};
    use world::simulated::{Simulation, SimulationOptions};

    use super::*;

    fn key(number: u64) -> Key {
        let (kind, id) = (ObjectKind::Segment, ObjectId(1));
        Key {
            partition: PartitionId { topic: wire::Uuid([1; 16]), index: 0 },
            object: ObjectName { base: 0, epoch: LeaderEpoch(0), id, kind },
            part: Part::Bytes(number),
        }
    }

    fn part(number: u8) -> Bytes {
        vec![number; 100 + usize::from(number)].into()
    }

    #[test]
    fn nothing_is_kept_where_somebody_else_still_writes() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        let (world, dir) = (simulation.world(simulation.add_host("broker")), Path::new("/data"));
        world.disk.create_dir_all(dir).unwrap();
        let bytes_max = i64::try_from(PART_BYTES).unwrap();
        let cache = DiskCache::new(&world.disk, &world.clock, dir, bytes_max);
        let slow = cache.reserve(&key(0)).unwrap();
        assert_eq!(slow.map(|(_, slot)| slot), Some(0));
        cache.put(key(1), &part(1));
        assert_eq!(cache.get(&key(1)), None);
    }

    #[test]
    fn the_newest_are_kept_and_logs_come_first() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let host = simulation.add_host("broker");
            let (disk, world) = (simulation.disk(host), simulation.world(host));
            let dir = Path::new("/data");
            world.disk.create_dir_all(dir).unwrap();
            let bytes_max = 3 * i64::try_from(PART_BYTES).unwrap();
            let cache = Arc::new(DiskCache::new(&world.disk, &world.clock, dir, bytes_max));
            tokio::task::spawn_local(Arc::clone(&cache).yield_room());
            let kept = || (0..5).filter_map(|at| cache.get(&key(at))).collect::<Vec<_>>();
            (0..4).for_each(|at| cache.put(key(at.into()), &part(at)));
            assert_eq!(kept(), [part(1), part(2), part(3)]);

            // Logs have grown.
            disk.set_capacity(40 << 20);
            world.disk.write_atomic(&dir.join("log"), &[7; 33 << 20]).unwrap();
            world.clock.sleep(2 * LOOK).await;
            assert!(kept().is_empty() && !world.disk.exists(&dir.join(FILE)));
            let trouble = cache.trouble().unwrap();
            assert!(trouble.contains("almost full; hint: expand the volume"), "{trouble}");

            world.disk.remove_file(&dir.join("log")).unwrap();
            cache.put(key(4), &part(4));
            assert!(kept().is_empty(), "it is left alone for a while");
            world.clock.sleep(PAUSE).await;
            cache.put(key(4), &part(4));
            assert_eq!((kept(), cache.trouble()), (vec![part(4)], None));
            cache.forget(key(4).partition, &key(4).object);
            assert!(kept().is_empty());
        });
    }
}
