//! A disk cache of remote segment parts. It is larger than the memory cache, and serves consumers
//! that read the same old records one after another.
//!
//! All parts are in one file, one per slot, and a new part replaces the oldest. The index is in
//! memory only, so the cache is empty after a restart. Readers detect corruption through the batch
//! checksums and then read from the bucket again.
//!
//! Logs have priority: the file is deleted when they need the space, or the volume is almost full.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use broker_base::ids::PartitionId;
use bytes::Bytes;
use engine::tier::ObjectName;
use world::clock::Clock;
use world::{Disk, File, OpenMode};

use super::PART_BYTES;
use super::cache::{Key, Part};

const FILE: &str = "tier-cache";
/// The cache keeps `1 / FREE_SPACE_DIVISOR` of the volume free.
const FREE_SPACE_DIVISOR: u64 = 10;
/// How long the cache stays disabled.
const DISABLED_DURATION: Duration = Duration::from_secs(600);
/// How long the cache stays empty after it has made room for the logs.
const PAUSE_DURATION: Duration = Duration::from_secs(60);
/// How often to check whether the logs need the space.
pub(crate) const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The on-disk cache of recently read segment parts.
pub(crate) struct DiskCache {
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    /// The capacity in parts.
    slots: u64,
    /// The length of the file in parts. Shards read it, and must not wait for the lock.
    used_slots: AtomicU64,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    file: Option<Arc<dyn File>>,
    /// The slot and length of each part.
    parts: BTreeMap<Key, (u64, usize)>,
    keys: BTreeMap<u64, Key>,
    /// Slots that are being written.
    busy_slots: BTreeSet<u64>,
    next_slot: u64,
    /// Why the cache is disabled, and until when.
    disabled: Option<(String, Duration)>,
    /// Until when the cache leaves its space to the logs. That is normal, and not reported.
    paused_until: Duration,
}

impl DiskCache {
    /// Creates an empty cache of at most `bytes_max` in the data directory. Performs blocking I/O.
    pub(crate) fn new(
        disk: &Arc<dyn Disk>,
        clock: &Arc<dyn Clock>,
        dir: &Path,
        bytes_max: i64,
    ) -> Self {
        let (disk, clock, dir) = (Arc::clone(disk), Arc::clone(clock), dir.to_owned());
        // A file from an earlier run is useless. If it cannot be removed, it is overwritten.
        let _ = disk.remove_file(&dir.join(FILE));
        let slots = u64::try_from(bytes_max).unwrap_or(0) / PART_BYTES;
        Self { disk, clock, dir, slots, used_slots: AtomicU64::new(0), inner: Mutex::default() }
    }

    /// Returns the reason why the cache is disabled, if it is.
    pub(crate) fn disabled_reason(&self) -> Option<String> {
        self.inner().disabled.as_ref().map(|(reason, _)| reason.clone())
    }

    /// Returns the approximate size of the file.
    pub(crate) fn bytes(&self) -> u64 {
        self.used_slots.load(Ordering::Relaxed) * PART_BYTES
    }

    /// Deletes the cache, and keeps it empty for a while. Performs blocking I/O.
    pub(crate) fn give_way(&self) {
        self.clear(Inner { paused_until: self.clock.tick() + PAUSE_DURATION, ..Inner::default() });
    }

    /// Returns a cached part. Performs blocking I/O.
    pub(crate) fn get(&self, key: &Key) -> Option<Bytes> {
        let (file, location) = {
            let inner = self.inner();
            (inner.file.clone()?, *inner.parts.get(key)?)
        };
        let (slot, len) = location;
        let mut bytes = vec![0; len];
        file.read_exact_at(&mut bytes, slot * PART_BYTES).ok()?;
        // The slot may have been reused during the read.
        (self.inner().parts.get(key) == Some(&location)).then(|| bytes.into())
    }

    /// Stores a part. Performs blocking I/O.
    pub(crate) fn put(&self, key: Key, part: &Bytes) {
        let written = self.reserve(&key).and_then(|location| {
            let Some((file, slot)) = location else { return Ok(()) };
            file.write_all_at(&[IoSlice::new(part)], slot * PART_BYTES)?;
            let mut inner = self.inner();
            // The cache may have been disabled during the write.
            if inner.file.as_ref().is_some_and(|current| Arc::ptr_eq(current, &file)) {
                inner.busy_slots.remove(&slot);
                inner.parts.insert(key, (slot, part.len()));
                inner.keys.insert(slot, key);
            }
            Ok(())
        });
        if let Err(error) = written {
            self.disable(&error.to_string());
        }
    }

    /// Removes all parts of an object that failed to read.
    pub(crate) fn invalidate(&self, partition: PartitionId, object: &ObjectName) {
        let [from, to] =
            [0, u64::MAX].map(|at| Key { partition, object: *object, part: Part::Bytes(at) });
        let mut inner = self.inner();
        let entries: Vec<_> =
            inner.parts.range(from..=to).map(|(key, (slot, _))| (*key, *slot)).collect();
        for (key, slot) in entries {
            inner.parts.remove(&key);
            inner.keys.remove(&slot);
        }
    }

    /// Disables the cache if the logs need its space.
    pub(crate) fn check_disk_space(&self) {
        if self.inner().file.is_some() && !self.has_free_space() {
            self.disable("the volume is almost full");
        }
    }

    /// Reserves the next slot. Returns `None` if the part is already cached or cannot be cached
    /// now.
    fn reserve(&self, key: &Key) -> io::Result<Option<(Arc<dyn File>, u64)>> {
        let mut inner = self.inner();
        let is_disabled =
            inner.disabled.as_ref().is_some_and(|(_, until)| self.clock.tick() < *until);
        let is_paused = self.clock.tick() < inner.paused_until;
        if self.slots == 0 || is_disabled || is_paused || inner.parts.contains_key(key) {
            return Ok(None);
        }
        let file = match &inner.file {
            Some(file) => Arc::clone(file),
            None if !self.has_free_space() => return Err(io::ErrorKind::StorageFull.into()),
            None => {
                let file = self.disk.open(&self.dir.join(FILE), OpenMode::Create)?;
                inner.disabled = None;
                inner.file.insert(file).clone()
            }
        };
        let slot = inner.next_slot;
        inner.next_slot = (slot + 1) % self.slots;
        self.used_slots.fetch_max(slot + 1, Ordering::Relaxed);
        if !inner.busy_slots.insert(slot) {
            // The slower write would overwrite the other, and readers would get the wrong part.
            return Ok(None);
        }
        if let Some(old) = inner.keys.remove(&slot) {
            inner.parts.remove(&old);
        }
        Ok(Some((file, slot)))
    }

    fn has_free_space(&self) -> bool {
        self.disk
            .space(&self.dir)
            .is_ok_and(|space| space.available >= space.total / FREE_SPACE_DIVISOR)
    }

    /// Deletes the cache and disables it for [`DISABLED_DURATION`].
    fn disable(&self, reason: &str) {
        let path = self.dir.join(FILE);
        let reason = format!(
            "the remote read cache {} is disabled: {reason}; hint: expand the volume, or lower \
             klamm.tier.cache.bytes",
            path.display()
        );
        tracing::warn!("{reason}");
        let until = self.clock.tick() + DISABLED_DURATION;
        self.clear(Inner { disabled: Some((reason, until)), ..Inner::default() });
    }

    fn clear(&self, empty: Inner) {
        *self.inner() = empty;
        self.used_slots.store(0, Ordering::Relaxed);
        // Reads in progress keep their open file handle.
        let _ = self.disk.remove_file(&self.dir.join(FILE));
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        // Poisoning is harmless: at worst a slot holds another part, which the checksums detect.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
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
    fn slot_is_not_reused_while_it_is_being_written() {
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
    fn newest_parts_are_kept_and_logs_have_priority() {
        let simulation = Simulation::new(SimulationOptions::new(1));
        simulation.run(async {
            let host = simulation.add_host("broker");
            let (disk, world) = (simulation.disk(host), simulation.world(host));
            let dir = Path::new("/data");
            world.disk.create_dir_all(dir).unwrap();
            let bytes_max = 3 * i64::try_from(PART_BYTES).unwrap();
            let cache = Arc::new(DiskCache::new(&world.disk, &world.clock, dir, bytes_max));
            let cached = || (0..5).filter_map(|at| cache.get(&key(at))).collect::<Vec<_>>();
            (0..4).for_each(|at| cache.put(key(at.into()), &part(at)));
            assert_eq!(cached(), [part(1), part(2), part(3)]);

            // The logs grow.
            disk.set_capacity(40 << 20);
            world.disk.write_atomic(&dir.join("log"), &[7; 33 << 20]).unwrap();
            cache.check_disk_space();
            assert!(cached().is_empty() && !world.disk.exists(&dir.join(FILE)));
            let disabled_reason = cache.disabled_reason().unwrap();
            assert!(
                disabled_reason.contains("almost full; hint: expand the volume"),
                "{disabled_reason}"
            );

            world.disk.remove_file(&dir.join("log")).unwrap();
            cache.put(key(4), &part(4));
            assert!(cached().is_empty(), "the cache stays disabled for a while");
            world.clock.sleep(DISABLED_DURATION).await;
            cache.put(key(4), &part(4));
            assert_eq!((cached(), cache.disabled_reason()), (vec![part(4)], None));
            cache.invalidate(key(4).partition, &key(4).object);
            assert!(cached().is_empty());
        });
    }
}
